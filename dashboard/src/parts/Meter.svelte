<!-- @component A use in words, and as a bar if it has a limit. -->
<script lang="ts">
  import { fullness, size, type Tone } from "../lib/format";

  let { used, limit = 0, format = size, tone }: { used: number; limit?: number; format?: (n: number) => string; tone?: Tone } = $props();
  const shown = $derived(tone ?? fullness(used, limit));
</script>

<span class="meter {shown}">
  <span class={{ toned: shown !== "good" }}>{format(used)}</span>{#if limit}<span class="dim">{` of ${format(limit)}`}</span>
    <span class="bar"><span style:width="{Math.min(100, (100 * used) / limit)}%"></span></span>
  {/if}
</span>

<style>
  .meter,
  .bar,
  .bar span {
    display: block;
  }
  .toned {
    font-weight: 600;
  }
  .bar {
    height: 4px;
    border-radius: 2px;
    overflow: hidden;
    background: var(--line);
  }
  .bar span {
    height: 100%;
    background: var(--tone);
  }
</style>
