<script lang="ts">
  import { untrack } from "svelte";
  import { doing } from "./lib/doing.svelte";
  import { findings } from "./lib/findings";
  import { live } from "./lib/live.svelte";
  import { links, place } from "./lib/place.svelte";
  import { visitor } from "./lib/session.svelte";
  import Notices from "./parts/Notices.svelte";
  import Outcome from "./parts/Outcome.svelte";
  import Instance from "./screens/Instance.svelte";
  import Instances from "./screens/Instances.svelte";
  import Overview from "./screens/Overview.svelte";
  import Rollouts from "./screens/Rollouts.svelte";
  import Servers from "./screens/Servers.svelte";
  import SignIn from "./screens/SignIn.svelte";

  void visitor.arrive();

  const signedIn = $derived(Boolean(visitor.session?.role));
  const who = $derived(signedIn && (visitor.session?.tenant ?? "admin"));
  $effect(() => (who ? untrack(() => live.follow()) : undefined));
  $effect(() => void (document.getElementById("start")!.hidden = signedIn || !visitor.session));

  const tabs = $derived([
    { label: "Overview", href: "#/", screens: [""] },
    { label: "Instances", href: links.instances(), screens: ["instances", "instance"] },
    ...(visitor.admin
      ? [
          { label: "Rollouts", href: links.rollouts(), screens: ["rollouts"] },
          { label: "Servers", href: links.servers, screens: ["servers"] },
        ]
      : []),
  ]);
  const tab = $derived(tabs.find((t) => t.screens.includes(place.screen)) ?? tabs[0]!);
  const screen = $derived(tab.screens.includes(place.screen) ? place.screen : "");
  const found = $derived(live.loaded ? findings() : []);
  const wrong = $derived(found.filter((f) => f.tone !== "quiet").length);

  // The tab's title and icon tell of trouble while people look at something else.
  const colour = $derived.by(() => {
    if (!live.loaded || live.lostAt || live.resting) return "gray";
    return wrong || live.status.stale ? "crimson" : "seagreen";
  });
  $effect(() => {
    document.title = signedIn ? `${wrong ? `(${wrong}) ` : ""}${place.object || tab.label} · tenement` : "tenement";
    const icon = `<svg xmlns="http://www.w3.org/2000/svg" viewBox="0 0 16 16"><rect x="2" width="12" height="16" rx="2" fill="${colour}"/><path d="M5 3h2v3H5zm4 0h2v3H9zM5 9h2v3H5zm4 0h2v3H9z" fill="white"/></svg>`;
    document.querySelector<HTMLLinkElement>("link[rel=icon]")!.href = "data:image/svg+xml," + encodeURIComponent(icon);
  });

  // A new screen takes the focus, as a new page would.
  let main = $state<HTMLElement>();
  $effect(() => {
    void [place.screen, place.object];
    scrollTo(0, 0);
    (main?.querySelector<HTMLElement>("[data-first]") ?? main)?.focus({ preventScroll: true });
  });

  function onkeydown(event: KeyboardEvent) {
    if (event.key !== "/" || !signedIn || (event.target as Element).matches("input, select, textarea")) return;
    event.preventDefault();
    if (screen === "instances") main?.querySelector("input")?.focus();
    else location.hash = links.instances();
  }

  const signOut = () => doing.run({ label: "Sign out", object: "this browser", done: "You are signed out.", run: () => visitor.signOut() });
</script>

<svelte:window {onkeydown} onhashchange={() => visitor.arrive()} />

{#if signedIn}
  <header>
    <strong>tenement</strong>
    <nav aria-label="Screens">
      {#each tabs as t (t.href)}
        <a href={t.href} aria-current={t.href === tab.href ? "page" : undefined}>{t.label}</a>
      {/each}
    </nav>
    <span class="dim">{who}</span>
    <button onclick={signOut}>Sign out</button>
  </header>
  <main bind:this={main} tabindex="-1">
    <Notices />
    {#if !live.loaded}
      <h1 class="dim">Loading…</h1>
    {:else if screen === "instances"}
      <Instances />
    {:else if screen === "instance"}
      {#key place.object}<Instance name={place.object} />{/key}
    {:else if screen === "rollouts"}
      <Rollouts />
    {:else if screen === "servers"}
      <Servers />
    {:else}
      <Overview {found} {wrong} />
    {/if}
  </main>
{:else if visitor.session}
  <SignIn />
{/if}
<Outcome />

<style>
  header {
    display: flex;
    flex-wrap: wrap;
    align-items: center;
    gap: 0 1rem;
    padding: 0 max(1rem, calc(50% - 37rem));
    background: var(--card);
    border-bottom: 1px solid var(--line);
  }
  nav {
    display: flex;
    flex: 1;
  }
  a {
    padding: 0.8rem 0.75rem;
    color: var(--dim);
    text-decoration: none;
    border-bottom: 2px solid transparent;
  }
  a[aria-current] {
    color: var(--text);
    border-color: var(--accent);
  }
  @media (width < 40rem) {
    strong {
      flex: 1;
      padding: 0.75rem 0;
    }
    nav {
      order: 1;
      flex-basis: 100%;
      justify-content: space-between;
    }
    a {
      padding-inline: 0.4rem;
    }
  }
</style>
