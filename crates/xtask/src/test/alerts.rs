//! The alert rules in `docs/operations/alerts.yaml`, as Prometheus reads them: they parse, and fire when they
//! should (`alerts.test.yaml`).
//!
//! Not here: that the metrics and labels in them exist (a test of `server`). `promtool` comes from Debian's
//! package where there is none, unpacked in the target directory.

use std::path::PathBuf;

use anyhow::{Context, Result};

use super::debian;
use super::tally::Tally;
use crate::process::program;
use crate::repository::{root, target};

const RULES: &str = "docs/operations/alerts.yaml";
const TESTS: &str = "crates/xtask/src/test/alerts.test.yaml";

pub(super) fn run(tally: &mut Tally) -> Result<()> {
    let promtool = promtool()?;
    let rules = std::path::absolute(root().join(RULES)).context("find the alert rules")?;
    tally.check("alert rules parse", program(&promtool).args(&["check", "rules"]).args(&[&rules]).succeed());
    let tests = std::fs::read_to_string(root().join(TESTS)).with_context(|| format!("read {TESTS}"))?;
    let tests = tests.replace("[ALERTS]", &format!("[{:?}]", rules.display().to_string()));
    let written = target().join("alerts.test.yaml");
    std::fs::write(&written, tests).with_context(|| format!("write {}", written.display()))?;
    tally.check("alerts fire", program(&promtool).args(&["test", "rules"]).args(&[&written]).succeed());
    Ok(())
}

pub(super) fn promtool() -> Result<PathBuf> {
    if program("promtool").args(&["--version"]).output().is_ok() {
        return Ok("promtool".into());
    }
    debian::unpacked("prometheus", |place| Some(place.join("usr/bin/promtool")).filter(|tool| tool.exists()))
}
