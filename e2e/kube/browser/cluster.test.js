// The pages Cluster and Wear while all members run.
import assert from "node:assert/strict";
import { follow, named, open, screenshot, see, test, ui } from "./browser.js";
import { call, findLeader, members, put, until } from "./members.js";

test("the first page shows members and charts, and refreshes itself", async (page) => {
  await open(page, members.board1);
  assert.equal(page.url(), ui(""));
  await see(page, "#verdict", /healthy/);
  assert.deepEqual(await page.locator(".member h3").allInnerTexts(), ["board1", "board2", "board3"]);
  await until(async () => assert.equal(await page.innerText(".member:has(.role:text-is('leader')) h3"), await findLeader()));
  await page.waitForSelector("#charts .line[d^=M]", { state: "attached" });
  await screenshot(page, "cluster", "#charts");
  await page.hover("#charts svg");
  await see(page, ".reading", /\/s at \d\d:\d\d/);

  await named(page, "Pause").focus();
  const { header } = await put("/sensors/tank-0", "1");
  await until(async () => assert(Number((await page.innerText("#revision")).replaceAll(",", "")) >= Number(header.revision)));
  assert.equal(await page.innerText(":focus"), "Pause");
});

test("Wear names layers and prefixes, and calculates with another endurance", async (page) => {
  await open(page, ui(""));
  await follow(page, "Wear");
  for (const layer of [/log/, /database/, /checkpoint/]) await see(page, "#layers", layer);
  await see(page, "#prefixes", /\/registry\//);
  await screenshot(page, "wear", "#prefixes tbody tr:nth-child(4)");
  const life = await page.innerText("#life");
  await page.getByLabel("Endurance").fill("0.001");
  await follow(page, "Calculate");
  assert.equal(await page.getByLabel("Endurance").inputValue(), "0.001");
  assert.notEqual(await page.innerText("#life"), life);
  await follow(page, /^\/registry\//);
  await see(page, "h1", /Watch/);
});

test("an alarm appears with its remedy, and goes", async (page) => {
  await open(page, ui(""));
  const alarm = { alarm: "NOSPACE", memberID: (await call("maintenance/status")).header.member_id };
  await call("maintenance/alarm", { action: "ACTIVATE", ...alarm });
  try {
    await see(page, "#verdict", /accepts no writes/);
    await see(page, "#problems", /NOSPACE.*etcdctl alarm disarm/s);
  } finally {
    await call("maintenance/alarm", { action: "DEACTIVATE", ...alarm });
  }
  await see(page, "#verdict", /healthy|works/);
});
