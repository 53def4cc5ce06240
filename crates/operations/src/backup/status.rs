//! Reports the status of a backup.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use api::{BackupVerification, HubBackupStatus, Warning};
use archive::chain::{self, Chain};
use engine::catalog::HubView;
use futures_util::future::{BoxFuture, join_all, try_join_all};
use node::Node;
use partition::maintenance::MaintenanceStatus;
use procedures::OperationError;
use runtime::observe::codes::{self, Code};

use super::flush::name_hub;
use super::history::Registers;
use super::report::{millis, verification};
use super::{ObjectStores, archiver};
use crate::admin::warnings::warning;

/// How long a status request waits for a partition's leader.
const STATUS_WAIT: Duration = Duration::from_secs(3);
/// Status matters most while the store is down, so it waits only briefly for it.
const STORE_WAIT: Duration = Duration::from_secs(2);

/// A hub's backup as its partition leaders report it. It needs no access to the store.
#[derive(Debug)]
pub(crate) struct HubBackup {
    /// The hub, with its backup configuration.
    pub view: HubView,
    /// By partition; `None` if no leader answered.
    pub partitions: Vec<Option<MaintenanceStatus>>,
    /// Age of the oldest acknowledged write that is not restorable. `None` if that is unknown, or nothing is restorable.
    pub rpo: Option<Duration>,
    /// The freeze reasons of all partitions.
    pub freezes: BTreeSet<String>,
    /// What an operator must fix, and its cause.
    pub problem: Option<(&'static Code, String)>,
}

/// The current RPO, freezes and problems of a hub.
pub(crate) fn status<'a>(node: &'a Node, name: &'a str) -> BoxFuture<'a, Result<HubBackup, OperationError>> {
    Box::pin(async move {
        let (view, hub) = node.hubs().current(name).await?;
        let requests = hub
            .partition_ids()
            .map(|partition| tokio::time::timeout(STATUS_WAIT, hub.maintenance(partition)));
        let partitions: Vec<_> =
            join_all(requests).await.into_iter().map(|status| status.ok()?.ok()).collect();
        let rpo_of = |status: &Option<MaintenanceStatus>| {
            let status = status.as_ref().filter(|it| {
                it.state.config.archive == view.backup.archive && it.state.progress.snapshot > 0
            })?;
            let now = node.time().time_of_day();
            match status.exposed_by_clock(now) {
                Some(since) => (!status.is_ahead_of(now)).then(|| now.since(since)),
                None => Some(Duration::ZERO),
            }
        };
        let rpo =
            partitions.iter().try_fold(Duration::ZERO, |worst, status| Some(worst.max(rpo_of(status)?)));
        let freezes = partitions.iter().flatten().flat_map(|status| status.state.freezes.clone()).collect();
        let problems = (0..).zip(&partitions).filter_map(|(partition, status): (u32, _)| match status {
            Some(status) => archiver::problem(
                name,
                status,
                &partitions,
                node.time().time_of_day(),
                node.config().backup.rpo_warning,
            ),
            None => Some((&codes::UNAVAILABLE, format!("partition {partition} has no leader"))),
        });
        let problem = problems.max_by_key(|(code, _)| code.weight == codes::Weight::Error);
        // An idle hub has nothing to upload, but that does not make its failing store restorable.
        let is_failing = partitions.iter().flatten().any(|it| !it.state.progress.error.is_empty());
        let rpo = rpo.filter(|rpo| !(is_failing && rpo.is_zero()));
        Ok(HubBackup { view, partitions, rpo, freezes, problem })
    })
}

/// Reports the hubs' backups, checked against their stores.
#[derive(Debug)]
pub struct StatusReporter {
    node: Arc<Node>,
    stores: Arc<ObjectStores>,
    registers: Registers,
    /// By archive id: the monotonic time until which a status request need not check the store again.
    confirmed: Mutex<BTreeMap<String, Duration>>,
}

impl StatusReporter {
    pub(super) fn new(stores: &Arc<ObjectStores>, registers: Registers) -> Self {
        Self {
            node: Arc::clone(&stores.node),
            stores: Arc::clone(stores),
            registers,
            confirmed: Mutex::default(),
        }
    }

