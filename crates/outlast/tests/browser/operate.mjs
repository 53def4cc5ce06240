// An operator's tasks on a healthy cluster, through a proxy with a path prefix. Later steps use earlier data.

import assert from "node:assert/strict";
import { readFileSync } from "node:fs";

import { openTab, run, setup } from "./browser.mjs";
import { api, bank, startProxy, startWorkers } from "./shop.mjs";

const MARKUP = `"'><marquee>x</marquee>`;
const root = `${await startProxy("/tools/outlast")}/ui/`;
const { page, see, follow, press, fill, signIn, checkAccessibility } = await openTab(root);

const start = (id, more) => api("POST", "hubs/default/instances", { id, name: "order", ...more });
const show = (id) => api("GET", `hubs/default/instances/${id}`);
const offered = (name) => page.getByRole("link", { name, exact: true }).count();
const status = (text) => see(text, ".heading .badge");

async function act(label, fields = {}) {
  await follow(label);
  await see(label, "h1");
  for (const [name, value] of Object.entries(fields)) await fill(name, value);
  await press(label);
}

async function signInKeepsTheDeepLink() {
  const response = await page.goto("instances?status=failed");
  assert.equal(response.status(), 401);
  assert.match(response.headers()["content-security-policy"], /^default-src 'none'; script-src 'self';/);
  await fill("Token", "wrong; Path=/");
  await press("Sign in");
  await see("OL-2070");
  await checkAccessibility();
  await signIn(setup.admin);
  await see("No instance matches");
  const cookies = await page.context().cookies();
  const { httpOnly, secure, sameSite, path } = cookies.find(({ name }) => name !== "outlast-zone");
  assert.deepEqual([httpOnly, secure, sameSite, path], [true, true, "Lax", "/tools/outlast/ui"]);
}

async function findAFailedOrderAndRewindIt() {
  await start("order-1", { input: "card", tags: { customer: "c1" } });
  await start("order-2", { input: "card", tags: { customer: "c2" } });
  for (const id of ["order-1", "order-2"]) await see(id);
  await fill("Tag", "customer=c1");
  await press("Search");
  await see("--status failed --tag 'customer=c1'");
  assert.deepEqual(await page.locator("a.id").allInnerTexts(), ["order-1"]);
  await checkAccessibility();
  await follow("order-1");
  await see("the bank is down", ".notice");
  await see(/charge.*Failed/, ".timeline tr");
  await checkAccessibility();
  bank.isDown = false;
  await act("Rewind");
  await see("Waiting for an external event");
}

async function handOver() {
  await page.goto("workers");
  await see(/Standby\s*127\.0\.0\.1:\d+.*n2\s*east/, "tr");
  await page.goto("sites");
  await follow("Hand over to east");
  await see("Preflight passed");
  await checkAccessibility();
  await press("Hand over to east");
  await see("The move is complete");
  const { owner, by } = await api("GET", "hubs/default/lease");
  assert.deepEqual([owner, by], ["east", "admin"]);
  await page.goto("instance?id=order-1");
  await see(/west → east.*Handover/, ".timeline tr");
}

async function raiseAnEvent() {
  await act("Raise event", { "Event name": "packed ", Data: "not JSON" });
  await see("is not JSON", ".notice");
  assert.equal(await page.locator("textarea").inputValue(), "not JSON");
  await checkAccessibility();
  await fill("Data", '"box 7"');
  await see(`outlast instance raise order-1 packed --hub default --data '"box 7"'`);
  await press("Raise event");
  await status("Completed");
  assert.equal((await show("order-1")).output, "box 7");
}

async function resetFromTheTimeline() {
  const before = await show("order-1");
  await page.locator(".step summary", { hasText: "charge" }).click();
  await follow("Reset to this step…");
  await see(/charge.*Runs again/, "tr");
  await see(/packed.*Delivered again/, "tr");
  await checkAccessibility();
  await press("Reset to this step");
  await status("Completed");
  const after = await show("order-1");
  assert.notEqual(after.execution, before.execution);
  assert.equal(after.output, "box 7");
}

