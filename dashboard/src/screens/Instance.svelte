<!-- @component Why is this customer's copy broken? -->
<script lang="ts">
  import { hold, move, restart, sleep, start } from "../lib/actions";
  import { moreRoom } from "../lib/findings";
  import { bytes, errorShare, number, sentence } from "../lib/format";
  import { groupOf, reasonOf, standing, toneOf } from "../lib/instance";
  import { live } from "../lib/live.svelte";
  import { links } from "../lib/place.svelte";
  import { visitor } from "../lib/session.svelte";
  import Copies from "../parts/Copies.svelte";
  import Do from "../parts/Do.svelte";
  import Graphs from "../parts/Graphs.svelte";
  import Log from "../parts/Log.svelte";
  import Meter from "../parts/Meter.svelte";
  import Settings from "../parts/Settings.svelte";
  import Timeline from "../parts/Timeline.svelte";

  let { name }: { name: string } = $props();

  const ref = $derived({ service: name.split(":")[0] ?? "", id: name.split(":")[1] ?? "" });
  const instance = $derived(live.instances.get(name));
  const allowed = $derived(visitor.admin || ref.id === visitor.session?.tenant);
  const usage = $derived(live.usages.get(name));
  const host = $derived(`${ref.id}.${ref.service}.${visitor.session?.domain}${location.port && ":" + location.port}`);

  const actions = $derived.by(() => {
    if (!instance || groupOf(instance) === "unknown") return [];
    const resting = groupOf(instance) === "asleep" || groupOf(instance) === "stopped";
    return [
      ...moreRoom(instance),
      ...(resting ? [start(ref)] : [restart(ref), sleep(ref)]),
      ...(instance.desired === "stopped" ? [] : [hold(ref)]),
      ...(live.members.length > 1 ? [move(ref)] : []),
    ];
  });
</script>

<div class="row">
  <h1 class="grow">{name}</h1>
  {#each actions as action (action.label)}<Do {action} />{/each}
</div>

{#if instance}
  {const seen = $derived(instance.observed)}
  <section class="card marked {toneOf(instance)}" aria-label="State">
    <p aria-live="polite"><span class="badge">{standing(instance)}</span> {sentence(reasonOf(instance))}</p>
    <p class="row dim">
      {#if seen && !seen.trouble}<span>for {live.ago(seen.since)}</span>{/if}
      {#if live.nodeName(instance.node)}<span>on <a href={links.servers}>{live.nodeName(instance.node)}</a></span>{/if}
      {#if seen?.restarts}<span>restarts: {seen.restarts}</span>{/if}
      {#if seen?.exit_code}<span>last exit code: {seen.exit_code}</span>{/if}
      {#if seen?.oom_kills}<span>killed for memory: {seen.oom_kills}</span>{/if}
      {#if visitor.admin}<a href={links.rollouts(ref.service)}>revisions of {ref.service}</a>{/if}
      {#if live.services.get(ref.service)?.internal}
        <span>{ref.id}.{ref.service}.internal</span>
      {:else}
        <a href="//{host}/" target="_blank" rel="noreferrer">{host}</a>
      {/if}
    </p>
  </section>
{:else}
  <p class="card marked quiet">There is no such instance.{allowed ? " If there was one, its log and timeline follow." : ""}</p>
{/if}

{#if allowed}<Log of={ref} />{/if}

<div class="columns">
  {#if allowed}<Timeline of={ref} />{/if}
  {#if instance}
    <section class="card" aria-labelledby="usage">
      <h2 id="usage">Usage</h2>
      <dl>
        {#if usage && groupOf(instance) !== "unknown"}
          <dt>Memory</dt>
          <dd><Meter used={bytes(usage.memory)} limit={bytes(usage.memory_limit)} /></dd>
          <dt>Disk</dt>
          <dd><Meter used={bytes(usage.disk)} limit={bytes(usage.quota)} /></dd>
          <dt>CPU</dt>
          <dd>{number(100 * (usage.cpu ?? 0))} % of one</dd>
          <dt>Requests, 5 min</dt>
          <dd>{errorShare(usage)}</dd>
          <dt>Last used</dt>
          <dd>{usage.last_used ? `${live.ago(usage.last_used)} ago` : "not since its server started"}</dd>
        {:else}
          <dt>Figures</dt>
          <dd>Its server has told none.</dd>
        {/if}
        {#if visitor.admin}<Copies of={ref} />{/if}
      </dl>
    </section>
  {/if}
</div>

{#if instance}
  <Graphs of={ref} />
  <Settings {instance} />
{/if}
