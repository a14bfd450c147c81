<!-- @component Has the new version arrived everywhere? -->
<script lang="ts">
  import { setMode, weighBackend } from "../lib/actions";
  import { get } from "../lib/api";
  import { count, number } from "../lib/format";
  import { live } from "../lib/live.svelte";
  import { links, place } from "../lib/place.svelte";
  import { Reading } from "../lib/reading.svelte";
  import type { Route } from "../lib/types";
  import Do from "../parts/Do.svelte";
  import ServiceCard from "../parts/ServiceCard.svelte";
  import Shares, { type Share } from "../parts/Shares.svelte";

  /** Each customer may have a route, so the list is cut off and has a search. */
  const mostRoutes = 20;

  const only = $derived(place.get("service"));
  const services = $derived([...live.services.values()].filter((s) => !only || s.name === only).sort((a, b) => a.name.localeCompare(b.name)));
  const byService = $derived(Map.groupBy(live.instances.values(), (i) => i.service));
  const rolling = $derived(services.filter((s) => s.rollout).length);

  const stored = new Reading((signal) => get<Route[]>("/routes", signal), () => live.changed, 300);
  const ours = $derived((stored.value ?? []).filter((r) => !only || r.backends?.some((b) => b.service === only)));
  const routes = $derived(ours.filter((r) => [r.name, ...(r.hosts ?? [])].some((text) => text.includes(place.get("q").trim().toLowerCase()))));

  function shares(route: Route): Share[] {
    return (route.backends ?? []).map((b, at) => {
      const name = b.fleet ? `fleet ${b.service}:${b.fleet}` : [b.service, b.instance].filter(Boolean).join(":");
      const now = route.effective?.[at];
      return {
        name,
        weight: b.weight,
        note: now?.reason ? `gets none: ${now.reason}` : `gets ${number(now?.share ?? 0)} %`,
        set: (to) => weighBackend(route, at, name, to),
        has: (i) => i.service === b.service && (!b.instance || i.id === b.instance) && (!b.fleet || i.fleet === b.fleet),
      };
    });
  }
</script>

<div class="row">
  <h1>{rolling ? `${count(rolling, "rollout is", "rollouts are")} not finished` : "No rollout is under way"}</h1>
  {#if only}<a href={links.rollouts()}>All services</a>{/if}
</div>

<h2>Services</h2>
{#each services as service (service.name)}
  <ServiceCard {service} instances={byService.get(service.name) ?? []} />
{:else}
  <p class="dim">There is no {only ? `service ${only}` : "service yet"}.</p>
{/each}

<div class="row">
  <h2>Routes</h2>
  {#if ours.length > mostRoutes}
    <input type="search" aria-label="Find a route" placeholder="Find by name or host" bind:value={() => place.get("q"), (q) => place.set({ q })} />
  {/if}
</div>
{#if stored.problem}<p class="bad toned">{stored.problem}</p>{/if}
{#each routes.slice(0, mostRoutes) as route (route.name)}
  <section class="card" aria-label="Route {route.name}">
    <div class="row">
      <h3>{route.name}</h3>
      <span class="badge {route.mode === 'live' ? 'good' : 'warn'}">{route.mode}</span>
      <p class="grow dim">{[...(route.hosts ?? []), ...(route.paths ?? [])].join(" ")}</p>
      {#each (["live", "pause", "maintenance"] as const).filter((mode) => mode !== route.mode) as mode (mode)}
        <Do action={setMode(route, mode)} />
      {/each}
    </div>
    <Shares shares={shares(route)} within="route {route.name}" />
  </section>
{:else}
  {#if stored.value}<p class="dim">No stored route is here. <code>ten routes set</code> makes one.</p>{/if}
{/each}
{#if routes.length > mostRoutes}<p class="dim">The search finds the other {number(routes.length - mostRoutes)}.</p>{/if}
