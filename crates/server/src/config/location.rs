//! Where a node says that it is.
//!
//! Not here: what is placed there (`engine::catalog::placement`).

use std::collections::BTreeMap;

use engine::catalog;

/// `[location]`: where a node is, as the cluster's catalog keeps it; empty where it is not known.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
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
    /// The first part that is not allowed: its setting, and what it should be.
    pub(super) fn complaint(&self) -> Option<(&'static str, String)> {
        let name = "at most 64 letters, digits, '-', '_' and '.'";
        let is_name = |text: &str| text.is_empty() || catalog::is_node_name(text);
        if !catalog::is_domain_path(&self.fault_domain) {
            let text = &self.fault_domain;
            return Some(("location.fault_domain", format!("{text:?} is no path like /region/zone/rack")));
        }
        if !catalog::are_labels(&self.labels) {
            let labels: Vec<_> = self.labels.iter().map(|(name, text)| format!("{name}={text}")).collect();
            let told = format!(
                "{labels:?} are not up to 64 of NAME=TEXT, with names of {name} and texts of 256 bytes"
            );
            return Some(("location.labels", told));
        }
        let flat = [("location.upgrade_domain", &self.upgrade_domain), ("location.site", &self.site)];
        let (key, text) = flat.into_iter().find(|(_, text)| !is_name(text))?;
        Some((key, format!("{text:?} is no name of {name}")))
    }
}
