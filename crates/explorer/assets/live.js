// Keeps the page current by fetching its own URL and patching the differences, and shows the data's age.

const TIMEOUT_MS = 25_000;
const INTERVAL_MAX_MS = 30_000;

const main = /** @type {HTMLElement} */ (document.querySelector("main"));
const age = document.getElementById("age");
const pause = document.getElementById("pause");

let updatedAt = Date.now();
let attemptedAt = updatedAt;
/** An expensive page is refreshed less often. */
let backoffMs = 0;
let isPaused = false;
let isFetching = false;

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
  const [before, after] = [[...current.childNodes], [...next.childNodes]];
  before.slice(after.length).forEach((node) => node.remove());
  after.forEach((node, index) => (before[index] ? patch(before[index], node) : current.append(node)));
}

/** Rows must not move while the user selects text or is about to open one. */
function isInUse() {
  const target = main.querySelector("tbody a:is(:hover, :focus-visible), .lane:active");
  return Date.now() - updatedAt < INTERVAL_MAX_MS && (target !== null || getSelection()?.type === "Range");
}

/** @param {boolean} isOffline */
function showOffline(isOffline) {
  document.body.classList.toggle("offline", isOffline);
  document.getElementById("offline")?.toggleAttribute("hidden", !isOffline);
}

async function refresh() {
  const startedAt = Date.now();
  const response = await fetch(location.href, { signal: AbortSignal.timeout(TIMEOUT_MS) });
  if (response.status === 401) return location.reload();
  const page = new DOMParser().parseFromString(await response.text(), "text/html");
  const next = page.getElementById("main");
  backoffMs = Math.min(2 * (Date.now() - startedAt), INTERVAL_MAX_MS);
  if (!next) return showOffline(true);
  if (isPaused || isInUse()) return;
  patch(main, next);
  document.title = page.title;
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
setInterval(tick, 500);
tick();
