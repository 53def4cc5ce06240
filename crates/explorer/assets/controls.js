// Keyboard shortcuts, the theme switch and form conveniences. Every page also works without them.

const root = document.documentElement;
root.classList.add("scripting");

function toggleTheme() {
  const system = matchMedia("(prefers-color-scheme: dark)").matches ? "dark" : "light";
  const theme = (root.dataset.theme ?? system) === "dark" ? "light" : "dark";
  root.dataset.theme = theme;
  // A cookie lets the server render the next page in this theme. Choosing the system's theme removes it.
  document.cookie = `outlast-theme=${theme}; SameSite=Lax; Max-Age=${theme === system ? 0 : 31_536_000}`;
}

/** @param {Element} button */
async function copyCommand(button) {
  const code = /** @type {Element} */ (button.previousElementSibling);
  try {
    await navigator.clipboard.writeText(code.textContent);
    button.textContent = "Copied";
  } catch {
    getSelection()?.selectAllChildren(code);
  }
}

/** @param {Element | null} except */
function closeDropdowns(except) {
  for (const dropdown of document.querySelectorAll(".dropdown[open]")) {
    if (!dropdown.contains(except)) dropdown.removeAttribute("open");
  }
}

/** @param {number} step */
function focusRow(step) {
  const rows = [...document.querySelectorAll("tbody tr:has(a, summary), .cause")].filter((it) => it.clientHeight);
  const current = rows.findIndex((row) => row.contains(document.activeElement));
  /** @type {HTMLElement | undefined} */ (rows[current + step]?.querySelector("a, summary"))?.focus();
}

document.addEventListener("click", ({ target }) => {
  if (!(target instanceof Element)) return;
  closeDropdowns(target);
  if (target.matches("#theme")) toggleTheme();
  if (target.matches("[data-copy]")) copyCommand(target);
  if (target.matches("[data-back]")) history.back();
});

/**
 * Ticks the rows that `isTicked` selects, and offers the actions that apply to them.
 * @param {(row: HTMLInputElement, all: HTMLInputElement) => boolean} isTicked
 */
function select(isTicked) {
  const form = document.querySelector(".selectable");
  if (!form) return;
  const [all, ...rows] = [...form.querySelectorAll("input")].filter((input) => input.type === "checkbox");
  rows.forEach((row) => (row.checked = isTicked(row, all)));
  const ticked = rows.filter((row) => row.checked);
  all.checked = ticked.length === rows.length;
  const verbs = ticked.flatMap((row) => row.dataset.verbs?.split(" "));
  for (const button of form.querySelectorAll("button")) {
    button.hidden = button.name === "verb" && !verbs.includes(button.value);
  }
  // Back restores the selection by ID, because rows move.
  history.replaceState({ selected: ticked.map((row) => row.value) }, "");
}

document.addEventListener("change", ({ target }) => {
  if (!(target instanceof HTMLInputElement) || !target.form?.matches(".selectable")) return;
  select((row, all) => (target === all ? all : row).checked);
});
document.addEventListener("reset", () => select(() => false));
addEventListener("pageshow", () => {
  const selected = history.state?.selected;
  if (selected) select((row) => selected.includes(row.value));
});

let previousKey = "";
document.addEventListener("keydown", (event) => {
  const { key } = event;
  if (event.ctrlKey || event.metaKey || event.altKey || document.activeElement?.matches("input, textarea")) return;
  const destination = previousKey === "g" && [...document.links].find((link) => link.dataset.key === key);
  previousKey = key;
  if (key === "Escape") return closeDropdowns(null);
  if (destination) destination.click();
  else if (key === "/") document.getElementById("search")?.focus();
  else if (key === "?") document.getElementById("shortcuts")?.togglePopover();
  else if (key === "j" || key === "k") focusRow(key === "j" ? 1 : -1);
  else return;
  event.preventDefault();
});

// A double click must not submit an action twice. Going back, or cancelling with Escape, releases the form.
document.addEventListener("submit", (event) => {
  const form = /** @type {HTMLFormElement} */ (event.target);
  if (form.ariaBusy) event.preventDefault();
  if (form.method === "post") form.ariaBusy = "true";
});
const releaseForms = () => [...document.forms].forEach((form) => form.removeAttribute("aria-busy"));
addEventListener("pageshow", releaseForms);
addEventListener("keyup", ({ key }) => key === "Escape" && releaseForms());

// The server builds the command line, so that there is one implementation of shell quoting.
let latestEdit = 0;
document.querySelector("form[data-command]")?.addEventListener("input", async (event) => {
  const form = /** @type {HTMLFormElement} */ (event.currentTarget);
  const edit = ++latestEdit;
  const body = new URLSearchParams([...new FormData(form)].map(([name, value]) => [name, String(value)]));
  const response = await fetch("./command", { method: "POST", body }).catch(() => null);
  const line = response?.ok ? await response.text() : "# The command line is unavailable.";
  if (edit === latestEdit) form.querySelector(".command code")?.replaceChildren(line);
});

// The next batch of a bulk action.
const batch = document.querySelector("form[data-continue]");
if (batch instanceof HTMLFormElement) batch.requestSubmit();
