//! The feed: a transactional outbox of instance and lease events for external subscribers.
//!
//! The entry that changes an instance also appends the event, atomically. Events are numbered
//! without gaps and retained up to a limit. Each subscription has a cursor and dead letters.
//! `server::events` delivers to the subscriptions in the settings.
//!
//! A feed costs nothing unless the hub enables it ([`command::ConfigureFeed`]).

pub(crate) mod apply;
pub(crate) mod backup;
pub mod command;
pub(crate) mod invariants;
pub(crate) mod lease;
pub(crate) mod rows;
mod state;
mod view;

pub use view::{DeadLetter, FeedStatus, LifecycleEvent, Subscription, dead_letters, events, standing};

/// What became of an instance, or of the hub's lease. Numbers are stored and never reused.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, prost::Enumeration)]
#[repr(i32)]
pub enum Lifecycle {
    /// It was created, or its scheduled start has come.
    Started = 1,
    /// The instance was suspended.
    Suspended = 2,
    /// It goes on.
    Resumed = 3,
    /// No worker can take it.
    Stuck = 4,
    /// It finished with an output.
    Completed = 5,
    /// It finished with a failure.
    Failed = 6,
    /// The instance was terminated.
    Terminated = 7,
    /// It was removed.
    Purged = 8,
    /// It had failed and tries again.
    Rewound = 9,
    /// It was imported from a backup.
    Restored = 10,
    /// A handover of the hub's lease has started.
    HandoverStarted = 20,
    /// It is at the other site.
    HandoverCompleted = 21,
    /// It is back at its owner, or was never away.
    HandoverAborted = 22,
    /// Its site is gone: another one gets it.
    Failover = 23,
    /// A site has given it away.
    Released = 24,
    /// A site that is gone has it no more.
    Lost = 25,
    /// A site has it.
    Acquired = 26,
    /// Its site is gone, and no other can or may have it.
    Unowned = 27,
    /// A worker of another app than the owner's came and was sent away.
    RefusedWorker = 28,
    /// Workers of two apps receive the hub's work.
    SeveralApps = 29,
    /// Uploads to the hub's archive are late or have stopped.
    BackupLagging = 40,
    /// Log entries were dropped before they were archived.
    BackupGap = 41,
    /// The newest restore point failed verification.
    BackupVerificationFailed = 42,
    /// The hub's backup has no problem any more.
    BackupRecovered = 43,
    /// The standby has asked for a switchover.
    LinkSwitchoverStarted = 175,
    /// This cluster serves the hub after a switchover.
    LinkSwitchoverCompleted = 176,
    /// A switchover was aborted, and the owner serves again.
    LinkSwitchoverAborted = 177,
    /// This cluster serves the hub after a failover.
    LinkFailover = 178,
    /// The old owner has completed the receipt of a failover.
    LinkLossReported = 179,
    /// The standby is behind or unresponsive.
    LinkLagging = 180,
    /// The standby has caught up.
    LinkRecovered = 181,
}

impl Lifecycle {
    /// All: those of instances in the order of an instance's life, then those of leases, backups and links.
    pub const ALL: [Self; 31] = [
        Self::Started,
        Self::Suspended,
        Self::Resumed,
        Self::Stuck,
        Self::Completed,
        Self::Failed,
        Self::Terminated,
        Self::Purged,
        Self::Rewound,
        Self::Restored,
        Self::HandoverStarted,
        Self::HandoverCompleted,
        Self::HandoverAborted,
        Self::Failover,
        Self::Released,
        Self::Lost,
        Self::Acquired,
        Self::Unowned,
        Self::RefusedWorker,
        Self::SeveralApps,
        Self::BackupLagging,
        Self::BackupGap,
        Self::BackupVerificationFailed,
        Self::BackupRecovered,
        Self::LinkSwitchoverStarted,
        Self::LinkSwitchoverCompleted,
        Self::LinkSwitchoverAborted,
        Self::LinkFailover,
        Self::LinkLossReported,
        Self::LinkLagging,
        Self::LinkRecovered,
    ];

    /// Whether the event is about the hub's link to another cluster.
    pub fn is_link(self) -> bool {
        (Self::LinkSwitchoverStarted..=Self::LinkRecovered).contains(&self)
    }

    /// Whether the event is about the hub's backup.
    pub fn is_backup(self) -> bool {
        matches!(
            self,
            Self::BackupLagging | Self::BackupGap | Self::BackupVerificationFailed | Self::BackupRecovered
        )
    }
}
