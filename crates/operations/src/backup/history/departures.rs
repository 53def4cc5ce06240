//! The catalog leader's task that records the departures which release 0.1.0 did not. The hub may have left this
//! cluster since.

use std::sync::Arc;

use archive::history::{Departure, Histories, History};
use futures_util::future::{BoxFuture, join_all};
use node::jobs::{Job, JobError, JobSpec, Next};
use procedures::OperationError;
use runtime::tasks::Supervisor;

use super::ownership::refuses_records;
use super::survey::{last_upload, owner_activity};
use super::watcher::CHECK_INTERVALS;
use crate::backup::{BackupService, ObjectStores, is_in_use};

pub(super) fn spawn(service: &Arc<BackupService>, tasks: &Supervisor) {
    let spec = JobSpec::on_leader("backup departures").when(is_in_use);
    spec.spawn(&service.node, tasks, service, |service| DepartureCheck { service, checked: Vec::new() });
}

struct DepartureCheck {
    service: Arc<BackupService>,
    checked: Vec<Departure>,
}

impl Job for DepartureCheck {
    fn round(&mut self) -> BoxFuture<'_, Result<Next, JobError>> {
        Box::pin(async move {
            let (stores, mut next) = (&self.service.stores, Next::Done);
            let mut departures = stores.audited_locations().await?.departures();
            departures.retain(|it| !self.checked.contains(it));
            let checks: Vec<_> = departures.iter().map(|it| Box::pin(stores.record_released(it))).collect();
            for (outcome, departure) in join_all(checks).await.into_iter().zip(departures) {
                if let Err(why) = outcome {
                    // The store may be gone permanently, which must not keep the cluster unhealthy.
                    tracing::debug!(hub = departure.hub, %why, "the record of a departure is postponed");
                    next = Next::Pause(stores.node.config().backup.interval * CHECK_INTERVALS);
                } else {
                    self.checked.push(departure);
                }
            }
            Ok(next)
        })
    }
}

impl ObjectStores {
    async fn record_released(&self, departure: &Departure) -> Result<(), OperationError> {
        let histories = self.histories(&departure.url, &departure.hub).await?;
        let cluster = self.node.catalog().backups().await?.cluster;
        let Some(history) = departure.unrecorded(&histories, &cluster) else { return Ok(()) };
        let uploaded = last_upload(history, &owner_activity(&histories, history).await?);
        let Some(record) = departure.record(history, &cluster, uploaded) else { return Ok(()) };
        let mut history = history.clone();
        history.push(record);
        match history.save(&self.bucket(&departure.url)?).await? {
            true => Ok(()),
            false => Err(refuses_records(&departure.hub)),
        }
    }

    /// Whether the owner of a history has uploaded since this cluster's hub left `url` without a record. Release 0.1.0
    /// let a copy of a data directory separate itself from the original in that way.
    pub(super) async fn is_continued(
        &self,
        url: &str,
        histories: &Histories,
        history: &History,
    ) -> Result<bool, OperationError> {
        if !history.head().is_derived {
            return Ok(false);
        }
        let mut departures = self.audited_locations().await?.departures().into_iter();
        let Some(departure) = departures.find(|it| it.hub == history.hub && it.url == url) else {
            return Ok(false);
        };
        Ok(departure.is_followed_by(last_upload(history, &owner_activity(histories, history).await?)))
    }
}
