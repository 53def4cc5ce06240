//! Who gets which work item: the meeting place of partitions that have work and workers that have
//! free slots, one for each task hub.
//!
//! - `offer`: what is offered, and how it ends
//! - `filter`, `lanes`: which worker takes what; the queues
//! - `matcher`: the state machine over both
//! - `shell`: the door: [`Dispatch`] · `delivery`: [`Grant`], [`WorkerStream`]
//! - `other_apps`: workers of other apps than the owner's
//! - `token`: what a worker sends back
//! - `work_item`: the bytes a worker gets
//!
//! All of it may be lost at any time: partitions offer again (`docs/internals/dispatch.md`).

mod filter;
mod lanes;
mod matcher;
mod offer;
mod options;
mod other_apps;
mod owner;
mod shell;
mod token;
mod work_item;

pub use filter::{Filter, Names, Trusted, Whose};
pub use matcher::{
    AbandonedItem, HandOutId, ItemStatus, Load, NAME_UNSAID, Needed, NeededKind, Stage, WorkerCoverage,
};
pub use offer::{Ended, Kind, Offer, PerKind, Queue, Work};
pub use options::Options;
pub use other_apps::{OtherAppWorkers, WorkerAdmission};
pub use owner::Owner;
pub use shell::{BACKLOG_BYTES_MAX, Claims, Dispatch, Grant, Measure, Reading, Slots, Worker, WorkerStream};
pub use token::{Invalid, Task, Token, TokenKey};
pub use work_item::{Counts, CountsView, Item, Past};
