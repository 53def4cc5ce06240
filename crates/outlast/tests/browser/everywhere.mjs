// What holds for every role, on a desktop without a mouse and on a phone. It uses the data of `operate.mjs`.

import assert from "node:assert/strict";

import { openTab, run, setup } from "./browser.mjs";
import { api, startWorkers } from "./shop.mjs";

const root = `https://${setup.address}/ui/`;
const DESKTOP = { width: 1280, height: 800 };
const PHONE = { width: 390, height: 844 };
const TAB_STOPS_MAX = 200;
/** Links that differ only in other parameters lead to the same kind of page. */
const KINDS = ["verb", "tab"];
/** A valid ID or name that nothing has. */
const ABSENT = "999999";
/** The fields that some form requires. */
const FIELDS = ["hub", "id", "name", "event", "operation", "since", "as", "to"];

const start = (hub, id, name) => api("POST", `hubs/${hub}/instances`, { id, name });
const exists = async (id) => (await fetch(`${setup.api}/api/v1/hubs/default/instances/${id}`)).ok;
const tokenOf = async (name, roles, hubs) => (await api("POST", "credentials", { name, roles, hubs })).token;

async function finish(id) {
  await start("default", id, "nap");
  await api("POST", `hubs/default/instances/${id}/terminate`, {});
  await api("GET", `hubs/default/instances/${id}/wait`);
}

/** The boxes that scroll sideways. Charts may, because the page also states their facts as text. */
function overflows(page) {
  return page.locator("html, .scroll:not(:has(.chart))").evaluateAll((boxes) => {
    return boxes.filter((it) => it.scrollWidth > it.clientWidth).map((it) => it.textContent.slice(0, 80));
  });
}

/** A signed-in tab whose links and buttons are tapped on a phone, and reached with the Tab key on a desktop. */
async function openAs(token, viewport) {
  const tab = await openTab(root, { viewport, hasTouch: viewport === PHONE });
  const { page } = tab;
  await page.goto("./");
  await tab.signIn(token);
  async function use(role, name) {
    const target = page.locator("main").getByRole(role, { name, exact: true }).first();
    await target.waitFor();
    await page.waitForLoadState();
    assert.deepEqual(await overflows(page), [], page.url());
    if (viewport === PHONE) return Promise.all([page.waitForEvent("load"), target.tap()]);
    for (let stops = 0; !(await target.evaluate((it) => it.matches(":focus"))); stops++) {
      assert.ok(stops < TAB_STOPS_MAX, `the Tab key does not reach ${name}`);
      await page.keyboard.press("Tab");
    }
    await Promise.all([page.waitForEvent("load"), page.keyboard.press("Enter")]);
  }
  return { ...tab, follow: (name) => use("link", name), press: (name) => use("button", name) };
}

/** Opens one page of each kind that links lead to, at both widths. Returns the actions that were offered. */
async function followEveryLink(page) {
  const kind = ({ pathname, searchParams }) => [pathname, ...KINDS.map((it) => searchParams.get(it))].join();
  const first = [root, `${root}instance?id=order-2`].map((it) => new URL(it));
  const found = new Map(first.map((url) => [kind(url), url]));
  for (const { href } of found.values()) {
    assert.equal((await page.goto(href)).status(), 200, href);
    assert.doesNotMatch(await page.innerText("main"), /requires the role/, href);
    for (const viewport of [DESKTOP, PHONE]) {
      await page.setViewportSize(viewport);
      assert.deepEqual(await overflows(page), [], `${href} at ${viewport.width} px`);
    }
    const links = await page.locator("a[href^='./']").evaluateAll((all) => all.map((it) => it.href));
    for (const url of links.map((it) => new URL(it))) {
      if (!found.has(kind(url)) && !/\/(csv|download)$/.test(url.pathname)) found.set(kind(url), url);
    }
  }
  const forms = [...found.values()].filter(({ pathname }) => pathname.endsWith("/action"));
  return forms.map(({ searchParams }) => searchParams.get("verb"));
}

async function noRoleIsOfferedWhatItIsRefused() {
  const viewer = await openAs(setup.viewer, DESKTOP);
  const users = [
    { roles: ["viewer"] },
    { roles: ["viewer"], hubs: ["default"] },
    { roles: ["operator", "security-admin"] },
    { roles: ["recovery-admin"] },
  ];
  for (const [index, { roles, hubs }] of users.entries()) {
    const { page } = await openAs(await tokenOf(`user-${index}`, roles, hubs), DESKTOP);
    const verbs = await followEveryLink(page);
    assert.equal(verbs.length === 0, roles.includes("viewer"), `${roles}: ${verbs}`);
    for (const verb of verbs) {
      const form = { verb, ...Object.fromEntries(FIELDS.map((name) => [name, ABSENT])) };
      const submit = ({ request }) => request.post("action", { form, headers: { origin: new URL(root).origin } });
      assert.notEqual((await submit(page)).status(), 403, `${roles}: ${verb}`);
      // This shows that the form got as far as the check of roles. Any role may withdraw its own request.
      if (verb !== "approval reject") assert.equal((await submit(viewer.page)).status(), 403, verb);
    }
    await page.close();
  }
}

