//! Runs eslint on JavaScript files, and tsc on those of them that are not tests.

use anyhow::Result;

use super::sdks;
use super::tally::Tally;
use super::tools::Tool;
use crate::process::program;
use crate::repository::files;

/// Files that predate the linters.
const EXEMPT: &[&str] = &[
    "crates/outlast/tests/sdk/js/orders_worker.mjs",
    "crates/outlast/tests/sdk/js/payloads.mjs",
    "crates/outlast/tests/sdk/js/scenarios.mjs",
    "samples/approval/approval.js",
    "samples/counter/counter.js",
    "samples/fan_out/fan_out.js",
    "samples/hello/hello.js",
    "samples/monitor/monitor.js",
    "samples/order/order.js",
    "samples/saga/saga.js",
];

pub(super) fn lint(tally: &mut Tally) -> Result<()> {
    let mut linted = files()?;
    linted
        .retain(|path| (path.ends_with(".js") || path.ends_with(".mjs")) && !EXEMPT.contains(&path.as_str()));
    let (node, tools) = (Tool::Node.find()?, sdks::browser_tools()?);
    let tool = |script: &str| program(&node).args(&[tools.join("node_modules").join(script)]);
    let eslint = tool("eslint/bin/eslint.js")
        .args(&["--max-warnings=0", "--config=crates/outlast/tests/browser/eslint.config.mjs"])
        .env("OUTLAST_BROWSER", &tools);
    tally.check("eslint", eslint.args(&linted).succeed());
    linted.retain(|path| !path.contains("/tests/"));
    let tsc = tool("typescript/bin/tsc")
        .args(&["--noEmit", "--strict", "--allowJs", "--checkJs", "--skipLibCheck"])
        .args(&["--target", "es2022", "--moduleDetection", "force"]);
    tally.check("tsc", tsc.args(&linted).succeed());
    Ok(())
}
