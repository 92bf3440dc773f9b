// Chromium, and what the tests do with its pages.
import assert from "node:assert/strict";
import { once } from "node:events";
import { createServer } from "node:http";
import { join } from "node:path";
import { test as nodeTest } from "node:test";
import axe from "axe-core";
import { chromium } from "playwright-core";
import { deadlineMs, members, until } from "./members.js";

/** @import { BrowserContextOptions, Page } from "playwright-core" */
/** @import { TestContext } from "node:test" */

export const desktop = { width: 1200, height: 800 };
export const phone = { width: 360, height: 740 };

const pictures = process.env.LIMPET_E2E_SCREENSHOTS;

// Names below .test lead to this machine, and no others are resolved.
const browser = await chromium.launch({
  executablePath: process.env.E2E_CHROMIUM,
  args: ["--disable-gpu", "--disable-quic", "--no-proxy-server", "--host-resolver-rules=MAP *.test 127.0.0.1, MAP * ~NOTFOUND, EXCLUDE 127.0.0.1"],
});
let testsLeft = 0;

/**
 * Adds a test, which gets an empty profile. It also fails if a page of the console throws, opens a dialog, violates
 * its content policy, or sends a request to another origin.
 * @param {string} name
 * @param {(page: Page, t: TestContext) => Promise<void>} body
 * @param {BrowserContextOptions} options
 */
export function test(name, body, options = {}) {
  testsLeft++;
  nodeTest(name, async (t) => {
    const context = await browser.newContext({ viewport: desktop, deviceScaleFactor: pictures ? 1.5 : 1, ...options });
    context.setDefaultTimeout(deadlineMs);
    const page = await context.newPage();
    const faults = recordFaults(page);
    try {
      await body(page, t);
      assert.deepEqual(faults, []);
    } catch (error) {
      t.diagnostic(`${page.url()} shows: ${(await page.innerText("body")).slice(0, 2000)}`);
      throw error;
    } finally {
      await (--testsLeft > 0 ? context : browser).close();
    }
  });
}

/**
 * Returns a list that grows by what the console must never do.
 * @param {Page} page
 */
export function recordFaults(page) {
  /** @type {string[]} */
  const faults = [];
  /** @param {string} text */
  const add = (text) => page.url().includes("/ui/") && faults.push(`${page.url()}: ${text}`);
  page.on("pageerror", (error) => add(error.message));
  page.on("dialog", (dialog) => {
    add("a dialog has opened");
    dialog.dismiss();
  });
  page.on("console", (message) => {
    const isRefusedPage = message.text().startsWith("Failed to load resource") && !message.text().includes("status of 500");
    if (message.type() === "error" && !isRefusedPage) add(message.text());
  });
  page.on("request", (request) => {
    if (!request.isNavigationRequest() && !request.url().startsWith(`${new URL(page.url()).origin}/ui/`)) add(`request to ${request.url()}`);
  });
  return faults;
}

/**
 * Returns the URL of a page of the console.
 * @param {string} route
 * @param {Record<string, string>} parameters
 */
export function ui(route, parameters = {}, member = "board1") {
  return `${members[member]}/ui/${route}?${new URLSearchParams(parameters)}`.replace(/\?$/, "");
}

/**
 * @param {Page} page
 * @param {string} url
 */
export async function open(page, url, status = 200) {
  assert.equal((await page.goto(url))?.status(), status, url);
}

/**
 * Returns the links and buttons with a name.
 * @param {Page} page
 * @param {string | RegExp} name
 */
export const named = (page, name) => page.getByRole("link", { name, exact: true }).or(page.getByRole("button", { name, exact: true }));

/**
 * Clicks links and buttons one after the other, and waits for the page that each leads to.
 * @param {Page} page
 * @param {(string | RegExp)[]} names
 */
export async function follow(page, ...names) {
  for (const name of names) await Promise.all([page.waitForEvent("load"), named(page, name).first().click()]);
}

/**
 * Sends a form twice, as a double click does on a slow link: the member handles both requests, and the browser shows
 * the second response. Real clicks would race with the first response.
 * @param {Page} page
 * @param {string} name
 */
