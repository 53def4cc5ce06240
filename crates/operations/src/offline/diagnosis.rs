//! Derives the next steps for a node that does not run, from its data directory, its peers and a backup location.

use std::sync::Arc;

use api::{NextStep, RecoveryState, RecoveryStatus, SCHEMA, shell_word};
use engine::catalog::CATALOG;
use engine::id::{NodeId, PartitionId};
use futures_util::future::{BoxFuture, join_all};
use node::Platform;
use node::catalog::catalog_cache::cached_layout;
use peers::credentials::{ClusterId, Fingerprint, certificate};
use peers::identity::files::{Files, NodeRecord, UNFINISHED_PLAN};
use peers::identity::rejoin::check_standalone;
use peers::net::{Connector, probe};
use procedures::OperationError;
use runtime::config::Config;
use runtime::observe::{codes, rfc3339};

use super::LostCluster;
use crate::admin::diagnosis::advice::{self, node_flags, step};

const START: &str = "Start this node. Its data is in place, so nothing is lost.";
const START_ALL: &str = "Start this node and the others. If they return with their data, nothing is lost.";
const MOUNT: &str = "The data directory is empty. If its volume is only not mounted, mount it and start the node: that loses nothing.";

/// What to look at.
#[derive(Debug)]
pub struct Inquiry<'a> {
    /// The node's settings.
    pub config: &'a Config,
    /// A backup location.
    pub from: Option<&'a str>,
    /// The backup id of the cluster there, if there are several.
    pub cluster: Option<&'a str>,
    /// The machine.
    pub platform: Platform,
}

type Diagnosis = (RecoveryState, Vec<String>, Vec<NextStep>);

