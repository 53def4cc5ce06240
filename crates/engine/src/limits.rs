//! Limits of the state machines, each with its unit and reason.
//!
//! All replicas must agree on them, so a change needs a new format version. Operator settings are
//! in `runtime::config`.

/// Characters (Unicode scalar values) in the id of an instance that a client starts: the SDKs' own bound.
pub const INSTANCE_ID_CHARS_MAX: usize = 100;
/// Bytes in such an id: 100 characters of 4 bytes.
pub const INSTANCE_ID_BYTES_MAX: usize = 400;
/// Bytes in any other id. SDKs append a task number for each level of sub-orchestrations, append a time to a
/// schedule's id, and prepend an entity's name to its key. Request ids, which they derive from this in turn, must
/// still fit [`NAME_BYTES_MAX`].
pub const DERIVED_ID_BYTES_MAX: usize = 1_000;
/// The first cluster version with [`DERIVED_ID_BYTES_MAX`].
pub const DERIVED_IDS_SINCE: u32 = 5;
/// Bytes in an orchestration, activity or event name, and in a version.
pub const NAME_BYTES_MAX: usize = 1_024;
/// Bytes in one input, result, event payload or entity state. Matches the default limit of the published SDKs' external
/// payload storage.
pub const VALUE_BYTES_MAX: usize = 10 << 20;
/// Bytes in a custom status or a reason: they are shown with every instance, and never stored out
/// of line.
pub const NOTE_BYTES_MAX: usize = 1 << 20;
/// Larger values are stored out of line, deduplicated by content, and replaced by a short reference. This equals eight
/// history or inbox chunks, which are rewritten as they grow.
pub const PAYLOAD_BYTES_MIN: usize = 64 << 10;
/// Bytes of an out-of-line value per log entry. Other commands of the partition wait behind it.
pub const PAYLOAD_PART_BYTES_MAX: usize = 512 << 10;
/// How long an upload's first attempt keeps a payload without references. The first reference ends that, but not the
/// longer retention of a repeated upload.
pub const PAYLOAD_RETENTION: std::time::Duration = std::time::Duration::from_secs(30);
/// Bytes in one turn result, including all actions.
pub const TURN_BYTES_MAX: usize = 16 << 20;
/// Bytes in one log entry; storage splits it into frames and commits it whole.
pub const ENTRY_BYTES_MAX: usize = 32 << 20;
/// Default size limit of a work item: the largest message that the published workers accept.
pub const WORK_ITEM_BYTES_MAX: usize = 4 << 20;
/// Bytes of history that one entry may read, to rewind it or to find which actions sent with a failure already ran.
pub const REWIND_BYTES_MAX: u64 = 16 << 20;
/// Bytes of the events of descendants that one reset carries in its entry.
pub const REDELIVERY_BYTES_MAX: usize = 8 << 20;
/// Descendants whose events one reset reads, with one query each.
pub const RESET_DESCENDANTS_MAX: usize = 10_000;
/// Levels of those descendants. Each nests a message, and decoding stops at 100.
pub const RESET_DEPTH_MAX: usize = 32;
/// Actions in one turn: a fan-out of 100,000 and room to spare.
pub const TURN_ACTIONS_MAX: usize = 120_000;
/// The limit on a turn's actions that applies to entries of `cluster_version`.
pub(crate) const fn turn_actions_max(cluster_version: u32) -> usize {
    if cluster_version >= 5 { TURN_ACTIONS_MAX } else { 20_000 }
}
/// Actions in one entity batch.
pub const BATCH_ACTIONS_MAX: usize = 20_000;
/// Events waiting in one instance's inbox; beyond it `raise_event` is refused.
pub const INBOX_EVENTS_MAX: u32 = 100_000;
/// Operations and lock requests waiting for one entity; beyond it a client's signal is refused and
/// an orchestration's call fails.
pub const MAILBOX_LENGTH_MAX: u32 = 100_000;
/// Operations in one entity batch: enough to amortise a commit, few enough to keep a retry cheap.
pub const BATCH_OPERATIONS_MAX: usize = 100;
/// Bytes of operations in one entity batch. A larger operation forms its own batch.
pub const BATCH_BYTES_MAX: usize = 1 << 20;
/// Entities that one critical section locks.
pub const LOCK_SET_MAX: usize = 100;
/// Schedules per partition, which bounds the search for the first page of due ones.
pub const SCHEDULES_MAX: u64 = 10_000;
/// Tags on one instance.
pub const TAGS_MAX: usize = 64;
/// Bytes of tags that the children of one turn inherit, all of which its entry writes.
pub const INHERITED_TAG_BYTES_MAX: usize = 64 << 20;
/// Depth of nested failure details that is kept.
pub const FAILURE_DEPTH_MAX: usize = 32;
/// Bytes a history or inbox chunk grows to before the next one is begun: small enough that
/// rewriting the last chunk each turn is cheap, large enough that a long history has few.
pub const CHUNK_BYTES: usize = 8 << 10;
/// Rows that one bounded command (due timers, sweeps, purges, dispatch after a leader change) touches before it
/// requests a follow-up.
pub const CASCADE_ROWS_MAX: usize = 256;
/// How long a client request's id is remembered, in seconds; beyond it the outcome is unknown.
pub const REQUEST_WINDOW_SECONDS: u64 = 600;
/// How long a gateway-assigned request id is remembered: several times the gateway's retry period.
pub const CALL_WINDOW_SECONDS: u64 = 60;

// A turn result and its envelope must fit an entry, or an accepted turn could not be logged.
const _: () = assert!(TURN_BYTES_MAX * 2 <= ENTRY_BYTES_MAX);
const _: () = assert!(VALUE_BYTES_MAX < TURN_BYTES_MAX);
const _: () = assert!(PAYLOAD_BYTES_MIN < PAYLOAD_PART_BYTES_MAX);
const _: () = assert!(CALL_WINDOW_SECONDS < REQUEST_WINDOW_SECONDS);
// A batch goes to the worker together with the entity's state.
const _: () = assert!(BATCH_BYTES_MAX < WORK_ITEM_BYTES_MAX);
