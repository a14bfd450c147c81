import type { Session } from "../src/lib/types";
import { accessible, button, expect, headline, region, signIn, tab, test } from "./fixtures";

test("a token signs in, and becomes a cookie that no script reads", async ({ page, cluster }) => {
  await page.goto(cluster.two.url);
  await page.getByLabel("Token").fill("ten_wrong");
  await button(page, "Sign in").click();
  await expect(page.getByRole("alert")).toContainText("token");
  await accessible(page);

  await signIn(page, cluster.two, ` ${cluster.token} `);
  const [cookie, ...more] = await page.context().cookies();
  expect(more).toEqual([]);
  expect(cookie).toMatchObject({ name: expect.stringMatching(/^__Host-/), httpOnly: true, secure: true, sameSite: "Strict" });
  expect(cookie?.value).not.toContain(cluster.token);

  await button(page, "Sign out").click();
  await expect(headline(page)).toHaveText("Sign in");
  expect(await page.evaluate(async () => ((await (await fetch("/api/session")).json()) as Session).role)).toBeUndefined();
});

test("ten open signs in once, at the instance that it names", async ({ page, browser, cluster }) => {
  const url = /http\S+/.exec(await cluster.three.ten("open", "notes:bob", "--print"))![0];
  await page.goto(url);
  await expect(headline(page)).toHaveText("notes:bob");
  expect(page.url()).not.toContain("ticket");

  const thief = await browser.newPage();
  await thief.goto(url);
  await expect(thief.getByRole("alert")).toContainText("ten open");
  await thief.close();
});

test("the first load is small and quick", async ({ admin, browser, cluster }) => {
  const context = await browser.newContext({ storageState: await admin.context().storageState() }); // signed in, with an empty cache
  await admin.close();
  const page = await context.newPage();
  await page.goto(`${cluster.one.url}/api/dashboard/`, { waitUntil: "commit" });
  const shown = await page.waitForFunction(() => document.querySelector(".counts") && performance.now());
  const sent = await page.evaluate(() => {
    const all = [...performance.getEntriesByType("navigation"), ...performance.getEntriesByType("resource")] as PerformanceResourceTiming[];
    return all.filter((entry) => entry.name.includes("/api/dashboard/")).reduce((sum, entry) => sum + entry.transferSize, 0);
  });
  console.log(`first load: ${Math.round(sent / 1000)} KB, ${Math.round(Number(await shown.jsonValue()))} ms`);
  expect(sent).toBeGreaterThan(10_000);
  expect(sent).toBeLessThan(150_000);
  await context.close();
});

test("a tenant sees its own instance only, until its token is revoked", async ({ page, cluster }) => {
  const token = await cluster.api<{ id: string; secret: string }>("POST", "/tokens", { tenant: "alice" });
  await signIn(page, cluster.one, token.secret);
  await expect(page.getByRole("link", { name: "1 running" })).toBeVisible();
  await expect(page.getByRole("navigation").getByRole("link")).toHaveText(["Overview", "Instances"]);
  await tab(page, "Instances");
  await expect(page.getByRole("rowheader")).toHaveText(["notes:alice"]);

  await page.getByRole("link", { name: "notes:alice" }).click();
  await expect(page.getByRole("log")).toContainText("listening on port");
  await expect(region(page, "Usage")).toContainText(/Memory\s*[\d.]+ MiB/);
  await expect(region(page, "Timeline")).toContainText("started");
  await expect(page.getByRole("main").getByRole("button", { name: /notes:alice/ })).toHaveCount(0);
  await expect(page.getByRole("main")).not.toContainText("REGION");

  await page.goto(`${cluster.one.url}/#/instance/notes:bob`);
  await expect(page.getByText("There is no such instance")).toBeVisible();
  await expect(page.getByRole("log")).toHaveCount(0);

  await cluster.api("DELETE", `/tokens/${token.id}`);
  await expect(page.getByRole("alert")).toHaveText("Your session has ended. Sign in again.");
});
