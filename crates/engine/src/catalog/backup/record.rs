//! The stored form of a record in a hub's register. Field numbers are never reused; 15 is retired.

use std::collections::BTreeMap;

use super::CutPoint;
use crate::catalog::HubView;
use crate::catalog::recovery::{PartitionRecovery, RecoveryJob};
use crate::recovery::Position;
use crate::time::{StoredTimestamp, Timestamp};

/// Identifies a hub among all that have had its name, in any cluster: the hash of its random token key.
pub fn incarnation(hub: &HubView) -> String {
    blake3::hash(&hub.key).to_string()
}

/// Why a record was written.
#[derive(Debug, Clone, Copy, PartialEq, Eq, prost::Enumeration)]
#[repr(i32)]
pub enum Cause {
    /// Backup was enabled.
    Enabled = 0,
    /// The owner restored the hub.
    Restored = 1,
    /// The owner recovered partitions from quorum loss.
    Recovered = 2,
    /// An operator thawed a hub that was not the owner.
    TakenOver = 3,
    /// The same, as part of a cluster restore.
    ClusterRestored = 4,
    /// A switchover or failover made the standby the owner.
    Promoted = 5,
    /// The hub continues its archive, for example after an undelete.
    Resumed = 6,
    /// The hub was deleted.
    Deleted = 7,
    /// Backup was disabled or moved. The hub may still run; see [`Record::moved_to`].
    Detached = 8,
    /// The archive's hub had lost the register.
    Abandoned = 9,
    /// The archive was given up.
    Expired = 10,
    /// A copy of the cluster wrote to the previous archive, and has given way. Only cluster version 6 writes it.
    Forked = 11,
    /// The hub continues with other partitions. From cluster version 7 on.
    Resized = 12,
}

impl Cause {
    /// Its name in the admin API.
    pub fn name(self) -> &'static str {
        match self {
            Self::Enabled => "enabled",
            Self::Restored => "restored",
            Self::Recovered => "recovered",
            Self::TakenOver => "taken-over",
            Self::ClusterRestored => "cluster-restored",
            Self::Promoted => "promoted",
            Self::Resumed => "resumed",
            Self::Deleted => "deleted",
            Self::Detached => "detached",
            Self::Abandoned => "abandoned",
            Self::Expired => "expired",
            Self::Forked => "forked",
            Self::Resized => "resized",
        }
    }

    /// Whether the hub has stopped writing to this location.
    pub fn is_end(self) -> bool {
        matches!(self, Self::Deleted | Self::Detached)
    }

    /// Whether a restore moved the hub to another cluster.
    pub fn is_takeover(self) -> bool {
        matches!(self, Self::TakenOver | Self::ClusterRestored)
    }

    /// Whether a restore or a link moved the hub to another cluster.
    pub fn is_transfer(self) -> bool {
        self.is_takeover() || self == Self::Promoted
    }

    /// Whether the record can be the head.
    pub fn names_owner(self) -> bool {
        !matches!(self, Self::Abandoned | Self::Expired)
    }
}

/// What a record requires of the head that it follows.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct Token {
    /// The owner's archive. Its id is random, and changes with every lineage, move and takeover.
    #[prost(string, tag = "1")]
    pub archive: String,
    /// Why the owner has left that archive, if it has.
    #[prost(enumeration = "Cause", optional, tag = "2")]
    pub end: Option<i32>,
    /// [`Record::moved_to`].
    #[prost(string, tag = "3")]
    pub moved_to: String,
    /// Whether a takeover has claimed the archive and has no record yet, or the archive has expired under its writer.
    #[prost(bool, tag = "4")]
    pub is_revoked: bool,
}

impl Token {
    /// The token of a hub that writes this archive.
    pub fn writing(archive: &str) -> Self {
        Self { archive: archive.to_owned(), ..Self::default() }
    }
}

