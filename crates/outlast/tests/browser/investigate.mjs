// Finding and repairing failures on a single node, from a browser in Tokyo. Later steps use earlier data.

import assert from "node:assert/strict";
import { readFileSync } from "node:fs";

import { openTab, run, setup } from "./browser.mjs";
import { api, bank, startWorkers } from "./shop.mjs";

const root = `${setup.api}/ui/`;
const { page, see, follow, press, fill, checkAccessibility } = await openTab(root, { timezoneId: "Asia/Tokyo" });

const start = (id, input) => api("POST", "hubs/default/instances", { id, name: "order", input });
const show = (id) => api("GET", `hubs/default/instances/${id}`);
const listed = () => page.locator("a.id").allInnerTexts();

async function reachTheFailedStepOfAFanOutWithinFourClicks() {
  await page.goto("./");
  const clicks = [
    page.locator("tr", { hasText: "default" }).locator("a[href*='status=failed']"),
    page.locator(".cause a.id"),
    page.locator(".step summary", { hasText: /^Failed/ }),
  ];
  for (const target of clicks) await target.click();
  await page.waitForLoadState();
  const opened = page.locator(".detail:visible");
  assert.match(await opened.innerText(), /Attempts\s*1\s*Input\s*"photo-3117"[^]*not a JPEG/);
  await see(/resize × 5,000\s*4,999 completed · 1 failed/, ".step");
  assert.ok((await page.locator(".step").count()) <= 5);
  await checkAccessibility();

  const [download] = await Promise.all([page.waitForEvent("download"), follow("Download history")]);
  assert.equal(download.suggestedFilename(), "history-album.json");
  const events = JSON.parse(readFileSync(await download.path(), "utf8"));
  assert.equal(events.filter(({ kind }) => kind === "TaskScheduled").length, 5_000);
}

async function repairOneCause() {
  for (const id of ["b", "a"]) await start(id, "card");
  await start("c", "cash");
  await page.goto("./");
  for (const text of [/^Starts4since/, /^Failures3since/, /^Backlog1pending/]) await see(text, "figcaption");
  await follow("Failures");
  await see("the bank is down", ".cause");
  await checkAccessibility();
  bank.isDown = false;
  await follow("Rewind 2…");
  await see("the bank is down", "form .notice");
  await press("Rewind 2 instances");
  await see("2 instances changed, 0 failed");
}

async function searchByExpressionAndDownloadTheMatches() {
  await page.goto("instances");
  await fill("Where", 'input.startsWith("card")');
  await press("Search");
  await see(/no result for 1 of 4 examined.*album/i, ".notice");
  assert.deepEqual(await listed(), ["a", "b"]);
  const [download] = await Promise.all([page.waitForEvent("download"), follow("Download CSV")]);
  const lines = readFileSync(await download.path(), "utf8").trimEnd().split("\n");
  assert.deepEqual(lines.map((line) => line.split(",")[0]), ['\ufeff"ID"', '"a"', '"b"']);
  await fill("Where", "input >> 1");
  await press("Search");
  await see("column 8");
}

async function actOnSelectedRows() {
  await page.goto("instances?hub=DEFAULT");
  await see("not a JPEG", "#row-album");
  assert.deepEqual(await listed(), ["c", "a", "b", "album"]);
  await page.getByLabel("Select all rows").check();
  await page.getByLabel("Select a", { exact: true }).uncheck();
  await press("Suspend…");
  await see(/album\s*Skipped: it is failed/, "tr");
  await page.goBack();
  await press("Suspend…");
  await press("Suspend 2 instances");
  await see("2 instances changed, 0 failed");
  await page.goto("instances");
  for (const id of ["b", "c"]) await see("Suspended", `#row-${id}`);
  assert.equal((await show("a")).status, "running");
}

async function timesAreLocalAndLinksKeepTheirZone() {
  const created = Date.parse((await show("a")).created_at);
  const clock = (hours) => new Date(created + hours * 3_600_000).toISOString().slice(0, 16);
  await page.getByText("More filters").click();
  await fill("Created from", clock(8));
  await press("Search");
  await see(`${clock(-1)}:00Z`, ".command");
  const link = page.url();
  await page.goto("instance?id=a");
  await see(clock(9).replace("T", " "), ".facts");
  await page.getByRole("button", { name: "Asia/Tokyo" }).click();
  await see(clock(0).replace("T", " "), ".facts");
  await page.goto(link);
  assert.deepEqual(await listed(), ["c", "a", "b", "album"]);
}

