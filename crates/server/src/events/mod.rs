//! Lifecycle events on their way out: webhooks, at least once, in order per instance.
//!
//! A hub's partitions keep a feed (`engine::partition::feed`) where the settings name a subscription
//! for it. For each partition and subscription a [`sender`] reads committed events, has them posted
//! and acknowledges them in the log; after a restart or under a new leader it goes on from there, so
//! that nothing is left out and the last few may come twice, with the same id.
//! `delivery` runs the senders, [`lease`] adds app lease events to the feed, and `webhook` builds the requests.
//!
//! Not here: which subscriptions there are (`config`), and the feed as a page (`ingress::http`).

mod delivery;
pub mod lease;
pub mod sender;

pub use delivery::run;
