//! `[peers]`: where a node listens for the others, and how they reach each other.
//!
//! Not here: the addresses that a node has heard of (`peers::identity::files`).

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::time::Duration;

use engine::catalog::is_address;
use engine::id::NodeId;

use crate::peers::net::Way;

/// Where nodes listen for each other unless told otherwise.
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
    /// `peers.silence_max`
    pub silence_max: Duration,
}

/// `ID=HOST:PORT`
fn node_at(text: &str) -> Option<(NodeId, String)> {
    let (id, address) = text.split_once('=').filter(|(_, address)| is_address(address))?;
    Some((NodeId(id.parse().ok()?), address.to_owned()))
}

impl Peers {
    /// `peers.moved`
    pub fn moved(&self) -> BTreeMap<NodeId, String> {
        self.moved.iter().filter_map(|text| node_at(text)).collect()
    }

    /// The settings that are wrong, and why.
    pub(super) fn complaints(&self) -> impl Iterator<Item = (&'static str, String)> {
        let single = [("peers.advertise", &self.advertise), ("peers.proxy", &self.proxy)];
        let single = single.into_iter().filter_map(|(key, address)| {
            let wrong = address.as_ref().filter(|address| !is_address(address))?;
            Some((key, format!("{wrong:?} is no address HOST:PORT")))
        });
        let moved = self.moved.iter().filter(|text| node_at(text).is_none());
        single.chain(
            moved.map(|wrong| ("peers.moved", format!("{wrong:?} is not ID=HOST:PORT, with a number as ID"))),
        )
    }

    /// How this node reaches others.
    pub fn way(&self) -> Way {
        Way::new(self.proxy.clone())
    }

    /// Where a node of a cluster listens for others; `own`: the address it has there, `HOST:PORT`.
    pub fn listen_as(&self, own: &str) -> Vec<SocketAddr> {
        if !self.listen.is_empty() {
            return self.listen.clone();
        }
        let (host, port) = own.rsplit_once(':').unwrap_or((own, ""));
        // A name may lead to any address of this machine, or to one that is translated on the way.
        let from = if host.eq_ignore_ascii_case("localhost") { [127, 0, 0, 1] } else { [0, 0, 0, 0] };
        let by_name = SocketAddr::from((from, port.parse().unwrap_or(PEERS_PORT)));
        vec![own.parse().unwrap_or(by_name)]
    }

    /// Where others reach a node: `wanted`, else as the settings say.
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