    /// Reports a hub that cannot be read as a problem, so that it does not hide the others.
    pub fn report_status<'a>(&'a self, view: &'a HubView) -> BoxFuture<'a, HubBackupStatus> {
        Box::pin(async move {
            let (status, verification, key) = tokio::join!(biased; self.confirmed_status(&view.name), self.last_verification(view), self.stores.check_key(&view.backup.url));
            let (rpo, freezes, problem) = match status {
                Ok(status) => (status.rpo, Vec::from_iter(status.freezes), status.problem),
                Err(error) => (None, Vec::new(), Some((error.code(), error.to_string()))),
            };
            let problem = problem.filter(|(code, _)| key.is_ok() || **code != codes::BACKUP_LAGGING);
            let problem = problem.or_else(|| Some((&codes::BACKUP_KEY, key.clone().err()?)));
            let problem = match problem {
                None => None,
                Some((code, _)) if *code == codes::HUB_SUPERSEDED => Some(Warning {
                    next: code.next.replace("HUB", &view.name),
                    ..warning(code, self.registers.locate_owner(view).await)
                }),
                Some((code, detail)) => Some(warning(code, name_hub(&detail, &view.name))),
            };
            let config = Some(&view.backup).filter(|it| it.is_enabled());
            HubBackupStatus {
                hub: view.name.clone(),
                url: config.map(|it| it.url.clone()),
                archive: config.map(|it| it.archive.clone()),
                keep_days: config.map(|it| it.keep_days),
                rpo_ms: config.and(rpo).map(millis),
                freezes,
                problem,
                verification,
                encryption_key: key.unwrap_or_default(),
            }
        })
    }

    async fn last_verification(&self, view: &HubView) -> Option<BackupVerification> {
        let archive = self.stores.archive_of(view).ok()?;
        let last = tokio::time::timeout(STORE_WAIT, archive.verification()).await.ok()?.ok()?;
        Some(verification(last))
    }

    /// The [`status`], checked against the store. If that is too slow, the leaders' own last checks stand.
    async fn confirmed_status(&self, name: &str) -> Result<HubBackup, OperationError> {
        let (mut status, now) = (status(&self.node, name).await?, self.node.platform().clock.monotonic());
        let confirmed = || self.confirmed.lock().unwrap_or_else(PoisonError::into_inner);
        confirmed().retain(|_, until| now < *until);
        let archive = status.view.backup.archive.clone();
        if status.rpo.is_none() || confirmed().contains_key(&archive) {
            return Ok(status);
        }
        let checked = tokio::time::timeout(STORE_WAIT, Box::pin(self.check_chains(&status))).await;
        match checked {
            Ok(Ok(Chain::Unbroken)) | Err(_) => {
                confirmed().insert(archive, now + self.node.config().backup.interval);
            }
            Ok(Ok(Chain::Unknown)) if status.problem.is_some() => {}
            Ok(Ok(Chain::Unknown)) => status.rpo = None,
            Ok(Err(error)) => {
                let is_lost = error.code() == &codes::BACKUP_DAMAGED;
                status.rpo = status.rpo.filter(|rpo| !is_lost && !rpo.is_zero());
                status.problem.get_or_insert((error.code(), error.to_string()));
            }
        }
        Ok(status)
    }

    async fn check_chains(&self, status: &HubBackup) -> Result<Chain, OperationError> {
        let archive = self.stores.archive_of(&status.view)?;
        archive.bucket.open(&archive.id).await?;
        let checks: Vec<_> = (0..)
            .zip(status.partitions.iter().flatten())
            .map(|(partition, it)| chain::check(&archive, partition, &it.state.progress))
            .collect();
        Ok(if try_join_all(checks).await?.contains(&Chain::Unknown) {
            Chain::Unknown
        } else {
            Chain::Unbroken
        })
    }
}
