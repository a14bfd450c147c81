<!-- @component Is there room if a server fails? -->
<script lang="ts">
  import { call } from "../lib/api";
  import { count, number, sentence } from "../lib/format";
  import { live } from "../lib/live.svelte";
  import { answers } from "../lib/member";
  import { Reading } from "../lib/reading.svelte";
  import type { Member, Plan } from "../lib/types";
  import ServerCard from "../parts/ServerCard.svelte";

  const up = $derived(live.members.filter(answers));

  /** Asks the scheduler what it would do without a server. */
  async function lossOf(member: Member, signal: AbortSignal) {
    if (up.length === 1) return { well: false, text: "nothing is served. It is the only server that is up." };
    const plan = await call<Plan>("POST", "/plan", { body: { lose: [member.id] }, signal });
    if (plan.value.no_quorum) return { well: false, text: sentence(plan.value.no_quorum) };
    const own = (plan.value.changes ?? []).filter((d) => d.from === member.id);
    const waiting = own.filter((d) => d.waits).length;
    const homeless = own.filter((d) => !d.waits && !d.node);
    const moving = own.length - waiting - homeless.length;
    const staying = Math.max(0, member.instances - own.length);
    const parts = [
      count(moving, "moves", "move") + (moving && !homeless.length ? ", all fit" : ""),
      homeless[0] && `${count(homeless.length, "fits", "fit")} nowhere (${homeless[0].reason})`,
      waiting && `${count(waiting, "waits", "wait")} for their data, of which no other server has a replica`,
      staying && `${number(staying)} stay down`,
    ];
    return { well: moving >= member.instances, text: parts.filter(Boolean).join("; ") + "." };
  }

  const standing = $derived(JSON.stringify(live.members.map((m) => [m.id, m.status, m.behind, m.role, m.eligibility, m.instances])));
  const losses = new Reading(
    async (signal) => {
      const all = new Map<string, { well: boolean; text: string }>();
      for (const member of up) all.set(member.id, await lossOf(member, signal));
      return all;
    },
    () => [live.changed, standing],
    2000,
  );

  const unsure = $derived(Boolean(live.lostAt || live.status.stale || losses.problem));
  const dear = $derived(up.filter((m) => losses.value?.get(m.id)?.well === false));
  const [verdict, tone] = $derived.by(() => {
    if (unsure || !losses.value) return ["Servers", ""];
    if (live.members.length === 1) return ["One server", ""];
    if (!dear.length) return ["Any one server may fail", "good"];
    return [dear.length === up.length && up.length > 1 ? "No server can be lost without harm" : `The loss of ${dear.map((m) => m.name).join(" or ")} would do harm`, "warn"];
  });
</script>

<h1 class="toned {tone}">{verdict}</h1>
{#if losses.problem}<p class="bad toned">There is no plan for a loss: {losses.problem}</p>{/if}
<div class="columns">
  {#each live.members as member (member.id)}
    <ServerCard {member} loss={unsure ? undefined : losses.value?.get(member.id)} />
  {/each}
</div>
