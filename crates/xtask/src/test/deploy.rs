//! Lints the Helm chart, and has Prometheus parse the queries of the Grafana dashboards.
//!
//! The black-box test `deploy` runs the rendered chart, and compares the queries with real metrics.

use std::path::PathBuf;

use anyhow::{Context, Result};
use serde_json::{Value, json};

use super::alerts::promtool;
use super::conda;
use super::sections::in_target;
use super::tally::Tally;
use crate::process::program;
use crate::repository::{files, root};

const CHART: &str = "deploy/helm/outlast";
const HELM_PACKAGE: &str = "kubernetes-helm=4.2.0";

pub(super) fn run(tally: &mut Tally) -> Result<()> {
    let (helm, files) = (helm()?, files()?);
    for values in files.iter().filter(|path| path.starts_with(CHART) && path.ends_with("values.yaml")) {
        let lint = program(&helm).args(&["lint", "--strict", "--quiet", CHART, "--values", values.as_str()]);
        tally.check(&format!("helm lint with {values}"), lint.succeed());
    }
    for dashboard in files.iter().filter(|path| path.starts_with("deploy/grafana/")) {
        tally.check(&format!("queries of {dashboard}"), parse_queries(dashboard));
    }
    Ok(())
}

/// Finds Helm in `OUTLAST_HELM` or on the `PATH`, or else installs conda-forge's build in the target directory.
pub(super) fn helm() -> Result<PathBuf> {
    if let Some(given) = std::env::var_os("OUTLAST_HELM") {
        return Ok(given.into());
    }
    let prefix = in_target("helm")?;
    let installed = prefix.join("bin/helm");
    for helm in [installed.clone(), "helm".into()] {
        if program(&helm).args(&["version"]).output().is_ok() {
            return Ok(helm);
        }
    }
    conda::install(HELM_PACKAGE, &prefix).context("install Helm, which is not on the PATH")?;
    Ok(installed)
}

/// promtool parses only rule files, so each query becomes a recording rule.
fn parse_queries(path: &str) -> Result<()> {
    let text = std::fs::read_to_string(root().join(path))?.replace("$__rate_interval", "1m");
    let dashboard: Value = serde_json::from_str(&text)?;
    let mut rules: Vec<Value> = Vec::new();
    for panel in dashboard["panels"].as_array().context("the dashboard has no panels")? {
        for target in panel["targets"].as_array().context("a panel has no queries")? {
            let name = format!("query_{}", rules.len());
            rules.push(json!({ "record": name, "expr": target["expr"] }));
        }
    }
    let file = in_target("dashboard-rules.yaml")?;
    std::fs::write(&file, json!({ "groups": [{ "name": path, "rules": rules }] }).to_string())?;
    program(promtool()?).args(&["check", "rules"]).args(&[&file]).succeed()
}
