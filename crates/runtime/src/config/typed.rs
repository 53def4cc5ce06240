//! Typed settings, and validation that spans several of them.
//!
//! Fields are built from the values of the `settings` table, so the two cannot disagree about bounds.

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::path::PathBuf;
use std::time::Duration;

use engine::partition::feed::command::ConfigureFeed;

use super::guarded::Guarded;
use super::hubs::Hubs;
use super::load::Origin;
use super::location::Location;
use super::peers::Peers;
use super::problem::Problem;
use super::subscriptions::Subscription;
use super::value::Value;
use crate::observe::codes;
use crate::observe::log_settings::{Color, Format, Log};

/// Lets the node lease survive two lost renewals.
const RENEWALS_MIN: u32 = 3;
/// Assumed bound on clock drift: 1 in 1,000. Typical drift is under a tenth of that.
const CLOCKS_DIFFER: u32 = 1_000;

/// A node's configuration. The table in `settings` documents each field.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Config {
    /// The configuration file, for commands that the node suggests.
    pub file: Option<PathBuf>,
    /// `[node]`
    pub node: Node,
    /// `[location]`
    pub location: Location,
    /// `[grpc]`
    pub grpc: Grpc,
    /// `[http]`
    pub http: Http,
    /// `grpc.listen_tls` and `http.listen_tls`
    pub guarded: Guarded,
    /// `[peers]`
    pub peers: Peers,
    /// `[bootstrap]`
    pub bootstrap: super::Bootstrap,
    /// `[lease]`
    pub lease: Lease,
    /// `[serving]`
    pub serving: Serving,
    /// `[placement]`
    pub placement: Placement,
    /// `[hosting]`
    pub hosting: super::Hosting,
    /// `[hubs]`
    pub hubs: Hubs,
    /// `[log]`
    pub log: Log,
    /// `[oidc]`
    pub oidc: super::Oidc,
    /// `[oidc.NAME]`
    pub named_oidc: Vec<super::Oidc>,
    /// `[tracing]`
    pub tracing: super::Tracing,
    /// `[runner]`
    pub runner: Runner,
    /// `[storage]`
    pub storage: Storage,
    /// `[faults]` and `[drills]`
    pub faults: super::Faults,
    /// `[backup]`
    pub backup: super::Backup,
    /// `[link]`
    pub link: super::Link,
    /// `[upgrade]`
    pub upgrade: Upgrade,
    /// `[events]`
    pub events: Events,
    /// `[work]`
    pub work: Work,
    /// `[tls]`; `None` if no certificate is configured.
    pub tls: Option<Tls>,
    /// `security.trust_loopback`
    pub loopback: Loopback,
    /// `security.insecure`
    pub insecure: bool,
}

/// Authentication policy for loopback addresses.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Loopback {
    /// Local callers have full access without credentials; see `ingress::auth::loopback`.
    Trusted,
    /// Callers authenticate as on any other address.
    AsOthers,
}

/// `[tls]`
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Tls {
    /// `tls.certificate`
    pub certificate: PathBuf,
    /// `tls.key`
    pub key: PathBuf,
    /// `tls.client_ca`
    pub client_ca: Option<PathBuf>,
}

/// `[node]`
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Node {
    /// `node.data_dir`
    pub data_dir: PathBuf,
    /// `node.drain_timeout`
    pub drain_timeout: Duration,
    /// `node.downtime_max`
    pub downtime_max: Duration,
    /// `node.witness`
    pub witness: bool,
    /// `node.catch_up_bytes_max`
    pub catch_up_bytes_max: u64,
    /// `node.witness_bytes_max`
    pub witness_bytes_max: u64,
}

/// `[upgrade]`
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Upgrade {
    /// `upgrade.hold`
    pub hold: bool,
    /// `upgrade.binary_dir`
    pub binary_dir: Option<PathBuf>,
}

