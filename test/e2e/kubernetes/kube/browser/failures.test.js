// Members die while a page is open. The page must follow without a reload.
import assert from "node:assert/strict";
import { assertAccessible, entries, open, phone, screenshot, see, test, ui } from "./browser.js";
import { base64, call, control, findLeader, members, startAll, until } from "./members.js";

test("the leader dies, then the majority is lost, and both come back", async (page, t) => {
  t.after(startAll);
  const leader = await findLeader();
  const [viewed, third] = Object.keys(members).filter((name) => name !== leader);
  await open(page, ui("", {}, viewed));
  let reloads = 0;
  page.on("load", () => reloads++);

  await control("kill", leader);
  const killed = Date.now();
  await see(page, ".member:has(.role:text-is('leader')) h3", new RegExp(`${viewed}|${third}`));
  await see(page, "#problems", new RegExp(`${leader} does not answer.*limpet member remove`, "s"));
  await see(page, "#verdict", /works, but needs attention/);
  await see(page, "#loss-tile", /No\s+one more failure stops writes/);
  assert.match(await page.title(), /^! Needs attention/);
  t.diagnostic(`the page showed the loss and the new leader after ${Date.now() - killed} ms`);
  await screenshot(page, "phone");
  await see(page, "#log", new RegExp(`${leader} does not answer`));
  await assertAccessible(page);

  const watch = await page.context().newPage();
  await open(watch, ui("watch", { prefix: "/silent/" }, viewed));
  await see(watch, "#stale", /^$/);
  await control("kill", third);
  await see(watch, "#stale", /No leader answers/);
  assert.match(await watch.title(), /^! No leader/);
  await see(page, "#verdict", /does not work/);
  const keys = await page.context().newPage();
  await open(keys, ui("keys", {}, viewed));
  await see(keys, "main", /may be stale.*\/registry\//s);
  await keys.close();

  await startAll();
  await see(page, "#verdict", /healthy/);
  await see(watch, "#stale", /^$/);
  await until(async () => assert.match(await watch.title(), /^Watch/));
  assert.equal(reloads, 0);
}, { viewport: phone });

test("the member of the page dies and returns, and Watch misses nothing", async (page, t) => {
  t.after(startAll);
  const watch = await page.context().newPage();
  await open(page, ui("", {}, "board2"));
  await open(watch, ui("watch", { prefix: "/outage/" }, "board2"));
  await control("kill", "board2");
  for (const tab of [page, watch]) await see(tab, "#connection", /does not answer.*What you see is from \d\d:\d\d:\d\d GMT/);
  for (const tab of [page, watch]) assert.equal(await tab.title(), "✕ No answer – limpet on board2");
  await see(page, "#verdict.unknown", /^The state of the cluster is unknown$/);
  await assertAccessible(page);
  const key = base64("/outage/meanwhile");
  await until(() => call("kv/txn", { compare: [{ key, target: "VERSION", version: 0 }], success: [{ request_put: { key } }] }));
  await assertAccessible(watch);

  await startAll();
  for (const tab of [page, watch]) await see(tab, "#connection", /^$/);
  await see(page, "#verdict.ok", /healthy/);
  assert.deepEqual([await page.title(), await watch.title()], ["✓ Healthy – limpet on board2", "Watch – limpet on board2"]);
  await until(async () => assert.deepEqual(await entries(watch), ["meanwhile"]));
});

test("a proxy's own page is not taken for an answer", async (page) => {
  await open(page, ui(""));
  await page.route("**/ui/?*", (route) => route.fulfill({ contentType: "text/html", body: "<p>Please sign in</p>" }));
  await see(page, "#verdict", /unknown/);
});
