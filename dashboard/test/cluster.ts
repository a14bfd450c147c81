// Three real servers on loopback, with 300 instances.
import { expect } from "@playwright/test";
import { execFile, spawn, type ChildProcess } from "node:child_process";
import { once } from "node:events";
import { mkdtempSync, openSync, readdirSync, readFileSync, rmSync } from "node:fs";
import { get } from "node:http";
import { tmpdir } from "node:os";
import { join, resolve } from "node:path";
import { promisify } from "node:util";
import type { Instance, Member } from "../src/lib/types";

const run = promisify(execFile);
const binary = process.env.TEN ?? resolve("../bin/ten");

export class Server {
  readonly url: string;
  readonly dir: string;
  #process?: ChildProcess;

  constructor(
    readonly name: string,
    readonly address: string,
    root: string,
  ) {
    [this.url, this.dir] = [`http://${address}:8080`, join(root, name)];
  }

  async start(...flags: string[]) {
    const log = openSync(this.dir + ".log", "a");
    const args = ["serve", "--bind", this.address, "--data-dir", this.dir, "--node-name", this.name, ...flags];
    this.#process = spawn(binary, args, { cwd: tmpdir(), stdio: ["ignore", log, log] });
    await expect.poll(() => fetch(this.url + "/health").then((r) => r.status, () => this.log())).toBe(200);
  }

  log = () => readFileSync(this.dir + ".log", "utf8");

  /** Runs a command of ten at this server, and returns what it prints. */
  ten = async (...args: string[]) => (await run(binary, [...args, "--data-dir", this.dir])).stdout.trim();

  signal = (name: NodeJS.Signals) => this.#process?.kill(name);

  /** Ends the server and its programs at once, as a power failure does. */
  async die() {
    if (this.#process && this.#process.exitCode === null && this.#process.signalCode === null) {
      this.signal("SIGKILL");
      await once(this.#process, "exit");
    }
    for (const pid of readdirSync("/proc").filter((name) => /^\d+$/.test(name))) {
      try {
        const about = ["environ", "cmdline"].map((file) => readFileSync(`/proc/${pid}/${file}`, "latin1")).join("\0");
        if (about.includes(this.dir + "/")) process.kill(Number(pid), "SIGKILL");
      } catch {
        // it has ended, or is somebody else's
      }
    }
  }
}

const first = "acme alder basil birch cedar clover delta ember fjord garnet harbor indigo juniper kelp lumen maple nova onyx pine quartz".split(" ");
const second = "labs books works foods legal media bikes games homes tools films farms dental travel studio".split(" ");
const customers = ["alice", "bob", "carol", ...second.flatMap((b) => first.map((a) => `${a}-${b}`))].slice(0, 294);
export const awake = customers.slice(0, 24);

export class Cluster {
  readonly root = mkdtempSync(join(tmpdir(), "ten-dashboard-"));
  readonly #net = `127.${1 + Math.floor(Math.random() * 250)}.${Math.floor(Math.random() * 250)}.`;
  readonly one = new Server("one", this.#net + 1, this.root);
  readonly two = new Server("two", this.#net + 2, this.root);
  readonly three = new Server("three", this.#net + 3, this.root);
  readonly servers = [this.one, this.two, this.three];
  token = "";
  /** Whether a quota makes writes fail. That takes root. */
  hardQuotas = false;

  async start() {
    const app = join(this.root, "app");
    await Promise.all([run("go", ["build", "-o", app, "./test/app"]), this.one.start()]);
    const joining = ["--join", this.one.address, "--secret-file", join(this.one.dir, ".ten/secret")];
    await Promise.all([this.two.start(...joining), this.three.start(...joining)]);
    this.token = /ten_\S+/.exec(await this.one.ten("token-gen", "--description", "dana"))![0];
    this.hardQuotas = !(await this.api<{ lacks?: Record<string, string> }>("GET", "/node")).lacks?.storage_quota;

    const common = { command: app, isolation: "process", restart: "never" };
    const rollout_rules = { trial: "0s", guard: 0 };
    await this.api("PUT", "/services/notes", { ...common, storage_replicas: 1, storage_quota: "1GiB", storage_quota_soft: true, max_instances: 5000, env: { API_KEY: "hunter2-secret", REGION: "eu" }, secret_env: ["API_KEY"] });
    await this.api("PUT", "/services/shop", { ...common, storage_persist: false, rollout_rules });
    await this.add("notes", customers, (id) => (awake.includes(id) ? "running" : "asleep"));
    for (const name of ["blue", "green"]) await this.api("PUT", `/fleets/shop:${name}`, { replicas: 3 });
    const backends = [{ service: "shop", fleet: "blue", weight: 90 }, { service: "shop", fleet: "green", weight: 10 }];
    await this.api("PUT", "/routes/store", { hosts: ["store.example.com"], backends });
    await expect.poll(async () => (await this.instances()).filter((i) => i.observed?.state === "running").length).toBe(30);
  }

  /** Waits until any one server may fail. A new server gets its vote after ten seconds. */
  async allVote() {
    await expect.poll(async () => (await this.members()).filter((m) => m.role === "voter").length).toBe(2);
  }

  async add(service: string, ids: string[], desired: (id: string) => string) {
    const left = ids.values();
    const worker = async () => {
      for (const id of left) await this.api("PUT", `/instances/${service}:${id}`, { desired: desired(id) });
    };
    await Promise.all(Array.from({ length: 64 }, worker));
  }

  async api<T>(method: string, path: string, body?: unknown): Promise<T> {
    const headers = { Authorization: `Bearer ${this.token}`, "Content-Type": "application/json", "User-Agent": "tenement-client" };
    const response = await fetch(`${this.one.url}/api${path}`, { method, headers, body: JSON.stringify(body) });
    const text = await response.text();
    if (!response.ok) throw new Error(`${method} ${path}: ${text}`);
    return (text ? JSON.parse(text) : undefined) as T;
  }

  instances = () => this.api<Instance[]>("GET", "/instances");
  instance = (name: string) => this.api<Instance>("GET", `/instances/${name}`);
  members = () => this.api<Member[]>("GET", "/nodes");

  /** Sends a visitor's request to a program. */
  visit(host: string, path = "/"): Promise<{ status: number; text: string }> {
    return new Promise((done, failed) => {
      get(this.one.url + path, { headers: { host: host.includes("example") ? host : `${host}.localhost` } }, (response) => {
        response.toArray().then((parts) => done({ status: response.statusCode ?? 0, text: parts.join("") }), failed);
      }).on("error", failed);
    });
  }

  /** Sends some requests one after the other, and returns how many failed. */
  async errors(host: string, requests: number): Promise<number> {
    let failed = 0;
    for (let n = 0; n < requests; n++) failed += Number((await this.visit(host)).status >= 500);
    return failed;
  }

  async stop() {
    for (const server of this.servers) await server.die();
    const mounts = readFileSync("/proc/mounts", "utf8").split("\n").map((line) => line.split(" ")[1] ?? "");
    for (const path of mounts.filter((path) => path.startsWith(this.root + "/"))) await run("umount", ["-l", path]);
    rmSync(this.root, { recursive: true, force: true });
  }
}
