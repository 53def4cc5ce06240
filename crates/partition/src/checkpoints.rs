//! Schedules and completes checkpoints, and installs snapshots when the log cannot catch a replica
//! up.
//!
//! The log may be compacted only up to what the tables hold durably. `replication` decides when a
//! snapshot takes effect, and `node::store_writer` does the writing.

use std::sync::Arc;

use engine::id::LogId;
use engine::rows::{Overlay, WriteSet};
use engine::time::Timestamp;
use replication::{Error, Input, Membership, ReplicaId};
use storage::tables::Tables;
use storage::tables::snapshot::Rows;

use super::core::{CheckpointState, Halt, Partition};
use super::maintenance::Retained;
use super::messages::{Event, Outputs, StoreOutput};
use super::mutants;
use super::replica::commit_backlog::CommitBacklog;
use super::replica::timeline::Timeline;

/// The first cluster version whose table files the previous release cannot open.
const SPLIT_ROWS_SINCE: u32 = 7;

impl Partition {
    pub(super) fn on_stored(&mut self, upto: u64) -> Result<(), Halt> {
        // Checked here, because the checkpoint thread may have written tables that a snapshot has since replaced.
        self.tables.check_named()?;
        self.checkpoint_state = CheckpointState::Idle;
        self.stored = self.stored.max(upto);
        self.overlay.stored(upto);
        if self.overlay.is_empty() {
            self.dirty_since = None;
            // Nothing has changed since the checkpoint began: the partition is idle and the tables
            // are complete.
            self.rows.clear();
            self.load_counts()?;
        }
        let archived =
            if mutants::active("unarchived-entries-compacted") { upto } else { self.first_retained() - 1 };
        self.feed(Input::Compact { upto: upto.min(archived) })?;
        Ok(())
    }

    /// Whether a checkpoint is needed. A witness's tables store only the position.
    pub(super) fn is_dirty(&self) -> bool {
        !self.overlay.is_empty() || (!self.keeps_rows() && self.committed.index > self.stored)
    }

    /// Starts a checkpoint if one is due. It writes the committed changes and the applied position in one transaction.
    pub(super) fn checkpoint(&mut self, now: Timestamp, outputs: &mut Outputs) {
        if self.tuning.cluster_version.get() >= SPLIT_ROWS_SINCE {
            self.tables.allow_split_rows();
        }
        // A full witness can compact only up to its checkpoint.
        let is_too_much = self.change_share.hold(self.overlay.bytes()).is_some() || self.group.is_full();
        let is_wanted = self.stored < self.wanted && self.wanted <= self.committed.index;
        if !self.is_dirty() && !is_wanted {
            return;
        }
        if self.checkpoint_pause.strong_count() > 0 {
            self.dirty_since = Some(now);
            return;
        }
        let due = self.dirty_since.get_or_insert(now).plus(self.tuning.checkpoint_age);
        let has_committed = self.overlay.has_committed() || !self.keeps_rows();
        // After running out of space, wait before retrying, however large the backlog is.
        let is_urgent = self.checkpoint_state != CheckpointState::Deferred && (is_too_much || is_wanted);
        let enough = (has_committed || is_wanted) && (is_urgent || now >= due);
        if self.checkpoint_state == CheckpointState::Busy || !enough {
            return;
        }
        let proposed = mutants::active("checkpoint-takes-proposed");
        let writes = self.overlay.checkpoint(if proposed { u64::MAX } else { self.committed.index });
        outputs.store = Some(self.store_output(writes));
        if mutants::active("overlay-dropped-before-stored") {
            self.overlay.stored(self.committed.index);
        }
        self.checkpoint_state = CheckpointState::Busy;
        self.dirty_since = Some(now);
    }

