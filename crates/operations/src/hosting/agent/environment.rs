//! Prepares one start of an instance: its user, directory, port, credential and environment variables.

use std::collections::BTreeMap;
use std::net::{Ipv4Addr, SocketAddr, TcpListener};
use std::path::Path;
use std::time::Duration;

use engine::catalog::services::{Definition, Probe, ServiceVersion};
use engine::catalog::{CredentialView, Role};
use node::catalog::credentials::{LocalCredential, TOKEN_PREFIX, token_hash};
use partition::clock::timestamp;

use super::shim::Launch;
use super::workspace::{Workspace, service_user};
use super::{Agent, artifact};
use crate::hosting::resources;

/// The node's other variables may hold its secrets.
const INHERITED: [&str; 6] = ["PATH", "HOME", "LANG", "LC_ALL", "TZ", "TMPDIR"];

/// One of the node's listeners.
#[derive(Debug, Clone, Copy)]
pub struct Endpoint {
    /// The bound address.
    pub address: SocketAddr,
    /// Whether it requires TLS and a credential.
    pub is_tls: bool,
}

/// The listeners that instances use.
#[derive(Debug, Clone, Copy)]
pub struct Endpoints {
    /// For workers and clients.
    pub grpc: Option<Endpoint>,
    /// For the HTTP API.
    pub http: Option<Endpoint>,
}

impl Endpoint {
    /// `host` replaces a wildcard address. With TLS, a `configured` name replaces any address.
    fn authority(self, host: &str, configured: &str) -> String {
        if self.address.ip().is_unspecified() || (self.is_tls && !configured.is_empty()) {
            format!("{host}:{}", self.address.port())
        } else {
            self.address.to_string()
        }
    }

    fn url(self, host: &str, configured: &str) -> String {
        format!("{}://{}", if self.is_tls { "https" } else { "http" }, self.authority(host, configured))
    }
}

/// Everything that a process needs while it runs.
pub(super) struct Prepared {
    pub(super) launch: Launch,
    pub(super) port: u16,
    /// Where other machines reach that port.
    pub(super) address: String,
    _credential: Option<LocalCredential>,
}

pub(super) async fn prepare(
    agent: &Agent,
    service: &str,
    version: &ServiceVersion,
) -> Result<Prepared, String> {
    let (config, definition) = (agent.node.config(), &version.definition);
    let (user, workspace) = (service_user(&config.hosting.user)?, Workspace::of(config, service));
    if let Some(user) = user {
        workspace.check_protected_from(user)?;
    }
    check_fits(agent, service)?;
    let home = workspace.directory(version);
    if !home.is_dir() {
        let download = match &definition.artifact {
            Some(artifact) => Some(artifact::fetch(&agent.stores, artifact).await?),
            None => None,
        };
        let attempt = agent.node.platform().entropy.next_u64();
        let installed = workspace.install(version, download, user, attempt).await;
        installed.inspect_err(|_| agent.cleanup_due.notify_one())?;
    }
    let port = choose_port(definition).map_err(|why| format!("cannot find a free port: {why}"))?;
    let ((node, host), configured) = (name_and_host(agent), config.hosting.hostname.as_str());
    let Endpoints { grpc, http } = agent.endpoints;
    let uses_tls = grpc.iter().chain(&http).any(|it| it.is_tls);
    // Beside a TLS listener, loopback trusts no other user without a token.
    let needs_token = uses_tls || (user.is_some() && config.tls.is_some());
    let (token, credential) = needs_token.then(|| issue_credential(agent, service, definition)).unzip();
    let provided = [
        ("OUTLAST_ENDPOINT", grpc.map(|it| it.url(&host, configured))),
        ("OUTLAST_GRPC_ADDRESS", grpc.map(|it| it.authority(&host, configured))),
        ("OUTLAST_SERVER", http.map(|it| it.url(&host, configured))),
        ("OUTLAST_HUB", Some(definition.hub.clone())),
        ("OUTLAST_TOKEN", token),
        ("OUTLAST_CA", if uses_tls { workspace.share_ca(config)? } else { None }),
        ("OUTLAST_NODE", Some(node)),
        ("OUTLAST_SERVICE", Some(service.to_owned())),
        ("OUTLAST_SERVICE_VERSION", Some(version.number.to_string())),
        ("OUTLAST_SERVICE_PORT", Some(port.to_string())),
        ("HOME", user.map(|_| home.display().to_string())),
        // Python would otherwise hold back its output, because that goes to a pipe.
        ("PYTHONUNBUFFERED", Some("1".to_owned())),
    ];
    let all = INHERITED.map(|name| (name, std::env::var(name).ok())).into_iter().chain(provided);
    let mut environment: BTreeMap<_, _> =
        all.filter_map(|(name, value)| Some((name.to_owned(), value?))).collect();
    environment.extend(definition.environment.clone());
    for (name, file) in &definition.secrets {
        let value = tokio::task::block_in_place(|| {
            runtime::secret_file::read(config.hosting.secrets_dir.as_deref(), file)
        });
        let value =
            value.map_err(|why| format!("cannot read {name} from {file:?} in hosting.secrets_dir: {why}"))?;
        environment.insert(name.clone(), value);
    }
    let base = if user.is_some() || definition.artifact.is_some() { home.as_path() } else { Path::new(".") };
    let launch = Launch {
        command: definition.command.clone(),
        environment,
        directory: base.join(&definition.working_dir),
        user,
        stop_timeout: Duration::from_millis(definition.stop_timeout_ms),
        memory_limit: Some(definition.memory_bytes).filter(|bytes| *bytes > 0),
        cgroup_root: agent.cgroup_root.clone(),
        records: Some(agent.records.clone()),
    };
    Ok(Prepared { launch, port, address: format!("{host}:{port}"), _credential: credential })
}

