<!-- @component What shares some traffic: a slider and the errors of each. -->
<script lang="ts" module>
  import type { Action } from "../lib/actions";
  import type { Instance } from "../lib/types";

  export interface Share {
    name: string;
    weight: number | null;
    set: (to: number) => Action;
    /** The instances whose requests count. */
    has: (i: Instance) => boolean;
    note?: string;
  }
</script>

<script lang="ts">
  import { errorShare } from "../lib/format";
  import { live } from "../lib/live.svelte";
  import Weight from "./Weight.svelte";

  let { shares, within }: { shares: Share[]; within: string } = $props();

  function traffic(share: Share) {
    const sum = { requests: 0, errors: 0 };
    for (const [name, i] of live.instances) {
      const u = share.has(i) ? live.usages.get(name) : undefined;
      sum.requests += u?.requests ?? 0;
      sum.errors += u?.errors ?? 0;
    }
    return sum;
  }
</script>

<ul class="plain">
  {#each shares as share (share.name)}
    {const seen = $derived(traffic(share))}
    <li class="row">
      <span class="grow">{share.name} <span class="dim">{share.note}</span></span>
      <span class="grow"><Weight label="{share.name} in {within}" weight={share.weight} set={share.set} /></span>
      <span class="grow {seen.errors ? 'bad toned' : 'dim'}">{errorShare(seen)}</span>
    </li>
  {/each}
</ul>

<style>
  li {
    padding: 0.35rem 0.5rem;
    border-top: 1px solid var(--line);
  }
</style>