/// `[grpc]`
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Grpc {
    /// `grpc.listen`
    pub listen: Vec<SocketAddr>,
    /// `grpc.listen_if_free`
    pub listen_if_free: Vec<SocketAddr>,
    /// `grpc.message_bytes_max`
    pub message_bytes_max: usize,
    /// `grpc.keepalive`
    pub keepalive: Duration,
    /// `grpc.reflection`
    pub reflection: bool,
}

/// `[http]`
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Http {
    /// `http.listen`
    pub listen: Vec<SocketAddr>,
    /// `http.body_bytes_max`
    pub body_bytes_max: usize,
    /// `http.hosts_allowed`
    pub hosts_allowed: Vec<String>,
    /// `http.wait_max`
    pub wait_max: Duration,
}

/// `[lease]`: app lease failover.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Lease {
    /// `lease.failover_timeout`
    pub failover_timeout: Duration,
}

/// `[serving]`: node lease timing.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Serving {
    /// `serving.lease`
    pub lease: Duration,
    /// `serving.renew`
    pub renew: Duration,
    /// `serving.margin`
    pub margin: Duration,
}

impl Serving {
    /// The first conflicting setting and the reason.
    fn complaint(&self) -> Option<(&'static str, &'static str)> {
        let renewed_late = self.renew * RENEWALS_MIN + self.margin > self.lease;
        let trusts_clocks = self.margin * CLOCKS_DIFFER < self.lease;
        let late = ("serving.renew", "three renewals plus serving.margin must fit in serving.lease");
        let trust = ("serving.margin", "must be at least 0.1% of serving.lease to cover clock drift");
        renewed_late.then_some(late).or(trusts_clocks.then_some(trust))
    }
}

/// `[placement]`: replica replacement.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Placement {
    /// `placement.replace_after`
    pub replace_after: Duration,
    /// `placement.discard_forked`
    pub discard_forked: bool,
}

/// `[events]`
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Events {
    /// `events.hubs`
    pub hubs: Vec<String>,
    /// `events.retired`
    pub retired: Vec<String>,
    /// `events.keep`
    pub keep: u64,
    /// `events.posts_max`
    pub posts_max: usize,
    /// `events.timeout`
    pub timeout: Duration,
    /// `events.retry_for`
    pub retry_for: Duration,
    /// `events.secrets_dir`
    pub secrets_dir: Option<PathBuf>,
    /// `[events.NAME]`
    pub subscriptions: Vec<Subscription>,
    /// The `[events.NAME]` tables that ask for node or quorum events.
    pub cluster_subscriptions: Vec<Subscription>,
}

impl Events {
    /// Whether a hub stores lifecycle events even without a subscription.
    pub fn keeps(&self, hub: &str) -> bool {
        self.hubs.iter().any(|kept| kept == hub || kept == "*")
    }

    /// The event feed configured for a hub, if any.
    pub fn feed_of(&self, hub: &str) -> Option<ConfigureFeed> {
        let of_hub = self.subscriptions.iter().filter(|known| known.hub == hub);
        let subscriptions: Vec<String> = of_hub.map(|known| known.name.clone()).collect();
        (!subscriptions.is_empty() || self.keeps(hub))
            .then_some(ConfigureFeed { keep: self.keep, subscriptions })
    }

    /// Whether the subscription is configured for this hub, or retired.
    pub fn names(&self, hub: &str, subscription: &str) -> bool {
        let of_hub = self.subscriptions.iter().filter(|known| known.hub == hub);
        of_hub.map(|known| &known.name).chain(&self.retired).any(|name| name == subscription)
    }
}

/// `[runner]`
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Runner {
    /// `runner.threads`; 0 derives the count from the number of cores.
    pub threads: usize,
}

