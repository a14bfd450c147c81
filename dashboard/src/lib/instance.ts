import type { Tone } from "./format";
import type { Instance, Ref } from "./types";

export const nameOf = (ref: Ref) => `${ref.service}:${ref.id}`;

/** Returns the trouble of an instance if it has any, else its state. */
export function standing(i: Instance): string {
  return i.observed?.trouble || i.observed?.state || (i.desired === "running" ? "pending" : i.desired);
}

/** The groups that the first screen counts and the list filters by. */
export const groups = ["running", "asleep", "stopped", "waiting", "failed", "unknown"] as const;
export type Group = (typeof groups)[number];

export function groupOf(i: Instance): Group {
  const word = standing(i);
  if (word === "asleep" || word === "stopped" || word === "waiting" || word === "unknown") return word;
  if (word === "lost") return "unknown";
  return ["unhealthy", "backoff", "failed"].includes(word) ? "failed" : "running";
}

export function toneOf(i: Instance): Tone {
  const group = groupOf(i);
  if (group === "failed" || group === "waiting" || standing(i) === "lost") return "bad";
  if (group === "asleep" || group === "stopped") return "quiet";
  return standing(i) === "running" && !i.observed?.reason ? "good" : "warn";
}

const meanings: Record<string, string> = {
  pending: "It waits for its first start.",
  starting: "The program runs, and accepts no connections yet.",
  running: "It accepts connections.",
  degraded: "A health check has failed. It is still served.",
  asleep: "It costs nothing. The next request wakes it.",
  stopping: "It finishes its requests.",
  stopped: "It is held down. Requests get 503.",
};

export const reasonOf = (i: Instance) => i.observed?.reason || meanings[standing(i)] || "";
