import type { Size, Time, Traffic } from "./types";

const units = ["B", "KiB", "MiB", "GiB", "TiB"];

export function bytes(size: Size | undefined): number {
  const [, digits, unit] = /^(\d+)(\w+)$/.exec(size ?? "") ?? [];
  return unit ? Number(digits) * 1024 ** units.indexOf(unit) : 0;
}

export function size(n: number): string {
  const power = Math.min(Math.floor(Math.log2(Math.max(n, 1)) / 10), units.length - 1);
  return `${number(n / 1024 ** power)} ${units[power]}`;
}

const whole = new Intl.NumberFormat("en", { maximumFractionDigits: 0 });
const small = new Intl.NumberFormat("en", { maximumSignificantDigits: 2 });
export const number = (n: number) => (n < 10 ? small : whole).format(n);

export const count = (n: number, one: string, many = one + "s") => `${number(n)} ${n === 1 ? one : many}`;

export const seconds = (n: number) => (n < 1 ? `${number(n * 1000)} ms` : `${number(n)} s`);

export function span(ms: number): string {
  const s = Math.max(0, Math.floor(ms / 1000));
  if (s < 120) return `${s} s`;
  if (s < 7200) return `${Math.floor(s / 60)} min`;
  return s < 172800 ? `${Math.floor(s / 3600)} h` : `${Math.floor(s / 86400)} days`;
}

const hours = new Intl.DateTimeFormat(undefined, { timeStyle: "medium", hourCycle: "h23" });
const days = new Intl.DateTimeFormat(undefined, { month: "short", day: "numeric" });

/** Returns a time in the reader's zone, with the day unless that is today. */
export function clock(time: Time | number): string {
  const at = new Date(time);
  return at.toDateString() === new Date().toDateString() ? hours.format(at) : `${days.format(at)} ${hours.format(at)}`;
}

export function errorShare({ requests = 0, errors = 0 }: Traffic = {}): string {
  if (!requests) return "no requests";
  return errors ? `${number((100 * errors) / requests)} % of ${number(requests)} failed` : `${number(requests)}, none failed`;
}

export type Tone = "good" | "quiet" | "warn" | "bad";

/** Colours a share of a limit: at 80 %, and when the rest is too small to use. */
export function fullness(used: number, limit: number): Tone {
  if (!limit || used < 0.8 * limit) return "good";
  return used < 0.99 * limit ? "warn" : "bad";
}

/** Makes a sentence of a reason from the server. */
export const sentence = (text: string) => (/[.!?]$/.test(text) || !text ? text : text + ".");
