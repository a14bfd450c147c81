<!-- @component Where is customer X, and who uses most? -->
<script lang="ts">
  import { bytes, count, number } from "../lib/format";
  import { groupOf, groups, standing, toneOf } from "../lib/instance";
  import { live } from "../lib/live.svelte";
  import { links, place } from "../lib/place.svelte";
  import { visitor } from "../lib/session.svelte";
  import Meter from "../parts/Meter.svelte";

  /** Only the rows in sight exist, with a few beside them. All have this height in pixels. */
  const [rowHeight, beside] = [44, 10];

  const all = $derived(
    Array.from(live.instances, ([name, instance]) => {
      const usage = groupOf(instance) === "unknown" ? undefined : live.usages.get(name);
      const [disk, quota] = [bytes(usage?.disk), bytes(usage?.quota)];
      const used = usage?.last_used ? Date.parse(usage.last_used) : 0;
      return { name, instance, usage, node: live.nodeName(instance.node), memory: bytes(usage?.memory), disk, quota, used };
    }),
  );
  type Row = (typeof all)[number];

  const most = (of: (row: Row) => number) => (a: Row, b: Row) => of(b) - of(a);
  const byText = (of: (row: Row) => string) => (a: Row, b: Row) => Number(of(a) > of(b)) - Number(of(a) < of(b));
  const byName = byText((r) => r.name);
  const columns = $derived([
    { key: "name", label: "Instance", order: byName, rising: true },
    { key: "state", label: "State", order: most((r) => ["quiet", "good", "warn", "bad"].indexOf(toneOf(r.instance))) },
    ...(visitor.admin ? [{ key: "server", label: "Server", order: byText((r) => r.node), rising: true }] : []),
    { key: "memory", label: "Memory", order: most((r) => r.memory) },
    { key: "disk", label: "Disk", order: most((r) => r.disk) },
    { key: "full", label: "Of quota", order: most((r) => r.disk / (r.quota || Infinity)) },
    { key: "requests", label: "Requests", order: most((r) => r.usage?.requests ?? 0) },
    { key: "used", label: "Last use", order: most((r) => r.used) },
  ]);
  const sorted = $derived(columns.find((c) => c.key === place.get("sort")) ?? columns[0]!);
  const reversed = $derived(place.get("reverse") !== "");

  const filters = $derived([
    { key: "state", label: "State", choices: [...groups] },
    { key: "service", label: "Service", choices: [...new Set(all.map((r) => r.instance.service))].sort() },
    ...(visitor.admin ? [{ key: "node", label: "Server", choices: live.members.map((m) => m.name) }] : []),
  ]);

  /** The words to find. A pasted URL or host name finds its instance too. */
  const words = $derived.by(() => {
    const text = place.get("q").trim().toLowerCase().replace(/^https?:\/\//, "");
    const end = text.indexOf(`.${visitor.session?.domain}`);
    return (end < 0 ? text : text.slice(0, end)).split(/[\s.]+/);
  });

  const rows = $derived.by(() => {
    const [state, service, node] = [place.get("state"), place.get("service"), place.get("node")];
    const [order, sign, wanted] = [sorted.order, reversed ? -1 : 1, words];
    return all
      .filter((r) => (!state || groupOf(r.instance) === state) && (!service || r.instance.service === service) && (!node || r.node === node))
      .filter((r) => wanted.every((word) => r.name.includes(word)))
      .sort((a, b) => sign * order(a, b) || byName(a, b));
  });

  let box = $state<HTMLElement>();
  let [top, height] = $state([0, 600]);
  const from = $derived(Math.max(0, Math.min(rows.length, Math.floor(top / rowHeight)) - beside));
  const to = $derived(Math.min(rows.length, from + Math.ceil(height / rowHeight) + 2 * beside));

  function set(values: Record<string, string>) {
    place.set(values);
    box?.scrollTo({ top: 0 });
  }

  function openFirst(event: SubmitEvent) {
    event.preventDefault();
    const row = rows.find((r) => words.includes(r.instance.id) || words.includes(r.name)) ?? rows[0];
    if (row) location.hash = links.instance(row.instance);
  }
</script>

<div class="row">
  <h1>Instances</h1>
  <span class="dim" aria-live="polite">{rows.length < all.length ? `${number(rows.length)} of ` : ""}{count(all.length, "instance")}</span>
</div>

<div class="row">
  <form class="grow" role="search" onsubmit={openFirst}>
    <input
      data-first={matchMedia("(pointer: fine)").matches || undefined}
      type="search"
      aria-label="Find an instance"
      placeholder="Find by name or host"
      autocapitalize="off"
      bind:value={() => place.get("q"), (q) => set({ q })}
    />
  </form>
  {#each filters as { key, label, choices } (key)}
    <select aria-label={label} bind:value={() => place.get(key), (value) => set({ [key]: value })}>
      <option value="">Any {label.toLowerCase()}</option>
      {#each choices as choice (choice)}<option>{choice}</option>{/each}
    </select>
  {/each}
</div>

<div class="card list" bind:this={box} bind:clientHeight={height} onscroll={(e) => (top = e.currentTarget.scrollTop)}>
  <table aria-label="Instances" aria-rowcount={rows.length + 1}>
    <thead>
      <tr aria-rowindex={1}>
        {#each columns as { key, label, rising = false } (key)}
          {const active = $derived(key === sorted.key)}
          <th class={key} aria-sort={active ? (rising !== reversed ? "ascending" : "descending") : undefined}>
            <button onclick={() => set({ sort: key, reverse: active && !reversed ? "1" : "" })}>
              {label}{#if active}<span aria-hidden="true">{rising !== reversed ? " ↑" : " ↓"}</span>{/if}
            </button>
          </th>
        {/each}
      </tr>
    </thead>
    <tbody>
      <tr aria-hidden="true" style:height="{from * rowHeight}px"></tr>
      {#each rows.slice(from, to) as row, i (row.name)}
        <tr aria-rowindex={from + i + 2} style:height="{rowHeight}px">
          <th scope="row"><a href={links.instance(row.instance)} title={row.name}>{row.name}</a></th>
          <td><span class="badge {toneOf(row.instance)}" title={row.instance.observed?.reason}>{standing(row.instance)}</span></td>
          {#if visitor.admin}<td>{row.node}</td>{/if}
          <td>{#if row.memory}<Meter used={row.memory} />{/if}</td>
          <td>{#if row.disk || row.quota}<Meter used={row.disk} limit={row.quota} />{/if}</td>
          <td>{row.quota ? `${Math.floor((100 * row.disk) / row.quota)} %` : ""}</td>
          <td>
            {row.usage?.requests ? number(row.usage.requests) : ""}{#if row.usage?.errors}<span class="bad toned">, {number(row.usage.errors)} failed</span>{/if}
          </td>
          <td class="dim">{row.usage?.last_used ? `${live.ago(row.usage.last_used)} ago` : ""}</td>
        </tr>
      {/each}
      <tr aria-hidden="true" style:height="{(rows.length - to) * rowHeight}px"></tr>
    </tbody>
  </table>
  {#if !rows.length}<p class="dim">{all.length ? "No instance matches." : "There is no instance yet."}</p>{/if}
</div>
<p class="dim">Requests are those of the last five minutes. The key / leads here from any screen.</p>

<style>
  form input {
    width: 100%;
  }
  .list {
    display: block;
    height: max(20rem, 100dvh - 15.5rem);
    padding: 0;
    overflow: auto;
    overflow-anchor: none;
  }
  .list p {
    padding: 1rem;
  }
  table {
    table-layout: fixed;
    min-width: 62rem;
  }
  thead th {
    position: sticky;
    top: 0;
    background: var(--card);
  }
  thead button {
    padding: 0;
    border: 0;
  }
  th[aria-sort] {
    color: var(--text);
  }
  .name {
    width: min(17rem, 48vw);
  }
  .disk {
    width: 10rem;
  }
  tbody :is(th, td) {
    padding-block: 0;
    font-weight: 400;
    white-space: nowrap;
    overflow: hidden;
    text-overflow: ellipsis;
  }
  tr > :first-child {
    padding-left: 1rem;
  }
</style>
