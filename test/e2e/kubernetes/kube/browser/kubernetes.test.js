// Objects that kube-apiserver has written; see shop.yaml.
import assert from "node:assert/strict";
import { entries, follow, links, named, open, screenshot, see, test, ui } from "./browser.js";
import { base64, call, kubectl } from "./members.js";

const deployment = "/registry/deployments/shop/crab";
const secret = "/registry/secrets/shop/database";

test("a Deployment is found in the tree, decoded, and read only", async (page) => {
  await open(page, ui(""));
  await follow(page, "Keys", "/registry/", "deployments/", "shop/", "crab");
  await see(page, "#value", /^apiVersion: apps\/v1\nkind: Deployment\n.*replicas: 1\n.*crab:1\.5\n.*memory: 256Mi\n/s);
  await see(page, "#facts", /Written by\s+kubectl-label/);
  await screenshot(page, "key");
  assert.equal(await named(page, /^(Edit|Delete)$/).count(), 0);
  await follow(page, "json");
  assert.equal(JSON.parse(await page.innerText("#value")).metadata.managedFields, undefined);
  await follow(page, "Show managedFields");
  await see(page, "#value", /"manager": "kubectl"/);
  await follow(page, "hex");
  await see(page, "#value", /^00000000 +6b 38 73 00/);
  for (const route of ["edit", "delete", "restore"]) await open(page, ui(route, { key: deployment }), 403);
});

test("the history shows what kubectl has changed", async (page) => {
  await open(page, ui("key", { key: deployment }));
  await follow(page, "History");
  await see(page, "#versions", /kube-controller-manager \(status\).*kubectl/s);
  for (const url of await links(page, "#versions a")) {
    await open(page, url);
    if ((await page.innerText("main")).includes("crab:1.4")) break;
  }
  await see(page, "#diff", /^- .*crab:1\.4\n\+ .*crab:1\.5$/m);
  await screenshot(page, "history");
}, { colorScheme: "dark" });

test("one object of each resource is decoded completely", async (page, t) => {
  /** @type {{kvs: {key: string, lease?: string}[]}} */
  const { kvs } = await call("kv/range", { key: base64("/registry/"), range_end: base64("/registry0") });
  const lasting = kvs.filter((kv) => !kv.lease).map((kv) => atob(kv.key));
  const kinds = [];
  for (const key of new Map(lasting.map((name) => [name.split("/")[2], name])).values()) {
    await open(page, ui("key", { key, format: "json" }));
    assert.deepEqual(await page.locator("p.note").allInnerTexts(), [], key);
    kinds.push(JSON.parse(await page.innerText("#value")).kind);
  }
  for (const kind of ["Pod", "ReplicaSet", "Lease", "ClusterRole", "Whelk"]) assert(kinds.includes(kind), `${kind} is not among ${kinds}`);
  t.diagnostic(`${kinds.length} kinds`);
});

/**
 * Checks what the member sends for a URL, and not only what is visible.
 * @param {import("playwright-core").Page} page
 * @param {string} url
 */
async function assertMasked(page, url) {
  const html = (await (await page.goto(url))?.text()) ?? "";
  assert.match(html, /values of this Secret are hidden/, url);
  for (const text of ["-password", base64("first-passwo"), base64("second-password"), "6b 38 73 00"]) assert(!html.includes(text), `${url} has ${text}`);
}

test("a Secret is not sent until it is asked for", async (page) => {
  for (const format of ["text", "hex", "json", "yaml"]) await assertMasked(page, ui("key", { key: secret, format, managed: "true" }));
  await assertMasked(page, ui("key", { key: secret, download: "true" }));
  await assertMasked(page, ui("key", { key: secret }));
  await see(page, "#value", /password: \(hidden\).*last-applied-configuration: \(hidden\)/s);
  await follow(page, "Show them", "json");
  assert.equal(JSON.parse(await page.innerText("#value")).data.password, base64("second-password"));
  await follow(page, "Hide them");
  await see(page, "#value", /"password": "\(hidden\)"/);
});

test("the history of a Secret is not sent until it is asked for", async (page) => {
  await assertMasked(page, ui("history", { key: secret }));
  const versions = await links(page, "#versions a");
  assert.equal(versions.length, 2);
  await follow(page, "Show them");
  await see(page, "#diff", new RegExp(`- +password: ${base64("first-password")}\n\\+ +password: ${base64("second-password")}`));
  for (const url of versions) {
    await assertMasked(page, url);
    await assertMasked(page, url.replace("/history?", "/key?"));
  }
});

test("a search finds a name in any part of a key, and folders have bytes", async (page) => {
  /** @type {{kvs: {key: string}[]}} */
  const { kvs } = await call("kv/range", { key: base64("/registry/"), range_end: base64("/registry0"), keys_only: true });
  await open(page, ui("keys", { prefix: "/registry/" }));
  await see(page, "#keys", /deployments\/\s+1 key\s+[\d.]+ KiB/);
  await page.getByRole("searchbox").fill("CRAB");
  await follow(page, "Search", "Search all keys");
  const found = await entries(page);
  assert(found.includes(deployment));
  assert.deepEqual(found, kvs.map((kv) => atob(kv.key)).filter((key) => key.includes("crab")));
});

test("Watch hides Leases unless they are asked for", async (page) => {
  await open(page, ui("watch"));
  assert.doesNotMatch(await page.innerText("#events"), /leases\//);
  await follow(page, "Show Leases");
  await see(page, "#events", /\/registry\/leases\//);
});

test("kubectl apply takes the download of a deleted object, whose page names limpet revert", async (page) => {
  await kubectl("create", "configmap", "tides", "--namespace=shop", "--from-literal=high=14:02");
  await kubectl("delete", "configmap", "tides", "--namespace=shop");
  await open(page, ui("deleted", { find: "tides" }));
  await follow(page, "/registry/configmaps/shop/tides");
  await see(page, "#revert", /limpet revert \/registry\/configmaps\/shop\/tides$/);
  await follow(page, "History", /created/, "Value");
  const [download] = await Promise.all([page.waitForEvent("download"), named(page, "Download for kubectl").click()]);
  assert.equal(download.suggestedFilename(), "tides.yaml");
  await kubectl("apply", "--validate=false", "-f", await download.path());
  assert.equal(await kubectl("get", "configmap", "tides", "--namespace=shop", "-o=jsonpath={.data.high}"), "14:02");
});

for (const [object, key, fields] of /** @type {const} */ ([
  ["secret/database", secret, ["type", "data"]],
  ["deployment/crab", deployment, ["spec"]],
])) {
  test(`kubectl apply takes the download of ${object}, over the object and after its deletion`, async (page) => {
    const read = async () => {
      const stored = JSON.parse(await kubectl("get", object, "--namespace=shop", "-o=json"));
      return [stored.metadata.labels, ...fields.map((field) => stored[field] ?? assert.fail(`there is no ${field}`))];
    };
    const want = await read();

    await open(page, ui("key", { key }));
    if (key === secret) await follow(page, "Show them");
    const [download] = await Promise.all([page.waitForEvent("download"), named(page, "Download for kubectl").click()]);
    const file = await download.path();

    await kubectl("apply", "--validate=strict", "-f", file);
    assert.deepEqual(await read(), want);
    await kubectl("delete", object, "--namespace=shop");
    await kubectl("apply", "--validate=strict", "-f", file);
    assert.deepEqual(await read(), want);
  });
}
