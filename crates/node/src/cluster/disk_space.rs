//! Reports snapshots that do not fit on this node's disk.

use runtime::health::Condition;
use runtime::observe::codes;
use storage::GroupKey;

use crate::Node;

impl Node {
    pub(crate) fn without_room(&self) -> Vec<GroupKey> {
        if self.peer_handler.room.is_empty() {
            return Vec::new();
        }
        let free = self.platform.disk.free_bytes(&self.config.node.data_dir).unwrap_or(0);
        self.peer_handler.room.lacking(free, self.platform.clock.monotonic())
    }

    /// The health condition for current shortages, if any.
    pub fn lack_of_room(&self) -> Option<Condition> {
        let (count, directory) = (self.without_room().len(), self.config.node.data_dir.display());
        (count > 0).then(|| Condition {
            code: &codes::ROWS_TOO_LARGE,
            detail: format!(
                "the disk of {directory} had no room for the rows of {count} replicas; the log names them"
            ),
        })
    }
}
