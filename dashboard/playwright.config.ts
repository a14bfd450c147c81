import { defineConfig } from "@playwright/test";
import { existsSync } from "node:fs";
import { delimiter, join } from "node:path";

const chromium = (process.env.PATH ?? "").split(delimiter).map((dir) => join(dir, "chromium")).find((path) => existsSync(path));
if (!chromium) throw new Error("the browser tests need chromium on PATH: apt-get install chromium");

export default defineConfig({
  testDir: "test",
  workers: 1,
  maxFailures: 2,
  reporter: "list",
  forbidOnly: Boolean(process.env.CI),
  timeout: 120_000,
  expect: { timeout: 30_000 },
  use: {
    viewport: { width: 1200, height: 800 },
    locale: "en-GB",
    actionTimeout: 30_000,
    screenshot: "only-on-failure",
    launchOptions: { executablePath: chromium, args: ["--disable-quic"] },
  },
});
