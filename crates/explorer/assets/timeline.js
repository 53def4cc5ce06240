// Click anywhere on a step to open it. Drag to zoom.
// The interval goes into the URL, so the server draws it and the view can be shared.

/** A shorter drag, as a fraction of the width, is a click. */
const DRAG_MIN = 0.01;

document.addEventListener("click", ({ target }) => {
  if (!(target instanceof Element) || target.closest("summary")) return;
  target.closest(".step")?.querySelector("details")?.toggleAttribute("open");
});

document.addEventListener("pointerdown", (down) => {
  const lane = down.target instanceof Element ? down.target.closest(".timeline .lane") : null;
  const table = lane?.closest("table");
  if (!lane || !table || down.button !== 0 || down.pointerType === "touch") return;
  down.preventDefault();
  const { left, width } = lane.getBoundingClientRect();
  const [from, to] = [Number(table.dataset.from), Number(table.dataset.to)];

  /** @param {PointerEvent} event */
  const selection = (event) =>
    [down, event].map(({ clientX }) => Math.min(1, Math.max(0, (clientX - left) / width))).sort((a, b) => a - b);

  /** @param {PointerEvent} event */
  const highlight = (event) => {
    const [start, end] = selection(event);
    table.style.setProperty("--from", `${start * 100}%`);
    table.style.setProperty("--to", `${end * 100}%`);
  };

  /** @param {PointerEvent} event */
  const zoom = (event) => {
    document.removeEventListener("pointermove", highlight);
    highlight(down);
    const [start, end] = selection(event);
    if (end - start < DRAG_MIN) return;
    const query = new URLSearchParams(location.search);
    query.set("from", String(Math.floor(from + start * (to - from))));
    query.set("to", String(Math.ceil(from + end * (to - from))));
    query.delete("page");
    query.delete("done");
    location.search = query.toString();
  };

  document.addEventListener("pointermove", highlight);
  document.addEventListener("pointerup", zoom, { once: true });
});
