//! Lints the Helm chart, and has Prometheus parse the queries of the Grafana dashboards.
//!
//! The black-box test `deploy` runs the rendered chart, and compares the queries with real metrics.

use anyhow::{Context, Result};
use serde_json::{Value, json};

use super::tally::Tally;
use super::tools::Tool;
use crate::process::program;
use crate::repository::{files, in_target, root};

const CHART: &str = "deploy/helm/outlast";

pub(super) fn run(tally: &mut Tally) -> Result<()> {
    let files = files()?;
    for values in files.iter().filter(|path| path.starts_with(CHART) && path.ends_with("values.yaml")) {
        tally.check(&format!("helm lint with {values}"), lint_chart(values));
    }
    for dashboard in files.iter().filter(|path| path.starts_with("deploy/grafana/")) {
        tally.check(&format!("queries of {dashboard}"), parse_queries(dashboard));
    }
    Ok(())
}

fn lint_chart(values: &str) -> Result<()> {
    program(Tool::Helm.find()?).args(&["lint", "--strict", "--quiet", CHART, "--values", values]).succeed()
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
    program(Tool::Promtool.find()?).args(&["check", "rules"]).args(&[&file]).succeed()
}
