// Reading, changing and watching ordinary keys.
import assert from "node:assert/strict";
import { readFile } from "node:fs/promises";
import { assertAccessible, doubleClick, entries, follow, named, open, see, test, ui } from "./browser.js";
import { assertStored, base64, call, put, remove, until } from "./members.js";

for (const javaScriptEnabled of [true, false]) {
  test(`each change asks first, ${javaScriptEnabled ? "with" : "without"} JavaScript`, async (page) => {
    const prefix = `/changes/${javaScriptEnabled}/`;
    const key = `${prefix}tide`;
    await open(page, ui("keys", { prefix }));
    await follow(page, "New key");
    await page.getByLabel("Key").fill(key);
    await page.getByLabel("Value").fill("low");
    await follow(page, "Review");
    await see(page, "h1", /Create this key\?/);
    await assertStored(key, null);
    await follow(page, "Create");
    await assertStored(key, "low");

    await follow(page, "Edit");
    await page.getByLabel("Value").fill("high");
    await follow(page, "Review", "Edit again", "Review");
    await see(page, "#diff", /- low\n\+ high/);
    await assertStored(key, "low");
    await follow(page, "Save");
    await see(page, "main", /Saved as revision/);

    await follow(page, "Delete", "Cancel", "Delete");
    await see(page, "h1", /Delete this key\?/);
    await assertStored(key, "high");
    await follow(page, "Delete", `${javaScriptEnabled}/`, "Deleted", "tide", "Undelete");
    await see(page, "h1", /Restore the value of revision \d+\?/);
    await assertStored(key, null);
    await follow(page, "Restore");
    await assertStored(key, "high");

    await follow(page, "History");
    assert.deepEqual(await page.locator("#versions .badge").allInnerTexts(), ["created", "deleted", "changed", "created"]);
    await follow(page, /created.* 3 B/, "Restore this version", "Restore");
    await assertStored(key, "low");
  }, { javaScriptEnabled });
}

test("after another client's change, the question is asked again", async (page) => {
  const key = "/conflict";
  await put(key, "first");
  await open(page, ui("edit", { key }));
  await page.getByLabel("Value").fill("mine");
  await follow(page, "Review");
  await put(key, "theirs");
  await follow(page, "Save");
  await see(page, "#error", /changed this key in the meantime/);
  await see(page, "#diff", /- theirs\n\+ mine/);
  await assertStored(key, "theirs");
  await follow(page, "Save");
  await assertStored(key, "mine");

  await follow(page, "Delete");
  await put(key, "needed");
  await follow(page, "Delete");
  await see(page, "#error", /changed this key in the meantime/);
  await assertStored(key, "needed");
});

test("a double click makes a change once, and reports it", async (page) => {
  const key = "/twice";
  await put(key, "first");
  await open(page, ui("edit", { key }));
  await page.getByLabel("Value").fill("second");
  await follow(page, "Review");
  await doubleClick(page, "Save");
  await see(page, "main", /Saved as revision/);
  await follow(page, "Delete");
  await doubleClick(page, "Delete");
  await see(page, "main", /was deleted in revision/);
  await follow(page, "Undelete");
  await doubleClick(page, "Restore");
  await see(page, "main", /Saved as revision/);
  await follow(page, "History");
  const changes = await page.locator("#versions .badge").allInnerTexts();
  assert.deepEqual(changes, ["created", "deleted", "changed", "created"]);
});

test("the forms return each byte of a value", async (page) => {
  const allBytes = Buffer.from(Array.from({ length: 256 }, (_, i) => i));
  for (const value of ["", "\n\n a\t\n", "\r\na\r\n", "a\rb\r\nc\n", "\ufeff\u0085\f\u2028\uffff🐚&amp;", allBytes]) {
    await put("/bytes", value);
    await open(page, ui("edit", { key: "/bytes" }));
    await follow(page, "Review", "Save");
    await assertStored("/bytes", value);
  }
  const [download] = await Promise.all([page.waitForEvent("download"), named(page, "Download").click()]);
  assert.deepEqual(await readFile(await download.path()), allBytes);
});

test("a value is shown in four formats, and a large one in parts", async (page) => {
  await put("/formats", '{"depth":[1]}');
  await open(page, ui("key", { key: "/formats" }));
  for (const [format, text] of Object.entries({ yaml: /^depth:\n- 1/, text: /^{"depth":\[1]}$/, hex: /7b 22 64/, json: /^{\n +"depth": \[/ })) {
    await follow(page, format);
    await see(page, "#value", text);
  }
  await put("/formats", `${"abc ".repeat(16 << 10)}the end`);
  await page.reload();
  await follow(page, "Next part");
  await see(page, "#value", /^the end$/);
});

test("Watch shows each change of its prefix once, also those during a pause", async (page) => {
  await open(page, ui("watch", { prefix: "/live/" }));
  await put("/live/a", "1");
  await see(page, "#events", /a\s+created/);
  await named(page, "Pause").click();
  await put("/lively", "1");
  await put("/live/a", "2");
  await remove("/live/a");
  assert.deepEqual(await entries(page), ["a"]);
  await named(page, "Resume").click();
  await until(async () => assert.deepEqual(await page.locator("#events .badge").allInnerTexts(), ["deleted", "changed", "created"]));
});

test("Watch reaches each change of a burst through Older, the newest first", async (page) => {
  await open(page, ui("watch", { prefix: "/burst/" }));
  /** @type {string[]} */
  const want = [];
  // The second burst pushes some rows off the page, and the third one has more than a page.
  for (const length of [70, 60, 150]) {
    assert.equal(await named(page, "Older").count(), want.length > 100 ? 1 : 0);
    const names = Array.from({ length }, (_, i) => `${length}-${i}`);
    await call("kv/txn", { success: names.map((name) => ({ request_put: { key: base64(`/burst/${name}`) } })) });
    want.unshift(...names.reverse());
    await until(async () => assert.deepEqual(await entries(page), want.slice(0, 100)));
  }
  await put("/burst/last", "");
  await see(page, "#events", /^last\s/);

  const got = await entries(page);
  while (await named(page, "Older").count()) {
    await follow(page, "Older");
    got.push(...(await entries(page)));
  }
  assert.deepEqual(got, ["last", ...want]);
  await assertAccessible(page);
  await follow(page, "Newest");
  await see(page, "#events", /^last\s/);
});

test("a lease outlasts an edit, counts down, and ends", async (page) => {
  const { ID } = await call("lease/grant", { TTL: 3600 });
  await put("/leased", "1", ID);
  await open(page, ui("edit", { key: "/leased" }));
  await follow(page, "Review", "Save");
  const secondsLeft = async () => {
    const [, minutes, seconds] = (await page.innerText("#lease")).match(/^(\d+)m(\d+)s left of 1h/) ?? assert.fail("no time is shown");
    return 60 * Number(minutes) + Number(seconds);
  };
  const first = await until(secondsLeft);
  await until(async () => assert((await secondsLeft()) < first));
  await call("lease/revoke", { ID });
  await see(page, "#lease", /ended/);
});
