<!-- @component A server's state in a word. Without a leader, that of the other servers is not known. -->
<script lang="ts">
  import { live } from "../lib/live.svelte";
  import type { Member } from "../lib/types";

  let { member }: { member: Member } = $props();

  const [word, tone] = $derived.by(() => {
    if (member.status && member.status !== "up") return [member.status, "bad"];
    if (live.lostAt || (live.status.stale && member.id !== live.status.cluster?.node)) return ["unknown", "warn"];
    if (member.behind) return ["behind", "bad"];
    if (member.eligibility !== "eligible") return [member.eligibility, "warn"];
    return [member.role === "leader" ? "up, leader" : "up", "good"];
  });
</script>

<span class="badge {tone}">{word}</span>
