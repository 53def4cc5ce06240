//! `[peers]`: listen, advertised and proxy addresses for traffic between nodes.
//!
//! Addresses learned from the cluster are stored by `peers::identity::files`.

use std::collections::BTreeMap;
use std::net::{IpAddr, SocketAddr};
use std::time::Duration;

use engine::catalog::is_address;
use engine::id::NodeId;

/// Default peer port.
const PEERS_PORT: u16 = 4003;

/// `[peers]`
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Peers {
    /// `peers.listen`
    pub listen: Vec<SocketAddr>,
    /// `peers.advertise`
    pub advertise: Option<String>,
    /// `peers.moved`, as it was written.
    pub(super) moved: Vec<String>,
    /// `peers.proxy`
    pub proxy: Option<String>,
    /// `peers.failure_timeout`
    pub failure_timeout: Duration,
}

/// `ID=HOST:PORT`
fn node_at(text: &str) -> Option<(NodeId, String)> {
    let (id, address) = text.split_once('=').filter(|(_, address)| is_address(address))?;
    Some((NodeId(id.parse().ok()?), address.to_owned()))
}

/// The host of `HOST:PORT`.
pub fn host_of(address: &str) -> &str {
    address.rsplit_once(':').map_or(address, |(host, _)| host)
}

/// Parses an IP address, with or without brackets.
fn number_of(host: &str) -> Option<IpAddr> {
    host.trim_matches(['[', ']']).parse().ok()
}

/// Whether `HOST:PORT` is a wildcard address, which can be bound but not advertised.
pub fn is_unspecified(address: &str) -> bool {
    number_of(host_of(address)).is_some_and(|number| number.is_unspecified())
}

/// Whether a host is `localhost` or a loopback address.
pub(super) fn is_loopback(host: &str) -> bool {
    host.eq_ignore_ascii_case("localhost") || number_of(host).is_some_and(|number| number.is_loopback())
}

/// Whether a connection to a host stays on the machine that makes it, as one to `0.0.0.0` does.
pub fn is_this_machine(host: &str) -> bool {
    is_loopback(host) || number_of(host).is_some_and(|number| number.is_unspecified())
}

impl Peers {
    /// `peers.moved`
    pub fn moved(&self) -> BTreeMap<NodeId, String> {
        self.moved.iter().filter_map(|text| node_at(text)).collect()
    }

    /// Invalid settings and the reasons.
    pub(super) fn complaints(&self) -> impl Iterator<Item = (&'static str, String)> {
        let single = [("peers.advertise", &self.advertise), ("peers.proxy", &self.proxy)];
        let single = single.into_iter().filter_map(|(key, address)| {
            let wrong = address.as_ref().filter(|address| !is_address(address))?;
            Some((key, format!("{wrong:?} is not a HOST:PORT address")))
        });
        let moved = self.moved.iter().filter(|text| node_at(text).is_none());
        let nowhere = self.advertise.as_deref().filter(|address| is_unspecified(address));
        let nowhere = nowhere.map(|address| {
            ("peers.advertise", format!("{address} is a wildcard; use an address that peers can reach"))
        });
        single.chain(nowhere).chain(
            moved.map(|wrong| ("peers.moved", format!("{wrong:?} is not ID=HOST:PORT, with a number as ID"))),
        )
    }

    /// Peer listen addresses for a cluster member that advertises `own` (`HOST:PORT`).
    pub fn listen_as(&self, own: &str) -> Vec<SocketAddr> {
        if !self.listen.is_empty() {
            return self.listen.clone();
        }
        let (host, port) = own.rsplit_once(':').unwrap_or((own, ""));
        // A name may resolve to any local interface, or to a NAT address.
        let from = if host.eq_ignore_ascii_case("localhost") { [127, 0, 0, 1] } else { [0, 0, 0, 0] };
        let by_name = SocketAddr::from((from, port.parse().unwrap_or(PEERS_PORT)));
        vec![own.parse().unwrap_or(by_name)]
    }

    /// The address to advertise: `wanted` if given, otherwise derived from the settings.
    pub fn address(&self, wanted: Option<&str>) -> String {
        let here = |port| SocketAddr::from(([127, 0, 0, 1], port));
        let listen = match self.listen.first() {
            Some(address) if address.ip().is_unspecified() => here(address.port()),
            Some(address) => *address,
            None => here(PEERS_PORT),
        };
        let set = wanted.map(str::to_owned).or_else(|| self.advertise.clone());
        set.unwrap_or_else(|| listen.to_string())
    }
}
