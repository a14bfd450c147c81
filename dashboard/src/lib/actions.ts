// What an admin can do. Each action is one call of the API that the command line uses.
import { call } from "./api";
import { count, size } from "./format";
import { nameOf } from "./instance";
import { live } from "./live.svelte";
import { works } from "./member";
import type { Fleet, Instance, Member, Ref, Route } from "./types";

export interface Action {
  label: string;
  /** What it is done to. Screen readers say it after the label. */
  object: string;
  /** What to say when it has worked. */
  done: string;
  run: () => Promise<unknown>;
  /** What to say before it runs. */
  warning?: string;
  /** It can't be undone, so it is never the first choice. */
  final?: boolean;
  /** It loses data: the object's name has to be typed. */
  loses?: boolean;
}

const path = (ref: Ref) => `/instances/${nameOf(ref)}`;

function on(ref: Ref, label: string, done: string, run: Action["run"], warning?: string): Action {
  return { label, object: nameOf(ref), done: `${nameOf(ref)} ${done}.`, run, warning };
}

export const restart = (ref: Ref) => on(ref, "Restart", "runs again", () => call("POST", path(ref) + "/restart"));

export const start = (ref: Ref) =>
  on(ref, "Start", "runs", () => call("POST", "/instances/spawn", { body: { process: ref.service, id: ref.id } }));

export const sleep = (ref: Ref) => on(ref, "Put to sleep", "sleeps", () => call("DELETE", path(ref)));

export const hold = (ref: Ref) =>
  on(ref, "Hold down", "is held down", () => call("DELETE", path(ref) + "?hold=true"), "Its requests get 503 until somebody starts it.");

export const move = (ref: Ref) =>
  on(ref, "Move", "has moved", () => call("POST", path(ref) + "/migrate", { body: {} }), "It goes to the best other server, with its data. Its requests wait for a moment.");

export const changeSettings = (ref: Ref, body: object) =>
  on(ref, "Save", "has its new settings", () => call("PATCH", path(ref) + "/settings", { body }));

/** Gives an instance twice what it has or may have, in whole MiB. A restart applies that at once, and ends the program's errors. */
export function raiseQuota(ref: Ref, now: number, restarts: boolean): Action {
  const mib = Math.ceil((2 * now) / 2 ** 20);
  const quota = size(mib * 2 ** 20);
  return on(ref, `Raise quota to ${quota}${restarts ? " and restart" : ""}`, `may use ${quota}`, async () => {
    await changeSettings(ref, { storage_quota: `${mib}MiB` }).run();
    if (restarts) await restart(ref).run();
  });
}

function weight(object: string, to: number, run: Action["run"]): Action {
  return { label: "Set weight", object, done: `${object} has weight ${to}.`, run };
}

export const weighInstance = (ref: Ref, to: number) =>
  weight(nameOf(ref), to, () => call("PUT", path(ref) + "/weight", { body: { weight: to } }));

export function weighFleet(fleet: Fleet, to: number): Action {
  const name = `${fleet.service}:${fleet.name}`;
  return weight(`Fleet ${name}`, to, () => call("PUT", `/fleets/${name}`, { body: { ...fleet, weight: to }, ifMatch: fleet.revision }));
}

/** A route without a guard keeps the stored one, whose passwords no answer has. */
function putRoute(route: Route, change: Partial<Route>) {
  return call("PUT", `/routes/${route.name}`, { body: { ...route, ...change, guard: undefined }, ifMatch: route.revision });
}

export function weighBackend(route: Route, at: number, name: string, to: number): Action {
  return weight(name, to, () => putRoute(route, { backends: route.backends?.map((b, i) => (i === at ? { ...b, weight: to } : b)) }));
}

export function setMode(route: Route, mode: Route["mode"]): Action {
  const [label, done, warning] = {
    live: ["Go live", "is live"],
    pause: ["Pause", "holds its requests", "Its requests wait, and fail if the pause lasts."],
    maintenance: ["Maintenance", "is under maintenance", "Its requests get 503 and the route's message."],
  }[mode] as [string, string, string?];
  return { label, object: `route ${route.name}`, done: `Route ${route.name} ${done}.`, warning, run: () => putRoute(route, { mode }) };
}

const keepsData = "The data of the instances stay as they are.";

export function steer(service: string, action: "pause" | "resume" | "promote" | "abort"): Action {
  const [label, done, warning] = {
    pause: ["Pause", "is paused"],
    resume: ["Resume", "goes on"],
    promote: ["Promote", "reaches all instances now", "All instances get the new revision at once, without a trial."],
    abort: ["Go back", "goes back", `All instances return to the promoted revision. ${keepsData}`],
  }[action] as [string, string, string?];
  const run = () => call("POST", `/services/${service}/rollout`, { body: { action } });
  return { label, object: service, done: `The rollout of ${service} ${done}.`, warning, run };
}

export function rollBack(service: string, { revision, bundle }: { revision: number; bundle?: string }): Action {
  const files = bundle ? "They also get its files." : "It was not deployed from a bundle, so it runs the files that its directory has now.";
  return {
    label: `Go back to revision ${revision}`,
    object: service,
    done: `${service} goes back to revision ${revision}.`,
    warning: `All instances get the command, variables and limits of revision ${revision}. ${files} ${keepsData}`,
    run: () => call("POST", `/services/${service}/rollback`, { body: { revision } }),
  };
}

export function setEligibility(m: Member, eligibility: Member["eligibility"]): Action {
  const last = !live.members.some((o) => o.id !== m.id && o.eligibility === "eligible" && works(o));
  const [label, done, warning] = {
    eligible: ["Use again", "takes instances again"],
    cordoned: ["Cordon", "gets nothing new", last ? "No other server takes instances, so new ones will wait." : undefined],
    draining: ["Drain", "is being drained", `Its ${count(m.instances, "instance")} move to other servers, one at a time, with their data.`],
  }[eligibility] as [string, string, string?];
  return { label, object: m.name, done: `${m.name} ${done}.`, warning, run: () => call("PUT", `/nodes/${m.id}`, { body: { eligibility } }) };
}

function hasDataOn(i: Instance, node: string): boolean {
  const persists = live.services.get(i.service)?.storage_persist !== false;
  return persists && (i.observed ? !i.observed.no_data && (i.data_node || i.node) === node : i.data_node === node);
}

export function removeServer(m: Member): Action {
  const bound = [...live.instances.values()].filter((i) => hasDataOn(i, m.id)).map(nameOf);
  const named = bound.slice(0, 10).join(", ") + (bound.length > 10 ? ", …" : "");
  const cost = bound.length
    ? `It may have the only data of ${count(bound.length, "instance")}: ${named}. Those without a replica start elsewhere, empty. To keep their data, start the server again instead.`
    : "No instance depends on its data.";
  return {
    label: "Remove for good",
    object: m.name,
    done: `${m.name} is removed.`,
    warning: `${cost} A removed server can join again only as a new one.`,
    final: true,
    loses: bound.length > 0,
    run: () => call("DELETE", `/nodes/${m.id}`),
  };
}
