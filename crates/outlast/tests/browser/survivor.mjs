// The explorer on the only survivor of three nodes, with and without JavaScript.

import assert from "node:assert/strict";

import { openTab, run, setup } from "./browser.mjs";

const PAGES = {
  recovery: ["Quorum is lost", "Nodes down: n2, n3", "outlast cluster recover", "Partition default/0"],
  "./": ["This node is not serving", "1 of 3", "No quorum: this node cannot reach n2, n3"],
  "map?level=node&domain=n1": ["Already without quorum"],
  map: ["The catalog is unavailable", /n2\s*Unreachable/, /n3\s*Unreachable/],
  "instances?name=order": ["Read from this node's replicas", "order-1"],
  "instance?id=order-1": ["Read from this node's replicas", "reserve", "box 7"],
};

async function visit(javaScriptEnabled) {
  const { page, see, signIn, checkAccessibility } = await openTab(`https://${setup.address}/ui/`, { javaScriptEnabled });
  await page.goto("recovery");
  await signIn(setup.viewer);
  for (const [path, texts] of Object.entries(PAGES)) {
    await page.goto(path);
    for (const text of texts) await see(text);
    assert.doesNotMatch(await page.innerText(".heading"), /Healthy/);
    assert.doesNotMatch(await page.innerText("main"), /Keeps running/);
    if (path === "./") assert.doesNotMatch(await page.innerText("main"), /OL-503[23]|are reachable|quorum lost since/);
    if (javaScriptEnabled) await checkAccessibility();
  }
  await page.close();
}

// Live updates come first: they wait until the node has noticed the loss.
const withJavaScript = () => visit(true);
const withoutJavaScript = () => visit(false);
await run(withJavaScript, withoutJavaScript);
