// What is wrong, each with the one or two things that help.
import * as actions from "./actions";
import { bytes, count, errorShare, size } from "./format";
import { groupOf, nameOf, reasonOf, standing } from "./instance";
import { live } from "./live.svelte";
import { works } from "./member";
import { links } from "./place.svelte";
import { visitor } from "./session.svelte";
import type { Alert, Instance, InstanceUsage, Problem, Time, Traffic } from "./types";

export interface Finding {
  title: string;
  reason: string;
  /** A quiet finding is news, and needs nobody. */
  tone: "bad" | "warn" | "quiet";
  since?: Time;
  actions: actions.Action[];
  link?: { label: string; href: string };
}

/** More findings of one kind in a service than this become one. */
const mostOfAKind = 3;

/** Returns what is wrong, the gravest first. A cause comes before its effects. */
export function findings(): Finding[] {
  const instances = [...live.instances.values()];
  const all = [
    ...(live.status.health?.problems ?? []).flatMap(ofProblem),
    ...(live.status.alerts ?? []).flatMap(ofAlert),
    ...full(instances),
    ...failed(instances, "failed"),
    ...failed(instances, "waiting"),
    ...(visitor.admin ? erring() : ofTenant(instances)),
    ...hindered(instances),
    ...unknown(instances),
  ];
  return ["bad", "warn", "quiet"].flatMap((tone) => all.filter((f) => f.tone === tone));
}

function ofProblem(p: Problem): Finding[] {
  if (!p.about) return [];
  const [kind, name = ""] = p.about.split(" ");
  const base: Finding = { title: `${p.about}: ${p.state}`, reason: p.reason ?? "", tone: "bad", since: p.since, actions: [] };
  const member = live.members.find((m) => m.name === name);
  if (kind === "node" && member) {
    const gone = p.state === "down" || p.state === "left";
    const title = gone ? `Server ${name} ${p.state === "down" ? "is down" : "was stopped"}` : `Server ${name}: ${p.state}`;
    const reason = gone ? `${base.reason}. Start it again, or remove it if it is gone for good` : base.reason;
    return [{ ...base, title, reason, actions: gone ? [actions.removeServer(member)] : [], link: { label: "Servers", href: links.servers } }];
  }
  if (kind === "service" && p.state === "halted") {
    const steps = [actions.steer(name, "abort"), actions.steer(name, "resume")];
    return [{ ...base, title: `The rollout of ${name} has halted`, actions: steps, link: { label: "Rollout", href: links.rollouts(name) } }];
  }
  if (p.state === "leaderless") return [{ ...base, title: "The cluster has no leader" }];
  if (p.state === "at risk") return [{ ...base, title: "The quorum is at risk", tone: "warn" }];
  return [kind === "service" ? { ...base, link: { label: "Instances", href: links.instances({ service: name }) } } : base];
}

/** The alerts that are shown as such. The problems and the figures tell of the other kinds sooner. */
function ofAlert(a: Alert): Finding[] {
  const base: Finding = { title: "", reason: a.summary, tone: "warn", since: a.since, actions: [] };
  const versions = { label: "Compare versions", href: links.rollouts(a.service) };
  switch (a.kind) {
    case "error_rate":
      return [{ ...base, title: `${a.service} answers with errors`, tone: "bad", link: versions }];
    case "rollout_failed":
      return live.services.get(a.service ?? "")?.rollout?.state === "halted" ? [] : [{ ...base, title: `A rollout of ${a.service} went back`, link: versions }];
    case "disk_full": {
      const member = live.members.find((m) => m.name === a.node && works(m) && m.eligibility !== "draining" && live.members.length > 1);
      const link = { label: "Who uses most?", href: links.instances({ node: a.node, sort: "disk" }) };
      return [{ ...base, title: `${a.node} is short of disk space`, tone: "bad", link, actions: member ? [actions.setEligibility(member, "draining")] : [] }];
    }
    case "data_lost":
      return a.problem?.startsWith("failover") ? [{ ...base, title: `${a.service}: ${a.problem}`, tone: "quiet" }] : [];
    case "certificate_ending":
      return [{ ...base, title: "A certificate ends soon", link: { label: "Servers", href: links.servers } }];
    case "replica_old": {
      const told = live.status.health?.problems?.some((p) => p.about === `service ${a.service}` && p.state.includes("replica"));
      return told ? [] : [{ ...base, title: `Replicas of ${a.service} are too old`, link: { label: "Instances", href: links.instances({ service: a.service }) } }];
    }
    default:
      return [];
  }
}

/** Makes a finding of each instance, or one of all those of a service if they are many. */
function byService(instances: Instance[], one: (i: Instance) => Finding, many: (service: string, n: number) => Partial<Finding>): Finding[] {
  return [...Map.groupBy(instances, (i) => i.service)].flatMap(([service, all]) => {
    const first = one(all[0]!);
    return all.length <= mostOfAKind ? all.map(one) : [{ ...first, reason: `${first.title}: ${first.reason}`, actions: [], ...many(service, all.length) }];
  });
}

