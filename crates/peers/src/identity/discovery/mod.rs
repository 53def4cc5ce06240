//! Unattended bootstrap: an empty node probes `bootstrap.peers`, and then founds or joins their cluster.
//!
//! `decision` holds the safety argument, `exchange` the protocol and `secret` its authentication. `listener` answers the
//! probes of other empty nodes.

mod creation;
mod decision;
mod exchange;
mod listener;
mod secret;
mod stop;
#[cfg(test)]
mod tests;

use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use futures_util::future::{BoxFuture, join_all};
use platform::{Clock, Disk, Entropy};
use runtime::config::{BootstrapPeer, Config};
use runtime::observe::codes;
use runtime::retry::RetryPolicy;
use tokio::net::TcpListener;
use tokio::sync::watch;

pub use self::creation::BootstrapClient;
pub use self::decision::not_creating;
use self::decision::{Decision, Round, Status, decide};
use self::exchange::Client;
pub use self::secret::SecretFile;
pub use self::stop::{StopCheck, Stops};
use super::bootstrap;
use super::ca::CertificateAuthority;
use super::files::{Files, NodeRecord};
use super::joining::{self, JoinProperties};
use crate::Refusal;
use crate::credentials::Unusable;
use crate::net::{Connector, tls};

const ROUND_INTERVAL: Duration = Duration::from_millis(500);
/// The catalog audits the joins that it refuses, so they are retried less and less often.
const JOIN_RETRY: RetryPolicy = RetryPolicy::new(Duration::from_secs(1), Duration::from_secs(15));
/// How often an unchanged reason for waiting is logged.
const REPORT_INTERVAL: Duration = Duration::from_secs(30);

/// Looks outside the volumes for evidence that these peers had a cluster, and describes it.
pub type EarlierCluster<'a> = &'a (dyn Fn() -> BoxFuture<'a, Option<String>> + Sync);

/// Receives the reason why the node is still waiting.
pub type OnWait<'a> = &'a (dyn Fn(&Refusal) + Sync);

/// The bootstrap of one empty node.
#[derive(Debug)]
pub struct Discovery<'a> {
    config: &'a Config,
    files: Files,
    secret: SecretFile,
    clock: Arc<dyn Clock>,
    entropy: Arc<dyn Entropy>,
    status: watch::Sender<Status>,
}

impl<'a> Discovery<'a> {
    /// `None` if the node has no bootstrap settings, or is a member already.
    pub fn new(
        config: &'a Config,
        disk: &Arc<dyn Disk>,
        clock: Arc<dyn Clock>,
        entropy: Arc<dyn Entropy>,
    ) -> Result<Option<Self>, Refusal> {
        let Some(secret) = SecretFile::of(&config.bootstrap, disk) else { return Ok(None) };
        let files = Files::new(Arc::clone(disk), &config.node.data_dir);
        if files.read()?.is_some() {
            if let Err(why) = secret.read() {
                tracing::warn!(code = why.code.id, why = %why.text, "this node cannot admit bootstrap peers");
            }
            return Ok(None);
        }
        if files.has_data()? || disk.list(&config.node.data_dir.join("tables")).is_ok_and(|it| !it.is_empty())
        {
            let text = "it has data but no cluster identity; to build a cluster around the data of a standalone node, \
                        run `outlast cluster init` with the node's name and address from bootstrap.peers";
            return Err(Refusal::new(&codes::JOIN_DATA_EXISTS, text));
        }
        secret.read()?;
        let list: Vec<_> =
            config.bootstrap.peers.iter().map(|it| format!("{}={}", it.name, it.address)).collect();
        let peer_list = blake3::hash(list.join(",").as_bytes()).to_string();
        let status = watch::Sender::new(Status { nonce: entropy.next_u64(), peer_list, ..Status::default() });
        Ok(Some(Self { config, files, secret, clock, entropy, status }))
    }

    /// The addresses to listen on, of which the first that can be bound is used.
    pub fn listen_candidates(&self) -> Vec<SocketAddr> {
        let Config { peers, bootstrap, .. } = self.config;
        let own =
            |address: &str| peers.listen_as(peers.advertise.as_deref().unwrap_or(address)).first().copied();
        bootstrap.peers.iter().filter_map(|it| own(&it.address)).collect()
    }

    /// Returns once the data directory has an identity. Waits for the peers without a time limit.
    pub async fn run(
        &self,
        socket: &TcpListener,
        earlier: EarlierCluster<'_>,
        on_wait: OnWait<'_>,
    ) -> Result<(), Refusal> {
        let acceptor = listener::acceptor(&self.clock).map_err(|why| unusable(&why))?;
        let record = tokio::select! {
            biased;
            record = Box::pin(self.found_or_join(earlier, on_wait)) => record?,
            never = listener::serve(socket, acceptor, self.secret.clone(), self.status.clone()) => match never {},
        };
        if record.node == bootstrap::FIRST {
            tracing::warn!(
                code = codes::BOOTSTRAP_CREATES.id, cluster = %record.cluster, name = %record.name,
                "created a new cluster, which is EMPTY; if these nodes had one before, their volumes are lost or not mounted"
            );
        } else {
            tracing::info!(cluster = %record.cluster, node = record.node.0, name = %record.name, "joined the cluster");
        }
        Ok(())
    }

