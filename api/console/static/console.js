// Keeps the pages of the console up to date. The member renders all HTML: this script never puts keys or values
// into markup.

const refreshMs = 2000;
const hiddenRefreshMs = 30000; // of a tab in the background, whose title has the state
const eventPauseMs = 500;
const refreshTimeoutMs = 10000;
const eventTimeoutMs = 30000; // longer than eventsTimeout in watch.go
const sampleMs = 10000; // as sampleInterval in samples.go
const maxEventRows = 100; // as pageRows in keylist.go

const pauseButton = document.getElementById("pause");
let paused = false;
let lastAnswer = new Date();
let lastTitle = document.title;

/** @type {{createHTML: (html: string) => string}} */
const ownHTML = { createHTML: (html) => html };
/** @type {typeof ownHTML} The content policy allows only this one. Older browsers have no trusted types. */
const policy = Reflect.get(window, "trustedTypes")?.createPolicy("console", ownHTML) ?? ownHTML;

/** @param {number} ms */
function sleep(ms) {
  return new Promise((resolve) => setTimeout(resolve, ms));
}

/**
 * Sets a text only if it differs, since screen readers announce each change.
 * @param {string} id
 * @param {string} text
 */
function say(id, text) {
  const element = document.getElementById(id);
  if (element && element.textContent !== text) element.textContent = text;
}

/**
 * Sets the title of the tab.
 * @param {string} [state] replaces the first part of the title that the member has sent
 */
function showTitle(state = paused ? "Paused" : "") {
  document.title = state ? state + lastTitle.slice(lastTitle.lastIndexOf(" – limpet on ")) : lastTitle;
}

/**
 * Returns a time of day in the browser's zone, such as 23:59:59 GMT+1.
 * @param {Date} date
 */
function clock(date) {
  return date.toLocaleTimeString("sv", { timeZoneName: "shortOffset" });
}

/** @param {ParentNode} root */
function showLocalTimes(root) {
  for (const time of root.querySelectorAll("time")) {
    const date = new Date(time.dateTime);
    time.title = time.textContent ?? "";
    time.textContent = `${date.toLocaleDateString("sv")} ${clock(date)}`;
    // An axis has only minutes, and the zone at its end.
    if (time.closest(".clock")) time.textContent = clock(date).replace(time.nextSibling ? /:\d\d .*/ : /:\d\d(?= )/, "");
  }
}

/**
 * Returns the element with an ID from a page of the console, or null after telling the user why not.
 * @param {string} url
 * @param {string} id
 * @param {number} timeoutMs
 */
async function load(url, id, timeoutMs) {
  let trouble = "This member does not answer. Trying again.";
  try {
    const response = await fetch(url, { signal: AbortSignal.timeout(timeoutMs) });
    if (response.redirected) {
      location.reload(); // the login has ended
      return null;
    }
    if (response.ok) {
      const page = new DOMParser().parseFromString(policy.createHTML(await response.text()), "text/html");
      const element = page.getElementById(id);
      if (!element) throw new Error("a proxy has answered in place of the member");

      showLocalTimes(page);
      lastAnswer = new Date();
      lastTitle = page.title || lastTitle; // a part of a page has none
      showTitle();
      say("connection", "");
      return element;
    }
    trouble = `This member answers with status ${response.status}. Trying again.`;
  } catch {
    // The member is off, or the line is down.
  }
  showNoAnswer(trouble);
  return null;
}

/**
 * Says why the page is out of date, and withdraws its verdict. The next answer brings a new one.
 * @param {string} trouble
 */
function showNoAnswer(trouble) {
  showTitle("✕ No answer");
  say("connection", `${trouble} What you see is from ${clock(lastAnswer)}.`);
  say("verdict", "The state of the cluster is unknown");
  document.getElementById("verdict")?.setAttribute("class", "state unknown");
}

/**
 * Gives an element the content of another one. Nodes that are in both stay, and so do the focus, the selection and the
 * position of a screen reader.
 * @param {Element} current
 * @param {Element} next
 */
function update(current, next) {
  const have = [...current.childNodes];
  const want = [...next.childNodes];
  for (const [i, node] of want.entries()) {
    const old = have[i];
    if (node instanceof Element && node.hasAttribute("data-unchanged")) continue;
    if (!old) {
      current.append(node);
    } else if (old instanceof Element && node instanceof Element && old.tagName === node.tagName) {
      for (const name of new Set([...old.getAttributeNames(), ...node.getAttributeNames()])) {
        const value = node.getAttribute(name);
        if (name === "open") continue; // the user has chosen that
        if (value === null) old.removeAttribute(name);
        else if (value !== old.getAttribute(name)) old.setAttribute(name, value);
      }
      update(old, node);
    } else if (!old.isEqualNode(node)) {
      old.replaceWith(node);
    }
  }
  for (const old of have.slice(want.length)) old.remove();
}

/**
 * Waits, and then until somebody looks at the page.
 * @param {number} ms
 * @param {number} hiddenMs the longest wait for that
 */
async function rest(ms, hiddenMs = Infinity) {
  const end = Date.now() + hiddenMs;
  await sleep(ms);
  while (paused || (document.hidden && Date.now() < end)) await sleep(250);
}

/** @param {Element} element */
async function keepFresh(element) {
  for (;;) {
    await rest(refreshMs, element.id === "cluster" ? hiddenRefreshMs : Infinity);
    const url = element.getAttribute("data-live") ?? "";
    const next = await load(url, element.id, refreshTimeoutMs);
    if (!next || paused) continue;
    update(element, next);
    element.setAttribute("data-live", next.getAttribute("data-live") ?? url);
  }
}