const usageOf = (i: Instance): Partial<InstanceUsage> => live.usages.get(nameOf(i)) ?? {};
const share = (i: Instance) => bytes(usageOf(i).disk) / (bytes(usageOf(i).quota) || Infinity);

/** Returns what helps an instance whose disk is nearly full. */
export function moreRoom(i: Instance): actions.Action[] {
  const now = Math.max(bytes(usageOf(i).disk), bytes(usageOf(i).quota));
  return share(i) >= 0.8 ? [actions.raiseQuota(i, now, share(i) >= 0.99 && !["asleep", "stopped"].includes(groupOf(i)))] : [];
}

function full(instances: Instance[]): Finding[] {
  return byService(
    instances.filter((i) => share(i) >= 0.8).sort((a, b) => share(b) - share(a)),
    (i) => ({
      title: `The disk of ${nameOf(i)} is ${share(i) >= 0.99 ? "full" : "nearly full"}`,
      reason: `It uses ${size(bytes(usageOf(i).disk))} of its quota of ${size(bytes(usageOf(i).quota))}`,
      tone: share(i) >= 0.99 ? "bad" : "warn",
      actions: moreRoom(i),
      link: { label: "Details", href: links.instance(i) },
    }),
    (service, n) => ({ title: `${n} instances of ${service} are near their quota`, link: { label: "List them", href: links.instances({ service, sort: "full" }) } }),
  );
}

const troubles: Record<string, string> = { failed: "has failed", backoff: "has crashed", unhealthy: "is unhealthy", waiting: "has no server" };

function failed(instances: Instance[], state: "failed" | "waiting"): Finding[] {
  return byService(
    instances.filter((i) => groupOf(i) === state),
    (i) => ({
      title: `${nameOf(i)} ${troubles[standing(i)]}`,
      reason: reasonOf(i),
      tone: "bad",
      since: standing(i) === "waiting" ? undefined : i.observed?.since,
      actions: standing(i) === "waiting" ? [] : [actions.restart(i)],
      link: { label: "Why?", href: links.instance(i) },
    }),
    (service, n) => ({ 
      title: `${n} instances of ${service} have ${state === "failed" ? "failed" : "no server"}`,
      link: { label: "List them", href: links.instances({ service, state }) },
    }),
  );
}

const errs = ({ requests = 0, errors = 0 }: Traffic) => errors >= 3 && errors >= requests / 4;

/** A small app has too few requests for an alert. */
function erring(): Finding[] {
  return (live.usage?.revisions ?? []).flatMap((u): Finding[] => {
    const s = live.services.get(u.service);
    const told = live.status.alerts?.some((a) => a.kind === "error_rate" && a.service === u.service);
    if (!s || told || !errs(u) || u.revision !== (s.program_revision ?? s.revision)) return [];
    const link = { label: "Instances", href: links.instances({ service: s.name, sort: "requests" }) };
    return [{ title: `${s.name} has had errors`, reason: `In the last five minutes ${errorShare(u)}`, tone: "warn", actions: [], link }];
  });
}

/** A tenant gets no alerts, and has not chosen to hold an instance down. */
function ofTenant(instances: Instance[]): Finding[] {
  return instances.flatMap((i): Finding[] => {
    const base = { tone: "warn" as const, actions: [], link: { label: "Details", href: links.instance(i) } };
    if (standing(i) === "stopped") return [{ ...base, title: `${nameOf(i)} is stopped`, reason: reasonOf(i) }];
    return errs(usageOf(i)) ? [{ ...base, title: `${nameOf(i)} has had errors`, reason: `In the last five minutes ${errorShare(usageOf(i))}` }] : [];
  });
}

/** An instance that runs has a reason if something holds it back. */
function hindered(instances: Instance[]): Finding[] {
  return byService(
    instances.filter((i) => ["running", "degraded"].includes(standing(i)) && i.observed?.reason && share(i) < 0.8),
    (i) => ({ title: `${nameOf(i)} is held back`, reason: reasonOf(i), tone: "warn", actions: [actions.restart(i)], link: { label: "Why?", href: links.instance(i) } }),
    (service, n) => ({ title: `${n} instances of ${service} are held back`, link: { label: "List them", href: links.instances({ service, sort: "state" }) } }),
  );
}

function unknown(instances: Instance[]): Finding[] {
  const all = instances.filter((i) => groupOf(i) === "unknown");
  if (!all[0]) return [];
  const title = live.status.stale ? `The state of ${count(all.length, "instance")} is unknown` : `${count(all.length, "instance")} can't be reached`;
  return [{ title, reason: `${nameOf(all[0])}: ${reasonOf(all[0])}`, tone: "bad", actions: [], link: { label: "List them", href: links.instances({ state: "unknown" }) } }];
}
