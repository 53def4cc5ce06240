// Keeps the page current by fetching its own URL and patching the differences, and shows the data's age.

const TIMEOUT_MS = 25_000;
const INTERVAL_MAX_MS = 30_000;
const MESSAGE_MS = 15_000;

const main = /** @type {HTMLElement} */ (document.querySelector("main"));
const age = document.getElementById("age");
const pause = document.getElementById("pause");
const zone = document.getElementById("zone");

let updatedAt = Date.now();
let attemptedAt = updatedAt;
/** An expensive page is refreshed less often. */
let backoffMs = 0;
let isPaused = false;
let isFetching = false;

// The message after an action is true only for a moment, so it expires, and a reload or Back does not repeat it.
const [firstUrl, loadedAt, lastingUrl] = [location.href, Date.now(), new URL(location.href)];
if (lastingUrl.searchParams.has("done")) {
  lastingUrl.searchParams.delete("done");
  history.replaceState(history.state, "", lastingUrl);
}

/**
 * Makes `current` equal to `next` while keeping focus, scroll positions, open sections and typed text.
 * @param {ChildNode} current
 * @param {ChildNode} next
 */
function patch(current, next) {
  if (current.isEqualNode(next)) return;
  if (!(current instanceof Element && next instanceof Element) || current.tagName !== next.tagName) {
    current.replaceWith(next);
    return;
  }
  for (const name of new Set([...current.getAttributeNames(), ...next.getAttributeNames()])) {
    const value = next.getAttribute(name);
    if (name === "open" || value === current.getAttribute(name)) continue;
    if (value === null) current.removeAttribute(name);
    else current.setAttribute(name, value);
  }
  patchChildren(current, next);
}

/**
 * Pairs children by ID, and the others in order, so that an open step stays open when rows move.
 * @param {Element} current
 * @param {Element} next
 */
function patchChildren(current, next) {
  /** @param {ChildNode} node */
  const key = (node) => (node instanceof Element && node.getAttribute("id")) || node.nodeName;
  const unpaired = [...current.childNodes];
  const children = [...next.childNodes].map((node) => {
    const index = unpaired.findIndex((old) => key(old) === key(node));
    return { node, old: index < 0 ? undefined : unpaired.splice(index, 1)[0] };
  });
  unpaired.forEach((node) => node.remove());
  children.forEach(({ node, old }, index) => {
    const here = current.childNodes.item(index);
    if (here !== old) current.insertBefore(old ?? node, here);
    if (old) patch(old, node);
  });
}

/** Rows must not move while the user selects rows or text, or is about to open a row. */
function isInUse() {
  if (main.querySelector(".selectable :checked")) return true;
  const target = main.querySelector(":is(tbody, .cause) :is(a, input):is(:hover, :focus-visible), .lane:active");
  return Date.now() - updatedAt < INTERVAL_MAX_MS && (target !== null || getSelection()?.type === "Range");
}

/** @param {boolean} isOffline */
function showOffline(isOffline) {
  document.body.classList.toggle("offline", isOffline);
  document.getElementById("offline")?.toggleAttribute("hidden", !isOffline);
}

async function refresh() {
  const startedAt = Date.now();
  const url = startedAt - loadedAt < MESSAGE_MS ? firstUrl : location.href;
  const response = await fetch(url, { signal: AbortSignal.timeout(TIMEOUT_MS) });
  if (response.status === 401) return location.reload();
  const page = new DOMParser().parseFromString(await response.text(), "text/html");
  const next = page.getElementById("main");
  backoffMs = Math.min(2 * (Date.now() - startedAt), INTERVAL_MAX_MS);
  if (!next) return showOffline(true);
  if (isPaused || isInUse()) return;
  patch(main, next);
  document.title = page.title;
  zone?.replaceChildren(page.getElementById("zone")?.textContent ?? "");
  updatedAt = Date.now();
  showOffline(false);
}

async function tick() {
  const intervalMs = Number(main.dataset.refresh);
  const seconds = Math.floor((Date.now() - updatedAt) / 1000);
  if (age) age.textContent = `Updated ${seconds < 120 ? `${seconds} s` : `${Math.floor(seconds / 60)} min`} ago`;
  pause?.toggleAttribute("hidden", !intervalMs);
  if (!intervalMs || isPaused || isFetching || document.hidden) return;
  if (Date.now() - attemptedAt < Math.max(intervalMs, backoffMs)) return;
  isFetching = true;
  await refresh().catch(() => showOffline(true));
  isFetching = false;
  attemptedAt = Date.now();
}

pause?.addEventListener("click", () => {
  isPaused = !isPaused;
  pause.textContent = isPaused ? "Go live" : "Pause";
});

// The server formats times in the zone that this cookie names. Lower-case `utc` records the user's choice.
const localZone = Intl.DateTimeFormat().resolvedOptions().timeZone;
const storedZone = /(?:^|; )outlast-zone=([^;]*)/.exec(document.cookie)?.[1] ?? "UTC";
/** @param {string} name */
const storeZone = (name) => (document.cookie = `outlast-zone=${name}; SameSite=Lax; Max-Age=31536000`);
if (storedZone !== "utc" && storedZone !== localZone) {
  storeZone(localZone);
  attemptedAt = 0;
}
zone?.addEventListener("click", () => {
  storeZone(zone.textContent === "UTC" ? localZone : "utc");
  location.reload();
});

setInterval(tick, 500);
tick();
