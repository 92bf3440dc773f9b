// Users and roles. This script leaves authentication on.
import assert from "node:assert/strict";
import { assertAccessible, doubleClick, entries, follow, named, open, see, test, ui } from "./browser.js";
import { base64, call, put, remove, until } from "./members.js";

const password = "pass wörd&=";

for (const key of ["/team/own/a", "/team/shared/b", "/team/payroll/c", "/team/payroll/gone"]) await put(key, `value of ${key}`);
await remove("/team/payroll/gone");
for (const name of ["root", "ada"]) {
  await call("auth/user/add", { name, password });
  await call("auth/role/add", { name });
  await call("auth/user/grant", { user: name, role: name });
}
for (const [folder, permType] of [["/team/own", "READWRITE"], ["/team/shared", "READ"]]) {
  await call("auth/role/grant", { name: "ada", perm: { permType, key: base64(`${folder}/`), range_end: base64(`${folder}0`) } });
}
await call("auth/enable");

/**
 * @param {string} path
 * @param {object} body
 */
const callAsRoot = async (path, body) => call(path, body, { token: (await call("auth/authenticate", { name: "root", password })).token });

/**
 * Opens a URL, and fills in the form that comes instead.
 * @param {import("playwright-core").Page} page
 * @param {string} url
 */
async function logIn(page, url, user = "ada", secret = password) {
  await open(page, url);
  await page.getByLabel("User").fill(user);
  await page.getByLabel("Password").fill(secret);
  await follow(page, "Log in");
}

test("a login leads to the page that was asked for, is not valid elsewhere, and ends", async (page) => {
  const url = ui("key", { key: "/team/payroll/c" });
  await logIn(page, url, "root", "wrong");
  await see(page, "#error", /user or the password is wrong/);
  await assertAccessible(page);
  await logIn(page, url, "root");
  await see(page, "#value", /value of \/team\/payroll\/c/);
  await assertAccessible(page);

  assert.equal(await page.evaluate(() => document.cookie), "");
  const api = await page.request.post(new URL("/v3/kv/range", url).href, { data: { key: base64("/team/own/a") } });
  assert.match(await api.text(), /user name is empty/);
  await open(page, ui("keys", {}, "board2"));
  await see(page, "h1", /Log in/);

  await open(page, url);
  await follow(page, "Log out");
  await page.goBack();
  await see(page, "h1", /Log in/);
});

test("a double click logs in", async (page) => {
  await open(page, ui("keys"));
  await page.getByLabel("User").fill("ada");
  await page.getByLabel("Password").fill(password);
  await doubleClick(page, "Log in");
  await see(page, "h1", /^Keys$/);
});

test("Log out in an older tab ends the current login", async (page) => {
  await logIn(page, ui("keys"));
  const newer = await page.context().newPage();
  await logIn(newer, ui("login"), "root");
  await follow(page, "Log out");
  await see(page, "h1", /Log in/);
  await newer.reload();
  await see(newer, "h1", /Log in/);
});

test("a user sees and changes only what the roles allow", async (page) => {
  await logIn(page, ui("keys"));
  await see(page, "#keys tbody", /^\/team\/\s+2 keys\s+\d+ B\s*$/);
  await follow(page, "/team/");
  assert.deepEqual(await entries(page), ["own/", "shared/"]);
  await follow(page, "own/", "a", "Edit", "Review", "Save");
  await see(page, "main", /Saved as revision/);
  await follow(page, "/team/", "shared/", "b");
  await see(page, "#locked", /ada may read this key, but not change it/);
  assert.equal(await named(page, /^(Edit|Delete)$/).count(), 0);

  for (const route of ["key", "history", "edit", "delete", "restore"]) {
    await open(page, ui(route, { key: "/team/payroll/c" }), 403);
    assert.doesNotMatch(await page.content(), /value of/);
  }
  for (const route of ["", "wear", "deleted", "watch"]) {
    await open(page, ui(route));
    assert.doesNotMatch(await page.content(), /payroll|registry|million/);
  }
  await open(page, ui("edit", { prefix: "/team/shared/new" }));
  await follow(page, "Review");
  await see(page, "#error", /not change it/);
});

test("Watch leaves out forbidden keys, and ends with a new password", async (page) => {
  await logIn(page, ui("watch", { prefix: "/team/" }));
  for (const key of ["/team/payroll/new", "/team/own/new"]) await callAsRoot("kv/put", { key: base64(key) });
  await until(async () => assert.equal((await entries(page))[0], "own/new"));
  assert.doesNotMatch(await page.content(), /payroll/);
  await assertAccessible(page);
  await callAsRoot("auth/user/changepw", { name: "ada", password: "another" });
  await callAsRoot("kv/put", { key: base64("/team/own/later") });
  await see(page, "h1", /Log in/);
});
