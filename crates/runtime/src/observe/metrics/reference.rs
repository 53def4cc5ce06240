//! Generates the metrics reference page from the registry.
//!
//! A test compares the page in the repository with this; `UPDATE_DOCS=1` lets the test rewrite it.

use std::time::Duration;

use super::Metrics;

const HEAD: &str = "# Metrics

<!-- Generated from `crates/runtime/src/observe/metrics/`; do not edit. `cargo xtask fix` regenerates it. -->

Each node serves `http://localhost:4002/metrics`, as OpenMetrics if the scraper requests it and in the Prometheus text format otherwise.
Units are seconds and bytes. No label holds an instance id, so the number of time series depends on hubs and routes only.
A time series with labels appears with its first value.

| Metric | Type | Labels | Description |
|---|---|---|---|
";

/// Renders the page as Markdown.
pub fn reference_page() -> String {
    let metrics = Metrics::new("", Duration::ZERO);
    let mut page = HEAD.to_owned();
    for metric in &metrics.described {
        page.push_str(&format!(
            "| `{}` | {} | {} | {} |\n",
            metric.name, metric.kind, metric.labels, metric.help
        ));
    }
    page
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use super::*;
    use crate::testing::docs;

    #[test]
    fn the_metrics_page_is_fresh() {
        docs::assert_fresh(super::super::REFERENCE_PATH, &reference_page());
    }

    /// `cargo xtask test alerts` checks with `promtool` that the rules parse and fire.
    #[test]
    fn alert_rules_name_metrics_and_labels_that_exist() {
        let metrics = Metrics::new("", Duration::ZERO);
        let rules = docs::read("docs/operations/alerts.yaml");
        let rules: Vec<&str> = rules.split("- alert: ").skip(1).collect();
        assert!(rules.len() > 10, "{} rules", rules.len());
        for rule in rules {
            let is_name = |c: char| c.is_ascii_alphanumeric() || c == '_';
            let (name, body) = rule.split_once('\n').expect("a rule has lines");
            let expression = body.lines().next().expect("a rule has an expression");
            let named = expression.split(|c| !is_name(c)).filter(|word| word.starts_with("outlast_"));
            let of = named.map(|word| {
                let found = metrics.described.iter().find(|metric| metric.name == word);
                found.unwrap_or_else(|| panic!("{name}: there is no metric {word}"))
            });
            let labels: BTreeSet<&str> = of.flat_map(|metric| metric.labels.split(", ")).collect();
            // Prometheus adds these two labels.
            let is_known = |label: &str| labels.contains(label) || ["instance", "job"].contains(&label);
            let between = |text: &'static str, end: char| {
                let parts = rule.split(text).skip(1).filter_map(move |part| part.split_once(end));
                parts.flat_map(|(inside, _)| inside.split(", "))
            };
            let grouped = between("by (", ')');
            let matched = between("{", '}').filter_map(|part| part.split_once('=')).map(|(label, _)| label);
            let shown = between("$labels.", ' ');
            for label in grouped.chain(matched).chain(shown) {
                assert!(is_known(label), "{name}: its metrics have no label {label:?}");
            }
        }
    }
}
