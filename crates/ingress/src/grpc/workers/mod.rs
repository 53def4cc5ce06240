//! Worker calls: the work item stream and completions.
//!
//! - `stream`, `batched`: the published and the batched stream. `other_apps`: admission.
//! - `retention`: running work after its stream has ended.
//! - `result_batches`: the responses of one batched message, grouped by partition.
//! - `answers`, `batch`: completions. `wire`: decoding. `parts`: chunked responses. `tally`: counts.
//! - `turn`, `message_limit`, `undeliverable`: validation and limits.
//! - `token_recovery`, `invalid_utf8`: responses that cannot be decoded.
//! - `unregistered`: tasks that a worker has not registered. `replay_check`: signs of incompatible code.
//! - `code_check`: replays histories on a candidate worker, without a node.
//! - `tokenless` (Java, Go), `dapr`, `dotnet`, `older_form`, `rewrite`: SDK compatibility.
//!
//! `dispatch` assigns the work, and the partition decides whether a response is still current.

pub(super) mod answers;
pub(super) mod batch;
pub(super) mod batched;
pub mod code_check;
pub(super) mod dapr;
pub(super) mod dotnet;
pub(super) mod invalid_utf8;
mod item_size;
pub(super) mod message_limit;
mod older_form;
mod other_apps;
pub(super) mod parts;
mod replay_check;
mod result_batches;
pub(super) mod retention;
mod rewrite;
pub(super) mod standby;
pub(super) mod stream;
mod tally;
pub(super) mod token_recovery;
mod tokenless;
mod turn;
mod undeliverable;
mod unregistered;
mod wire;

pub(super) use tokenless::go::Latest;
pub(super) use wire::FromWorker;