/// One event in a hub's history.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct Record {
    /// Counted from 1.
    #[prost(uint64, tag = "1")]
    pub number: u64,
    /// Also determines whether the record names the owner.
    #[prost(enumeration = "Cause", tag = "2")]
    pub cause: i32,
    /// The catalog time of the operation.
    #[prost(message, required, tag = "3")]
    pub at: StoredTimestamp,
    /// The archive that starts or ends.
    #[prost(string, tag = "4")]
    pub archive: String,
    /// Backup id of the archive's cluster. Copies of a data directory share it.
    #[prost(string, tag = "5")]
    pub cluster: String,
    /// The hub's id in that cluster.
    #[prost(uint32, tag = "6")]
    pub hub_id: u32,
    /// See [`incarnation`].
    #[prost(string, tag = "7")]
    pub incarnation: String,
    /// The generation of the hub's backup configuration.
    #[prost(uint64, tag = "8")]
    pub generation: u64,
    /// The highest lineage of any partition.
    #[prost(uint64, tag = "9")]
    pub lineage: u64,
    /// The archive that the data came from; empty for a new hub.
    #[prost(string, tag = "10")]
    pub parent: String,
    /// After a restore, promotion or fork: the branch point in `parent`, by partition.
    #[prost(message, repeated, tag = "11")]
    pub cut: Vec<CutPoint>,
    /// After a restore: the time of that point.
    #[prost(message, optional, tag = "12")]
    pub cut_at: Option<StoredTimestamp>,
    /// After a recovery: the last committed index that each recovered partition kept.
    #[prost(btree_map = "uint32, uint64", tag = "13")]
    pub recovered: BTreeMap<u32, u64>,
    /// Inferred from a descriptor, so the hub's id, incarnation, generation and parent are unknown.
    #[prost(bool, tag = "14")]
    pub is_derived: bool,
    /// Of a departure: the location in which the hub continues. Empty if its backup is disabled.
    #[prost(string, tag = "16")]
    pub moved_to: String,
    /// The locations that the hub had left, which hold its earlier archives.
    #[prost(string, repeated, tag = "17")]
    pub former_locations: Vec<String>,
    /// After a recovery: the last entry that each recovered partition kept. `parent` may show that it was committed.
    #[prost(btree_map = "uint32, message", tag = "18")]
    pub tails: BTreeMap<u32, Position>,
    /// After a fork: the copy's last command, by partition. The archive starts with the entries from `cut` to there,
    /// of which another copy may have the first ones too.
    #[prost(uint64, repeated, tag = "19")]
    pub last_commands: Vec<u64>,
    /// Of a departure: an archive of the register in `moved_to`. From cluster version 7 on.
    #[prost(string, tag = "20")]
    pub next_archive: String,
}

impl Record {
    /// A record of a hub's current archive. `cluster` is its backup id.
    pub fn of(hub: &HubView, cluster: &str, cause: Cause, at: Timestamp) -> Self {
        Self {
            cause: cause.into(),
            at: at.into(),
            archive: hub.backup.archive.clone(),
            cluster: cluster.to_owned(),
            hub_id: hub.id.0,
            incarnation: incarnation(hub),
            generation: hub.backup.generation,
            lineage: hub.lineage().0,
            former_locations: hub.former_locations.clone(),
            ..Self::default()
        }
    }

    /// The token that it has as the head.
    pub fn token(&self) -> Token {
        let end = self.cause().is_end().then_some(self.cause);
        Token { end, moved_to: self.moved_to.clone(), ..Token::writing(&self.archive) }
    }

    /// [`Self::at`].
    pub fn time(&self) -> Timestamp {
        self.at.into()
    }

    /// Notes what a recovery has kept of the archive that it closed.
    pub fn add_recovery(&mut self, job: &RecoveryJob) {
        self.parent.clone_from(&job.backup.archive);
        for PartitionRecovery { partition, selected, .. } in &job.partitions {
            self.recovered.insert(*partition, selected.commit);
            self.tails.insert(*partition, selected.last);
        }
    }
}
