<!-- @component What happened, newest first: in the cluster, or to one instance. -->
<script lang="ts">
  import { get, query } from "../lib/api";
  import { clock } from "../lib/format";
  import { live } from "../lib/live.svelte";
  import { links } from "../lib/place.svelte";
  import { Reading } from "../lib/reading.svelte";
  import type { Records, Ref } from "../lib/types";

  let { of }: { of?: Ref } = $props();

  let limit = $state(10);
  let routine = $state(false);
  const brief = $derived(!of && !routine);
  // A record may follow its change by a moment, so the next figures bring it too.
  let behind = 0;
  let again = $state(0);
  $effect(() => void (live.changed, (behind = 2)));
  $effect(() => void (live.usage && behind > 0 && (again = live.now + behind--)));

  const history = new Reading(
    (signal) => get<Records>("/history" + query({ service: of?.service, id: of?.id, limit, brief: brief ? "true" : "" }), signal),
    () => [live.changed, again, limit, brief],
    2000,
  );
  const records = $derived((history.value?.records ?? []).toReversed());
  const grave = ["crashed", "failed", "down", "halted", "lost", "unhealthy"];
</script>

<section class="card" aria-labelledby="timeline">
  <div class="row">
    <h2 id="timeline" class="grow">{of ? "Timeline" : "Lately"}</h2>
    {#if !of}<label><input type="checkbox" bind:checked={routine} /> With starts, wakes and sleeps</label>{/if}
  </div>
  {#if history.problem}<p class="bad toned">{history.problem}</p>{/if}
  <ol class="plain">
    {#each records as r, i (i)}
      <li>
        <time class="dim" datetime={r.at}>{clock(r.at)}</time>
        <span>
          {#if !of && r.service && r.id}
            <a href={links.instance({ service: r.service, id: r.id })}>{r.service}:{r.id}</a>
          {:else if !of}
            {r.route ? `route ${r.route}` : (r.service ?? r.node)}
          {/if}
          <strong class={["bad", { toned: grave.includes(r.kind) }]}>{r.kind.replaceAll("_", " ")}</strong>{r.text ? ":" : ""}
          {r.text}
          {#if r.actor}<span class="dim">by {r.actor}</span>{/if}
        </span>
      </li>
    {:else}
      {#if history.value}<li class="dim">Nothing is recorded.</li>{/if}
    {/each}
  </ol>
  {#if history.value?.silent?.length}<p class="dim">What only {history.value.silent.join(", ")} recorded is missing.</p>{/if}
  {#if records.length >= limit && limit < 1000}<p><button onclick={() => (limit *= 10)}>Show older</button></p>{/if}
</section>

<style>
  li {
    display: flex;
    gap: 0.75rem;
    padding: 0.2rem 0;
  }
  time {
    white-space: nowrap;
  }
</style>
