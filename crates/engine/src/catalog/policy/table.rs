//! Every admin operation with its audit verb, cluster version and guards.
//!
//! `apply` reads this table, so a released row never changes: verbs are hashed into the audit chain, and a new guard
//! needs [`Guard::Since`] with the open cluster version. `docs/reference/operations.md` is generated from it.

use self::Guard::{Always, Never, Since};
use self::Scratch::{Exempt, Same};

/// Whether the change lock or two-person approval covers an operation.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Guard {
    /// In no cluster version.
    Never,
    /// In every cluster version.
    Always,
    /// The catalog enforces it from this cluster version on.
    Since(u32),
}

impl Guard {
    /// Whether the catalog enforces it in this cluster version.
    pub fn applies(self, cluster_version: u32) -> bool {
        match self {
            Never => false,
            Always => true,
            Since(first) => cluster_version >= first,
        }
    }
}

/// How the guards treat an operation on a drill's scratch hub.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Scratch {
    /// Like any other.
    Same,
    /// Neither guard applies. The operation's audit target must be a hub name.
    Exempt,
}

/// The rules of one [`AdminOp`].
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Rules {
    /// For the reference page.
    pub summary: &'static str,
    /// Empty if the operation is not audited.
    pub verb: &'static str,
    /// First cluster version whose catalog accepts it. Optional fields may need a later one.
    pub since: u32,
    /// Whether a locked cluster refuses it outside a plan.
    pub lock: Guard,
    /// Whether it needs two-person approval, if the cluster has that rule.
    pub approval: Guard,
    /// Whether a drill may skip both.
    pub scratch: Scratch,
}

