//! A cluster under test: requests that outlast elections, its health, and the gRPC addresses of its nodes.

use std::net::SocketAddr;
use std::path::PathBuf;
use std::time::{Duration, Instant};

use api::{ClusterHealth, ClusterNode, FaultNode, HealthQuery, HealthState};
use outlast_sdk::Access;
use runtime::observe::codes::Code;
use tokio::time::sleep;

use super::refused;
use crate::args::Global;
use crate::client::Client;
use crate::endpoints;
use crate::failed::{Exit, Failed};

pub(super) const POLL_EVERY: Duration = Duration::from_millis(200);
/// A health evaluation asks every partition.
const HEALTH_EVERY: Duration = Duration::from_millis(500);
/// How long a request is retried.
const RETRY_MAX: Duration = Duration::from_secs(60);

#[derive(Debug)]
pub(crate) struct Cluster {
    pub(crate) client: Client,
    pub(crate) url: String,
    ca: Option<PathBuf>,
    /// gRPC URLs that the user gave, as `NODE=URL`, or just `URL` for the contacted node.
    pub(crate) grpc: Vec<String>,
}

/// A node and the ways to reach it.
#[derive(Debug, Clone, Default)]
pub(super) struct Member {
    pub(super) name: String,
    pub(super) site: String,
    /// The first two levels of its fault domain.
    pub(super) zone: String,
    pub(super) is_witness: bool,
    pub(super) refuses_faults: bool,
    /// URLs to try, in order.
    pub(super) grpc: Vec<String>,
}

/// A gRPC address with its credentials.
#[derive(Debug, Clone)]
pub(super) struct Endpoint {
    pub(super) url: String,
    pub(super) access: Option<Access>,
}

impl Cluster {
    pub(crate) fn of(global: &Global) -> Self {
        Self {
            client: Client::of(global),
            url: endpoints::server(global),
            ca: global.ca.clone(),
            grpc: Vec::new(),
        }
    }

    /// A cluster that needs no credentials.
    pub(crate) fn at(url: String) -> Self {
        Self { client: Client::at(url.clone()), url, ca: None, grpc: Vec::new() }
    }

    /// Sends a request that is safe to repeat, again while the cluster is unavailable.
    pub(crate) async fn send<T: Clone>(&self, request: api::Request<T>) -> Result<T, Failed> {
        self.send_despite(&[], request).await
    }

    /// Like [`Self::send`], and also retries errors with these codes.
    pub(super) async fn send_despite<T: Clone>(
        &self,
        codes: &[&Code],
        request: api::Request<T>,
    ) -> Result<T, Failed> {
        let began = Instant::now();
        loop {
            match Box::pin(self.client.send(request.clone())).await {
                Err(failed)
                    if (is_transient(&failed) || codes.iter().any(|it| failed.is(it)))
                        && began.elapsed() < RETRY_MAX =>
                {
                    sleep(POLL_EVERY).await
                }
                outcome => return outcome.map(|it| it.value),
            }
        }
    }

    /// Polls until the response satisfies `is_done`. The caller sets the deadline.
    pub(super) async fn until<T: Clone>(
        &self,
        request: api::Request<T>,
        is_done: impl Fn(&T) -> bool,
    ) -> Result<T, Failed> {
        loop {
            let response = self.send(request.clone()).await?;
            if is_done(&response) {
                return Ok(response);
            }
            sleep(POLL_EVERY).await;
        }
    }

    /// Runs a backup task, again if an election interrupts it.
    pub(super) async fn task(&self, start: api::Request<api::BackupTask>) -> Result<api::BackupTask, Failed> {
        let mut task = self.send(start.clone()).await?;
        while task.result.is_none() {
            task = match self.client.send(api::show_backup_task(&task.id)).await {
                Err(failed) if is_transient(&failed) => {
                    sleep(HEALTH_EVERY).await;
                    self.send(start.clone()).await?
                }
                outcome => outcome?.value,
            };
        }
        Ok(task)
    }

    /// Waits until health shows no error. Otherwise returns the errors.
    pub(crate) async fn until_healthy(&self, within: Duration) -> Result<(), String> {
        let began = Instant::now();
        loop {
            let errors = match self.client.send(api::show_health(&HealthQuery::default())).await {
                Ok(health) if health.health != HealthState::Error => return Ok(()),
                Ok(health) => errors_of(&health),
                Err(failed) => failed.happened().to_owned(),
            };
            if began.elapsed() >= within {
                return Err(errors);
            }
            sleep(HEALTH_EVERY).await;
        }
    }

    /// Waits until every node says where it listens. One that has just restarted may have no session yet.
    async fn until_all_answer(&self, within: Duration) -> Result<Vec<FaultNode>, Failed> {
        let began = Instant::now();
        loop {
            let nodes = self.send(api::list_faults()).await?.nodes;
            let Some(silent) = nodes.iter().find(|it| it.enabled.is_none()) else { return Ok(nodes) };
            if began.elapsed() >= within {
                return Err(refused(format!(
                    "node {} of the cluster at {} does not answer",
                    silent.name, self.url
                ))
                .next("start it, or remove it with `outlast node remove`"));
            }
            sleep(POLL_EVERY).await;
        }
    }

