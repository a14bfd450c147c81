<script lang="ts">
  import { visitor } from "../lib/session.svelte";

  let token = $state("");

  function onsubmit(event: SubmitEvent) {
    event.preventDefault();
    void visitor.signIn({ token: token.trim() });
  }
</script>

<main>
  <form class="card" {onsubmit}>
    <h1>Sign in</h1>
    {#if visitor.session?.refusal}
      <p>{visitor.session.refusal}</p>
    {:else}
      <p class="dim"><code>ten open</code> signs you in from a terminal. Or paste a token; <code>ten token-gen</code> makes one.</p>
      <div class="row">
        <input class="grow" type="password" aria-label="Token" placeholder="ten_…" autocomplete="current-password" required bind:value={token} />
        <button class="first">Sign in</button>
      </div>
    {/if}
    <p class="bad toned" role="alert">{visitor.problem}</p>
  </form>
</main>

<style>
  main {
    max-width: 34rem;
    padding-block: 3rem 1rem;
  }
</style>
