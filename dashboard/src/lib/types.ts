// The parts of the API's objects that the dashboard reads. The Go package api documents them.

/** A size such as "512MiB". */
export type Size = string;
/** A time in the format of RFC 3339. */
export type Time = string;

export interface Session {
  role?: "admin" | "tenant";
  tenant?: string;
  domain?: string;
  refusal?: string;
  shared?: boolean;
}

export interface Ref {
  service: string;
  id: string;
}

export interface Settings {
  env?: Record<string, string>;
  secret_env?: string[];
  memory_limit?: Size;
  storage_quota?: Size;
  cpu_limit?: number;
}

export interface Instance extends Ref {
  desired: "running" | "asleep" | "stopped";
  weight: number | null;
  fleet?: string;
  settings?: Settings;
  node?: string;
  data_node?: string;
  observed?: {
    state: string;
    reason?: string;
    trouble?: string;
    since: Time;
    restarts: number;
    exit_code?: number;
    isolation?: string;
    oom_kills?: number;
    no_data?: boolean;
  };
}

export interface Rollout {
  state: "rolling" | "paused" | "halted";
  phase?: string;
  revision: number;
  promoted: number;
  restores?: number;
  updated: number;
  total: number;
  reason?: string;
}

export interface Service extends Settings {
  name: string;
  image?: string;
  command: string;
  args: string[] | null;
  network?: string;
  listen?: number;
  internal?: boolean;
  idle_timeout: string;
  storage_persist?: boolean;
  revision: number;
  program_revision?: number;
  rollout?: Rollout;
}

export interface ServiceHistory {
  revisions: { revision: number; status: string; bundle?: string; instances: number }[] | null;
  entries: { at: Time; kind: string; revision: number; text?: string }[] | null;
}

export interface Fleet {
  service: string;
  name: string;
  replicas: number;
  weight: number | null;
  revision: number;
}

export interface Backend {
  service: string;
  instance?: string;
  fleet?: string;
  weight: number | null;
}

export interface Route {
  name: string;
  hosts?: string[];
  paths?: string[];
  backends?: Backend[];
  mode: "live" | "pause" | "maintenance";
  guard?: unknown;
  revision: number;
  effective: { share: number; reason?: string }[] | null;
}

export interface Member {
  id: string;
  name: string;
  zone?: string;
  version?: string;
  role: "leader" | "voter" | "nonvoter" | "";
  eligibility: "eligible" | "cordoned" | "draining";
  status?: "up" | "down" | "left";
  status_reason?: string;
  behind?: string;
  http_address?: string;
  instances: number;
}

export interface Problem extends Ref {
  about?: string;
  state: string;
  reason?: string;
  since?: Time;
}

export interface Alert {
  kind: string;
  service?: string;
  id?: string;
  node?: string;
  problem?: string;
  summary: string;
  since?: Time;
}

export interface Status {
  stale?: boolean;
  as_of?: Time;
  cluster?: { node: string; leader?: string; members: Member[] };
  health?: { problems?: Problem[] };
  alerts?: Alert[];
}

export interface Traffic {
  requests?: number;
  errors?: number;
}

export interface InstanceUsage extends Ref, Traffic {
  cpu?: number;
  memory?: Size;
  memory_limit?: Size;
  disk?: Size;
  quota?: Size;
  rate?: number;
  last_used?: Time;
}

export interface NodeUsage extends Traffic {
  id: string;
  cpu: number;
  cpus: number;
  memory: Size;
  memory_total: Size;
  disk: Size;
  disk_total: Size;
  rate: number;
  certificate_ends?: Time;
}

export interface Usage {
  at: Time;
  nodes?: NodeUsage[];
  instances: InstanceUsage[] | null;
  revisions?: ({ service: string; revision: number } & Traffic)[];
  silent?: string[];
  partial?: boolean;
}

export interface Point extends Traffic {
  at: Time;
  wakes?: number;
  latency?: number;
  slow?: number;
  memory?: Size;
}

export interface Series {
  points: Point[] | null;
  silent?: string[];
}

export interface Records {
  records: { at: Time; kind: string; service?: string; id?: string; route?: string; node?: string; actor?: string; text?: string }[] | null;
  silent?: string[];
}

export interface Storage extends Ref {
  replica?: { nodes?: string[]; taken_at?: Time; overdue?: boolean; failover?: { at: Time; from: string; taken_at?: Time } };
  replica_age?: string;
  backup?: { taken_at?: Time; problem?: string };
}

export interface Plan {
  no_quorum?: string;
  changes: { ref: string; from?: string; node?: string; reason: string; waits?: boolean }[] | null;
}

export interface LogEntry {
  time: Time;
  level: "stdout" | "stderr";
  message: string;
}

export interface Change {
  index: number;
  type: string;
  key: string;
  instance?: Instance;
  service?: Service;
  fleet?: Fleet;
}
