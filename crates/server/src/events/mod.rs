//! Lifecycle events on their way out: webhooks, at least once, in order per instance.
//!
//! A hub's partitions keep a feed (`engine::partition::feed`) where the settings name a subscription
//! for it. For each partition and subscription a [`sender`] reads committed events, has them posted
//! and acknowledges them in the log; after a restart or under a new leader it goes on from there, so
//! that nothing is left out and the last few may come twice, with the same id. [`envelope`] is what
//! is sent, [`signature`] shows whom it is from, [`post`] sends, [`delivery`] keeps it going.
//! [`lease`] takes in what becomes of the hub's lease. Whoever is asked before a hub goes back to its site is
//! asked by [`post`] too.
//!
//! Not here: which subscriptions there are (`config`), and the feed as a page (`ingress::http`).

mod delivery;
pub mod envelope;
pub mod lease;
pub(crate) mod post;
pub mod sender;
pub mod signature;

pub use delivery::run;
