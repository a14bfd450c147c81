<!-- @component Says on every screen when the picture is old or incomplete. -->
<script lang="ts">
  import { clock } from "../lib/format";
  import { live } from "../lib/live.svelte";
  import { visitor } from "../lib/session.svelte";

  const others = $derived(live.members.filter((m) => m.id !== live.status.cluster?.node).map((m) => `${m.name} (${m.http_address})`));
  const silent = $derived(live.usage?.silent ?? []);
</script>

{#if live.lostAt}
  <p class="card marked bad" role="alert">
    This server does not answer. {live.loaded ? `What you see is from ${clock(live.lostAt)}.` : ""} The page goes on when the server does.
    {others.length ? `The other servers show it too: ${others.join(", ")}.` : ""}
  </p>
{:else if live.status.stale}
  <p class="card marked bad" role="alert">
    This server has no leader, so nothing can be changed. What you see of other servers is from
    {live.status.as_of ? clock(live.status.as_of) : "before it started"}.
  </p>
{:else if silent.length}
  <p class="dim">The figures of {silent.join(", ")} are missing.</p>
{/if}
{#if visitor.session?.shared && visitor.admin}
  <p class="warn toned">
    Programs are served from this host too, so their pages can act as you. Sign out before you visit them, or use another name of this server.
  </p>
{/if}
