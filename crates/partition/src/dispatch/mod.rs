//! Dispatches work items from partitions to workers with free slots. There is one dispatcher per task hub.
//!
//! - `offer`: offers and their outcomes. `activity_status`: what is reported of an open activity.
//! - `filter`, `lanes`, `lane_queue`, `fair_queue`: worker filters and queues. `tenancy`: the tags that order them.
//! - `quota`: divides cluster-wide limits among nodes. `size`: work item size limits.
//! - `matcher`: the matching state machine. `slot_table`, `work_index`: its look-ups by id and by name.
//! - `shell`: the public API, [`Dispatch`]. `shell::delivery`: [`Grant`] and [`WorkerStream`].
//! - `other_apps`: workers of non-owner apps. `presence`: when workers came and went.
//! - `token`: completion tokens. `work_item`: encoding.
//!
//! All of this state may be lost at any time, because partitions offer their work again
//! (`docs/internals/dispatch.md`).

mod activity_status;
mod fair_queue;
mod filter;
mod lane_queue;
mod lanes;
mod matcher;
mod offer;
mod options;
mod other_apps;
mod owner;
mod presence;
mod quota;
mod shell;
mod size;
mod slot_table;
mod spans;
mod standby;
mod tenancy;
mod token;
mod work_index;
mod work_item;

pub(crate) use activity_status::Selector;
pub use activity_status::{ActivityStatus, ActivityWorker};
pub use filter::{Filter, Names, Trusted, WorkerFilter};
pub use matcher::{
    AbandonedItem, BackupBatch, BackupWait, DeliveryId, ItemStatus, Load, NAME_OMITTED, Needed, NeededKind,
    Stage, TenantBacklog, UNCONFIRMED_MAX, WorkCounts, WorkerCoverage,
};
pub use offer::{Ended, Kind, Offer, PerKind, Queue, Work};
pub use options::Options;
pub use other_apps::{OtherAppWorkers, WorkerAdmission};
pub use owner::Owner;
pub use presence::{Presence, PresenceGuard, WorkerPresence};
pub use quota::Coordinator;
pub use shell::{BACKLOG_BYTES_MAX, Claims, Dispatch, Grant, Measure, Reading, Slots, Worker, WorkerStream};
pub use size::{HEADROOM_BYTES, ITEM_BYTES_MAX, ITEM_BYTES_MIN, SizeCheck, parse_item_bytes};
pub use spans::{CommandSpan, HubTracer};
pub use standby::StandbyGaps;
pub(crate) use tenancy::OrderingTags;
pub use tenancy::Tenancy;
pub use token::{Invalid, Task, Token, TokenKey};
pub use work_item::{Counts, CountsView, Item, Past, expanded};
