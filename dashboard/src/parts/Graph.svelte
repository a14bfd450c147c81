<!-- @component Bars over time. The second row of values is drawn over the first. -->
<script lang="ts">
  import { clock } from "../lib/format";
  import type { Point } from "../lib/types";

  interface Row {
    label: string;
    of: (p: Point) => number | undefined;
    bad?: boolean;
  }
  let { title, points, rows, format }: { title: string; points: Point[]; rows: Row[]; format: (n: number) => string } = $props();

  let pointed = $state<number>();
  const top = $derived(Math.max(0, ...points.flatMap((p) => rows.map((row) => row.of(p) ?? 0))));
  const shown = $derived(points[pointed ?? points.length - 1]);
  const minute = (p?: Point) => (p ? clock(p.at).replace(/\D00$/, "") : "");

  const told = (value?: number) => (value ? format(value) : format(0).replace(/^0 .*/, "–"));

  const bars = (row: Row) =>
    points.map((p, x) => (row.of(p) ? `M${x + 0.1} 100v-${Math.max(2, (98 * row.of(p)!) / top).toFixed(1)}h.8V100z` : "")).join("");

  function point(event: PointerEvent & { currentTarget: Element }) {
    const box = event.currentTarget.getBoundingClientRect();
    pointed = Math.max(0, Math.min(points.length - 1, Math.floor(((event.clientX - box.left) / box.width) * points.length)));
  }
</script>

<figure class="card">
  <figcaption>
    <strong>{title}</strong>
    <span class="values">
      <span class="dim">{minute(shown)}</span>
      {#each rows as row, i (row.label)}
        <span><i class={{ back: i === 0 && rows.length > 1, bad: row.bad }}></i>{told(shown && row.of(shown))} {row.label}</span>
      {/each}
    </span>
  </figcaption>
  <svg
    viewBox="0 0 {points.length || 1} 100"
    preserveAspectRatio="none"
    role="img"
    aria-label="{title} since {minute(points[0])}: at most {format(top)}"
    onpointermove={point}
    onpointerleave={() => (pointed = undefined)}
  >
    {#each rows as row, i (row.label)}
      <path d={bars(row)} class={{ back: i === 0 && rows.length > 1, bad: row.bad }} />
    {/each}
  </svg>
  <div class="values axis dim"><span>{minute(points[0])}</span><span>at most {format(top)}</span><span>now</span></div>
</figure>

<style>
  figure {
    gap: 0.3rem;
    --tone: var(--accent);
  }
  .back {
    --tone: color-mix(in srgb, var(--accent) 50%, var(--card));
  }
  .values {
    display: flex;
    flex-wrap: wrap;
    gap: 0 0.75rem;
    font-size: 0.87rem;
  }
  .axis {
    justify-content: space-between;
  }
  i {
    display: inline-block;
    width: 0.6em;
    height: 0.6em;
    margin-right: 0.3em;
    background: var(--tone);
  }
  svg {
    width: 100%;
    height: 5rem;
    border-bottom: 1px solid var(--line);
  }
  path {
    fill: var(--tone);
  }
</style>
