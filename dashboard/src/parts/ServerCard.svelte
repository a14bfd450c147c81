<!-- @component One server: what it uses, and what its loss would mean. -->
<script lang="ts">
  import { removeServer, setEligibility } from "../lib/actions";
  import { bytes, count, errorShare, number, span } from "../lib/format";
  import { live } from "../lib/live.svelte";
  import { answers, works } from "../lib/member";
  import { links } from "../lib/place.svelte";
  import type { Member } from "../lib/types";
  import Do from "./Do.svelte";
  import Meter from "./Meter.svelte";
  import ServerState from "./ServerState.svelte";

  let { member, loss }: { member: Member; loss?: { text: string; well: boolean } } = $props();

  const usage = $derived(live.usage?.nodes?.find((n) => n.id === member.id));
  const up = $derived(answers(member));
  const mixed = $derived(live.members.some((m) => m.version !== member.version));
  const certificateLeft = $derived(usage?.certificate_ends ? Date.parse(usage.certificate_ends) - live.now : undefined);
</script>

<section class="card" aria-label="Server {member.name}">
  <div class="row">
    <h2>{member.name}</h2>
    <ServerState {member} />
    <span class="dim">{member.zone} {member.http_address}</span>
  </div>
  {#if !works(member)}<p class="bad toned">{up ? member.behind : member.status_reason}</p>{/if}
  <dl>
    <dt>Instances</dt>
    <dd><a href={links.instances({ node: member.name })}>{count(member.instances, "instance")}</a></dd>
    {#if usage}
      <dt>Memory</dt>
      <dd><Meter used={bytes(usage.memory)} limit={bytes(usage.memory_total)} /></dd>
      <dt>Disk</dt>
      <dd><Meter used={bytes(usage.disk)} limit={bytes(usage.disk_total)} /></dd>
      <dt>Processors</dt>
      <dd><Meter used={usage.cpu} limit={usage.cpus} format={number} /></dd>
      <dt>Requests, 5 min</dt>
      <dd>{errorShare(usage)}</dd>
      <dt>Certificates</dt>
      {#if certificateLeft === undefined}
        <dd class="dim">none in use</dd>
      {:else}
        <dd class={["warn", { toned: certificateLeft < 14 * 864e5 }]}>{certificateLeft > 0 ? `the first ends in ${span(certificateLeft)}` : "one has ended"}</dd>
      {/if}
    {:else}
      <dt>Usage</dt>
      <dd class="dim">unknown</dd>
    {/if}
    <dt>Version</dt>
    <dd class={["warn", { toned: mixed }]}>{member.version}{mixed ? " (others differ)" : ""}</dd>
  </dl>
  {#if up && loss}<p class="toned {loss.well ? 'good' : 'warn'}"><strong>If it is lost:</strong> {loss.text}</p>{/if}
  <div class="row">
    {#if member.eligibility !== "eligible"}<Do action={setEligibility(member, "eligible")} />{/if}
    {#if member.eligibility === "eligible"}<Do action={setEligibility(member, "cordoned")} />{/if}
    {#if member.eligibility !== "draining" && live.members.length > 1}<Do action={setEligibility(member, "draining")} />{/if}
    {#if !up || (member.eligibility === "draining" && !member.instances)}<Do action={removeServer(member)} />{/if}
  </div>
</section>
