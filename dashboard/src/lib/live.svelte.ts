import { call } from "./api";
import { span } from "./format";
import { nameOf } from "./instance";
import { visitor } from "./session.svelte";
import type { Change, Fleet, Instance, InstanceUsage, Service, Status, Time, Usage } from "./types";

/** The server sends figures every two seconds. A longer silence than this is a lost connection. */
const silence = 8000;
const reconnectAfter = 1000;
/** Changes are drawn together: a rollout may bring thousands in a second. */
const drawEvery = 100;

const changes = ["instance", "service", "fleet", "route"].flatMap((kind) => [`${kind}.updated`, `${kind}.deleted`]);

/** The picture of the cluster for one session, kept current by the event stream. */
class Live {
  instances = $state.raw(new Map<string, Instance>());
  services = $state.raw(new Map<string, Service>());
  fleets = $state.raw(new Map<string, Fleet>());
  usages = $state.raw(new Map<string, InstanceUsage>());
  usage = $state.raw<Usage>();
  status = $state.raw<Status>({});
  /** Grows with every change of the state. */
  changed = $state(0);
  loaded = $state(false);
  /** The time of the last word from a server that has gone silent; 0 while it speaks. */
  lostAt = $state(0);
  /** The tab is hidden and has no stream. */
  resting = $state(false);
  /** The server's time, so that a wrong clock of the reader falsifies no age. */
  now = $state(Date.now());

  members = $derived(this.status.cluster?.members ?? []);
  #names = $derived(new Map(this.members.map((m) => [m.id, m.name])));

  #stream?: EventSource;
  #timer?: ReturnType<typeof setTimeout>;
  #heard = Date.now();
  #pending: Change[] = [];
  #loading?: AbortController;
  #standing = "";

  nodeName = (id?: string) => this.#names.get(id ?? "") ?? "";
  ago = (time: Time) => span(this.now - Date.parse(time));

  /** Follows the cluster until the returned function is called. */
  follow(): () => void {
    this.#connect();
    const drawing = setInterval(() => this.#draw(), drawEvery);
    const end = new AbortController();
    this.#shareConnections(end.signal);
    return () => {
      end.abort();
      clearInterval(drawing);
      this.#close();
      [this.loaded, this.lostAt, this.status, this.usage] = [false, 0, {}, undefined];
    };
  }

  /** A browser has six connections to a host over HTTP/1.1. So of the hidden tabs only one keeps its stream. */
  #shareConnections(signal: AbortSignal) {
    let hidden: AbortController | undefined;
    const adapt = () => {
      hidden?.abort();
      if (!document.hidden) return void (this.resting && this.#connect());
      const own = (hidden = new AbortController());
      const over = AbortSignal.any([signal, own.signal]);
      this.#close();
      this.resting = true;
      const keep = () => {
        if (over.aborted) return;
        this.#connect();
        return new Promise((release) => over.addEventListener("abort", release));
      };
      navigator.locks.request("events", { signal: over }, keep).catch(() => {}); // it was shown before its turn
    };
    document.addEventListener("visibilitychange", adapt, { signal });
    if (document.hidden) adapt();
  }

  #close() {
    clearTimeout(this.#timer);
    this.#stream?.close();
    this.#loading?.abort();
    [this.#loading, this.#pending, this.#standing] = [undefined, [], ""];
  }

  #connect() {
    this.#close();
    this.resting = false;
    const stream = (this.#stream = new EventSource("/api/events?with=status,usage"));
    const on = <T>(name: string, take: (data: T) => void) =>
      stream.addEventListener(name, (event) => {
        this.#heard = Date.now();
        this.#watch();
        take(JSON.parse(event.data as string) as T);
      });
    on<Status>("status", (status) => this.#takeStatus(status));
    on<Usage>("usage", (usage) => this.#takeUsage(usage));
    on("resync", () => void this.#load());
    for (const name of changes) on<Change>(name, (change) => this.#pending.push(change));
    stream.onerror = () => this.#lose();
    this.#watch();
  }

  #watch() {
    clearTimeout(this.#timer);
    this.#timer = setTimeout(() => this.#lose(), silence);
  }

  #lose() {
    this.#close();
    this.lostAt ||= this.#heard;
    this.#timer = setTimeout(() => this.#connect(), reconnectAfter);
    void visitor.check();
  }

  /** The trouble of instances follows from the servers' standing and has no events, so they are read again. */
  #takeStatus(status: Status) {
    this.status = status;
    const unsure = status.health?.problems?.filter((p) => p.about || p.state === "pending").map((p) => [p.about, p.id, p.state]);
    const standing = JSON.stringify([status.stale, status.cluster?.members.map((m) => [m.id, m.status, m.behind]), unsure]);
    if (standing !== this.#standing) void this.#load();
    this.#standing = standing;
  }

  #takeUsage(usage: Usage) {
    const all = new Map(usage.partial ? this.usages : []);
    for (const one of usage.instances ?? []) all.set(nameOf(one), one);
    if (!usage.partial || usage.instances?.length) this.usages = all;
    [this.usage, this.now] = [usage, Date.parse(usage.at)];
  }

  /** Reads all objects. The changes that arrive meanwhile wait, and count if they are newer. */
  async #load() {
    this.#loading?.abort();
    const { signal } = (this.#loading = new AbortController());
    const list = <T>(path: string, allowed: boolean) =>
      allowed ? call<T[]>("GET", path, { signal }) : { value: [], index: Infinity };
    try {
      const [instances, services, fleets] = await Promise.all([
        list<Instance>("/instances?live=false", true), // any parameter leaves out the original's costly fields
        list<Service>("/services", visitor.admin),
        list<Fleet>("/fleets", visitor.admin),
      ]);
      if (signal.aborted) return;
      this.instances = new Map(instances.value.map((i) => [nameOf(i), i]));
      this.services = new Map(services.value.map((s) => [s.name, s]));
      this.fleets = new Map(fleets.value.map((f) => [`${f.service}:${f.name}`, f]));
      this.#pending = this.#pending.filter((c) => c.index > (c.type.startsWith("instance.") ? instances.index : 0));
      [this.#loading, this.loaded, this.lostAt] = [undefined, true, 0];
      this.changed++;
    } catch {
      if (!signal.aborted) this.#lose();
    }
  }

  #draw() {
    if (this.#loading || !this.#pending.length) return;
    const all = this.#pending.splice(0);
    this.instances = applied(this.instances, all, "instance.", (c) => c.instance);
    this.services = applied(this.services, all, "service.", (c) => c.service);
    this.fleets = applied(this.fleets, all, "fleet.", (c) => c.fleet);
    this.changed++;
  }
}

function applied<T>(to: Map<string, T>, all: Change[], kind: string, object: (c: Change) => T | undefined): Map<string, T> {
  const own = all.filter((c) => c.type.startsWith(kind));
  if (!own.length) return to;
  const next = new Map(to);
  for (const change of own) {
    const now = object(change);
    if (now) next.set(change.key, now);
    else next.delete(change.key);
  }
  return next;
}

export const live = new Live();
