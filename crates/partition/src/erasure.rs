//! Removes from a replica's log and table file what an erasure has removed from its rows.
//!
//! The node drives both steps. Checkpoints pause while it copies the file, and commands go on meanwhile.

use std::sync::Arc;

use replication::Input;
use storage::tables::snapshot::Rows;
use storage::tables::{Rewritten, Tables};

use super::core::{CheckpointState, Halt, Partition};

/// Pauses a replica's checkpoints until it is dropped.
pub type CheckpointPause = Arc<()>;

impl Partition {
    /// Compacts the log up to `index`, once the tables and the backup have those entries. Repeat it until the WAL shows
    /// the compaction.
    pub fn discard_log(&mut self, index: u64) -> Result<(), Halt> {
        self.wanted = self.wanted.max(index);
        if self.stored >= index && self.first_retained() > index {
            self.feed(Input::Discard { upto: index })?;
            self.flush_now();
        }
        Ok(())
    }

    /// The checkpointed rows, which stay current while `pause` lives. `None` until the running checkpoint has ended.
    pub fn rows_to_rewrite(&mut self, pause: &CheckpointPause) -> Result<Option<Rows>, storage::Error> {
        self.checkpoint_pause = Arc::downgrade(pause);
        (self.checkpoint_state != CheckpointState::Busy).then(|| Rows::of(&self.tables)).transpose()
    }

    /// Continues in the new file, and returns it. `None` if a snapshot has overtaken it.
    pub fn adopt_rewritten(&mut self, rewritten: Rewritten) -> Result<Option<Arc<Tables>>, storage::Error> {
        if self.is_replaced()
            || self.checkpoint_state == CheckpointState::Busy
            || !rewritten.is_copy_of(&self.tables)?
        {
            return Ok(None);
        }
        self.tables = Arc::new(rewritten.adopt()?);
        Ok(Some(Arc::clone(&self.tables)))
    }
}
