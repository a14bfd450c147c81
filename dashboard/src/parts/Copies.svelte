<!-- @component Rows of a list of facts: how old the replica and the backup of an instance's data are. -->
<script lang="ts">
  import { get } from "../lib/api";
  import { clock, count, span } from "../lib/format";
  import { nameOf } from "../lib/instance";
  import { live } from "../lib/live.svelte";
  import { Reading } from "../lib/reading.svelte";
  import type { Ref, Storage } from "../lib/types";

  let { of }: { of: Ref } = $props();

  const storage = new Reading((signal) => get<Storage[]>("/storage", signal), () => live.changed, 30000);
  const own = $derived(storage.value?.find((s) => nameOf(s) === nameOf(of)));
  const replica = $derived(own?.replica);
</script>

{#if storage.problem}
  <dt>Copies</dt>
  <dd class="warn toned">unknown: {storage.problem}</dd>
{:else if own}
  <dt>Replica</dt>
  <dd class={["bad", { toned: replica?.overdue }]}>
    {#if replica?.taken_at}
      on {count(replica.nodes?.length ?? 0, "server")}, taken {live.ago(replica.taken_at)} ago;
      {replica.overdue ? "overdue" : own.replica_age ? `may lack the changes of ${own.replica_age}` : "nothing has changed since"}
    {:else}none{/if}
  </dd>
  <dt>Backup</dt>
  <dd>{own.backup?.problem ?? (own.backup?.taken_at ? `${live.ago(own.backup.taken_at)} old` : "none")}</dd>
  {#if replica?.failover}
    {const { at, taken_at } = $derived(replica.failover)}
    <dt>Failover</dt>
    <dd class="warn toned">at {clock(at)}: {taken_at ? `from a replica that was ${span(Date.parse(at) - Date.parse(taken_at))} old` : "it started empty"}</dd>
  {/if}
{/if}
