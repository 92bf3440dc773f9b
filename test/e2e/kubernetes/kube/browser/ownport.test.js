// The port of --ui-address, while authentication is off.
import assert from "node:assert/strict";
import { assertAccessible, doubleClick, follow, open, phone, see, test } from "./browser.js";
import { assertStored, limpetConsole, put } from "./members.js";

const options = { ignoreHTTPSErrors: true, viewport: phone };

/** Returns a new link and its code. The link has an address, since the browser resolves no names. */
async function newLink() {
  const { url, code } = await limpetConsole();
  return { url: url.replace("localhost", "127.0.0.1"), code };
}

test("the link of limpet console logs in once", async (page) => {
  const { url, code } = await newLink();
  await open(page, url);
  assert.equal(await page.getByLabel("Code").inputValue(), code);
  assert(!page.url().includes(code));
  await follow(page, "Log in with the code");
  await see(page, "#verdict", /cluster/);
  const [cookie] = await page.context().cookies();
  assert(cookie.secure && cookie.httpOnly);
  for (const path of ["/v3/kv/range", "/metrics"]) assert.equal((await page.request.get(new URL(path, url).href)).status(), 404);

  await follow(page, "Log out");
  await page.goto(url);
  await follow(page, "Log in with the code");
  await see(page, "#error", /already used/);
  await assertAccessible(page);
}, options);

test("a double click with a code logs in", async (page) => {
  await open(page, (await newLink()).url);
  await doubleClick(page, "Log in with the code");
  await see(page, "#verdict", /cluster/);
}, options);

test("an address without https and a typed code are enough to change a key", async (page) => {
  await put("/phone", "1");
  const { url, code } = await newLink();
  await open(page, `http://${new URL(url).host}`);
  assert.match(page.url(), /^https:/);
  await follow(page, "Keys");
  await page.getByLabel("Code").fill(code.toLowerCase().replaceAll("-", ""));
  await follow(page, "Log in with the code", "/phone", "Delete", "Delete");
  await assertStored("/phone", null);
}, { ...options, javaScriptEnabled: false });