/// `[storage]`
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Storage {
    /// `storage.cache_bytes`
    pub cache_bytes: usize,
    /// `storage.checkpoint_interval`
    pub checkpoint_interval: Duration,
    /// `storage.checkpoint_bytes`
    pub checkpoint_bytes: usize,
    /// `storage.segment_bytes`
    pub segment_bytes: u64,
    /// `storage.volatile_bytes_max`
    pub volatile_bytes_max: u64,
    /// `storage.scrub_interval`
    pub scrub_interval: Duration,
    /// `storage.stall_after`
    pub stall_after: Duration,
}

/// `[work]`
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Work {
    /// `work.activity_timeout`
    pub activity_timeout: Duration,
    /// `work.proxy_grace`
    pub proxy_grace: Duration,
    /// `work.item_bytes_max`
    pub item_bytes_max: usize,
    /// `work.redeliveries_max`
    pub redeliveries_max: u32,
    /// `work.termination_wait`
    pub termination_wait: Duration,
}

type Values = BTreeMap<&'static str, (Value, Origin)>;

impl Config {
    pub(super) fn from_values(values: &Values) -> Self {
        let read = Read(values);
        Self {
            file: None,
            node: read_node(&read),
            location: Location {
                fault_domain: read.place("location.fault_domain"),
                upgrade_domain: read.place("location.upgrade_domain"),
                site: read.place("location.site"),
                labels: read.labels("location.labels"),
            },
            grpc: Grpc {
                listen: read.addresses("grpc.listen"),
                listen_if_free: read.addresses("grpc.listen_if_free"),
                message_bytes_max: read.size("grpc.message_bytes_max"),
                keepalive: read.time("grpc.keepalive"),
                reflection: read.flag("grpc.reflection"),
            },
            http: Http {
                listen: read.addresses("http.listen"),
                body_bytes_max: read.size("http.body_bytes_max"),
                hosts_allowed: read.texts("http.hosts_allowed"),
                wait_max: read.time("http.wait_max"),
            },
            guarded: Guarded::read(&read),
            peers: Peers {
                listen: read.addresses("peers.listen"),
                advertise: Some(read.text("peers.advertise")).filter(|address| address != "auto"),
                moved: read.texts("peers.moved"),
                proxy: Some(read.place("peers.proxy")).filter(|proxy| !proxy.is_empty()),
                failure_timeout: read.time("peers.failure_timeout"),
            },
            bootstrap: super::Bootstrap::read(&read),
            lease: Lease { failover_timeout: read.time("lease.failover_timeout") },
            serving: read_serving(&read),
            placement: read_placement(&read),
            hubs: Hubs::read(&read),
            log: read_log(&read),
            oidc: super::Oidc::read(&read),
            named_oidc: Vec::new(),
            tracing: super::Tracing::read(&read),
            runner: Runner { threads: usize::try_from(read.count("runner.threads")).unwrap_or(0) },
            storage: read_storage(&read),
            faults: super::Faults::read(&read),
            backup: super::Backup::read(&read),
            link: super::Link::read(&read),
            hosting: super::Hosting::read(&read),
            upgrade: Upgrade { hold: read.flag("upgrade.hold"), binary_dir: read.file("upgrade.binary_dir") },
            events: read_events(&read),
            work: Work {
                activity_timeout: read.time("work.activity_timeout"),
                proxy_grace: read.time("work.proxy_grace"),
                item_bytes_max: read.size("work.item_bytes_max"),
                redeliveries_max: read.count("work.redeliveries_max"),
                termination_wait: read.time("work.termination_wait"),
            },
            tls: read.file("tls.certificate").map(|certificate| Tls {
                certificate,
                key: read.file("tls.key").unwrap_or_default(),
                client_ca: read.file("tls.client_ca"),
            }),
            loopback: match read.flag("security.trust_loopback") {
                true => Loopback::Trusted,
                false => Loopback::AsOthers,
            },
            insecure: read.flag("security.insecure"),
        }
    }

    /// Whether a listen address outside [`Guarded`] requires TLS and authentication.
    pub fn requires_credentials(&self, address: &SocketAddr) -> bool {
        self.tls.is_some() && !self.is_trusted(address)
    }

