//! Seeded bugs, which the simulator enables one at a time to test its checkers.
//!
//! Without the `mutants` feature every check is the constant `false` and the faulty branch is
//! compiled out.

/// An external event that waited during continue-as-new is lost.
pub const EVENT_DROPPED_ON_CONTINUE_AS_NEW: &str = "event-dropped-on-continue-as-new";
/// A resize keeps what was removed after its first pass.
pub const RESIZE_MISSES_REMOVALS: &str = "resize-misses-removals";
/// A transfer copies the messages that their receiver has applied but not acknowledged.
pub const TRANSFER_REPEATS_MESSAGES: &str = "transfer-repeats-messages";
/// A timer fires before it is due.
pub const TIMER_COMPARE: &str = "timer-compare";
/// A timer armed under an earlier leader fires twice.
pub const DUPLICATE_TIMER_AFTER_FAILOVER: &str = "duplicate-timer-after-failover";
/// A turn dispatched by a former owner is accepted.
pub const TOKEN_WITHOUT_EPOCH: &str = "token-without-epoch";
/// A turn dispatched under an older lease is accepted.
pub const TURN_OF_AN_OLDER_LEASE: &str = "turn-of-an-older-lease";
/// An activity's result is recorded although the task is closed.
pub const ACTIVITY_RESULT_RECORDED_TWICE: &str = "activity-result-recorded-twice";
/// A resent message is applied twice.
pub const DEDUP_CURSOR_NOT_STORED: &str = "dedup-cursor-not-stored";
/// A message is deleted from the outbox before its receiver acknowledges it.
pub const OUTBOX_DELETED_BEFORE_ACKNOWLEDGEMENT: &str = "outbox-deleted-before-acknowledgement";
/// A retried client request is executed twice.
pub const REQUEST_ID_IGNORED: &str = "request-id-ignored";
/// A retried start is refused because of the instance that it created.
pub const START_NOT_KNOWN_AGAIN: &str = "start-not-known-again";
/// Acknowledging some feed events acknowledges all of them.
pub const FEED_ACKNOWLEDGED_WHOLLY: &str = "feed-acknowledged-wholly";
/// An undeliverable event is dropped instead of dead-lettered.
pub const LETTER_FORGOTTEN: &str = "letter-forgotten";
/// A rewound instance waits for tasks that were open when it failed and were abandoned then.
pub const REWIND_KEEPS_OPEN_TASKS: &str = "rewind-keeps-open-tasks";
/// A reset loses the external events that arrived after its point.
pub const RESET_DROPS_EVENTS: &str = "reset-drops-events";
/// A restarted instance has lost its input.
pub const RESTART_WITHOUT_INPUT: &str = "restart-without-input";
/// A recursive termination does not reach the children's children.
pub const RECURSION_STOPS_AT_CHILDREN: &str = "recursion-stops-at-children";
/// A purge by age counts from when an instance was created, not from its last end.
pub const AGE_FROM_THE_START: &str = "age-from-the-start";

/// Continue-as-new loses track of the execution's children.
pub const EARLIER_CHILDREN_FORGOTTEN: &str = "earlier-children-forgotten";

/// A held turn removes its events from the inbox.
pub const HELD_TURN_CONSUMES_EVENTS: &str = "held-turn-consumes-events";

/// A second result for the same entity batch is applied.
pub const BATCH_APPLIED_TWICE: &str = "batch-applied-twice";
/// Unprocessed operations of a batch are queued behind later ones.
pub const MAILBOX_REORDERED: &str = "mailbox-reordered";
/// An entity's reply reaches an execution that did not make the call.
pub const REPLY_TO_OLD_EXECUTION: &str = "reply-to-old-execution";
/// A lock is lost on a leader change.
pub const LOCK_LOST_ON_LEADER_CHANGE: &str = "lock-lost-on-leader-change";
/// An orchestration ends and its locks stay.
pub const LOCK_KEPT_AFTER_THE_END: &str = "lock-kept-after-the-end";

/// A transaction commits although its process has lost the active role.
pub const STALE_PROCESS_COMMITS: &str = "stale-process-commits";
/// The writes before a transaction's failed check are kept.
pub const CONFLICT_KEEPS_EARLIER_WRITES: &str = "conflict-keeps-earlier-writes";
/// A dequeue removes the head even if the consumer read another item.
pub const QUEUE_HEAD_UNCHECKED: &str = "queue-head-unchecked";