macro_rules! admin_operations {
    ($($(#[$about:meta])* $group:ident {
        $(#[doc = $summary:literal] $name:ident: $verb:literal, $since:literal, $lock:expr, $approval:expr, $scratch:expr;)*
    })*) => {
        /// An admin operation. A command whose arguments decide its rules has several.
        #[derive(Debug, Clone, Copy, PartialEq, Eq)]
        pub enum AdminOp {
            $($(#[doc = $summary] $name,)*)*
        }

        impl AdminOp {
            $($(#[$about])* pub const $group: &[Self] = &[$(Self::$name),*];)*

            /// Its row of the table.
            pub const fn rules(self) -> Rules {
                match self {
                    $($(Self::$name => Rules {
                        summary: $summary,
                        verb: $verb,
                        since: $since,
                        lock: $lock,
                        approval: $approval,
                        scratch: $scratch,
                    },)*)*
                }
            }
        }
    };
}

// Columns: audit verb, cluster version, change lock, two-person approval, scratch hub.
admin_operations! {
    /// Operations that a catalog command executes.
    IN_CATALOG {
        /// Create a task hub
        CreateHub: "create-hub", 1, Always, Never, Exempt;
        /// Delete a task hub, reversibly
        DeleteHub: "delete-hub", 1, Always, Never, Exempt;
        /// Undelete a task hub
        UndeleteHub: "undelete-hub", 1, Always, Never, Same;
        /// Permanently remove a deleted task hub
        RemoveHub: "remove-hub", 1, Never, Always, Exempt;
        /// Set placement constraints
        SetPlacement: "set-placement", 3, Always, Never, Same;
        /// Set replica counts
        SetReplication: "set-replication", 4, Always, Never, Same;
        /// Limit activities or work items
        SetLimits: "set-limits", 5, Never, Never, Same;
        /// Set the id reuse policy to `reject` or `inherit`
        SetIdReuse: "set-limits", 5, Since(6), Never, Exempt;
        /// Set the non-determinism policy
        SetHolding: "set-limits", 6, Always, Never, Exempt;
        /// Let starts replace finished instances
        ReplaceFinished: "set-limits", 5, Since(6), Since(6), Exempt;
        /// Retain finished instances longer
        ExtendRetention: "set-retention", 7, Always, Never, Exempt;
        /// Set, shorten or remove a task hub's retention
        ShortenRetention: "set-retention", 7, Always, Always, Exempt;
        /// Add or change a webhook subscription
        SetSubscription: "set-subscription", 7, Always, Never, Exempt;
        /// Remove a webhook subscription
        RemoveSubscription: "remove-subscription", 7, Always, Never, Exempt;
        /// Join a node
        RegisterNode: "register-node", 1, Never, Never, Same;
        /// Rejoin a node that has lost its data
        RejoinNode: "rejoin-node", 5, Never, Never, Same;
        /// Drain a node
        DrainNode: "drain-node", 1, Always, Never, Same;
        /// Resume a drained node
        ResumeNode: "resume-node", 1, Always, Never, Same;
        /// Set a node's capacity
        SetCapacity: "set-capacity", 3, Always, Never, Same;
        /// Remove a node without replicas
        RemoveNode: "remove-node", 1, Never, Never, Same;
        /// Rebuild a replica
        PlaceReplicas: "place-replicas", 1, Never, Never, Same;
        /// Move an app lease, or abort the move
        MoveLease: "move-lease", 1, Never, Never, Same;
        /// Complete a lease move
        GrantLease: "grant-lease", 1, Never, Never, Same;
        /// Set a lease policy, or drain a site
        SetLeasePolicy: "set-lease-policy", 1, Always, Never, Exempt;
        /// Record that the owner site is down or back
        NoteOwner: "note-owner", 1, Never, Never, Same;
        /// Propose a failback
        ProposeFailback: "propose-return", 2, Never, Never, Same;
        /// Approve a failback
        ApproveFailback: "approve-return", 2, Never, Never, Same;
        /// Create a credential
        CreateCredential: "create-credential", 1, Never, Never, Same;
        /// Revoke a credential
        RevokeCredential: "remove-credential", 1, Never, Never, Same;
        /// Set the lock, or enable two-person approval
        SetClusterSettings: "set-charter", 2, Always, Never, Same;
        /// Disable two-person approval
        DisableApproval: "set-charter", 2, Always, Always, Same;
        /// Break the lock
        BreakLock: "break-lock", 2, Never, Never, Same;
        /// Approve a request
        Approve: "approve", 2, Never, Never, Same;
        /// Reject or withdraw a request
        Reject: "reject", 7, Never, Never, Same;
        /// Enable a backup, or keep it longer
        EnableBackup: "enable-backup", 5, Always, Never, Exempt;
        /// Shorten a backup's retention, or change its location
        ReduceBackup: "enable-backup", 5, Always, Since(6), Exempt;
        /// Disable a backup
        DisableBackup: "disable-backup", 5, Always, Since(6), Exempt;
        /// Disable a backup that is not enabled
        DeclineBackup: "disable-backup", 5, Always, Never, Exempt;
        /// Restore a task hub under a new name
        RestoreHub: "restore-hub", 5, Always, Never, Exempt;
        /// Replace a task hub with its backup
        ReplaceHub: "replace-hub", 5, Always, Always, Exempt;
        /// Complete a restore
        FinishRestore: "finish-restore", 5, Never, Never, Same;
        /// Cancel a restore
        AbortRestore: "abort-restore", 5, Never, Never, Same;
        /// Import a task hub from a file
        ImportHub: "import-hub", 7, Always, Never, Exempt;
        /// Change a task hub's partition count
        ResizeHub: "resize-hub", 7, Always, Never, Exempt;
        /// Complete an import or a resize
        FinishTransfer: "finish-transfer", 7, Never, Never, Same;
        /// Give up an import or a resize
        AbortTransfer: "abort-transfer", 7, Never, Never, Same;
        /// Erase instances and entities
        Erase: "erase", 7, Never, Always, Exempt;
        /// Become the standby of a task hub
        CreateLink: "create-link", 5, Always, Never, Exempt;
        /// Accept a standby
        AcceptLink: "accept-link", 5, Never, Never, Same;
        /// Become the owner of a linked hub
        PromoteStandby: "promote-standby", 5, Never, Never, Same;
        /// Step down as its owner
        RetireOwner: "retire-owner", 5, Never, Never, Same;
        /// Leave a deleted link
        LeaveLink: "leave-link", 5, Never, Never, Same;
        /// Continue a link in a new or returned store
        RelocateLink: "relocate-link", 6, Never, Never, Same;
        /// Change the data-loss handler
        SetDataLossHandler: "set-recovery-policy", 5, Since(6), Never, Exempt;
        /// Set a recovery policy with automatic recovery
        EnableAutomaticRecovery: "set-recovery-policy", 5, Since(6), Always, Exempt;
        /// Turn automatic recovery off
        DisableAutomaticRecovery: "set-recovery-policy", 5, Never, Never, Same;
        /// Start an approved or automatic recovery
        BeginRecovery: "begin-recovery", 5, Never, Never, Same;
        /// Keep recovered data, or choose a restore
        DecideRecovery: "decide-recovery", 5, Never, Never, Same;
        /// Complete a recovery
        FinishRecovery: "finish-recovery", 5, Never, Never, Same;
        /// End the recovery of a replaced or removed hub
        AbandonRecovery: "abandon-recovery", 5, Never, Never, Same;
        /// Create a service
        CreateService: "create-service", 5, Always, Never, Same;
        /// Scale or redefine a service
        UpdateService: "update-service", 5, Always, Never, Same;
        /// Delete a service, reversibly
        DeleteService: "delete-service", 5, Always, Never, Same;
        /// Undelete a service
        UndeleteService: "undelete-service", 5, Always, Never, Same;
        /// Permanently remove a service
        PurgeService: "purge-service", 5, Always, Since(6), Same;
        /// Import a service from a backup
        ImportService: "import-service", 5, Always, Never, Same;
        /// Upgrade a service
        UpgradeService: "upgrade-service", 5, Since(6), Never, Same;
        /// Upgrade Outlast
        UpgradeCluster: "upgrade-cluster", 5, Never, Never, Same;
        /// Advance, pause, abort or roll back a running upgrade
        UpdateUpgrade: "update-upgrade", 5, Never, Never, Same;
        /// Inject a fault
        StartFault: "start-fault", 5, Never, Never, Same;
        /// Inject a fault that loses data
        StartDataLoss: "start-fault", 5, Never, Always, Exempt;
        /// Stop a fault
        StopFault: "stop-fault", 5, Never, Never, Same;
        /// Start a drill
        BeginDrill: "begin-drill", 5, Never, Never, Same;
        /// End a drill
        EndDrill: "end-drill", 5, Never, Never, Same;
        /// Submit or withdraw a health report
        ReportHealth: "", 3, Never, Never, Same;
        /// Internal bookkeeping, such as job progress and fences
        Bookkeeping: "", 1, Never, Never, Same;
    }

    /// Operations whose command looks like an automatic one, so that only the receiving node can refuse them.
    CHECKED_BY_NODE {
        /// Add or move a replica
        AddReplica: "place-replicas", 1, Always, Never, Same;
        /// Result: a role or a safety check has refused a request
        RefusedRequest: "admin-request", 6, Never, Never, Same;
        /// Roll back a completed upgrade
        RevertUpgrade: "update-upgrade", 5, Always, Never, Same;
    }

    /// Operations that run outside the catalog, once it has accepted their audit event. Their verbs are unique.
    OUTSIDE_CATALOG {
        /// Apply a plan; each step has its own rules
        ApplyPlan: "apply-plan", 1, Never, Never, Same;
        /// Suspend instances by filter
        Suspend: "suspend", 1, Never, Never, Same;
        /// Resume instances by filter
        Resume: "resume", 1, Never, Never, Same;
        /// Terminate instances by filter
        Terminate: "terminate", 1, Never, Never, Same;
        /// Rewind instances by filter
        Rewind: "rewind", 1, Never, Never, Same;
        /// Restart instances by filter, which replaces their histories
        Restart: "restart", 1, Never, Since(6), Exempt;
        /// Purge instances by filter
        Purge: "purge", 1, Never, Always, Exempt;
        /// Result: the purge is complete
        Purged: "purged", 1, Never, Never, Same;
        /// Result: the purge has failed
        PurgeFailed: "purge-broke-off", 1, Never, Never, Same;
        /// Unlock an entity
        UnlockEntity: "unlock-entity", 1, Never, Never, Same;
        /// Freeze a task hub
        FreezeHub: "freeze-hub", 1, Never, Never, Same;
        /// Thaw a task hub
        ThawHub: "thaw-hub", 1, Never, Never, Same;
        /// Export a task hub
        ExportHub: "export-hub", 1, Never, Never, Same;
        /// Restore an instance or entity
        RestoreInstance: "restore-instance", 1, Never, Never, Same;
        /// Overwrite an entity with its backup
        ReplaceEntity: "replace-entity", 1, Never, Since(6), Exempt;
        /// Replay archived commands
        ReplayBackup: "replay-backup", 1, Never, Never, Same;
        /// Delete archives that a task hub no longer writes
        ExpireBackup: "expire-backup", 1, Never, Since(6), Exempt;
        /// Turn off the encryption of backups, as part of enabling one
        EndBackupEncryption: "end-backup-encryption", 1, Never, Never, Same;
        /// Restore a cluster; each hub and setting has its own rules
        RestoreCluster: "restore-cluster", 1, Never, Never, Same;
        /// Recover partitions from quorum loss
        RecoverPartitions: "recover-partitions", 1, Never, Always, Exempt;
        /// Recover a stopped cluster, which needs only its data directories
        RecoverCluster: "recover-cluster", 1, Never, Never, Same;
        /// Abandon a task hub during that recovery
        AbandonHub: "abandon-hub", 1, Never, Never, Same;
        /// Resend parked messages
        ResendParked: "resend-parked", 1, Never, Never, Same;
        /// Drop parked messages
        DropParked: "drop-parked", 1, Never, Since(6), Exempt;
        /// Confirm a node's clock
        ConfirmClock: "confirm-clock", 1, Never, Never, Same;
        /// Resend a queued write
        SendQueued: "send-queued", 1, Never, Never, Same;
        /// Result: the write was resent
        QueuedSent: "queued-sent", 1, Never, Never, Same;
        /// Drop a queued write
        DropQueued: "drop-queued", 1, Never, Since(6), Exempt;
        /// Result: the write was dropped
        QueuedDropped: "queued-dropped", 1, Never, Never, Same;
        /// Remove a node that may hold queued writes
        ForceRemoveNode: "force-remove-node", 1, Never, Since(6), Same;
        /// Switch a link over
        SwitchOverLink: "switch-over-link", 1, Never, Never, Same;
        /// Fail a link over
        FailOverLink: "fail-over-link", 1, Never, Always, Exempt;
        /// Delete a link and the standby's copy
        DeleteLink: "delete-link", 1, Since(6), Since(6), Exempt;
        /// Delete a link even without its store
        ForceDeleteLink: "force-delete-link", 1, Never, Always, Exempt;
        /// Force a lease move
        ForceLease: "force-lease", 1, Never, Always, Exempt;
        /// Give every site a hub's work, as part of a lease policy
        LetEverySiteWork: "let-every-site-work", 1, Never, Always, Exempt;
        /// Move a partition's leader
        MoveLeader: "move-leader", 1, Never, Never, Same;
        /// Result: the leader has moved
        LeaderMoved: "leader-moved", 1, Never, Never, Same;
        /// Result: the leader has not moved
        LeaderStayed: "leader-stayed", 1, Never, Never, Same;
        /// Restart a replica
        RestartReplica: "restart-replica", 1, Never, Never, Same;
        /// Restart a service instance
        RestartService: "restart-service", 1, Never, Never, Same;
        /// Hold the cluster version
        HoldUpgrade: "hold-upgrade", 1, Never, Never, Same;
        /// Let the cluster version rise
        FinalizeUpgrade: "finalize-upgrade", 1, Never, Never, Same;
    }
}
