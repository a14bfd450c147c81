<!-- @component An instance's limits and variables, over those of its service. -->
<script lang="ts">
  import { changeSettings, weighInstance } from "../lib/actions";
  import { doing } from "../lib/doing.svelte";
  import { live } from "../lib/live.svelte";
  import { nameOf } from "../lib/instance";
  import { visitor } from "../lib/session.svelte";
  import type { Instance } from "../lib/types";
  import Do from "./Do.svelte";
  import Weight from "./Weight.svelte";

  let { instance }: { instance: Instance } = $props();

  const service = $derived(live.services.get(instance.service));
  const own = $derived(instance.settings ?? {});
  const variables = $derived.by(() => {
    const secret = [...(service?.secret_env ?? []), ...(own.secret_env ?? [])];
    const values = new Map(Object.entries({ ...service?.env, ...own.env }));
    const ownNames = [...Object.keys(own.env ?? {}), ...(own.secret_env ?? [])];
    return [...new Set([...values.keys(), ...secret])]
      .sort()
      .map((name) => ({ name, value: secret.includes(name) ? undefined : values.get(name), own: ownNames.includes(name) }));
  });
  const limits = [["memory_limit", "Memory limit"], ["storage_quota", "Disk quota"]] as const;

  let typed = $state<Record<string, string>>({});
  let variable = $state({ name: "", value: "", secret: false });

  async function saveLimits(event: SubmitEvent) {
    event.preventDefault();
    const body = Object.fromEntries(Object.entries(typed).map(([key, text]) => [key, text.trim() || "0"]));
    if (await doing.run(changeSettings(instance, body))) typed = {};
  }

  async function setVariable(event: SubmitEvent) {
    event.preventDefault();
    const name = variable.name.trim();
    const body = { env: { [name]: variable.value }, secret_env: variable.secret ? [name] : [] };
    if (await doing.run(changeSettings(instance, body))) variable = { name: "", value: "", secret: false };
  }

  const unset = (name: string) => ({ ...changeSettings(instance, { unset: [name] }), label: "Unset", object: name });
</script>

{#if visitor.admin}
  <section class="card" aria-labelledby="settings">
    <h2 id="settings">Settings</h2>
    <dl>
      {#if service?.image}
        <dt>Image</dt>
        <dd><code>{service.image}</code></dd>
      {/if}
      {#if service?.command || service?.args?.length}
        <dt>{service.command ? "Command" : "Arguments"}</dt>
        <dd><code>{[service.command, ...(service.args ?? [])].join(" ").trim()}</code></dd>
      {/if}
      {#if service?.network}
        <dt>Network</dt>
        <dd>{service.network}</dd>
      {/if}
      {#if service?.listen}
        <dt>TCP port</dt>
        <dd>{service.listen}</dd>
      {/if}
      <dt>Sleeps after</dt>
      <dd>{service?.idle_timeout === "0s" ? "never" : service?.idle_timeout}</dd>
      {#if !instance.fleet}
        <dt>Weight</dt>
        <dd><Weight label={nameOf(instance)} weight={instance.weight} set={(to) => weighInstance(instance, to)} /></dd>
      {/if}
    </dl>
    <form class="row" onsubmit={saveLimits}>
      {#each limits as [key, label] (key)}
        <label>
          {label}
          <input
            placeholder={service?.[key] ?? "none"}
            pattern="\s*(0|\d+\s*[KMGTkmgt]([iI]?[bB])?)?\s*"
            title="A whole number with a unit, such as 512MiB or 2GiB. Empty takes the service's."
            bind:value={() => typed[key] ?? own[key] ?? "", (text) => (typed[key] = text)}
          />
        </label>
      {/each}
      <button disabled={!Object.keys(typed).length}>Save limits</button>
    </form>
    <ul class="plain">
      {#each variables as v (v.name)}
        <li class="row">
          <code class="grow">{v.name}={v.value ?? "(secret)"}</code>
          {#if v.own}<Do action={unset(v.name)} />{:else}<span class="dim">of the service</span>{/if}
        </li>
      {/each}
    </ul>
    <form class="row" onsubmit={setVariable}>
      <label>Variable <input required autocomplete="off" autocapitalize="off" bind:value={variable.name} /></label>
      <label>Value <textarea rows="1" autocomplete="off" autocapitalize="off" spellcheck="false" bind:value={variable.value}></textarea></label>
      <span><label class="secret"><input type="checkbox" bind:checked={variable.secret} /> Secret</label></span>
      <button>Set variable</button>
    </form>
    <p class="dim">A change of a variable or of the memory limit restarts this instance.</p>
  </section>
{/if}

<style>
  form {
    align-items: end;
  }
  form > label {
    display: grid;
    flex: 1 1 7rem;
    color: var(--dim);
  }
  form > label :is(input, textarea) {
    width: 100%;
    color: var(--text);
  }
  .secret {
    line-height: 2.2rem;
  }
</style>