    /// Everything committed that the tables lack, as one transaction.
    fn store_output(&self, writes: WriteSet) -> StoreOutput {
        StoreOutput {
            batch: storage::tables::Batch {
                writes: writes.into_iter().map(|(key, value)| (key.into_bytes(), value)).collect(),
                applied: self.position(),
            },
            upto: self.committed.index,
        }
    }

    /// The final checkpoint of a clean stop, which leaves nothing to replay. The core must not be stepped once it is
    /// stored.
    pub fn last_store(&self) -> Option<StoreOutput> {
        let clean = self.halted.is_none()
            && self.checkpoint_state != CheckpointState::Busy
            && self.committed.index > self.stored;
        clean.then(|| self.store_output(self.overlay.upto(self.committed.index)))
    }

    /// Whether this replica has the partition's rows. A witness stores only the log, and never
    /// leads.
    pub fn keeps_rows(&self) -> bool {
        !self.group.replica().is_witness()
    }

    /// A snapshot of the current tables for another replica. The log after it is retained for that replica.
    pub fn rows_for(&mut self, replica: u64) -> Result<Rows, Halt> {
        let rows = Rows::of(&self.tables)?;
        self.feed(Input::SnapshotStarted { to: ReplicaId(replica), upto: rows.applied().index })?;
        self.retained.snapshot_sent = rows.applied().index;
        Ok(if ReplicaId(replica).is_witness() { rows.left_out() } else { rows })
    }

    /// Whether a snapshot is about to replace this replica's rows.
    pub fn is_replaced(&self) -> bool {
        self.staged_snapshot.is_some()
    }

    /// Reports the replicas that need a snapshot. If the tables are too old for one, a checkpoint comes first.
    pub(super) fn check_lagging_replicas(&mut self, outputs: &mut Outputs) {
        for (replica, at_least) in self.group.wants_snapshot() {
            // The receiver may have cleaned its files already.
            let at_least = at_least.max(self.retained.erased());
            if at_least <= self.stored {
                outputs.behind.push(replica.0);
            } else {
                self.wanted = self.wanted.max(at_least);
            }
        }
    }

    pub(super) fn on_snapshot_staged(
        &mut self,
        tables: Arc<Tables>,
        members: Membership,
    ) -> Result<(), Halt> {
        let applied = tables.applied()?;
        if self.compare(&applied) && !mutants::active("forked-replica-replaced") {
            return Ok(());
        }
        let id = replication::LogId { term: applied.term, index: applied.index };
        match self.group.step(Input::Install { id, membership: members }) {
            Ok(()) => self.staged_snapshot = Some(tables),
            // The snapshot is obsolete or there is no leader. It is resent if needed.
            Err(Error::Refused(_)) => {}
            Err(error) => return Err(error.into()),
        }
        Ok(())
    }

    /// Switches to the received snapshot, after which the log now starts.
    pub(super) fn on_installed(&mut self, id: LogId, outputs: &mut Outputs) -> Result<(), Halt> {
        let Some(tables) = self.staged_snapshot.take() else {
            return Err(Halt::Storage(format!("the log begins after {id}, but no snapshot was received")));
        };
        self.timeline = Timeline::of(&tables.applied()?);
        self.tables = tables;
        if !mutants::active("rows-kept-when-replaced") {
            self.rows.clear();
            self.overlay = Overlay::new(engine::partition::DIGEST_ROW);
        }
        (self.applied, self.committed, self.stored) = (id, id, id.index);
        self.dirty_since = None;
        self.commit_backlog = CommitBacklog::default();
        self.sums.clear();
        self.retained = Retained::new(Vec::new(), id.index);
        if self.keeps_rows() {
            self.last_at = self.load_meta()?.at;
        }
        outputs.replaced = Some(id.index);
        Ok(())
    }
}

/// Reports a failure detected outside the core's step.
impl From<&Halt> for Event {
    fn from(halt: &Halt) -> Self {
        let why = halt.to_string();
        if halt.is_damage() { Self::Damaged { why } } else { Self::Failed { why } }
    }
}
