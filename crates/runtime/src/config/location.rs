//! `[location]`: the node's place in the cluster topology.
//!
//! `engine::catalog::placement` uses it to spread replicas.

use std::collections::BTreeMap;

use engine::catalog;

/// The location that the node registers in the catalog. Unset fields are empty.
#[derive(Debug, Clone, Default, PartialEq, Eq, serde::Serialize, serde::Deserialize)]
pub struct Location {
    /// `location.fault_domain`
    pub fault_domain: String,
    /// `location.upgrade_domain`
    pub upgrade_domain: String,
    /// `location.site`
    pub site: String,
    /// `location.labels`
    pub labels: BTreeMap<String, String>,
}

impl Location {
    /// The first invalid setting and the reason.
    pub(super) fn complaint(&self) -> Option<(&'static str, String)> {
        let name = "at most 64 letters, digits, '-', '_' and '.'";
        let is_name = |text: &str| text.is_empty() || catalog::is_node_name(text);
        if !catalog::is_domain_path(&self.fault_domain) {
            let text = &self.fault_domain;
            return Some(("location.fault_domain", format!("{text:?} is not a path like /region/zone/rack")));
        }
        if !catalog::are_labels(&self.labels) {
            let labels: Vec<_> = self.labels.iter().map(|(name, text)| format!("{name}={text}")).collect();
            let message = format!(
                "{labels:?} must be at most 64 NAME=TEXT labels, with names of {name} and values of at most 256 bytes"
            );
            return Some(("location.labels", message));
        }
        let flat = [("location.upgrade_domain", &self.upgrade_domain), ("location.site", &self.site)];
        let (key, text) = flat.into_iter().find(|(_, text)| !is_name(text))?;
        Some((key, format!("{text:?} must have {name}")))
    }
}
