import type { Fleet, Route } from "../src/lib/types";
import { awake } from "./cluster";
import { accessible, act, button, expect, headline, picture, region, tab, test } from "./fixtures";

test("the first screen counts, and follows changes without a reload", async ({ admin: page, cluster }) => {
  await expect(headline(page)).toHaveText("All is well");
  for (const name of ["30 running", "270 asleep", "0 failed"]) await expect(page.getByRole("link", { name })).toBeVisible();

  for (const [n, id] of awake.entries()) await cluster.errors(`${id}.notes`, 30 - n);
  await cluster.visit("nova-legal.notes");
  await expect(page.getByRole("link", { name: "31 running" })).toBeVisible();
  await expect(region(page, "Lately").getByRole("listitem").nth(9)).toBeVisible();
  await expect(region(page, "Lately")).not.toContainText("woken");
  await page.getByLabel("With starts, wakes and sleeps").check();
  await expect(region(page, "Lately")).toContainText("notes:nova-legal woken");
  await cluster.allVote();
  await expect(region(page, "Servers")).toContainText("The quorum holds if 1 server fails.");
  await page.reload();
  await expect(page.getByRole("img", { name: /^Wakes a minute.*at most 1$/ })).toBeVisible();
  await expect(page.getByRole("img", { name: /^Requests a minute.*at most \d{3}$/ })).toBeVisible();
  await accessible(page);
});

test("the list finds, filters and sorts, by keyboard and by URL", async ({ admin: page, cluster }) => {
  for (const [id, kib] of [["bob", 8600], ["acme-labs", 3000], ["birch-labs", 1200]] as const) await cluster.visit(`${id}.notes`, `/save?kib=${kib}`);
  await cluster.api("PATCH", "/instances/notes:bob/settings", { storage_quota: "10MiB" });
  const names = page.getByRole("rowheader");
  await page.keyboard.press("/");
  await expect(page.getByText("300 instances", { exact: true })).toBeVisible();
  await button(page, "Disk").click();
  await expect(names.first()).toHaveText("notes:bob");
  await expect(names.nth(1)).toHaveText("notes:acme-labs");
  await expect(page.getByRole("row").nth(1).locator(".meter.warn")).toHaveText("8.4 MiB of 10 MiB");
  await accessible(page);
  await picture(page, "instances");
  await cluster.api("PATCH", "/instances/notes:bob/settings", { storage_quota: "0" });
  await button(page, "Requests").click();
  await expect(names.nth(2)).toHaveText(/notes:(carol|acme-labs)/);
  await button(page, "Memory").click();
  await expect(page.getByRole("row").nth(1)).toContainText("running");

  await page.getByLabel("Service", { exact: true }).selectOption("shop");
  await page.getByLabel("Server", { exact: true }).selectOption("two");
  await page.reload();
  await expect(page.getByText("2 of 300 instances")).toBeVisible();

  await tab(page, "Overview");
  await page.keyboard.press("/");
  await expect(page.getByRole("searchbox")).toBeFocused();
  await page.keyboard.type("Kelp LEG");
  await expect(names).toHaveText(["notes:kelp-legal"]);
  await page.getByRole("searchbox").fill("http://carol.notes.localhost:8080/inbox");
  await page.keyboard.press("Enter");
  await expect(headline(page)).toHaveText("notes:carol");
});

test("an instance's log is searched and followed, and stays text", async ({ admin: page, cluster }) => {
  await page.goto(`${cluster.one.url}/#/instance/notes:carol`);
  const [log, say] = [page.getByRole("log"), (line: string) => cluster.visit("carol.notes", `/say?line=${encodeURIComponent(line)}`)];
  await expect(log).toContainText("listening on port");
  await say("<img src=x onerror=alert(1)> invoice 17");
  await expect(log).toContainText("<img src=x onerror=alert(1)> invoice 17");
  await page.getByLabel("Search the log").fill("INVOICE");
  await expect(log).not.toContainText("listening");
  await say("invoice 18");
  await expect(log).toContainText("invoice 18");
  await page.getByLabel("Search the log").fill("voice");
  await expect(log).toContainText(/contain them:.*invoice 18/s);

  const second = await page.context().newPage(); // takes the one stream for logs
  await second.goto(page.url());
  await expect(page.getByLabel("Follow")).not.toBeChecked();
  await second.close();
  await page.getByLabel("Search the log").fill("listening");
  await expect(log).toHaveText(/^[^<]*listening on port \d+$/);
});

