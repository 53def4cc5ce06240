//! Delivers lifecycle events to webhooks, at least once and in order per instance.
//!
//! Partitions keep a feed (`engine::partition::feed`) if their hub has a subscription. For each partition and
//! subscription, a [`sender`] reads committed events, posts them and acknowledges them in the log. After a
//! restart or leader change it resumes there, so the last few events may repeat with the same id.
//!
//! `delivery` runs the senders, [`lease`] adds app lease events to the feed, and `webhook` builds the
//! requests. `outages` posts node and quorum events, which bypass the feeds.

mod apps;
mod delivery;
pub mod lease;
mod outages;
mod receiver;
pub mod sender;

pub use delivery::spawn;
