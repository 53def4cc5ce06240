//! The state of the current or last rolling upgrade. Every node reports the same values.

use super::Gauges;

/// Has no samples until the first upgrade.
#[derive(Debug, Default)]
pub struct UpgradeMetrics {
    pub(super) state: Gauges,
    pub(super) nodes: Gauges,
}

impl UpgradeMetrics {
    /// Records the state, and how many nodes are assigned each version.
    pub fn set(&self, state: &str, new: usize, previous: usize) {
        let labels = vec![("state", state.to_owned())];
        let has_changed = self.state.get_or_create(&labels).get() == 0;
        if has_changed {
            self.state.clear();
            self.state.get_or_create(&labels).set(1);
        }
        for (version, count) in [("new", new), ("previous", previous)] {
            self.nodes
                .get_or_create(&vec![("version", version.to_owned())])
                .set(i64::try_from(count).unwrap_or(i64::MAX));
        }
    }
}