fn check_fits(agent: &Agent, service: &str) -> Result<(), String> {
    let shortage = {
        let (all, me) = (agent.node.known_services.borrow(), agent.node.gateway().me());
        let own = all.iter().find(|it| it.name == service);
        own.and_then(|it| resources::shortage(it, &all, me, Some(agent.memory_bytes)))
    };
    shortage.map_or(Ok(()), |it| Err(format!("the node {it}")))
}

/// The probe would take another program's answer for the service's.
pub(super) async fn check_port(definition: &Definition) -> Result<(), String> {
    if let (Ok(port @ 1..), Some(Probe::Tcp(()) | Probe::Http(_))) =
        (u16::try_from(definition.port), &definition.probe)
        && tokio::net::TcpStream::connect((Ipv4Addr::LOCALHOST, port)).await.is_ok()
    {
        return Err(format!("another program on the node listens on port {port}"));
    }
    Ok(())
}

/// Another process may take the port first. The instance then fails, and gets a new port.
fn choose_port(definition: &Definition) -> std::io::Result<u16> {
    match u16::try_from(definition.port) {
        Ok(port @ 1..) => Ok(port),
        _ => Ok(TcpListener::bind((Ipv4Addr::LOCALHOST, 0))?.local_addr()?.port()),
    }
}

fn name_and_host(agent: &Agent) -> (String, String) {
    let node = &agent.node;
    let view = node.layouts().service_hosts().into_iter().find(|it| it.id == node.gateway().me());
    let (name, address) = view.map(|it| (it.name, it.address)).unwrap_or_default();
    let host = match node.config().hosting.hostname.as_str() {
        "" => address.rsplit_once(':').map_or("127.0.0.1", |(host, _)| host),
        configured => configured,
    };
    (name, host.to_owned())
}

fn issue_credential(agent: &Agent, service: &str, definition: &Definition) -> (String, LocalCredential) {
    let mut secret = [0_u8; 32];
    agent.node.platform().entropy.fill(&mut secret);
    let token = format!("{TOKEN_PREFIX}{}", hex::encode(secret));
    let credential = agent.access.add_local(CredentialView {
        name: format!("service.{service}"),
        secret_hash: token_hash(&token).to_vec().into(),
        roles: vec![Role::Worker, Role::Client],
        hubs: vec![definition.hub.clone()],
        created: timestamp(agent.node.time().clock().wall()),
        expires: None,
        app: if definition.app.is_empty() { service.to_owned() } else { definition.app.clone() },
        oidc_grants: Vec::new(),
    });
    (token, credential)
}