    /// Whether an untrusted listen address grants access without authentication.
    pub fn is_exposed(&self, address: &SocketAddr) -> bool {
        self.tls.is_none() && !self.is_trusted(address)
    }

    fn is_trusted(&self, address: &SocketAddr) -> bool {
        self.loopback == Loopback::Trusted && address.ip().is_loopback()
    }

    /// Finds invalid combinations of settings.
    pub(super) fn check(&self, origin: impl Fn(&str) -> Origin) -> Vec<Problem> {
        let listens = [
            ("grpc.listen", &self.grpc.listen),
            ("grpc.listen_if_free", &self.grpc.listen_if_free),
            ("http.listen", &self.http.listen),
        ];
        let mut problems = self.guarded.check(self.tls.as_ref(), &origin);
        problems.extend(self.hosting.check(self, &origin));
        for (key, addresses) in listens {
            for address in addresses.iter().filter(|address| !self.insecure && self.is_exposed(address)) {
                problems.push(Problem {
                    code: &codes::BIND_REFUSED,
                    place: origin(key).to_string(),
                    detail: refused_bind(key, *address),
                });
            }
        }
        problems.extend(self.peers.complaints().map(|(key, why)| Problem {
            code: &codes::CONFIG_VALUE,
            place: origin(key).to_string(),
            detail: format!("{key}: {why}"),
        }));
        if self.tls.as_ref().is_some_and(|tls| tls.key.as_os_str().is_empty()) {
            problems.push(Problem {
                code: &codes::CONFIG_CONTRADICTION,
                place: origin("tls.certificate").to_string(),
                detail: "tls.certificate: a certificate needs its private key, tls.key".to_owned(),
            });
        }
        let complaints = [
            self.location.complaint(),
            self.tracing.complaint(),
            self.faults.complaint(),
            self.bootstrap.complaint(),
            self.oidc.complaint(self.tls.as_ref()),
        ];
        for (key, detail) in complaints.into_iter().flatten() {
            problems.push(Problem {
                code: &codes::CONFIG_VALUE,
                place: origin(key).to_string(),
                detail: format!("{key}: {detail}"),
            });
        }
        if let Some((key, detail)) = self.serving.complaint() {
            problems.push(Problem {
                code: &codes::CONFIG_CONTRADICTION,
                place: origin(key).to_string(),
                detail: format!("{key}: {detail}"),
            });
        }
        if self.grpc.listen.is_empty() && self.guarded.grpc.is_empty() {
            problems.push(Problem {
                code: &codes::CONFIG_CONTRADICTION,
                place: origin("grpc.listen").to_string(),
                detail: "grpc.listen: a node needs at least one address for workers and clients".to_owned(),
            });
        }
        problems
    }
}

fn refused_bind(key: &str, address: SocketAddr) -> String {
    let instead = match address.ip().is_loopback() {
        true => "leave security.trust_loopback on",
        false => {
            "use a loopback address, or set security.insecure = true if the network admits only trusted callers"
        }
    };
    format!(
        "refusing to listen on {address} ({key}): it would be exposed without TLS or \
         authentication; set tls.certificate and tls.key, or {instead}"
    )
}

fn read_node(read: &Read<'_>) -> Node {
    Node {
        data_dir: read.text("node.data_dir").into(),
        drain_timeout: read.time("node.drain_timeout"),
        downtime_max: read.time("node.downtime_max"),
        witness: read.flag("node.witness"),
        catch_up_bytes_max: read.bytes("node.catch_up_bytes_max"),
        witness_bytes_max: read.bytes("node.witness_bytes_max"),
    }
}

