<!-- @component The last hours of the cluster, or of one instance. -->
<script lang="ts">
  import { get, query } from "../lib/api";
  import { bytes, number, seconds, size } from "../lib/format";
  import { live } from "../lib/live.svelte";
  import { Reading } from "../lib/reading.svelte";
  import type { Point, Ref, Series } from "../lib/types";
  import Graph from "./Graph.svelte";

  let { of }: { of?: Ref } = $props();

  /** The graphs span at least this many minutes, and no more than there is to show. */
  const least = 30;

  const series = new Reading((signal) => get<Series>("/usage/series" + query({ service: of?.service, id: of?.id }), signal), () => live.usage, 10000);
  const points = $derived.by(() => {
    const all = series.value?.points ?? [];
    const first = all.findIndex((p) => p.requests || p.wakes || bytes(p.memory));
    const shown = all.slice(-Math.max(least, first < 0 ? 0 : all.length - first));
    const begin = Date.parse(shown[0]?.at ?? "") || live.now;
    const missing = Math.max(0, least - shown.length);
    return [...Array.from({ length: missing }, (_, i): Point => ({ at: new Date(begin - (missing - i) * 60_000).toISOString() })), ...shown];
  });
  const mean = { label: "mean", of: (p: Point) => p.latency };
</script>

{#if series.value}
  <div class="columns">
    <Graph title="Requests a minute" {points} format={number} rows={[{ label: "in all", of: (p) => p.requests }, { label: "failed", of: (p) => p.errors, bad: true }]} />
    <Graph title="Time to the first byte" {points} format={seconds} rows={of ? [mean] : [{ label: "for 99 %", of: (p) => p.slow }, mean]} />
    {#if of}
      <Graph title="Memory" {points} format={size} rows={[{ label: "used", of: (p) => bytes(p.memory) }]} />
    {:else}
      <Graph title="Wakes a minute" {points} format={number} rows={[{ label: "woken", of: (p) => p.wakes }]} />
    {/if}
  </div>
{:else if series.problem}
  <p class="dim">There are no graphs: {series.problem}</p>
{/if}