async function aPastedNameFindsAnInstanceThatSaysUntilWhenItWaits() {
  await api("POST", "hubs/default/instances", { id: "siesta", name: "nap" });
  await page.goto("instances?name=nap+");
  await follow("siesta");
  await see(/next timer is due at \d{4}-/, ".notice");
}

async function aPhoneNeedsNoScriptAndNoSidewaysScrolling() {
  const body = String.raw`{"id": "d", "name": "order", "input": "J\u00fcrgen"}`;
  const headers = { "content-type": "application/json" };
  assert.ok((await fetch(`${setup.api}/api/v1/hubs/default/instances`, { method: "POST", headers, body })).ok);
  const phone = await openTab(root, { viewport: { width: 375, height: 700 }, javaScriptEnabled: false });
  const pages = { "./": "Load", "instance?id=d": "Jürgen", "instance?id=a": "reserve" };
  for (const [path, text] of Object.entries(pages)) {
    await phone.page.goto(path);
    await phone.see(text);
    assert.equal(await phone.page.evaluate("document.documentElement.scrollWidth"), 375, path);
  }
  await phone.page.locator(".step summary", { hasText: "reserve" }).click();
  await phone.see("shelf 4", ".detail:visible");
  const workers = phone.page.getByRole("link", { name: "Workers" });
  assert.equal(await workers.isVisible(), false);
  await phone.page.getByText("Menu").click();
  await workers.click();
  await phone.see(/Active\s*127\.0\.0\.1:\d+/, "tr");
}

async function replayWhatARestoreRolledBack(hub, width) {
  const { page, see, follow, press, fill, checkAccessibility } = await openTab(root, { viewport: { width, height: 800 } });
  const ids = async () => (await api("GET", `hubs/${hub}/instances`)).instances.map((it) => it.id).sort();
  async function backUp() {
    await page.goto(`action?verb=backup+create&hub=${hub}`);
    await press("Back up now");
    await see("is restorable to");
    return (await page.innerText("main")).match(/is restorable to (\S+)/)[1];
  }
  await api("POST", "hubs", { name: hub, partitions: 1 });
  await api("PUT", `hubs/${hub}/backup`, { to: `file://${setup.archive}` });
  const before = await backUp();
  for (const id of ["lost-1", "lost-2", "ended"]) await api("POST", `hubs/${hub}/instances`, { id, name: "order" });
  await api("POST", `hubs/${hub}/instances/ended/terminate`, {});
  await backUp();
  await page.goto(`action?verb=hub+restore&hub=${hub}&replace=on&at=${before}`);
  await press("Preview restore");
  await page.getByLabel("Replace the live task hub").check();
  await press("Start restore");
  await see(`Task hub ${hub} is restored`);
  const receipt = page.url();
  await follow("Replay requests");
  await press("Replay requests");
  await see("This task hub is frozen");
  assert.equal(await page.locator("main").getByRole("button", { name: /^Replay/ }).count(), 0);
  await page.goto(receipt);
  await follow("Thaw");
  await press("Thaw");
  await see("thawed", ".notice");

  await page.goto(receipt);
  await follow("Replay requests");
  await press("Replay requests");
  await see(/2 requests can be replayed.*lost-1.*lost-2/);
  assert.equal(await page.evaluate("document.documentElement.scrollWidth"), width);
  await checkAccessibility();
  assert.deepEqual(await ids(), []);
  await page.goto(receipt);
  await follow("Replay requests");
  await fill("Only these positions", "not a position");
  await press("Replay requests");
  await see("position", "[role=alert]");
  await page.goto(receipt);
  await follow("Replay requests");
  await press("Replay requests");
  await press("Replay 2 requests");
  await see(/2 requests replayed.*Others are left/, ".notice.warning");
  assert.deepEqual(await ids(), ["lost-1", "lost-2"]);
  await follow("Preview what is left");
  await press("Replay requests");
  await see(/0 requests can be replayed.*2 already in the hub/);
  await page.close();
}

const replayOnADesktop = () => replayWhatARestoreRolledBack("desk", 1280);
const replayOnAPhone = () => replayWhatARestoreRolledBack("phone", 390);

await run(
  reachTheFailedStepOfAFanOutWithinFourClicks,
  startWorkers,
  repairOneCause,
  searchByExpressionAndDownloadTheMatches,
  actOnSelectedRows,
  timesAreLocalAndLinksKeepTheirZone,
  aPastedNameFindsAnInstanceThatSaysUntilWhenItWaits,
  aPhoneNeedsNoScriptAndNoSidewaysScrolling,
  replayOnADesktop,
  replayOnAPhone,
);
