//! The alert rules in `docs/operations/alerts.yaml`, as Prometheus reads them: they parse, and fire when they
//! should (`alerts.test.yaml`).
//!
//! A test in `server` checks that their metrics and labels exist.

use anyhow::{Context, Result};

use super::tally::Tally;
use super::tools::Tool;
use crate::process::program;
use crate::repository::{root, target};

const RULES: &str = "docs/operations/alerts.yaml";
const TESTS: &str = "crates/xtask/src/test/alerts.test.yaml";

pub(super) fn run(tally: &mut Tally) -> Result<()> {
    let promtool = Tool::Promtool.find()?;
    let rules = std::path::absolute(root().join(RULES)).context("find the alert rules")?;
    tally.check("alert rules parse", program(&promtool).args(&["check", "rules"]).args(&[&rules]).succeed());
    let tests = std::fs::read_to_string(root().join(TESTS)).with_context(|| format!("read {TESTS}"))?;
    let tests = tests.replace("[ALERTS]", &format!("[{:?}]", rules.display().to_string()));
    let written = target().join("alerts.test.yaml");
    std::fs::write(&written, tests).with_context(|| format!("write {}", written.display()))?;
    tally.check("alerts fire", program(&promtool).args(&["test", "rules"]).args(&[&written]).succeed());
    Ok(())
}
