import { expect, tab, test } from "./fixtures";

test("thousands of rows arrive live, and only those in sight are drawn", async ({ admin: page, cluster }) => {
  await tab(page, "Instances");
  await cluster.add("notes", Array.from({ length: 4700 }, (_, n) => `zz-${String(n).padStart(4, "0")}`), () => "asleep");
  await expect(page.getByText("5,000 instances", { exact: true })).toBeVisible();

  const frames = await page.getByRole("table").evaluate(async (table) => {
    const [box, times] = [table.parentElement!, [] as number[]];
    for (let step = 1, last = performance.now(); step <= 100; step++) {
      box.scrollTop = (box.scrollHeight * step) / 100;
      await new Promise(requestAnimationFrame);
      times.push(-last + (last = performance.now()));
    }
    return times.sort((a, b) => a - b);
  });
  console.log(`scrolling 5,000 rows: a frame takes ${frames[50]?.toFixed()} ms, at most ${frames[99]?.toFixed()} ms`);
  await expect(page.getByRole("rowheader").last()).toHaveText("shop:green-2");
  expect(await page.getByRole("row").count()).toBeLessThan(50);

  await page.getByRole("searchbox").fill("zz-4321");
  await expect(page.getByRole("rowheader")).toHaveText(["notes:zz-4321"]);
});
