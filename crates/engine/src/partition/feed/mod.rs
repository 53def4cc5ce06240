//! The feed: a transactional outbox of instance and lease events for external subscribers.
//!
//! The entry that changes an instance also appends the event, atomically. Events are numbered
//! without gaps and retained up to a limit. Each subscription has a cursor and dead letters.
//! `node::events` delivers to the subscriptions of the hub and of the node.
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

/// Where an event was before a resize moved it. It keeps the id that it had there.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct Carried {
    /// The id of the hub.
    #[prost(uint32, tag = "1")]
    pub hub: u32,
    /// The partition.
    #[prost(uint32, tag = "2")]
    pub partition: u32,
    /// Its lineage.
    #[prost(uint64, tag = "3")]
    pub lineage: u64,
    /// The event's number in its feed.
    #[prost(uint64, tag = "4")]
    pub number: u64,
    /// The subscriptions that had yet to receive it.
    #[prost(string, repeated, tag = "5")]
    pub awaited_by: Vec<String>,
}

/// The kind of a feed event. Numbers are stored and never reused.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, prost::Enumeration)]
#[repr(i32)]
pub enum Lifecycle {
    /// The instance was created, or reached its scheduled start.
    Started = 1,
    /// The instance was suspended.
    Suspended = 2,
    /// The instance was resumed.
    Resumed = 3,
    /// No worker can run the instance.
    Stuck = 4,
    /// The instance completed with an output.
    Completed = 5,
    /// The instance failed.
    Failed = 6,
    /// The instance was terminated.
    Terminated = 7,
    /// The instance was purged.
    Purged = 8,
    /// The failed instance was rewound.
    Rewound = 9,
    /// The instance was imported from a backup.
    Restored = 10,
    /// A handover of the hub's lease has started.
    HandoverStarted = 20,
    /// The lease has reached the target site.
    HandoverCompleted = 21,
    /// The lease has returned to its owner, or never left.
    HandoverAborted = 22,
    /// The owner site is down, and the lease is moving to another.
    Failover = 23,
    /// A site has handed the lease over.
    Released = 24,
    /// A site that is down has lost the lease.
    Lost = 25,
    /// A site has acquired the lease.
    Acquired = 26,
    /// The owner site is down, and no other is able or allowed to take over.
    Unowned = 27,
    /// A worker of a non-owner app was rejected.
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
    /// All kinds: instance events in lifecycle order, then lease, backup and link events.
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