async function manageAnInstanceNamedDotDot() {
  await page.goto("instances");
  await act("Start instance", { "Orchestration name": "order", "Instance ID": ".." });
  await status("Running");
  const steps = { Suspend: "Suspended", Resume: "Running", Terminate: "Terminated", Restart: "Running" };
  for (const [label, after] of Object.entries(steps)) {
    await act(label);
    await status(after);
  }
  await act("Terminate");
  await act("Purge");
  await see("Instance purged");
  await page.waitForURL((url) => !url.searchParams.has("done"));
  assert.equal((await page.goto("instance?id=..")).status(), 404);
}

async function markupStaysTextAndLargeValuesDownload() {
  const [id, input] = [`a/b${MARKUP}`, MARKUP + "é".repeat(200_000)];
  await start(id, { name: MARKUP, version: MARKUP, tags: { [MARKUP]: MARKUP }, input });
  const report = { health: "error", ttl: "1h", description: MARKUP };
  await api("PUT", "health/report?subject=node/n1&source=test&property=markup", report);
  const query = encodeURIComponent(id);
  for (const path of ["./", `instances?id_contains=${query}`, `instance?id=${query}`]) {
    const html = await (await page.goto(path)).text();
    await see(MARKUP);
    assert.ok(!html.includes("<marquee") && html.length < 100_000, path);
  }
  await see("Truncated");
  const [download] = await Promise.all([page.waitForEvent("download"), follow("Download 400.0 kB")]);
  assert.equal(JSON.parse(readFileSync(await download.path(), "utf8")), input);
}

async function aBulkActionSparesLaterInstances() {
  for (const id of ["batch-1", "batch-2"]) await start(id);
  await page.goto("instances?prefix=batch-");
  await page.getByText("Bulk action").click();
  await follow("Terminate all matches…");
  await see("This affects 2 instances");
  await start("batch-3");
  await press("Terminate 2 instances");
  await see("2 instances changed, 0 failed");
  assert.equal((await show("batch-1/wait")).status, "terminated");
  assert.notEqual((await show("batch-3")).status, "terminated");
}

async function aBulkActionContinuesInBatches() {
  const startOne = () => api("POST", "hubs/fragile/instances", { name: "order" });
  for (let round = 0; round < 17; round++) await Promise.all(Array.from({ length: 30 }, startOne));
  await page.goto("bulk?hub=fragile&verb=terminate");
  await see("No filter is set");
  await press("Terminate 510 instances");
  await see(/Finished\s*510 instances changed, 0 failed/);
}

async function restoreABackup() {
  await page.goto("backups");
  await act("Enable backup", { Location: `file://${setup.archive}` });
  await act("Back up now");
  await see("default is restorable to");
  await page.goto("backups");
  await act("Preview restore", { "Restore as": "copy" });
  await see("Activities that may run again");
  await checkAccessibility();
  await press("Start restore");
  await see("Task hub copy is restored");
  await see("Thaw", ".heading");
  await follow("Inspect instances");
  await see("This task hub is frozen");
  await follow("order-1");
  await see("box 7");
  await page.goto("backups?hub=copy");
  await see("Thaw", ".heading");
}

async function undoAPurge() {
  await show("batch-2/wait");
  await api("DELETE", "hubs/default/instances/batch-2");
  await page.goto("purges?id=batch-2");
  await checkAccessibility();
  await act("Restore");
  await see("batch-2 is restored");
  await page.goto("purges?id=batch-2");
  await see("Exists again", "tbody");
}

async function everyPageIsAccessible() {
  const pages = {
    "../ui": "fragile loses whole partitions and has no backup",
    "map?level=region&domain=/east&highlight=default": "If region /east failed now",
    "node?id=n2": "default/1",
    "partition?id=0": "Leader",
    sites: "west → east",
    backups: "Any time from",
    recovery: "Thaw copy",
    workers: "Standby",
    entities: "No entities match",
    collections: "stock",
    "collection?name=stock&partition=0": "bolts",
    schedules: "yearly",
    approvals: "Nothing awaits approval",
    audit: "admin",
    "instance?id=order-2&tab=history": "TaskFailed",
  };
  await page.getByRole("button", { name: "Theme" }).click();
  for (const [path, text] of Object.entries(pages)) {
    await page.goto(path);
    await see(text, "[data-theme=dark] main");
    await checkAccessibility();
  }
}

async function drainANode() {
  await page.goto("node?id=n3");
  await follow("Drain");
  await see("OL-", "form .notice");
  await page.waitForLoadState();
  await page.getByLabel("Skip the safety check").check();
  await see("outlast node drain n3 --force");
  await press("Drain");
  await status("Draining");
  await act("Resume");
  await see("Node resumed");
  assert.equal((await api("GET", "nodes/n3")).state, "active");
}

