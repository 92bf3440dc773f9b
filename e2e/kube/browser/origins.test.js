// Pages of other origins, and other names for the member. All of them are on 127.0.0.1; see browser.js.
import assert from "node:assert/strict";
import { follow, named, open, see, serveOtherSite, test, ui } from "./browser.js";
import { assertStored, put } from "./members.js";

const key = "/origins/key";
const value = "only for the console";

/**
 * @param {string} url
 * @param {string} host
 */
const withHost = (url, host) => url.replace("127.0.0.1", host);

// Browsers send no Sec-Fetch-Site to rack.test, since it has no TLS.
for (const [from, to] of [["127.0.0.1", "127.0.0.1"], ["other.test", "127.0.0.1"], ["other.test", "rack.test"]]) {
  test(`a page on another port of ${from} gets nothing from the console on ${to}`, async (page, t) => {
    const { header } = await put(key, value);
    const other = withHost((await serveOtherSite(t)).url, from);
    const target = withHost(ui("key", { key }), to);
    await open(page, target);
    const token = await page.inputValue("[name=token]");

    await open(page, other);
    for (const mode of /** @type {const} */ (["cors", "no-cors"])) {
      await assert.rejects(page.evaluate((o) => fetch(o.target, { mode: o.mode, referrerPolicy: "no-referrer" }), { target, mode }), /Failed to fetch/);
    }
    await page.setContent(`<iframe src="${target}" referrerpolicy=no-referrer></iframe><a href="${target}">Link</a>`);
    assert.match(page.frames()[1].url(), /^chrome-error:/);
    await follow(page, "Link");
    await see(page, "h1", /Link from another site/);
    assert(!(await page.content()).includes(value));
    await follow(page, "Open the page");
    assert.equal(await page.innerText("#value"), value);

    await open(page, other);
    const fields = Object.entries({ key, token, base: header.revision, step: "apply" }).map(([name, text]) => `<input name=${name} value="${text}">`);
    await page.setContent(`<form method=post action="${withHost(ui("delete"), to)}">${fields.join("")}<button>Send</button></form>`);
    await follow(page, "Send");
    await see(page, "h1", /Link from another site/); // although the token is right
    await assertStored(key, value);
  });
}

test("a page whose name now leads to the member gets nothing from the console", async (page) => {
  await put(key, value);
  await page.goto(new URL("/page", withHost(ui(""), "rebound.test")).href); // any page of that origin without a content policy
  for (const path of ["/ui/", "/ui/keys", `/ui/key?key=${key}`, "/ui/events?wait=false"]) {
    const answer = await page.evaluate((url) => fetch(url).then(async (response) => `${response.status} ${await response.text()}`), path);
    assert.match(answer, /^421 limpet: the console does not answer to the name "rebound.test"/);
  }
});

test("by a name on the network, the console is read only", async (page) => {
  await put(key, value);
  await open(page, withHost(ui("key", { key }), "rack.test"));
  await see(page, "#locked", /read only.*--ui-writable/);
  assert.equal(await named(page, /^(Edit|Delete)$/).count(), 0);
  await open(page, withHost(ui("delete", { key }), "rack.test"), 403);
});
