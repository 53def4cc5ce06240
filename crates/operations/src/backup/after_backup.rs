//! Releases the activities that wait for the backup, once a restore would contain the entries that scheduled them.
//!
//! Messages leave only after their commit, so the commit indexes of all partitions at one instant are a consistent cut.
//! A round begins at such an instant, after the entries of its batches were committed. The newest cut of the archive
//! contains that one if:
//!
//! 1. Every partition has uploaded what it had committed when the round's request reached it.
//! 2. Each is in a run that had a snapshot before the round began, so that the cut needs no later entry.
//! 3. A stored frontier covers those uploads, and every leader's node has their marks for its later frontiers.

use std::collections::BTreeSet;
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use archive::objects::Frontier;
use engine::id::NodeId;
use engine::partition::maintenance::BackupConfig;
use futures_util::StreamExt as _;
use futures_util::future::{try_join, try_join_all};
use futures_util::stream::FuturesUnordered;
use node::Hub;
use partition::core::Partition;
use procedures::OperationError;
use tokio::time::sleep;

use super::ObjectStores;
use super::frontiers::Frontiers;
use super::upload_requests::{CALL, UPLOAD_WAIT, Uploaded, Uploads};

/// Activities that begin to wait within this time share a round.
const ROUND_INTERVAL: Duration = Duration::from_millis(25);
/// Rounds overlap, so that an activity waits for no earlier round. They share their uploads.
const ROUNDS_MAX: usize = 8;
const RETRY_AFTER: Duration = Duration::from_millis(500);

/// What earlier rounds have seen of one archive.
#[derive(Default)]
struct Observed {
    /// Its id and, by partition, a run that has a snapshot.
    runs: (String, Vec<u64>),
    /// Its id, and after-backup activities that its descriptor names.
    described: (String, Vec<String>),
}

/// The outcome of a round that has met no obstacle.
enum Round {
    Done,
    /// It has seen new snapshots, which only a later round can rely on.
    Repeat,
}

/// Serves the waiting activities of one hub on one node.
pub(super) struct Releaser<'a> {
    hub: &'a Hub,
    stores: &'a ObjectStores,
    frontiers: &'a Frontiers,
    uploads: &'a [Uploads],
    observed: Mutex<Observed>,
}

impl<'a> Releaser<'a> {
    pub(super) fn new(
        hub: &'a Hub,
        (stores, frontiers): (&'a ObjectStores, &'a Frontiers),
        uploads: &'a [Uploads],
    ) -> Self {
        Self { hub, stores, frontiers, uploads, observed: Mutex::default() }
    }

    fn observed(&self) -> MutexGuard<'_, Observed> {
        self.observed.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Never returns. It does nothing while no activity waits.
    pub(super) async fn run(&self) {
        let (mut rounds, mut pause, mut is_due) =
            (FuturesUnordered::new(), Box::pin(sleep(Duration::ZERO)), true);
        loop {
            tokio::select! {
                biased;
                Some(outcome) = rounds.next() => match outcome {
                    Ok(Round::Done) => {}
                    Ok(Round::Repeat) => is_due = true,
                    Err(cause) => {
                        self.hub.dispatch().explain_backup_wait(cause);
                        pause.set(sleep(RETRY_AFTER));
                        is_due = true;
                    }
                },
                () = self.hub.dispatch().backup_demanded(), if !is_due => is_due = true,
                () = &mut pause, if is_due && rounds.len() < ROUNDS_MAX => {
                    rounds.push(Box::pin(self.round()));
                    pause.set(sleep(ROUND_INTERVAL));
                    is_due = false;
                }
            }
        }
    }