impl Inquiry<'_> {
    /// Changes nothing.
    pub fn diagnose(&self) -> BoxFuture<'_, Result<RecoveryStatus, OperationError>> {
        Box::pin(async {
            let files = Files::new(Arc::clone(&self.platform.disk), &self.config.node.data_dir);
            let unusable = |it: peers::Refusal| OperationError::Coded(it.code, it.text);
            let me = files.read().map_err(unusable)?;
            let (state, nodes_down, next) = match (&me, files.has_data().map_err(unusable)?) {
                (Some(me), true) => self.of_member(&files, me).await.map_err(unusable)?,
                (None, true) => (RecoveryState::NodeStopped, Vec::new(), vec![self.serve(START)]),
                (Some(me), false) => {
                    files.check_data(me).map_err(unusable)?;
                    self.without_data(&files, true).await?
                }
                (None, false) => self.without_data(&files, false).await?,
            };
            Ok(RecoveryStatus {
                schema: SCHEMA,
                node: me.map_or_else(|| self.config.node.data_dir.display().to_string(), |it| it.name),
                as_of: rfc3339::since_1970(self.platform.clock.wall()),
                state,
                nodes_down,
                next,
                ..RecoveryStatus::default()
            })
        })
    }

    fn serve(&self, advice: &str) -> NextStep {
        step(advice, format!("outlast serve {}", node_flags(self.config)))
    }

    /// Whether each of these nodes answers at its peer address.
    async fn running<'n>(
        &self,
        (cluster, ca): (ClusterId, &str),
        nodes: impl Iterator<Item = (NodeId, &'n str)>,
    ) -> Vec<bool> {
        let connector = &Connector::new(self.config.peers.proxy.clone());
        let ca = certificate("the CA certificate", ca).ok().map(|it| Fingerprint::of(&it));
        let probes: Vec<_> = nodes.collect();
        let probes = probes.into_iter().map(async |node| match ca {
            Some(ca) => {
                probe::is_running((cluster, ca), node, connector, Arc::clone(&self.platform.clock)).await
            }
            None => false,
        });
        join_all(probes.collect::<Vec<_>>()).await
    }

    async fn of_member(&self, files: &Files, me: &NodeRecord) -> Result<Diagnosis, peers::Refusal> {
        let (stopped, data) = (RecoveryState::NodeStopped, &self.config.node.data_dir);
        if files.is_expelled()? {
            return Ok((stopped, Vec::new(), vec![advice::for_removed_node()]));
        }
        if let Err(refusal) = files.check_data(me) {
            if refusal.code != &codes::CLUSTER_RECOVERY_UNFINISHED {
                return Err(refusal);
            }
            let (flags, plan) =
                (node_flags(self.config), shell_word(&data.join(UNFINISHED_PLAN).to_string_lossy()));
            let apply = format!("outlast cluster recover apply {flags} --plan {plan}");
            return Ok((stopped, Vec::new(), vec![step("A recovery was interrupted. Finish it.", apply)]));
        }
        let layout = cached_layout(&*self.platform.disk, data).unwrap_or_default();
        let others = Vec::from_iter(layout.nodes.iter().filter(|it| it.id != me.node));
        let addresses = others.iter().map(|it| (it.id, it.address.as_str()));
        let running = self.running((me.cluster, &files.ca_certificate()?), addresses).await;
        let down = Vec::from_iter(others.iter().zip(running).filter(|(_, runs)| !runs).map(|(it, _)| *it));
        let seeds = layout.placement(CATALOG, PartitionId(0)).map_or(&[][..], |it| &it.replicas);
        let seeds_down = seeds.iter().filter(|seed| down.iter().any(|it| it.id == seed.node)).count();
        let names = Vec::from_iter(down.iter().map(|it| it.name.clone()));
        if seeds_down == 0 || 2 * seeds_down < seeds.len() {
            return Ok((stopped, names, vec![self.serve(START)]));
        }
        let recover = advice::recover_catalog(self.config, &names, layout.nodes.len());
        Ok((RecoveryState::QuorumLost, names, vec![self.serve(START_ALL), recover]))
    }

    /// `is_founded` is whether `cluster init` has run.
    async fn without_data(&self, files: &Files, is_founded: bool) -> Result<Diagnosis, OperationError> {
        let (config, lost) = (self.config, RecoveryState::DataLost);
        let rejoin = "If most other nodes are running, replace this one: run `outlast cluster token --rejoin NAME` on the \
                      node with the CA key, and then the command that it prints here. After a restore, omit --rejoin.";
        let Some(from) = self.from.or(config.bootstrap.backup.as_deref()) else {
            let again = format!(
                "If another node still has its data, run this command there. If none has, repeat it with --from and the \
                 backup location, such as `outlast recovery status {} --from s3://backups/outlast`.",
                node_flags(config)
            );
            return Ok((lost, Vec::new(), vec![step(MOUNT, None), step(rejoin, None), step(&again, None)]));
        };
        let source = LostCluster::find((from, self.cluster), config, &*self.platform.disk).await?;
        let (mut down, mut up) = (Vec::new(), Vec::new());
        if let Some(first) = source.nodes.first()
            && let Some(cluster) = ClusterId::parse(&first.cluster)
        {
            let addresses = source.nodes.iter().map(|it| (NodeId(it.node), it.address.as_str()));
            let ca = source.ca().map_or(first.ca.as_str(), |(ca, _)| ca);
            for (node, runs) in source.nodes.iter().zip(self.running((cluster, ca), addresses).await) {
                if runs { &mut up } else { &mut down }.push(node.name.clone());
            }
        }
        if !up.is_empty() {
            let ask = format!(
                "Do not restore: {} of that cluster still runs. Run `outlast recovery status` there.",
                up.join(", ")
            );
            return Ok((lost, down, vec![step(&ask, None), step(rejoin, None)]));
        }
        let warning = "If any node still has its data, run this command there instead: a restore loses the writes after \
                       the last upload. Otherwise make sure that the old nodes cannot start. Take these steps on one \
                       machine only: the others join the restored cluster afterwards.";
        let mut steps = vec![step(warning, None)];
        let needs_init = source.ca().is_some() || check_standalone(files, config).is_err();
        steps.extend((!is_founded && needs_init).then(|| self.init(&source)));
        steps.push(self.serve("Start the empty node, and leave it running."));
        if !is_founded && !needs_init && !config.bootstrap.peers.is_empty() {
            let bootstrap = format!("outlast cluster bootstrap {}", advice::config_flag(config));
            steps.push(step(
                "Start the other nodes too, and create the cluster.",
                bootstrap.trim_end().to_owned(),
            ));
        }
        steps.extend(source.restore_steps(self.cluster));
        Ok((lost, down, steps))
    }

    fn init(&self, source: &LostCluster) -> NextStep {
        let mut command = format!("outlast cluster init {}", node_flags(self.config));
        let node = source.node_like(self.config);
        command.extend(node.map(|it| format!(" --name {}", shell_word(&it.name))));
        let address = self.config.peers.advertise.as_ref().or(node.map(|it| &it.address));
        command.extend(address.map(|it| format!(" --address {}", shell_word(it))));
        if source.ca().is_none() {
            return step("Create a cluster. The backup holds no CA, so it gets a new one.", command);
        }
        command += &source.flags(self.cluster);
        step(
            "Create a cluster with the old CA, which clients trust. This also replaces a lost server certificate.",
            command,
        )
    }
}

impl LostCluster {
    fn flags(&self, cluster: Option<&str>) -> String {
        let cluster = cluster.map(|it| format!(" --cluster {}", shell_word(it))).unwrap_or_default();
        format!(" --from {}{cluster}", shell_word(&self.url))
    }

    /// The steps that bring it back in a new cluster that runs. `cluster` is the backup id that selected it.
    pub fn restore_steps(&self, cluster: Option<&str>) -> Vec<NextStep> {
        let mut restore = format!("outlast cluster restore{}", self.flags(cluster));
        restore.extend(self.without_backup.iter().map(|hub| format!(" --skip {hub}")));
        let mut advice =
            "Restore the task hubs, on the node and without a token. With --dry-run it only shows the plan."
                .to_owned();
        if !self.without_backup.is_empty() {
            advice += &format!(" These had no backup, and stay lost: {}.", self.without_backup.join(", "));
        }
        let thaw = |hub: &String| {
            let advice =
                format!("Inspect {hub}, then resume it. It has a single copy until more nodes have joined.");
            step(&advice, format!("outlast hub thaw {hub} --accept-single-copy"))
        };
        std::iter::once(step(&advice, restore)).chain(self.hubs.iter().map(thaw)).collect()
    }
}
