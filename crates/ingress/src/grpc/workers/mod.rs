//! Workers' calls: their stream of work items, and their answers.
//!
//! - `stream`: the stream, its pings and its end · `other_apps`: who is not let in · `batched`: answers in lists
//! - `answers`: completions and items given back · `wire`: how they are read · `message_limit`: which are not
//! - `token_recovery`: what becomes of the work whose answer is not read · `invalid_utf8`: failures that are no UTF-8
//! - `tokenless`: what the SDKs need that know of no tokens, Java's and Go's
//! - `unregistered`: answers of workers that have not registered what they were handed
//! - `batch`: completions of entity batches · `older_form`: batches for workers that want trace contexts
//! - `dotnet`: what the .NET SDK's orchestrations say of entities, and read of it
//! - `parts`: answers that arrive in parts · `turn`: what an answer may ask for
//!
//! Not here: who gets what (`dispatch`), and whether an answer counts (the partition).

pub(super) mod answers;
pub(super) mod batch;
pub(super) mod batched;
pub(super) mod dotnet;
pub(super) mod invalid_utf8;
pub(super) mod message_limit;
mod older_form;
mod other_apps;
pub(super) mod parts;
pub(super) mod stream;
pub(super) mod token_recovery;
mod tokenless;
mod turn;
mod unregistered;
mod wire;

pub(super) use tokenless::go::Latest;
pub(super) use wire::FromWorker;
