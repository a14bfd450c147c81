<!-- @component An instance's output, with search and follow. -->
<script lang="ts">
  import { get, messageOf, query } from "../lib/api";
  import { clock } from "../lib/format";
  import { live } from "../lib/live.svelte";
  import type { LogEntry, Ref } from "../lib/types";

  let { of }: { of: Ref } = $props();

  const [first, most] = [200, 1000]; // lines
  /** Over HTTP/1.1 a browser has six connections to a host, so only one of its pages follows a log. */
  const scarce = (performance.getEntriesByType("navigation")[0] as PerformanceNavigationTiming | undefined)?.nextHopProtocol !== "h2";

  let search = $state("");
  let follow = $state(true);
  let visible = $state(!document.hidden);
  let lines = $state.raw<LogEntry[]>([]);
  let problem = $state("");
  let attempt = $state(0);
  let box = $state<HTMLElement>();
  let atEnd = true;

  const path = $derived(query({ process: of.service, id: of.id, search: search.trim(), limit: first }));
  /** Its server has the lines, and another one after a move. */
  const node = $derived(live.instances.get(`${of.service}:${of.id}`)?.node);
  let shown = "";

  $effect(() => {
    void [attempt, node];
    if (!visible || (!follow && shown === path)) return;
    const [end, asked, following] = [new AbortController(), path, follow];
    const typing = setTimeout(() => (following ? stream(asked, end.signal) : void read(asked, end.signal)), shown ? 200 : 0);
    return () => (clearTimeout(typing), end.abort());
  });

  async function read(asked: string, signal: AbortSignal) {
    try {
      [lines, problem, shown] = [await get<LogEntry[]>("/logs" + asked, signal), "", asked];
    } catch (error) {
      if (!signal.aborted) problem = messageOf(error);
    }
  }

  function stream(asked: string, signal: AbortSignal) {
    if (scarce) {
      const hold = () => signal.aborted || new Promise((release) => signal.addEventListener("abort", release));
      navigator.locks.request("log", { steal: true }, hold).catch(() => signal.aborted || (follow = false));
    }
    const source = new EventSource("/api/logs/stream" + asked);
    let fresh: LogEntry[] = [];
    const byTime = (a: LogEntry, b: LogEntry) => Date.parse(a.time) - Date.parse(b.time); // each server sends its own lines
    const drawing = setInterval(() => fresh.length && (lines = [...lines, ...fresh.splice(0)].sort(byTime).slice(-most)), 150);
    source.onopen = () => ([lines, problem, shown, atEnd] = [[], "", asked, true]);
    source.onmessage = (event) => fresh.push(JSON.parse(event.data as string) as LogEntry) > 2 * most && (fresh = fresh.slice(-most));
    source.onerror = () => {
      source.close();
      problem = "The log's stream has ended. It is being opened again.";
      setTimeout(() => signal.aborted || attempt++, 2000);
    };
    signal.onabort = () => (clearInterval(drawing), source.close());
  }

  // The servers find whole words. Where they find none, the last lines are searched for parts of words.
  let parts = $state.raw<LogEntry[]>([]);
  const nothing = $derived(lines.length === 0);
  $effect(() => {
    const [words, end] = [search.toLowerCase().split(/\s+/).filter(Boolean), new AbortController()];
    parts = [];
    if (!words.length || !nothing) return;
    const look = async () => {
      const last = await get<LogEntry[]>("/logs" + query({ process: of.service, id: of.id, limit: most }), end.signal).catch(() => []);
      if (!end.signal.aborted) parts = last.filter((line) => words.every((word) => line.message.toLowerCase().includes(word)));
    };
    const typing = setTimeout(look, 300);
    return () => (clearTimeout(typing), end.abort());
  });

  $effect(() => {
    if (lines && parts && box && atEnd) box.scrollTop = box.scrollHeight;
  });

  const withoutColours = (text: string) => text.replace(/\x1b\[[0-9;]*[A-Za-z]/g, "");
</script>

<svelte:document onvisibilitychange={() => (visible = !document.hidden)} />

<section class="card" aria-labelledby="log">
  <div class="row">
    <h2 id="log">Log</h2>
    <input class="grow" type="search" aria-label="Search the log" placeholder="Search for words" bind:value={search} />
    <label><input type="checkbox" bind:checked={follow} /> Follow</label>
  </div>
  {#if problem}<p class="bad toned">{problem}</p>{/if}
  <!-- svelte-ignore a11y_no_noninteractive_tabindex (the keyboard scrolls it) -->
  <div
    class="lines"
    role="log"
    aria-live="off"
    aria-label="Output"
    tabindex="0"
    bind:this={box}
    onscroll={({ currentTarget: el }) => (atEnd = el.scrollHeight - el.scrollTop - el.clientHeight < 30)}
  >
    {#if parts.length}<div class="dim">No line has these as whole words. These of the last {most} lines contain them:</div>{/if}
    {#each nothing ? parts : lines as line (line)}
      <div class={["warn", { toned: line.level === "stderr" }]}><span class="dim">{clock(line.time)}</span> {withoutColours(line.message)}</div>
    {:else}
      <div class="dim">{search.trim() ? "No line has these words." : "No output."}</div>
    {/each}
  </div>
</section>

<style>
  .lines {
    min-height: 4rem;
    max-height: 22rem;
    overflow: auto;
    padding: 0.5rem;
    border-radius: 0.4rem;
    background: var(--page);
    font: 0.83rem/1.5 ui-monospace, monospace;
  }
  .lines div {
    white-space: pre-wrap;
    overflow-wrap: anywhere;
  }
</style>
