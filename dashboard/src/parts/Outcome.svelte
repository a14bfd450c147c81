<!-- @component The question before an action, and what came of it. -->
<script lang="ts">
  import { doing } from "../lib/doing.svelte";

  let typed = $state("");

  function open(dialog: HTMLDialogElement) {
    typed = "";
    dialog.showModal();
  }
</script>

{#if doing.question}
  {const { action, answer } = $derived(doing.question)}
  <dialog {@attach open} aria-labelledby="question" aria-describedby="warning" onclose={(e) => answer(e.currentTarget.returnValue === "yes")}>
    <form method="dialog" class="card">
      <h2 id="question">{action.label}: {action.object}?</h2>
      <p id="warning">{action.warning}</p>
      {#if action.loses}
        <label class="row">Type {action.object} to give the data up <input bind:value={typed} autocomplete="off" autocapitalize="off" /></label>
      {/if}
      <div class="row">
        <button type="button" onclick={(e) => e.currentTarget.closest("dialog")?.close()}>Cancel</button>
        <button class="first" value="yes" disabled={action.loses && typed.trim() !== action.object}>{action.label}</button>
      </div>
    </form>
  </dialog>
{/if}

<div class="outcome" role="status">
  {#if doing.outcome}
    <div class="card marked {doing.outcome.failed ? 'bad' : 'good'}">
      <div class="row">
        <p class="grow">{doing.outcome.text}</p>
        <button onclick={() => (doing.outcome = undefined)}>Close</button>
      </div>
    </div>
  {/if}
</div>

<style>
  dialog {
    width: 32rem;
    padding: 0;
    border: 0;
    color: inherit;
    background: none;
  }
  dialog::backdrop {
    background: #0008;
  }
  .outcome {
    position: fixed;
    z-index: 2;
    inset: auto 1rem 1rem auto;
    max-width: min(36rem, 100% - 2rem);
  }
  .outcome .card {
    box-shadow: 0 0.3rem 1rem #0004;
  }
</style>