async function keysZoomAndALostConnection() {
  await page.goto("instances?prefix=order-1");
  for (const key of ["j", "Enter"]) await page.keyboard.press(key);
  await page.waitForURL(/instance\?/);
  const lane = page.locator(".lane").first();
  await lane.dragTo(lane, { sourcePosition: { x: 5, y: 5 } });
  await page.waitForURL(/from=\d+&to=\d+/);
  await page.keyboard.type("gm");
  await page.waitForURL(/map/);
  await page.context().setOffline(true);
  await see("out of date", ".offline #offline");
  await page.context().setOffline(false);
  await page.locator("#offline").waitFor({ state: "hidden" });
}

async function formsFromElsewhereAreRefused() {
  const form = { verb: "instance purge", id: "order-2" };
  for (const headers of [{}, { origin: "null" }, { origin: "https://127.0.0.1:1" }]) {
    assert.equal((await page.request.post("action", { form, headers })).status(), 403);
  }
  assert.equal((await show("order-2")).status, "failed");
}

async function approveAnotherPersonsRequest() {
  const specification = { second_person: true };
  const { plan } = await api("POST", "cluster/apply", { specification });
  await api("POST", "cluster/apply", { specification, plan });
  await api("DELETE", "hubs/copy");
  const { token } = await api("POST", "credentials", { name: "requester", roles: ["recovery-admin"] });
  const headers = { authorization: `Bearer ${token}` };
  const remove = () => page.request.delete("../api/v1/hubs/copy?final=true&confirm=copy", { headers });
  assert.equal((await remove()).status(), 409);
  await page.goto("./");
  await follow("See what is requested");
  await follow("Approve");
  await see(/Requester\s*requester\s*Operation/, "form .facts");
  await press("Approve");
  await see("Approved by admin");
  assert.equal((await remove()).status(), 204);
}

async function filterTheAuditLog() {
  await page.goto("audit?contains=REQUESTER");
  await see("requester", "tbody");
  assert.equal(await page.locator("tbody tr", { hasNotText: "requester" }).count(), 0);
  await see("roles recovery-admin hubs *", "tbody");
  assert.match(await (await page.request.get("csv?list=audit&contains=REQUESTER")).text(), /"requester"/);
}

async function nothingLeadsToAHubThatIsGone() {
  const { restores } = await api("GET", "restores");
  await page.goto(`restore?hub=copy&id=${restores[0].id}`);
  await see("Task hub copy is restored");
  assert.equal(await offered("Thaw"), 0);
  assert.equal(await page.locator("nav.menu a[href*=copy]").count(), 0);
}

async function switchUser(token) {
  await page.locator(".top .end summary").click();
  await page.getByRole("button", { name: "Sign out" }).click();
  await signIn(token);
}

async function rolesApply() {
  await switchUser(setup.viewer);
  await page.goto("instance?id=order-2");
  for (const name of ["Rewind", "Purge", "Audit log"]) assert.equal(await offered(name), 0, name);
  await page.goto("action?verb=instance+rewind&id=order-2");
  await press("Rewind");
  await see("requires the role client or operator");
  assert.equal((await show("order-2")).status, "failed");
  assert.equal((await page.goto("audit")).status(), 403);

  await switchUser(setup.tenant);
  await see("east", "tbody");
  assert.ok(!(await page.content()).includes("attic"));
  assert.equal((await page.request.get("instance?hub=attic&id=keepsake")).status(), 403);
  await api("DELETE", "credentials/tenant");
  await see("Sign in", "h1");
}

await run(
  startWorkers,
  signInKeepsTheDeepLink,
  findAFailedOrderAndRewindIt,
  handOver,
  raiseAnEvent,
  resetFromTheTimeline,
  manageAnInstanceNamedDotDot,
  markupStaysTextAndLargeValuesDownload,
  aBulkActionSparesLaterInstances,
  aBulkActionContinuesInBatches,
  restoreABackup,
  undoAPurge,
  everyPageIsAccessible,
  drainANode,
  keysZoomAndALostConnection,
  formsFromElsewhereAreRefused,
  approveAnotherPersonsRequest,
  filterTheAuditLog,
  nothingLeadsToAHubThatIsGone,
  rolesApply,
);
