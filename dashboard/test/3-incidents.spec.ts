// Each incident is found and mended within five clicks from the first screen.
import { accessible, act, button, countClicks, expect, headline, picture, region, signIn, tab, test } from "./fixtures";

test("a crashed program", async ({ admin: page, cluster }) => {
  const clicks = await countClicks(page);
  await cluster.errors("alice.notes", 20);
  await cluster.visit("alice.notes", "/say?line=importing+1,204+notes");
  await cluster.visit("alice.notes", "/crash");
  const finding = region(page, "notes:alice has failed");
  await expect(finding).toContainText("code 1");
  await expect(page).toHaveTitle(/^\(1\) /);
  await accessible(page);
  await picture(page, "overview");

  await finding.getByRole("link", { name: "Why?" }).click();
  await expect(page.getByRole("log")).toHaveText(/listening.*fatal: database is locked$/s);
  await expect(region(page, "Timeline")).toContainText(/crashed|failed/);
  await accessible(page);
  await picture(page, "instance");
  await act(page, "Restart: notes:alice", "runs again");
  await tab(page, "Overview");
  await expect(headline(page)).toHaveText("All is well");
  expect((await cluster.visit("alice.notes")).status).toBe(200);
  expect(await clicks()).toBeLessThanOrEqual(5);
});

test("a full disk", async ({ admin: page, cluster }) => {
  const soft = !cluster.hardQuotas;
  if (soft) console.log("this machine enforces no quota without root, so the test's is only measured");
  const service = await cluster.api<object>("GET", "/services/shop");
  await cluster.api("PUT", "/services/files", { ...service, name: "files", storage_persist: true, storage_quota: "16MiB", storage_quota_soft: soft });
  await cluster.api("POST", "/instances/spawn", { process: "files", id: "dana" });
  const save = async () => (await cluster.visit("dana.files", "/save?kib=1024")).status;
  const clicks = await countClicks(page);
  let status = 200;
  for (let mib = 0; mib < 20 && status === 200; mib++) status = await save();
  expect(status).toBe(soft ? 200 : 507);

  await expect(region(page, "The disk of files:dana is full")).toContainText("of 16 MiB");
  await act(page, /^Raise quota to \d+ MiB and restart: files:dana$/, "may use");
  expect(await save()).toBe(200);
  await expect(headline(page)).toHaveText("All is well");
  expect(await clicks()).toBeLessThanOrEqual(5);
  await cluster.api("DELETE", "/services/files");
});

test("a bad version that has passed its trial", async ({ admin: page, cluster }) => {
  await cluster.errors("shop", 60);
  await cluster.api("POST", "/services/shop/deploy", { env: { BROKEN: "1" } });
  await expect.poll(async () => (await cluster.api<{ rollout?: object }>("GET", "/services/shop")).rollout).toBeUndefined();
  const clicks = await countClicks(page);
  expect(await cluster.errors("shop", 300)).toBeGreaterThan(90);

  await region(page, "shop answers with errors").getByRole("link", { name: "Compare versions" }).click();
  const shop = region(page, "Service shop");
  await expect(shop.getByRole("row", { name: "promoted" })).toContainText(/3\d % of 300 failed/);
  await expect(shop.getByRole("row", { name: "previous" }).first()).toContainText(/\d+, none failed/);
  await picture(page, "rollouts");
  await act(page, /^Go back to revision \d+: shop$/, "goes back", true);
  await expect(shop.getByRole("row").nth(1)).toContainText("rolled back");
  await expect(headline(page)).toHaveText("No rollout is under way");
  expect(await cluster.errors("shop", 60)).toBe(0);
  expect(await clicks()).toBeLessThanOrEqual(5);
  await tab(page, "Overview");
  await expect(headline(page)).toHaveText("All is well");
});

test("the quorum is gone for a while", async ({ admin: page, cluster }) => {
  await cluster.allVote();
  for (const server of [cluster.two, cluster.three]) server.signal("SIGSTOP");
  try {
    await expect(page.getByRole("alert")).toContainText(/no leader.*is from\s+\d\d:\d\d:\d\d/s);
    await expect(region(page, "The cluster has no leader")).toBeVisible();
    await page.reload();
    await expect(region(page, "Servers")).toContainText("There is no quorum.");
    await expect(region(page, "Servers")).not.toContainText(/(two|three) up/);
    await expect(region(page, /^The state of \d+ instances is unknown$/)).toBeVisible();
  } finally {
    for (const server of [cluster.two, cluster.three]) server.signal("SIGCONT");
  }
  await expect(page.getByRole("alert")).toHaveCount(0);
  await expect(headline(page)).toHaveText("All is well");
});

test("a lost server, seen from another one and from itself", async ({ admin: page, browser, cluster }) => {
  await cluster.allVote();
  const own = await browser.newPage();
  await signIn(own, cluster.three, cluster.token);
  const three = (await cluster.members()).find((m) => m.name === "three")!;
  const victim = (await cluster.instances()).find((i) => i.node === three.id && i.service === "notes" && i.observed?.state === "running")!;
  await cluster.visit(`${victim.id}.notes`, "/save?kib=1"); // only an instance with data fails over
  const replicas = () => cluster.api<{ service: string; id: string; nodes?: string[] }[]>("GET", "/storage/replicas");
  await expect.poll(async () => (await replicas()).some((r) => r.service === "notes" && r.id === victim.id && r.nodes?.length)).toBe(true);
  const clicks = await countClicks(page);
  await cluster.three.die();

  await expect(own.getByRole("alert")).toContainText(/This server does not answer\. What you see is from \d\d:\d\d:\d\d/);
  await expect(own.getByRole("alert")).toContainText(cluster.one.address);
  await expect(headline(own)).not.toHaveText("All is well");
  await own.close();

  await expect(region(page, "The quorum is at risk")).toBeVisible();
  await expect.poll(async () => (await cluster.instances()).filter((i) => i.node === three.id).length).toBe(0);
  await expect(region(page, /can't be reached/)).toHaveCount(0);
  await button(region(page, "Server three is down"), "Remove for good: three").click();
  await expect(page.getByRole("dialog")).toContainText("No instance depends on its data.");
  await button(page.getByRole("dialog"), "Remove for good").click();
  await expect(headline(page)).toHaveText("All is well");
  await expect(region(page, "Servers")).toContainText("2 servers");
  await expect(region(page, "notes: failover from three")).toContainText("went on from a replica");
  expect((await cluster.visit(`${victim.id}.notes`)).status).toBe(200);
  expect(await clicks()).toBeLessThanOrEqual(5);

  await page.goto(`${cluster.one.url}/#/instance/notes:${victim.id}`);
  await expect(region(page, "Timeline")).toContainText(/moved:\s+from three to \w+: three is down/);
});
