<!-- @component Is anything wrong? -->
<script lang="ts">
  import type { Finding } from "../lib/findings";
  import { count, number, sentence } from "../lib/format";
  import { groupOf, groups } from "../lib/instance";
  import { live } from "../lib/live.svelte";
  import { spareVotes } from "../lib/member";
  import { links } from "../lib/place.svelte";
  import { visitor } from "../lib/session.svelte";
  import Do from "../parts/Do.svelte";
  import Graphs from "../parts/Graphs.svelte";
  import ServerState from "../parts/ServerState.svelte";
  import Timeline from "../parts/Timeline.svelte";

  let { found, wrong }: { found: Finding[]; wrong: number } = $props();

  const byGroup = $derived(Map.groupBy(live.instances.values(), groupOf));
  const unsure = $derived(Boolean(live.lostAt || live.status.stale));
  const [verdict, tone] = $derived.by(() => {
    if (found[0] && wrong) return [`${count(wrong, "thing needs", "things need")} attention`, found[0].tone];
    return unsure ? ["Nobody knows whether all is well", "warn"] : ["All is well", "good"];
  });

  const quorum = $derived.by(() => {
    const spare = spareVotes(live.members);
    if (live.members.length === 1) return "This is the only server.";
    if (live.lostAt) return "The quorum is unknown.";
    if (!live.status.cluster?.leader) return "There is no quorum.";
    return spare > 0 ? `The quorum holds if ${count(spare, "server fails", "servers fail")}.` : "The quorum needs every voting server that works.";
  });
</script>

<h1 class="toned {tone}" aria-live="polite">{verdict}</h1>

{#each found as f (f.title + f.since + (f.link?.href ?? f.reason))}
  <section class="card marked {f.tone}" aria-label={f.title}>
    <div class="row">
      <div class="grow">
        <h2>{f.title}{#if f.since}<span class="dim since">for {live.ago(f.since)}</span>{/if}</h2>
        <p>{sentence(f.reason)}</p>
      </div>
      {#if f.link}<a href={f.link.href}>{f.link.label}</a>{/if}
      {#each f.actions as action, i (i)}<Do {action} first={i === 0 && !action.final} />{/each}
    </div>
  </section>
{/each}

<div class="counts">
  {#each groups as group (group)}
    {const n = $derived(byGroup.get(group)?.length ?? 0)}
    {#if n || ["running", "asleep", "failed"].includes(group)}
      <a class="card bad" href={links.instances({ state: group })}>
        <strong class={{ toned: n && ["waiting", "failed", "unknown"].includes(group) }}>{number(n)}</strong>
        <span class="dim">{group}</span>
      </a>
    {/if}
  {/each}
</div>

{#if visitor.admin}
  <section class="card" aria-label="Servers">
    <div class="row">
      <h2><a href={links.servers}>{count(live.members.length, "server")}</a></h2>
      {#each live.members as member (member.id)}<span>{member.name} <ServerState {member} /></span>{/each}
      <span class="dim">{quorum}</span>
    </div>
  </section>
  {#if !live.services.size}
    <p class="card"><span>There is no service yet. Run <code>ten init</code> and <code>ten deploy</code> in your app's directory.</span></p>
  {/if}
{/if}
<Graphs />
<Timeline />

<style>
  .since {
    margin-left: 0.6rem;
    font-weight: 400;
    font-size: 0.9rem;
  }
  .counts {
    display: grid;
    grid-template-columns: repeat(auto-fit, minmax(6rem, 1fr));
    gap: 1rem;
  }
  .counts a {
    gap: 0;
    color: inherit;
    text-decoration: none;
  }
  .counts a:hover {
    border-color: var(--accent);
  }
  strong {
    font-size: 2rem;
    line-height: 1.1;
  }
</style>