fn read_events(read: &Read<'_>) -> Events {
    Events {
        hubs: read.texts("events.hubs"),
        retired: read.texts("events.retired"),
        keep: u64::from(read.count("events.keep")),
        posts_max: usize::try_from(read.count("events.posts_max")).unwrap_or(usize::MAX),
        timeout: read.time("events.timeout"),
        retry_for: read.time("events.retry_for"),
        secrets_dir: read.file("events.secrets_dir"),
        subscriptions: Vec::new(),
        cluster_subscriptions: Vec::new(),
    }
}

fn read_log(read: &Read<'_>) -> Log {
    Log {
        format: match read.text("log.format").as_str() {
            "human" => Format::Human,
            "json" => Format::Json,
            _ => Format::Auto,
        },
        level: read.text("log.level"),
        color: match read.text("log.color").as_str() {
            "always" => Color::Always,
            "never" => Color::Never,
            _ => Color::Auto,
        },
    }
}

fn read_serving(read: &Read<'_>) -> Serving {
    Serving {
        lease: read.time("serving.lease"),
        renew: read.time("serving.renew"),
        margin: read.time("serving.margin"),
    }
}

fn read_placement(read: &Read<'_>) -> Placement {
    Placement {
        replace_after: read.time("placement.replace_after"),
        discard_forked: read.flag("placement.discard_forked"),
    }
}

fn read_storage(read: &Read<'_>) -> Storage {
    Storage {
        cache_bytes: read.size("storage.cache_bytes"),
        checkpoint_interval: read.time("storage.checkpoint_interval"),
        checkpoint_bytes: read.size("storage.checkpoint_bytes"),
        segment_bytes: read.bytes("storage.segment_bytes"),
        volatile_bytes_max: read.bytes("storage.volatile_bytes_max"),
        scrub_interval: read.time("storage.scrub_interval"),
        stall_after: read.time("storage.stall_after"),
    }
}

/// Reads values as the type that their row in `settings` declares.
pub(super) struct Read<'a>(pub(super) &'a Values);

impl Read<'_> {
    pub(super) fn text(&self, key: &'static str) -> String {
        match &self.0[key].0 {
            Value::Text(text) => text.clone(),
            other => wrong(key, other),
        }
    }

    /// An optional string, empty if unset.
    pub(super) fn place(&self, key: &'static str) -> String {
        Some(self.text(key)).filter(|text| text != "none").unwrap_or_default()
    }

    fn labels(&self, key: &'static str) -> BTreeMap<String, String> {
        let texts = self.texts(key);
        let labels = texts.iter().map(|label| label.split_once('=').unwrap_or((label, "")));
        labels.map(|(name, text)| (name.to_owned(), text.to_owned())).collect()
    }

    pub(super) fn file(&self, key: &'static str) -> Option<PathBuf> {
        Some(self.text(key)).filter(|text| text != "none").map(PathBuf::from)
    }

    pub(super) fn texts(&self, key: &'static str) -> Vec<String> {
        match &self.0[key].0 {
            Value::Texts(texts) => texts.clone(),
            other => wrong(key, other),
        }
    }

    pub(super) fn addresses(&self, key: &'static str) -> Vec<SocketAddr> {
        match &self.0[key].0 {
            Value::Addresses(addresses) => addresses.clone(),
            other => wrong(key, other),
        }
    }

    pub(super) fn flag(&self, key: &'static str) -> bool {
        match &self.0[key].0 {
            Value::Flag(flag) => *flag,
            other => wrong(key, other),
        }
    }

    pub(super) fn count(&self, key: &'static str) -> u32 {
        match &self.0[key].0 {
            Value::Count(count) => u32::try_from(*count).unwrap_or(u32::MAX),
            other => wrong(key, other),
        }
    }

    fn bytes(&self, key: &'static str) -> u64 {
        match &self.0[key].0 {
            Value::Bytes(bytes) => *bytes,
            other => wrong(key, other),
        }
    }

    pub(super) fn size(&self, key: &'static str) -> usize {
        usize::try_from(self.bytes(key)).unwrap_or(usize::MAX)
    }

    pub(super) fn time(&self, key: &'static str) -> Duration {
        match &self.0[key].0 {
            Value::Duration(duration) => *duration,
            other => wrong(key, other),
        }
    }
}