async function waitsSayForWhatAndUntilWhen({ page, see, follow }, id) {
  await start("default", `${id}-nap`, "nap");
  await page.goto(`instance?id=${id}-nap`);
  await see(/Waiting for 1 timer.*due at \d{4}-.*\(in \d/, ".notice");
  await page.goto("schedules");
  await see(/yearly.*\d{4}-.*\(in \d/, "tr");
  await start("fragile", id, "order");
  await page.goto(`instance?hub=fragile&id=${id}`);
  await see("Waiting for a worker", ".notice");
  await api("POST", `hubs/fragile/instances/${id}/events/packed`, {});
  await page.reload();
  await see(/For the next turn2 events/);
  await follow("See the connected workers");
  await see("No connected workers");
}

async function aCallShowsItsResultOrFailure({ page, see, press, fill }, key) {
  for (const [amount, reply] of [[41, /returned42/], [-1, /failed.*negative amount/]]) {
    await page.goto(`action?verb=entity+call&id=@till@${key}`);
    await fill("Operation", "take");
    await page.locator("[name=data]").fill(`${amount}`);
    await see(/--idempotency-key \w/, "form");
    do await press("Call");
    while (/is queued/.test(await page.innerText("form .notice")));
    await see(reply, ".notice");
  }
}

async function aPurgeIsSeenAndUndone({ page, see, follow, press }, id) {
  await finish(id);
  await page.goto(`instance?id=${id}`);
  await follow("Purge");
  await press("Purge");
  await see("Instance purged");
  assert.ok(!(await exists(id)));
  await page.goto(`instance?id=${id}`);
  await follow("Was it purged?");
  await see(new RegExp(`${id}.*admin`), "tr");
  await follow("Restore");
  await press("Restore");
  await see(`${id} is restored`);
  assert.ok(await exists(id));
  await page.goto("purges?hub=fragile");
  await follow("Enable backup");
  await see("Enable backup", "h1");
}

async function aBulkPurgeIsApprovedAndUndone({ page, see, follow, press, fill }, name) {
  const prefix = `${name}-bulk-`;
  const [id, spared] = [`${prefix}1`, `${name}-spared`];
  for (const it of [id, spared]) await finish(it);
  const requester = await openAs(await tokenOf(name, ["operator"]), page.viewportSize());
  async function ask() {
    await requester.page.goto(`bulk?verb=purge&prefix=${prefix}`);
    await requester.press("Purge 1 instance");
    await requester.see("Approval requested");
  }
  await ask();
  // The link opens another tab, which keeps the form.
  await requester.page.goto(await requester.page.locator(".notice a[target=_blank][href$=approvals]").getAttribute("href"));
  await requester.follow("Withdraw");
  await requester.press("Remove request");
  await requester.see("Nothing awaits approval");
  await ask();
  await page.goto("approvals");
  await follow("Reject");
  await press("Remove request");
  await see("Nothing awaits approval");
  await ask();
  await page.goto("./");
  await follow("See what is requested");
  await follow("See these instances");
  await see(id);
  assert.doesNotMatch(await page.innerText("main"), new RegExp(spared));
  await page.goto("approvals");
  await follow("Approve");
  await see(new RegExp(`Requester${name}OperationpurgeTargetdefault.*prefix = ${prefix}See these instancesExpires\\d{4}-`), "form");
  await press("Approve");
  await see("Approved by admin");
  assert.ok(await exists(id));
  await requester.press("Continue");
  await requester.see("1 instance changed, 0 failed");
  await requester.page.close();
  await api("DELETE", `hubs/default/instances/${spared}`);

  await page.goto("recovery");
  await follow("Undo purges");
  await fill("ID prefix", prefix);
  await press("Undo purges");
  await see("1 instance can be restored");
  assert.ok(!(await exists(id)));
  await follow("Undo purges");
  await press("Undo purges");
  await see("1 instance restored");
  assert.deepEqual([await exists(id), await exists(spared)], [true, false]);
}

async function work(name, viewport) {
  const tab = await openAs(setup.admin, viewport);
  const tasks = [waitsSayForWhatAndUntilWhen, aCallShowsItsResultOrFailure];
  for (const task of [...tasks, aPurgeIsSeenAndUndone, aBulkPurgeIsApprovedAndUndone]) {
    console.log(task.name);
    await task(tab, name);
  }
  await tab.page.close();
}

const withAKeyboard = () => work("keyboard", DESKTOP);
const onAPhone = () => work("phone", PHONE);
await run(startWorkers, withAKeyboard, onAPhone, noRoleIsOfferedWhatItIsRefused);
