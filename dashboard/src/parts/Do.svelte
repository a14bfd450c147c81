<!-- @component A button for an action. Tenants get none. -->
<script lang="ts">
  import type { Action } from "../lib/actions";
  import { doing } from "../lib/doing.svelte";
  import { visitor } from "../lib/session.svelte";

  let { action, first = false }: { action: Action; first?: boolean } = $props();
  let busy = $state(false);

  async function onclick() {
    if (busy) return;
    busy = true;
    await doing.run(action);
    busy = false;
  }
</script>

{#if visitor.admin}
  <button class={{ first }} aria-label="{action.label}: {action.object}" aria-disabled={busy} {onclick}>{action.label}{busy ? "…" : ""}</button>
{/if}
