// A Chromium tab with the checks that apply to every page. The first argument is the cluster's setup, as JSON.

import assert from "node:assert/strict";
import { createRequire } from "node:module";

const require = createRequire(`${process.env.OUTLAST_BROWSER}/package.json`);
const { chromium } = require("playwright-core");
const axe = require("axe-core");

export const setup = JSON.parse(process.argv[2]);

const browser = await chromium.launch({
  executablePath: process.env.OUTLAST_CHROMIUM,
  args: [
    "--disable-gpu",
    "--disable-quic",
    "--no-first-run",
    "--disable-background-networking",
    "--disable-component-update",
    "--disable-sync",
    "--host-resolver-rules=MAP * ~NOTFOUND, EXCLUDE 127.0.0.1",
  ],
});
const tabs = [];
const faults = [];

export async function openTab(root, options = {}) {
  // The certificate comes from the test cluster's own CA.
  const context = await browser.newContext({ baseURL: root, ignoreHTTPSErrors: true, ...options });
  context.setDefaultTimeout(120_000);
  const page = await context.newPage();
  page.on("pageerror", (error) => faults.push(`script error: ${error}`));
  page.on("console", (line) => /Content Security Policy/.test(line.text()) && faults.push(line.text()));
  page.on("request", (sent) => sent.url().startsWith(root.slice(0, -1)) || faults.push(`request to ${sent.url()}`));
  const main = page.locator("main");
  const tab = {
    page,
    see: (text, selector = "main") => page.locator(selector).filter({ hasText: text }).first().waitFor(),
    follow: (name) => main.getByRole("link", { name, exact: true }).first().click(),
    press: (name) => main.getByRole("button", { name, exact: true }).click(),
    fill: (label, text) => main.getByLabel(label).first().fill(text),
    async signIn(token) {
      await tab.fill("Token", token);
      await tab.press("Sign in");
      await page.locator("nav.menu").waitFor();
    },
    async checkAccessibility() {
      await page.waitForLoadState();
      await page.evaluate(axe.source);
      const violations = await page.evaluate("axe.run({ resultTypes: ['violations'] }).then((it) => it.violations)");
      for (const { id, nodes } of violations.filter(({ impact }) => ["serious", "critical"].includes(impact))) {
        faults.push(`${page.url()}: ${id}: ${nodes[0].html}: ${nodes[0].failureSummary}`);
      }
    },
  };
  tabs.push(tab);
  return tab;
}

/** Runs the steps in order and ends the process. A failure prints what the open tabs show. */
export async function run(...steps) {
  try {
    for (const step of steps) {
      console.log(step.name);
      await step();
    }
    assert.deepEqual(faults, []);
  } catch (error) {
    for (const { page } of tabs.filter((tab) => !tab.page.isClosed())) {
      console.log(page.url(), (await page.innerText("body")).replace(/\s+/g, " "));
    }
    console.log(error, faults);
    process.exitCode = 1;
  }
  await browser.close();
  process.exit();
}