    /// Checks the caller's roles and the cluster's health, and returns its nodes, the contacted one first.
    pub(super) async fn survey(&self, settle: Duration) -> Result<Vec<Member>, Failed> {
        if let Some(credential) = &self.client.send(api::show_session()).await?.credential
            && !["operator", "recovery-admin", "worker"]
                .iter()
                .all(|role| credential.roles.iter().any(|it| it == role))
        {
            return Err(refused(format!(
                "a drill needs the roles operator, recovery-admin and worker at {}",
                self.url
            ))
            .next("outlast credential create drills --role operator --role recovery-admin --role worker"));
        }
        self.until_healthy(settle)
            .await
            .map_err(|errors| refused(format!("the cluster at {} is unhealthy: {errors}", self.url)))?;
        let (targets, nodes) =
            (self.until_all_answer(settle).await?, self.send(api::list_nodes()).await?.nodes);
        let mut members = Vec::new();
        for target in targets {
            let node = nodes.iter().find(|it| it.name == target.name).cloned().unwrap_or_default();
            let domain = node.fault_domain.as_deref().unwrap_or_default();
            members.push(Member {
                grpc: self.grpc_urls(&target, &node, members.is_empty()),
                zone: domain.split('/').take(3).collect::<Vec<_>>().join("/"),
                name: target.name,
                site: node.site.unwrap_or_default(),
                refuses_faults: target.enabled == Some(false),
                is_witness: node.witness,
            });
        }
        let mut named = self.grpc.iter().filter_map(|it| it.split_once('='));
        if let Some((name, _)) = named.find(|(name, _)| members.iter().all(|it| it.name != *name)) {
            return Err(Failed::usage(format!("--grpc: there is no node {name:?}")));
        }
        if members.is_empty() {
            Err(refused(format!("{} does not know its cluster's nodes yet", self.url)))
        } else {
            Ok(members)
        }
    }

    fn grpc_urls(&self, target: &FaultNode, node: &ClusterNode, is_contact: bool) -> Vec<String> {
        let given = self.grpc.iter().find_map(|it| match it.split_once('=') {
            Some((name, url)) => (name == target.name).then_some(url),
            None => is_contact.then_some(it.as_str()),
        });
        if let Some(url) = given {
            let scheme = self.url.split_once("://").map_or("http", |it| it.0);
            return vec![if url.contains("://") { url.to_owned() } else { format!("{scheme}://{url}") }];
        }
        let known =
            (if is_contact { &self.url } else { &node.address }).parse::<http::Uri>().unwrap_or_default();
        let resolve = |listener: &String| {
            let (scheme, address) = listener.split_once("://")?;
            let address: SocketAddr = address.parse().ok()?;
            // On a remote node, a loopback address would name some other program on this machine.
            if address.ip().is_loopback() && !endpoints::is_here(&self.url) {
                return None;
            }
            // A certificate usually has the host name.
            let needs_host =
                address.ip().is_unspecified() || (scheme == "https" && !address.ip().is_loopback());
            Some(if needs_host {
                format!("{scheme}://{}:{}", known.host()?, address.port())
            } else {
                listener.clone()
            })
        };
        let mut urls: Vec<String> = target.grpc.iter().filter_map(resolve).collect();
        urls.sort_by_key(|it| it.starts_with("https") != self.url.starts_with("https"));
        urls
    }

    /// The token is sent only over TLS.
    pub(super) fn endpoint(&self, url: &str) -> Result<Endpoint, Failed> {
        let Some(token) = self.client.token().filter(|_| url.starts_with("https://")) else {
            return Ok(Endpoint { url: url.to_owned(), access: None });
        };
        let mut access = Access::token(token);
        if let Some(path) = &self.ca {
            let pem = crate::args::text_file::read_pem(path)
                .map_err(|why| Failed::usage(format!("{}: {why}", path.display())))?;
            access = access.and_then(|it| it.ca_certificate(&pem));
        }
        Ok(Endpoint {
            url: url.to_owned(),
            access: Some(access.map_err(|why| Failed::usage(why.to_string()))?),
        })
    }
}

fn is_transient(failed: &Failed) -> bool {
    matches!(failed.exit(), Exit::Unavailable | Exit::OutcomeUnknown)
}

fn errors_of(health: &ClusterHealth) -> String {
    let errors = health.subjects.iter().flat_map(|subject| {
        let findings = subject.findings.iter().filter(|it| it.health == HealthState::Error);
        findings.map(move |it| format!("{} ({}): {}", subject.subject, it.property, it.description))
    });
    errors.take(3).collect::<Vec<_>>().join("; ")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn listeners_are_reached_by_host_name_and_never_on_another_machines_loopback() {
        let grpc = ["http://127.0.0.1:4001", "https://0.0.0.0:4441"].map(str::to_owned).into();
        let target = FaultNode { name: "b".to_owned(), enabled: None, grpc };
        let node = ClusterNode { address: "b.example:4003".to_owned(), ..ClusterNode::default() };
        let mut cluster = Cluster::at("https://a.example:4443".to_owned());
        assert_eq!(cluster.grpc_urls(&target, &node, true), ["https://a.example:4441"]);
        assert_eq!(cluster.grpc_urls(&target, &node, false), ["https://b.example:4441"]);
        cluster.grpc = vec!["http://a:1".to_owned(), "b=proxy:2".to_owned()];
        assert_eq!(cluster.grpc_urls(&target, &node, false), ["https://proxy:2"]);
    }
}
