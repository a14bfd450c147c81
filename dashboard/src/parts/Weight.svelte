<!-- @component A slider for a weight. It sends the value once it has come to rest. -->
<script lang="ts">
  import type { Action } from "../lib/actions";
  import { doing } from "../lib/doing.svelte";

  let { label, weight, set }: { label: string; weight: number | null; set: (to: number) => Action } = $props();

  /** The reader's value, until the cluster has taken or refused it. */
  let moved = $state<number>();
  let resting: ReturnType<typeof setTimeout>;
  const stored = $derived(weight ?? 100);
  $effect(() => void (stored === moved && (moved = undefined)));

  function send(to: number) {
    clearTimeout(resting);
    resting = setTimeout(async () => {
      if (to !== stored && !(await doing.run(set(to)))) moved = undefined;
    }, 400);
  }
</script>

<span class="weight">
  <input
    type="range"
    min="0"
    max="100"
    aria-label="Weight of {label}"
    bind:value={() => moved ?? stored, (to) => (moved = to)}
    onchange={(e) => send(e.currentTarget.valueAsNumber)}
  />
  <span aria-hidden="true">{moved ?? stored}</span>
</span>

<style>
  .weight {
    display: grid;
    grid-template-columns: minmax(4rem, 1fr) 2rem;
    gap: 0.5rem;
  }
  input {
    width: 100%;
    min-height: 24px;
    margin: 0;
  }
</style>