export async function doubleClick(page, name) {
  const button = page.getByRole("button", { name, exact: true });
  await button.evaluate(async (/** @type {HTMLButtonElement} */ b) => {
    const form = /** @type {HTMLFormElement} */ (b.form);
    const body = new URLSearchParams([...new FormData(form, b)].map(([field, value]) => [field, String(value)]));
    const credentials = form.elements.namedItem("code") ? "omit" : "same-origin"; // a code's cookie is lost, too
    await fetch(form.action, { method: "POST", body, credentials, redirect: "manual" });
  });
  await Promise.all([page.waitForEvent("load"), button.click()]);
}

/**
 * Waits until an element has a text.
 * @param {Page} page
 * @param {string} selector
 * @param {RegExp} text
 */
export const see = (page, selector, text) => until(async () => assert.match(await page.innerText(selector), text));

/**
 * Returns the names in a list of keys or changes.
 * @param {Page} page
 */
export const entries = (page) => page.locator(".entry").allTextContents();

/**
 * @param {Page} page
 * @param {string} selector
 */
export const links = (page, selector) => page.locator(selector).evaluateAll((all) => all.map((a) => /** @type {HTMLAnchorElement} */ (a).href));

/** @param {Page} page */
export async function assertFits(page) {
  const excess = await page.evaluate(() => document.documentElement.scrollWidth - document.documentElement.clientWidth);
  assert.equal(excess, 0, `${page.url()} scrolls sideways by ${excess} px`);
  assert.deepEqual(await page.evaluate(findBrokenNumbers), [], page.url());
}

/** Returns the numbers that a line break splits, or parts from their unit. Keys and values may break anywhere. */
function findBrokenNumbers() {
  const broken = [];
  const texts = document.createTreeWalker(document.body, NodeFilter.SHOW_TEXT);
  while (texts.nextNode()) {
    const node = texts.currentNode;
    if (node.parentElement?.closest("code, pre, textarea, .name, .entry, .crumbs, .spoken")) continue;
    for (const { 0: number, index } of node.textContent?.matchAll(/\b\d[\d,.:]*(\s([KMG]iB|[kMGT]?B|[µm]?s|min|years)\b)?/g) ?? []) {
      const range = new Range();
      range.setStart(node, index);
      range.setEnd(node, index + number.length);
      if (new Set([...range.getClientRects()].map((box) => Math.round(box.top))).size > 1) broken.push(number);
    }
  }
  return broken;
}

/**
 * Checks a page with axe's rules, including WCAG 2.2 AA: dark on a phone, and light on a wide screen.
 * @param {Page} page
 */
export async function assertAccessible(page) {
  await page.evaluate(axe.source);
  const found = [];
  for (const [colorScheme, size] of /** @type {const} */ ([["dark", phone], ["light", desktop]])) {
    await page.emulateMedia({ colorScheme, reducedMotion: "reduce" });
    await page.setViewportSize(size);
    await assertFits(page);
    const violations = await page.evaluate(async () => {
      return (await axe.run({ preload: false, resultTypes: ["violations"], rules: { "target-size": { enabled: true } } })).violations;
    });
    found.push(...violations.map(({ id, nodes }) => `${colorScheme}: ${id}: ${nodes[0].html}: ${nodes[0].failureSummary}`));
  }
  assert(found.length === 0, [page.url(), ...found].join("\n"));
}

/**
 * Writes a picture for the documents, if LIMPET_E2E_SCREENSHOTS names a folder.
 * @param {Page} page
 * @param {string} name
 * @param {string} [last] the element below which the picture ends; without it, the window is shown
 */
export async function screenshot(page, name, last) {
  if (!pictures) return;
  await page.mouse.move(0, 0);
  await page.evaluate(() => scrollTo(0, 0));
  const box = last && (await page.locator(last).boundingBox());
  const area = box ? { fullPage: true, clip: { x: 0, y: 0, width: desktop.width, height: Math.round(box.y + box.height) + 8 } } : {};
  await page.screenshot({ path: join(pictures, `console-${name}.png`), ...area });
}

/**
 * Serves an empty page on another port until the test ends, and records the paths that are requested.
 * @param {TestContext} t
 */
export async function serveOtherSite(t) {
  /** @type {(string | undefined)[]} */
  const requests = [];
  const server = createServer((request, response) => {
    requests.push(request.url);
    response.writeHead(200, { "Content-Type": "text/html", Connection: "close" }).end("<!doctype html><title>Other</title>");
  });
  await once(server.listen(0, "127.0.0.1"), "listening");
  t.after(() => void server.close());
  const { port } = /** @type {import("node:net").AddressInfo} */ (server.address());
  return { url: `http://127.0.0.1:${port}/`, requests };
}
