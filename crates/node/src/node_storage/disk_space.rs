//! Reports snapshots that do not fit on this node's disk.

use runtime::health::Condition;
use runtime::observe::codes;
use storage::GroupKey;

use crate::node_storage::NodeStorage;

impl NodeStorage {
    pub(crate) fn groups_out_of_space(&self) -> Vec<GroupKey> {
        if self.shortages.is_empty() {
            return Vec::new();
        }
        let free = self.platform.disk.free_bytes(&self.config.node.data_dir).unwrap_or(0);
        self.shortages.lacking(free, self.platform.clock.monotonic())
    }

    /// The health condition for current shortages, if any.
    pub fn shortage_condition(&self) -> Option<Condition> {
        let (count, directory) = (self.groups_out_of_space().len(), self.config.node.data_dir.display());
        (count > 0).then(|| Condition {
            code: &codes::ROWS_TOO_LARGE,
            detail: format!(
                "the disk of {directory} had no room for the rows of {count} replicas; the log names them"
            ),
        })
    }
}