test("each action on an instance works, and is audited as the command line's is", async ({ admin: page, cluster }) => {
  await page.goto(`${cluster.one.url}/#/instance/notes:carol`);
  const [state, settings] = [region(page, "State"), region(page, "Settings")];
  await act(page, "Put to sleep: notes:carol", "sleeps");
  await expect(state).toContainText("asleep");
  await button(page, "Hold down: notes:carol").click();
  await accessible(page);
  await page.keyboard.press("Escape");
  expect((await cluster.instance("notes:carol")).desired).toBe("asleep");
  await act(page, "Hold down: notes:carol", "is held down", true);
  expect((await cluster.visit("carol.notes")).status).toBe(503);
  await act(page, "Start: notes:carol", "runs");

  const before = (await cluster.instance("notes:carol")).node;
  await act(page, "Move: notes:carol", "has moved", true);
  expect((await cluster.instance("notes:carol")).node).not.toBe(before);
  await expect(region(page, "Timeline")).toContainText("moved");

  await expect(settings).toContainText("API_KEY=(secret)");
  await settings.getByLabel("Variable").fill("GREETING");
  await settings.getByLabel("Value").fill(" hello\nworld");
  await act(page, "Set variable", "new settings");
  await expect.poll(async () => (await cluster.visit("carol.notes")).text).toContain("hello\nworld");
  await button(page, "Unset: GREETING").click();
  await expect(settings).not.toContainText("GREETING");

  await settings.getByRole("slider").fill("40");
  await expect(region(page, "Timeline")).toContainText(/weight.*40.*dana/);
  expect(cluster.one.log()).toMatch(/"msg":"audit","actor":"admin","token":"\w{12}".*"action":"setWeight","object":"notes:carol","result":"ok"/);

  await settings.getByLabel("Disk quota").fill("9999999 TiB");
  await act(page, "Save limits", /failed: .*size/);
});

test("routes and fleets are weighed with sliders, and paused", async ({ admin: page, cluster }) => {
  await tab(page, "Rollouts");
  await expect(region(page, "Service shop")).toContainText(/revision \d+ everywhere/);
  const route = region(page, "Route store");
  await route.getByRole("slider", { name: "shop:green" }).fill("90");
  await expect(route).toContainText("shop:green gets 50 %");
  await route.getByRole("slider", { name: "shop:blue" }).press("Home");
  await expect(route).toContainText("shop:green gets 100 %");
  await expect.poll(async () => (await cluster.visit("store.example.com")).text).toContain("green");

  await region(page, "Service shop").getByRole("slider", { name: "shop:blue" }).fill("25");
  await expect.poll(async () => (await cluster.api<Fleet>("GET", "/fleets/shop:blue")).weight).toBe(25);

  await act(page, "Maintenance: route store", "under maintenance", true);
  expect((await cluster.visit("store.example.com")).status).toBe(503);
  await expect(button(page, "Go live: route store")).toBeVisible();
  await act(page, "Pause: route store", "holds its requests", true);
  expect((await cluster.api<Route>("GET", "/routes/store")).mode).toBe("pause");
  const held = cluster.visit("store.example.com");
  await expect(button(page, "Maintenance: route store")).toBeVisible();
  await act(page, "Go live: route store", "is live");
  expect((await held).status).toBe(200);
});

test("a rollout is paused, resumed, taken back and promoted", async ({ admin: page, cluster }) => {
  const deploy = async (GREETING: string, trial: string) => {
    const { rollout_rules, ...service } = await cluster.api<{ rollout_rules: object }>("GET", "/services/shop");
    await cluster.api("PUT", "/services/shop", { ...service, env: { GREETING }, rollout_rules: { ...rollout_rules, trial } });
  };
  await tab(page, "Rollouts");
  const shop = region(page, "Service shop");
  await deploy(" v2", "1h");
  await expect(headline(page)).toHaveText("1 rollout is not finished");
  await act(page, "Pause: shop", "is paused");
  await expect(shop).toContainText(/revision \d+: paused/);
  await accessible(page);
  await act(page, "Resume: shop", "goes on");
  await act(page, "Go back: shop", "goes back", true);
  await expect(headline(page)).toHaveText("No rollout is under way");
  await expect(shop).toContainText("rolled back");

  await deploy(" v3", "1h");
  await act(page, "Promote: shop", "reaches all instances", true);
  await deploy(" v3", "0s");
  await expect(shop).toContainText(/revision \d+ everywhere/);
  expect((await cluster.visit("shop")).text).toContain("v3");
});

test("the servers tell what a loss would mean, and are drained", async ({ admin: page, cluster }) => {
  await cluster.allVote();
  await tab(page, "Servers");
  const two = region(page, "Server two");
  await expect(two).toContainText(/If it is lost: \d{2,3} move, all fit\./);
  await expect(two).toContainText(/Memory\s*[\d.]+ [GM]iB of [\d.]+ [GM]iB/);
  await expect(headline(page)).toHaveText("Any one server may fail");
  await accessible(page);
  await picture(page, "servers");

  await act(page, "Cordon: one", "gets nothing new");
  await act(page, "Cordon: three", "gets nothing new");
  await expect(two).toContainText(/\d+ fit nowhere/);
  await act(page, "Use again: one", "takes instances again");
  await act(page, "Use again: three", "takes instances again");

  await act(page, "Drain: two", "is being drained", true);
  await expect(two.getByRole("link")).toHaveText("0 instances", { timeout: 60_000 });
  await act(page, "Use again: two", "takes instances again");
});
