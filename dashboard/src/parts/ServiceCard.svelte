<!-- @component How far the revisions of a service have come, and how each does. -->
<script lang="ts">
  import { rollBack, steer, weighFleet, weighInstance } from "../lib/actions";
  import { get } from "../lib/api";
  import { clock, count, errorShare, number, sentence } from "../lib/format";
  import { groupOf, nameOf } from "../lib/instance";
  import { live } from "../lib/live.svelte";
  import { links } from "../lib/place.svelte";
  import { Reading } from "../lib/reading.svelte";
  import type { Instance, Service, ServiceHistory } from "../lib/types";
  import Do from "./Do.svelte";
  import Meter from "./Meter.svelte";
  import Shares, { type Share } from "./Shares.svelte";

  let { service, instances }: { service: Service; instances: Instance[] } = $props();

  /** A service with more single instances has one for each customer. Their sliders are on their own screens. */
  const mostSliders = 6;

  const name = $derived(service.name);
  const rollout = $derived(service.rollout);
  const progress = $derived(JSON.stringify([service.revision, rollout, instances.length, live.lostAt]));
  const history = new Reading((signal) => get<ServiceHistory>(`/services/${name}/history`, signal), () => progress, 500);
  const revisions = $derived((history.value?.revisions ?? []).toReversed());
  const last = $derived(history.value?.entries?.at(-1));
  const previous = $derived(revisions.find((r) => r.status === "previous"));
  const unwell = $derived(instances.filter((i) => ["waiting", "failed", "unknown"].includes(groupOf(i))).length);
  const promoted = $derived(revisions.find((r) => r.status === "promoted"));

  const verdict = $derived.by(() => {
    if (rollout?.phase === "back") return { tone: "warn", text: `going back to revision ${rollout.restores ?? rollout.revision}` };
    if (rollout) return { tone: rollout.state === "halted" ? "bad" : "warn", text: `revision ${rollout.restores ?? rollout.revision}: ${rollout.state}` };
    const revision = `revision ${service.program_revision ?? service.revision}`;
    if (unwell) return { tone: "warn", text: `${revision}; ${unwell} not confirmed` };
    return { tone: "good", text: promoted && promoted.instances < instances.length ? `${revision} in ${promoted.instances} of ${instances.length}` : `${revision} everywhere` };
  });

  const shares = $derived.by((): Share[] => {
    const singles = instances.filter((i) => !i.fleet);
    const fleets = [...live.fleets.values()].filter((f) => f.service === name);
    return [
      ...fleets.map((f): Share => ({ name: `fleet ${name}:${f.name}`, weight: f.weight, set: (to) => weighFleet(f, to), has: (i) => i.service === name && i.fleet === f.name })),
      ...(singles.length > mostSliders ? [] : singles).map((s): Share => ({
        name: nameOf(s),
        weight: s.weight,
        note: s.desired === "running" ? "" : `gets none: ${s.desired}`,
        set: (to) => weighInstance(s, to),
        has: (i) => nameOf(i) === nameOf(s),
      })),
    ];
  });
</script>

<section class="card" aria-label="Service {name}">
  <div class="row">
    <h3>{name}</h3>
    <span class="badge {verdict.tone}">{verdict.text}</span>
    <span class="grow"><a href={links.instances({ service: name })}>{count(instances.length, "instance")}</a></span>
    {#if rollout && rollout.phase !== "back"}
      <Do action={steer(name, rollout.state === "rolling" ? "pause" : "resume")} />
      {#if rollout.revision !== rollout.promoted}
        <Do action={steer(name, "promote")} />
        <Do action={steer(name, "abort")} />
      {/if}
    {/if}
    {#if previous && (!rollout || (rollout.state === "halted" && rollout.revision === rollout.promoted))}
      <Do action={rollBack(name, previous)} />
    {/if}
  </div>
  {#if rollout?.total}<Meter used={rollout.updated} limit={rollout.total} format={number} tone={rollout.state === "halted" ? "bad" : "good"} />{/if}
  {#if rollout?.reason}
    <p class="bad toned">{sentence(rollout.reason)}</p>
  {:else if last}
    <p class="dim">{clock(last.at)}: revision {last.revision}, {last.kind.replace("_", " ")}{last.text ? `: ${last.text}` : ""}</p>
  {/if}
  {#if history.problem}<p class="bad toned">{history.problem}</p>{/if}
  <table>
    <thead><tr><th>Revision</th><th>Status</th><th>Instances</th><th>Requests, 5 min</th></tr></thead>
    <tbody>
      {#each revisions as r (r.revision)}
        {const seen = $derived(live.usage?.revisions?.find((u) => u.service === name && u.revision === r.revision))}
        {const entries = $derived((history.value?.entries ?? []).filter((e) => e.revision === r.revision))}
        {const made = $derived(entries.find((e) => e.kind === "revision"))}
        {const ended = $derived(r.status === "failed" ? entries.findLast((e) => e.text && ["went_back", "halted", "failed"].includes(e.kind)) : undefined)}
        <tr>
          <td>
            {r.revision}
            {#if made}<span class="dim">{clock(made.at)}{made.text ? `, ${made.text}` : ""}</span>{/if}
            {#if ended}<p class="bad toned">{ended.text}</p>{/if}
          </td>
          <td>{r.status.replace("_", " ")}</td>
          <td>{number(r.instances)}</td>
          <td class={seen?.errors ? "bad toned" : "dim"}>{errorShare(seen)}</td>
        </tr>
      {/each}
    </tbody>
  </table>
  {#if shares.length > 1}
    <p class="dim">Weights in the traffic to the service's own host</p>
    <Shares {shares} within="service {name}" />
  {/if}
</section>

<style>
  th:first-child {
    width: 45%;
  }
  td {
    vertical-align: top;
  }
  @media (width < 40rem) {
    th,
    td {
      padding-inline: 0.2rem;
      font-size: 0.87rem;
    }
  }
</style>
