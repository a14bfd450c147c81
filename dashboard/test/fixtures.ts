import { test as base, expect, type Locator, type Page } from "@playwright/test";
import axe from "axe-core";
import { Cluster, type Server } from "./cluster";

export { expect };

/** The tests share one cluster and run in the order of their files. The last ones break it for good. */
export const test = base.extend<{ admin: Page }, { cluster: Cluster }>({
  cluster: [
    async ({}, use) => {
      const cluster = new Cluster();
      try {
        await cluster.start();
        await use(cluster);
      } finally {
        await cluster.stop();
      }
    },
    { scope: "worker", timeout: 180_000 },
  ],
  page: async ({ page }, use) => {
    const faults: string[] = [];
    page.on("pageerror", (error) => faults.push(error.message));
    page.on("console", (line) => /Content.Security.Policy/i.test(line.text()) && faults.push(line.text()));
    await use(page);
    expect(faults).toEqual([]);
  },
  /** A page that shows the first screen to an admin. */
  admin: async ({ page, cluster }, use) => {
    await signIn(page, cluster.one, cluster.token);
    await use(page);
  },
});

export async function signIn(page: Page, server: Server, token: string) {
  await page.goto(server.url);
  await page.getByLabel("Token").fill(token);
  await page.keyboard.press("Enter");
  await expect(page.getByRole("link", { name: /\d running/ })).toBeVisible();
}

export const headline = (page: Page) => page.getByRole("main").getByRole("heading", { level: 1 });
export const region = (page: Page, name: string | RegExp) => page.getByRole("region", { name, exact: true });
export const button = (within: Page | Locator, name: string | RegExp) => within.getByRole("button", { name, exact: true });
export const tab = (page: Page, name: string) => page.getByRole("navigation").getByRole("link", { name }).click();

/** Clicks an action, agrees if it asks, and waits for its outcome. */
export async function act(page: Page, name: string | RegExp, outcome: string | RegExp, asks = false) {
  await button(page, name).click();
  if (asks) await page.getByRole("dialog").getByRole("button").last().click();
  await expect(page.getByRole("status")).toContainText(outcome);
}

/** Counts the clicks on a page from now on. */
export async function countClicks(page: Page): Promise<() => Promise<number>> {
  const counter = await page.evaluateHandle(() => {
    const counter = { clicks: 0 };
    addEventListener("click", () => counter.clicks++, true);
    return counter;
  });
  return () => counter.evaluate((c) => c.clicks);
}

/** Checks a screen with axe in light on a desk and in dark on a phone. Nothing may stick out of the phone. */
export async function accessible(page: Page) {
  const desk = page.viewportSize()!;
  await page.evaluate(axe.source);
  for (const [colorScheme, viewport] of [["dark", { width: 360, height: 740 }], ["light", desk]] as const) {
    await page.emulateMedia({ colorScheme });
    await page.setViewportSize(viewport);
    const found = await page.evaluate(async () => (await (globalThis as unknown as { axe: typeof axe }).axe.run()).violations);
    expect(found.flatMap((v) => v.nodes.map((n) => `${colorScheme}: ${v.id}: ${n.html}: ${n.failureSummary}`))).toEqual([]);
    expect(await page.evaluate(() => document.documentElement.scrollWidth)).toBeLessThanOrEqual(viewport.width);
    if (colorScheme === "dark") await page.screenshot({ path: test.info().outputPath("phone.png") });
  }
}

/** Takes a picture. With SCREENSHOTS=1 it replaces the one in the manual. */
export async function picture(page: Page, name: string) {
  const path = process.env.SCREENSHOTS ? `../docs/images/dashboard-${name}.png` : test.info().outputPath(`${name}.png`);
  await page.screenshot({ path, fullPage: true });
}