/**
 * Puts new changes at the top of the list, and lets the link "Older" continue after its last row.
 *
 * The member leaves out changes only if it sends a full page. These rows then push all others out, so the list never
 * has a gap.
 * @param {HTMLElement} list
 * @param {HTMLElement} next the list in the member's answer
 */
function addEvents(list, next) {
  const older = /** @type {HTMLAnchorElement} */ (document.getElementById("older"));
  const hadFocus = list.contains(document.activeElement);
  if (next.hasAttribute("data-replace")) {
    list.replaceChildren();
    older.hidden = true;
  }

  const rows = [...next.children];
  for (const row of rows) row.classList.add("fresh");
  list.prepend(...rows);
  list.dataset.next = next.dataset.next;

  const excess = [...list.children].slice(maxEventRows);
  for (const row of excess) row.remove();
  if (excess.length > 0 || next.ownerDocument.querySelector("#older:not([hidden])")) older.hidden = false;

  const url = new URL(older.href);
  url.searchParams.set("before", list.lastElementChild?.getAttribute("data-id") ?? "");
  older.href = url.href;
  if (hadFocus && !list.contains(document.activeElement)) older.focus({ preventScroll: true });
  for (const id of ["floor", "stale"]) say(id, next.ownerDocument.getElementById(id)?.textContent ?? "");
}

/** @param {HTMLElement} list */
async function followEvents(list) {
  let failed = false;
  let announced = 0;
  for (;;) {
    await rest(failed ? refreshMs : eventPauseMs);
    const next = await load(list.dataset.next + (failed ? "&wait=false" : ""), list.id, eventTimeoutMs);
    failed = !next;
    if (!next || paused) continue;
    const hasNews = next.children.length > 0;
    addEvents(list, next);
    if (hasNews && Date.now() - announced > eventTimeoutMs) {
      announced = Date.now();
      say("news", `New changes at ${clock(new Date())}.`);
    }
  }
}

/**
 * @param {string} className
 * @param {string} text
 */
function newBox(className, text = "") {
  return Object.assign(document.createElement("div"), className && { className }, { textContent: text });
}

/**
 * Shows the values of a chart at one time, which a pointer, a finger or the arrow keys choose.
 * @param {HTMLElement} charts
 */
function showReadings(charts) {
  const label = Object.assign(newBox("reading"), { role: "status" });
  const cursor = Object.assign(newBox("cursor"), { hidden: true });
  document.querySelector("main")?.append(label, cursor);
  const points = () => Number(charts.dataset.points);
  let point = 0;

  /**
   * @param {EventTarget | null} target hides the values unless it is in a chart
   * @param {(box: DOMRect) => number} choose returns the point
   */
  const show = (target, choose = () => point) => {
    const chart = target instanceof Element ? target.closest("svg") : null;
    cursor.hidden = !chart;
    if (!chart) return label.replaceChildren();
    const box = chart.getBoundingClientRect();
    point = Math.max(0, Math.min(points() - 1, Math.floor(choose(box))));
    const time = new Date(Number(charts.dataset.end) - (points() - 1 - point) * sampleMs);
    const values = [...chart.querySelectorAll(".line")].map((line) => {
      const value = line.getAttribute("data-readings")?.split("|")[point];
      return newBox(line.classList[1], `${line.getAttribute("data-member")} ${value}`);
    });
    label.replaceChildren(newBox("", clock(time)), ...values);
    const share = (point + 0.5) / points();
    const [left, top] = [box.left + scrollX, box.top + scrollY];
    Object.assign(cursor.style, { left: `${left + share * box.width}px`, top: `${top}px`, height: `${box.height}px` });
    label.style.left = `${left + share * (box.width - label.offsetWidth)}px`;
    label.style.top = `${top - label.offsetHeight}px`; // above the chart, where no finger hides it
  };

  /** @param {PointerEvent} event */
  const follow = (event) => show(event.target, (box) => ((event.clientX - box.left) / box.width) * points());
  document.addEventListener("pointerdown", follow);
  charts.addEventListener("pointermove", follow);
  charts.addEventListener("pointerleave", (event) => event.pointerType === "mouse" && show(null));
  charts.addEventListener("focusin", (event) => {
    if (event.target instanceof Element && event.target.matches(":focus-visible")) show(event.target, points);
  });
  charts.addEventListener("focusout", (event) => {
    if (!(event.relatedTarget instanceof SVGElement)) show(null);
  });
  charts.addEventListener("keydown", (event) => {
    const step = { ArrowLeft: -1, ArrowRight: 1, Home: -points(), End: points() }[event.key];
    if (event.key === "Escape") show(null);
    if (!step) return;
    event.preventDefault();
    show(event.target, () => point + step);
  });
  addEventListener("resize", () => show(null));
}

/** Moves the code in a link of limpet console into the form, and out of the address. */
function fillInCode() {
  const field = document.getElementById("code");
  if (!(field instanceof HTMLInputElement) || !/^#[A-Z2-7-]{14}$/.test(location.hash)) return;
  field.value = location.hash.slice(1);
  history.replaceState(null, "", location.pathname + location.search);
}

fillInCode();
addEventListener("hashchange", fillInCode);
showLocalTimes(document);
document.querySelectorAll("[data-live]").forEach(keepFresh);
const events = document.getElementById("events");
if (events?.dataset.next) followEvents(events);
const charts = document.getElementById("charts");
if (charts) showReadings(charts);
if (pauseButton) {
  pauseButton.hidden = false;
  pauseButton.addEventListener("click", () => {
    paused = !paused;
    pauseButton.textContent = paused ? "Resume" : "Pause";
    showTitle();
    pauseButton.classList.toggle("primary", paused);
  });
}
