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

use std::sync::Arc;

use peers::gateway::Gateway;
use runtime::config::Config;
use runtime::tasks::Supervisor;

pub(crate) use self::delivery::spawn;
use crate::Platform;
use crate::catalog::CatalogClient;
use crate::catalog::layout::LayoutReader;
use crate::cluster::outages::OutageDetector;
use crate::hub::registry::HubRegistry;
use crate::time::TrustedTime;

/// The tasks that post events.
#[derive(Debug)]
pub(crate) struct Webhooks {
    pub(crate) config: Arc<Config>,
    pub(crate) platform: Platform,
    pub(crate) tasks: Supervisor,
    pub(crate) gateway: Arc<Gateway>,
    pub(crate) time: Arc<TrustedTime>,
    pub(crate) catalog: Arc<CatalogClient>,
    pub(crate) layouts: Arc<LayoutReader>,
    pub(crate) hub_registry: Arc<HubRegistry>,
    pub(crate) outage_detector: Arc<OutageDetector>,
}
