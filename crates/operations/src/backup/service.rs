//! Builds the parts of backup, restore and links, and starts their tasks. Each part holds only the parts that it uses.

use std::sync::Arc;

use futures_util::future::join;
use node::Node;
use runtime::tasks::Supervisor;
use tokio::sync::watch;

use super::diff::Differ;
use super::erasure::Eraser;
use super::flush::Flusher;
use super::freeze::Freezer;
use super::frontiers::Frontiers;
use super::history::{ForkDetector, HistoryReader, Registers, Retention, Takeovers, watcher};
use super::instance::InstanceRestorer;
use super::link::{LinkService, Stagers};
use super::publish::Publisher;
use super::replay::Replayer;
use super::restore::{self, RestoreJobs, RestorePlanner};
use super::sources::RestorePoints;
use super::status::StatusReporter;
use super::transfer::Transfers;
use super::verify::Verifier;
use super::{
    BackupSetup, JobHost, ObjectStores, Tasks, archiver, coordinator, key_check, repair, sources, verifier,
};

/// A node's backup operations, by responsibility.
#[derive(Debug)]
pub struct BackupService {
    /// The connections to object stores.
    pub stores: Arc<ObjectStores>,
    /// The long operations that callers have started on this node.
    pub tasks: Arc<Tasks>,
    /// `backup enable` and `backup disable`.
    pub setup: BackupSetup,
    /// The record of which cluster owns each hub.
    pub registers: Registers,
    /// `backup status`.
    pub status: StatusReporter,
    /// `backup create`, and the last upload of a node that stops.
    pub flusher: Flusher,
    /// `backup list`.
    pub histories: HistoryReader,
    /// `backup verify`.
    pub verifier: Verifier,
    /// `backup diff`.
    pub differ: Differ,
    /// `backup expire`.
    pub retention: Retention,
    /// `--erase`.
    pub eraser: Eraser,
    /// `backup replay`.
    pub replayer: Replayer,
    /// `instance restore`.
    pub instances: InstanceRestorer,
    /// The plans of `hub restore` and `cluster restore`.
    pub planner: RestorePlanner,
    /// The restores that were started from those plans.
    pub restores: RestoreJobs,
    /// What the steps of restores and recoveries run on.
    pub host: JobHost,
    /// `hub export`, `hub import` and `hub resize`.
    pub transfers: Transfers,
    /// `hub freeze` and `hub thaw`.
    pub freezer: Freezer,
    /// The `link` commands.
    pub links: LinkService,
    frontiers: Arc<Frontiers>,
    publisher: Publisher,
}

impl BackupService {
    /// Removes the scratch files of an earlier process. Nothing runs before [`Self::spawn`].
    ///
    /// `listens` stands in for an unset `link.address`.
    #[expect(clippy::too_many_lines, reason = "one expression for each part")]
    pub fn new(node: &Arc<Node>, listens: String) -> Self {
        sources::remove_staged(node, sources::is_scratch);
        let (stores, frontiers) = (ObjectStores::new(node.clone()), Arc::new(Frontiers::load(node)));
        let registers = Registers { node: node.clone(), stores: stores.clone() };
        let publisher =
            Publisher { node: node.clone(), stores: stores.clone(), registers: registers.clone() };
        let links = LinkService::new(&stores, &registers, &publisher, listens);
        let flusher = Flusher {
            node: node.clone(),
            stores: stores.clone(),
            frontiers: frontiers.clone(),
            publisher: publisher.clone(),
        };
        let histories =
            HistoryReader { node: node.clone(), stores: stores.clone(), registers: registers.clone() };
        let points = RestorePoints {
            node: node.clone(),
            stores: stores.clone(),
            histories: histories.clone(),
            flusher: flusher.clone(),
        };
        let takeovers = Takeovers {
            node: node.clone(),
            stores: stores.clone(),
            registers: registers.clone(),
            publisher: publisher.clone(),
        };
        let verifier = Verifier {
            node: node.clone(),
            stores: stores.clone(),
            publisher: publisher.clone(),
            histories: histories.clone(),
            points: points.clone(),
            verifications: watch::Sender::default(),
        };
        let host =
            JobHost { node: node.clone(), stores: stores.clone(), publisher: publisher.clone(), pause: None };
        Self {
            tasks: Arc::default(),
            setup: BackupSetup {
                node: node.clone(),
                stores: stores.clone(),
                publisher: publisher.clone(),
                mover: links.mover.clone(),
            },
            status: StatusReporter::new(&stores, registers.clone()),
            differ: Differ { node: node.clone(), stores: stores.clone(), points: points.clone() },
            retention: Retention {
                node: node.clone(),
                stores: stores.clone(),
                histories: histories.clone(),
                verifier: verifier.clone(),
            },
            eraser: Eraser::new(&stores, &flusher, &links.reporter),
            replayer: Replayer {
                node: node.clone(),
                stores: stores.clone(),
                points: points.clone(),
                links: links.records.clone(),
                reporter: links.reporter.clone(),
            },
            instances: InstanceRestorer {
                node: node.clone(),
                stores: stores.clone(),
                points: points.clone(),
            },
            planner: RestorePlanner {
                node: node.clone(),
                stores: stores.clone(),
                registers: registers.clone(),
                flusher: flusher.clone(),
                points,
                takeovers: takeovers.clone(),
                host: host.clone(),
            },
            restores: RestoreJobs::new(&stores),
            transfers: Transfers::new(&host),
            freezer: Freezer {
                node: node.clone(),
                registers: registers.clone(),
                publisher: publisher.clone(),
                takeovers,
                links: links.records.clone(),
            },
            stores,
            registers,
            flusher,
            histories,
            verifier,
            host,
            links,
            frontiers,
            publisher,
        }
    }

    /// Starts the background tasks of backup, restore and links.
    pub fn spawn(&self, tasks: &Supervisor) {
        tasks.spawn("backup marks", &self.frontiers, |frontiers, _| async move {
            join(frontiers.serve_marks(), frontiers.save_marks()).await;
        });
        let forks = ForkDetector::new(Arc::clone(&self.frontiers), self.publisher.clone());
        archiver::spawn(&self.stores, &self.frontiers, forks, tasks);
        coordinator::spawn(&self.publisher, tasks);
        watcher::spawn(&self.registers, &self.links.fences, tasks);
        self.retention.spawn(tasks);
        self.eraser.spawn(tasks);
        verifier::spawn(&self.verifier, tasks);
        repair::spawn(&self.publisher, tasks);
        super::identity::spawn(&self.stores, tasks);
        key_check::spawn(&self.stores, tasks);
        restore::serve_replacements(self.stores.node(), tasks);
        self.links.spawn(tasks);
        self.transfers.spawn(tasks);
        let open = (Arc::clone(&self.tasks), Arc::clone(&self.links.stagers));
        tasks.spawn("shutdown of backup", &open, |(tasks, stagers), _| async move {
            let _shutdown = Shutdown { tasks, stagers };
            std::future::pending::<()>().await;
        });
    }
}

/// On drop, cancels the operations that callers have started and closes the standby tables.
struct Shutdown {
    tasks: Arc<Tasks>,
    stagers: Arc<Stagers>,
}

impl Drop for Shutdown {
    fn drop(&mut self) {
        self.tasks.clear();
        self.stagers.close_tables();
    }
}