/// A schedule fires early if a clock runs ahead.
pub const SCHEDULE_FIRED_EARLY: &str = "schedule-fired-early";
/// A tick fires twice.
pub const TICK_FIRED_AGAIN: &str = "tick-fired-again";
/// A large payload is deleted when one of several references is dropped.
pub const PAYLOAD_DROPPED_WHILE_REFERENCED: &str = "payload-dropped-while-referenced";
/// An unreferenced large payload is never deleted.
pub const PAYLOAD_KEPT_AFTER_THE_LAST_REFERENCE: &str = "payload-kept-after-the-last-reference";
/// An entry may reference a missing or incomplete large payload.
pub const PAYLOAD_NAMED_BEFORE_ITS_PARTS: &str = "payload-named-before-its-parts";
/// A replica reuses the id of the one that it replaces.
pub const REPLICA_NUMBER_GIVEN_AGAIN: &str = "replica-number-given-again";
/// Replicas are placed as if all nodes were in one fault domain.
pub const DOMAINS_IGNORED: &str = "domains-ignored";
/// The catalog's voter count follows the node count and ignores the topology.
pub const SEEDS_COUNTED_BY_NODES: &str = "seeds-counted-by-nodes";
/// A move planned before a policy change places a replica on a forbidden node.
pub const PLACED_WHERE_IT_IS_BARRED: &str = "placed-where-it-is-barred";
/// A stale health report replaces a newer one.
pub const OVERTAKEN_REPORT_COUNTS: &str = "overtaken-report-counts";
/// A replica is removed from a draining node without a replacement.
pub const DRAINED_WITHOUT_ANOTHER: &str = "drained-without-another";
/// Nodes are replaced although half of them are unresponsive.
pub const HALF_REPLACED: &str = "half-replaced";
/// A replica is placed on an unresponsive node.
pub const SILENT_CHOSEN: &str = "silent-chosen";
/// A lease move reuses the epoch of the move that it supersedes.
pub const LEASE_EPOCH_GIVEN_AGAIN: &str = "lease-epoch-given-again";
/// The grant of an earlier move completes the current one.
pub const LEASE_GRANTED_BY_AN_OLDER_MOVE: &str = "lease-granted-by-an-older-move";
/// A partition accepts an older lease epoch.
pub const LEASE_EPOCH_FALLS: &str = "lease-epoch-falls";
/// A partition accepts a different owner for its current epoch.
pub const LEASE_OF_TWO_OWNERS: &str = "lease-of-two-owners";
/// A partition accepts a different app for its current epoch.
pub const LEASE_OF_TWO_APPS: &str = "lease-of-two-apps";
/// A lease event is appended to the feed twice.
pub const LEASE_EVENT_REPEATED: &str = "lease-told-again";
/// Another program acquires a singleton before it has expired.
pub const SINGLETON_TAKEN_EARLY: &str = "singleton-taken-early";
/// An audit event's hash omits its predecessor.
pub const AUDIT_EVENT_NOT_CHAINED: &str = "deed-without-the-one-before";
/// A retried catalog change is executed twice.
pub const CHANGE_DONE_AGAIN: &str = "change-done-again";
/// A node ignores clock drift relative to the seed nodes.
pub const NODE_LEASE_WITHOUT_MARGIN: &str = "node-lease-without-margin";
/// A node counts its lease from the reply instead of the request.
pub const NODE_LEASE_FROM_THE_ANSWER: &str = "node-lease-from-the-answer";
/// A node accepts a lease while it runs an ended lineage.
pub const NODE_LEASE_BEFORE_ITS_NEWS: &str = "node-lease-before-its-news";
/// A restarted seed node assumes that it has no outstanding grants.
pub const SEED_FORGETS_WHAT_IT_GRANTED: &str = "seed-forgets-what-it-granted";
/// A recovery takes one survivor of three as proof that nothing is lost.
pub const MINORITY_PROVES_NO_LOSS: &str = "minority-proves-no-loss";
/// A recovery continues from the first survivor instead of the most advanced.
pub const FIRST_SURVIVOR_CHOSEN: &str = "first-survivor-chosen";
/// A recovery drops the entries after the survivor's commit index.
pub const UNCOMMITTED_TAIL_DROPPED: &str = "uncommitted-tail-dropped";
/// A recovered partition waits for messages that their sender has deleted.
pub const LOST_MESSAGES_AWAITED: &str = "lost-messages-awaited";
/// A fence counts as proven once the current seed nodes confirm it.
pub const PAST_SEED_SETS_IGNORED: &str = "past-seed-sets-ignored";
/// A node learns of fences only from grants.
pub const CATALOG_FENCES_IGNORED: &str = "catalog-fences-ignored";
/// A node reports a new seed set while it holds a lease from the previous one.
pub const SEED_SET_REPORTED_EARLY: &str = "seed-set-reported-early";
/// A scan skips a range that was empty although a row was written there since.
pub const GAP_HIDES_A_NEW_ROW: &str = "gap-hides-a-new-row";
/// A row that a checkpoint has taken is removed without a tombstone.
pub const CHECKPOINTED_ROW_NOT_REMOVED: &str = "checkpointed-row-not-removed";