    async fn found_or_join(
        &self,
        earlier: EarlierCluster<'_>,
        on_wait: OnWait<'_>,
    ) -> Result<NodeRecord, Refusal> {
        let peers = &self.config.bootstrap.peers;
        let mut client = Client {
            connector: Connector::new(self.config.peers.proxy.clone()),
            tls: tls::bootstrapping(Arc::clone(&self.clock)).map_err(|why| unusable(&why))?,
            secret: self.secret.read()?,
        };
        let (mut previous, mut failed_joins) = (Round::new(), 0);
        let (mut reported, mut reported_at) = (None, Duration::ZERO);
        let mut looked_at: Option<Duration> = None;
        loop {
            // The file may be in the middle of an update.
            if let Ok(secret) = self.secret.read() {
                client.secret = secret;
            }
            let probes: Vec<_> = peers.iter().map(|peer| client.probe(&peer.address)).collect();
            let round = join_all(probes).await;
            let decision = decide(&self.config.bootstrap, &self.status.borrow(), &previous, &round);
            previous = round;
            let own = self.status.borrow().clone();
            // An objection is checked again, because the store may only have been unreachable.
            let is_due = looked_at.map_or(decision == Decision::Found && !own.is_forced, |at| {
                own.objection().is_some() && self.clock.monotonic() >= at + REPORT_INTERVAL
            });
            if is_due {
                let evidence = earlier().await.unwrap_or_default();
                self.status.send_modify(|it| it.earlier_cluster = evidence);
                looked_at = Some(self.clock.monotonic());
                continue;
            }
            let (why, delay) = match decision {
                Decision::Found => return self.found(&peers[0]),
                Decision::Confirm => continue,
                Decision::Wait(why) => (why, ROUND_INTERVAL),
                Decision::Join { me, members } => match self.join(&client, &peers[me], &members).await? {
                    Ok(record) => return Ok(record),
                    Err(why) => {
                        failed_joins += 1;
                        (why, JOIN_RETRY.delay(failed_joins, None))
                    }
                },
            };
            on_wait(&why);
            let now = self.clock.monotonic();
            if reported.as_ref() != Some(&why) || now >= reported_at + REPORT_INTERVAL {
                tracing::warn!(code = why.code.id, why = %why.text, "waiting to form or join the cluster");
                (reported, reported_at) = (Some(why), now);
            }
            tokio::time::sleep(delay).await;
        }
    }

    fn found(&self, me: &BootstrapPeer) -> Result<NodeRecord, Refusal> {
        if self.config.node.witness {
            let text = format!(
                "{} creates the cluster, so it cannot be a witness; give the witness a name that sorts later",
                me.name
            );
            return Err(Refusal::new(&codes::BOOTSTRAP_CONFLICT, text));
        }
        bootstrap::found(&self.files, &me.name, &me.address, self.clock.wall(), &*self.entropy)
    }

    /// Asks each member in turn. The outer error is local and fatal; the inner one is worth a retry.
    async fn join(
        &self,
        client: &Client,
        me: &BootstrapPeer,
        members: &[usize],
    ) -> Result<Result<NodeRecord, Refusal>, Refusal> {
        let Config { location, node, bootstrap, .. } = self.config;
        let wanted = JoinProperties {
            name: me.name.clone(),
            address: me.address.clone(),
            fault_domain: location.fault_domain.clone(),
            upgrade_domain: location.upgrade_domain.clone(),
            site: location.site.clone(),
            witness: node.witness,
            rejoin: true,
        };
        let (key, mut refusals) = (self.files.own_key()?, Vec::new());
        self.status.send_modify(|it| (it.is_joining, it.nonce) = (true, self.entropy.next_u64()));
        for member in members {
            let BootstrapPeer { name, address } = &bootstrap.peers[*member];
            tracing::info!(member = %name, "asking a member to admit this node");
            let reply = client.call(address, Some(joining::request(&[], &wanted, &key))).await;
            let why = match reply.map(|it| (it.admission, it.ca_key)) {
                Ok((Some(answer), ca_key)) if answer.code.is_empty() => {
                    let (record, credentials, _) = joining::read_answer(wanted, key, answer)?;
                    let ca = CertificateAuthority::load(record.cluster, credentials.ca.clone(), &ca_key);
                    self.files.persist_ca_key(&ca.map_err(|why| unusable(&why))?)?;
                    self.files.keep(&record, &credentials)?;
                    return Ok(Ok(record));
                }
                Ok((Some(answer), _)) => Refusal::from_peer(&answer.code, &answer.text).text,
                Ok((None, _)) => "it is no longer a member".to_owned(),
                Err(why) => why.text,
            };
            refusals.push(format!("{name} did not admit this node: {why}"));
        }
        self.status.send_modify(|it| it.is_joining = false);
        Ok(Err(Refusal::new(&codes::BOOTSTRAP_WAITING, refusals.join("; "))))
    }
}

fn unusable(why: &Unusable) -> Refusal {
    Refusal::new(&codes::IDENTITY_UNUSABLE, why.to_string())
}