/// Reachable only if this file and `settings` disagree on a type, which would fail every loader test.
fn wrong<T>(key: &str, value: &Value) -> T {
    panic!("setting {key} is read with a type that differs from its declaration: {value:?}")
}

#[cfg(test)]
mod tests {
    use crate::config::{Loader, Location, Profile};

    #[test]
    fn advertised_and_listen_addresses_follow_the_settings() {
        let peers = |flags: &[(&str, &str)]| {
            let loader = Loader::new(Profile::Serve);
            let loader = flags.iter().fold(loader, |loader, (key, value)| loader.flag("test", key, value));
            loader.load().expect("allowed").config.peers
        };
        let address_of = |flags, wanted: Option<&str>| peers(flags).address(wanted);
        assert_eq!(address_of(&[], None), "127.0.0.1:4003");
        assert_eq!(address_of(&[("peers.listen", "127.0.0.1:5000")], None), "127.0.0.1:5000");
        assert_eq!(address_of(&[("peers.listen", "0.0.0.0:5000")], None), "127.0.0.1:5000");
        assert_eq!(address_of(&[("peers.advertise", "a:5")], None), "a:5");
        assert_eq!(address_of(&[("peers.advertise", "a:5")], Some("b:6")), "b:6");
        let listens = |flags, own| peers(flags).listen_as(own)[0].to_string();
        assert_eq!(listens(&[], "127.0.0.1:4005"), "127.0.0.1:4005");
        assert_eq!(listens(&[], "localhost:4005"), "127.0.0.1:4005");
        assert_eq!(listens(&[], "10.0.0.7:4005"), "10.0.0.7:4005");
        assert_eq!(listens(&[], "host:4006"), "0.0.0.0:4006", "others could not reach it at 127.0.0.1");
        assert_eq!(listens(&[("peers.listen", "0.0.0.0:7")], "host:4006"), "0.0.0.0:7");
        assert_eq!(peers(&[("peers.proxy", "c:7")]).proxy.as_deref(), Some("c:7"));
        assert_eq!(peers(&[]).proxy, None);
        assert_eq!(
            peers(&[("peers.moved", "2=b:7")]).moved(),
            [(engine::id::NodeId(2), "b:7".to_owned())].into()
        );
        for text in ["b:7", "b=b:7", "2=b"] {
            let wrong = Loader::new(Profile::Serve).flag("test", "peers.moved", text).load();
            assert!(wrong.expect_err(text).to_string().contains("not ID=HOST:PORT"));
        }
        for key in ["peers.advertise", "peers.proxy"] {
            let wrong = Loader::new(Profile::Serve).flag("test", key, "host").load();
            assert!(wrong.expect_err("no port").to_string().contains("not a HOST:PORT address"));
        }
        assert!(Loader::new(Profile::Serve).flag("test", "peers.advertise", "[::]:4003").load().is_err());
    }

    #[test]
    fn location_settings_are_optional_and_validated() {
        let load = |key, value| Loader::new(Profile::Serve).flag("test", key, value).load();
        let location = |key, value| load(key, value).expect("allowed").config.location;
        assert_eq!(location("location.site", "none"), Location::default());
        assert_eq!(location("location.fault_domain", "/eu/1/r7").fault_domain, "/eu/1/r7");
        for (key, value) in [
            ("location.fault_domain", "eu/1"),
            ("location.fault_domain", "/a/b/c/d/e/f/g/h/i"),
            ("location.upgrade_domain", "a b"),
            ("location.labels", "a b=c"),
            ("location.site", "/west"),
        ] {
            let message = load(key, value).expect_err("not allowed").to_string();
            assert!(message.contains(key) && message.contains(value), "{message}");
        }
    }
}