/// Every seeded bug of this crate.
pub const ALL: &[&str] = &[
    EVENT_DROPPED_ON_CONTINUE_AS_NEW,
    TIMER_COMPARE,
    DUPLICATE_TIMER_AFTER_FAILOVER,
    TOKEN_WITHOUT_EPOCH,
    TURN_OF_AN_OLDER_LEASE,
    ACTIVITY_RESULT_RECORDED_TWICE,
    DEDUP_CURSOR_NOT_STORED,
    OUTBOX_DELETED_BEFORE_ACKNOWLEDGEMENT,
    REQUEST_ID_IGNORED,
    START_NOT_KNOWN_AGAIN,
    FEED_ACKNOWLEDGED_WHOLLY,
    LETTER_FORGOTTEN,
    REWIND_KEEPS_OPEN_TASKS,
    RESET_DROPS_EVENTS,
    RESTART_WITHOUT_INPUT,
    RECURSION_STOPS_AT_CHILDREN,
    AGE_FROM_THE_START,
    EARLIER_CHILDREN_FORGOTTEN,
    HELD_TURN_CONSUMES_EVENTS,
    BATCH_APPLIED_TWICE,
    MAILBOX_REORDERED,
    REPLY_TO_OLD_EXECUTION,
    LOCK_LOST_ON_LEADER_CHANGE,
    LOCK_KEPT_AFTER_THE_END,
    SCHEDULE_FIRED_EARLY,
    TICK_FIRED_AGAIN,
    PAYLOAD_DROPPED_WHILE_REFERENCED,
    PAYLOAD_KEPT_AFTER_THE_LAST_REFERENCE,
    PAYLOAD_NAMED_BEFORE_ITS_PARTS,
    REPLICA_NUMBER_GIVEN_AGAIN,
    DOMAINS_IGNORED,
    SEEDS_COUNTED_BY_NODES,
    OVERTAKEN_REPORT_COUNTS,
    PLACED_WHERE_IT_IS_BARRED,
    DRAINED_WITHOUT_ANOTHER,
    HALF_REPLACED,
    SILENT_CHOSEN,
    LEASE_EPOCH_GIVEN_AGAIN,
    LEASE_GRANTED_BY_AN_OLDER_MOVE,
    LEASE_EPOCH_FALLS,
    LEASE_OF_TWO_OWNERS,
    LEASE_OF_TWO_APPS,
    LEASE_EVENT_REPEATED,
    SINGLETON_TAKEN_EARLY,
    STALE_PROCESS_COMMITS,
    CONFLICT_KEEPS_EARLIER_WRITES,
    QUEUE_HEAD_UNCHECKED,
    AUDIT_EVENT_NOT_CHAINED,
    CHANGE_DONE_AGAIN,
    NODE_LEASE_WITHOUT_MARGIN,
    NODE_LEASE_FROM_THE_ANSWER,
    NODE_LEASE_BEFORE_ITS_NEWS,
    SEED_FORGETS_WHAT_IT_GRANTED,
    MINORITY_PROVES_NO_LOSS,
    FIRST_SURVIVOR_CHOSEN,
    UNCOMMITTED_TAIL_DROPPED,
    LOST_MESSAGES_AWAITED,
    PAST_SEED_SETS_IGNORED,
    CATALOG_FENCES_IGNORED,
    SEED_SET_REPORTED_EARLY,
    GAP_HIDES_A_NEW_ROW,
    CHECKPOINTED_ROW_NOT_REMOVED,
    RESIZE_MISSES_REMOVALS,
    TRANSFER_REPEATS_MESSAGES,
];

#[cfg(debug_assertions)]
thread_local! {
    static ACTIVE: std::cell::Cell<Option<&'static str>> = const { std::cell::Cell::new(None) };
}

/// Switches one bug on for this thread, or all off. An unknown name is an error naming it.
#[cfg(debug_assertions)]
pub fn activate(name: Option<&str>) -> Result<(), String> {
    let found = match name {
        None => None,
        Some(name) => {
            Some(*ALL.iter().find(|known| **known == name).ok_or_else(|| format!("no mutant {name:?}"))?)
        }
    };
    ACTIVE.with(|active| active.set(found));
    Ok(())
}

/// Whether this bug is switched on, on this thread.
#[cfg(debug_assertions)]
pub fn active(name: &str) -> bool {
    ACTIVE.with(|active| active.get() == Some(name))
}

/// Always false in a release build.
#[cfg(not(debug_assertions))]
#[inline(always)]
pub const fn active(_name: &str) -> bool {
    false
}