    /// An error says why the activities still wait.
    async fn round(&self) -> Result<Round, String> {
        let batches = self.hub.dispatch().backup_batches();
        let read = |it: &mut Partition| (it.committed().index, it.maintenance_status().state.config);
        let reads: Vec<_> = batches.iter().map(|it| self.hub.visit(it.partition, read)).collect();
        let local = try_join_all(reads).await.map_err(|why| why.to_string())?;
        let Some((_, config)) = local.first() else { return Ok(Round::Done) };
        if !config.is_enabled() {
            return Err(format!(
                "it has no backup; run `outlast backup enable {} --to URL`",
                self.hub.name()
            ));
        }
        let (before, leaders) = (self.observed().runs.clone(), self.leaders()?);
        let ((uploaded, stored), ()) = try_join(self.upload(&leaders), self.check_descriptor(config)).await?;
        let partitions = uploaded.iter().map(|it| it.partition);
        if !partitions.eq(0..self.hub.partitions()) || uploaded.iter().any(|it| it.archive != config.archive)
        {
            return Err("its leaders or its archive are changing".to_owned());
        }
        let marks = Vec::from_iter(uploaded.into_iter().map(|it| it.mark));
        let runs = (config.archive.clone(), Vec::from_iter(marks.iter().map(|it| it.run)));
        if runs != before {
            self.observed().runs = runs;
            return Ok(Round::Repeat);
        }
        let informed = self.frontiers.share_marks(&config.archive, self.hub.partitions(), &stored).await;
        if let Some(node) = leaders.iter().find(|it| !informed.contains(it)) {
            return Err(no_response(*node));
        }
        if !stored.iter().any(|it| it.includes(&marks)) {
            self.uploads[batches[0].partition.0 as usize].request_head();
            return Err("its leaders have uploaded without contact to each other".to_owned());
        }
        for (batch, (committed, _)) in batches.into_iter().zip(&local) {
            self.hub.dispatch().release_batch(batch, *committed);
        }
        Ok(Round::Done)
    }

    fn leaders(&self) -> Result<BTreeSet<NodeId>, String> {
        let leaders = self.hub.partition_ids().map(|partition| {
            let route = self.hub.route(partition).filter(peers::route::Route::is_led);
            let route = route.ok_or_else(|| format!("partition {} has no leader", partition.0))?;
            Ok(route.is_at().unwrap_or_else(|| self.stores.node.gateway().me()))
        });
        leaders.collect()
    }

    /// Returns what the partitions have uploaded, in their order, and each node's newest stored frontier.
    async fn upload(&self, leaders: &BTreeSet<NodeId>) -> Result<(Vec<Uploaded>, Vec<Frontier>), String> {
        let call = |node: NodeId| async move {
            let response = CALL.call(self.stores.node.gateway(), node, &self.hub.id().0, UPLOAD_WAIT).await;
            let mut response = response.ok_or_else(|| no_response(node))?;
            response.error.take().map_or(Ok(response), Err)
        };
        let calls: Vec<_> = leaders.iter().copied().map(call).collect();
        let (mut uploaded, mut frontiers) = (Vec::new(), Vec::new());
        for response in try_join_all(calls).await? {
            uploaded.extend(response.partitions);
            frontiers.extend(response.frontier);
        }
        uploaded.sort_by_key(|it| it.partition);
        Ok((uploaded, frontiers))
    }

    /// Checks that a restored hub would have the same activities wait. It reads the store only after a change.
    async fn check_descriptor(&self, config: &BackupConfig) -> Result<(), String> {
        let wanted = (config.archive.clone(), self.hub.dispatch().after_backup_names());
        if self.observed().described == wanted {
            return Ok(());
        }
        let read = async {
            Ok::<_, OperationError>(self.stores.bucket(&config.url)?.open(&config.archive).await?.1)
        };
        let limits = read.await.map_err(|why| why.record())?.hub.limits.unwrap_or_default();
        if !wanted.1.iter().all(|name| limits.after_backup().any(|it| it == name)) {
            return Err("its limits are not backed up yet".to_owned());
        }
        self.observed().described = wanted;
        Ok(())
    }
}

fn no_response(node: NodeId) -> String {
    format!("node {} has not confirmed its uploads", node.0)
}
