//! `[bootstrap]`: the peers from which nodes form a cluster unattended.

use std::collections::BTreeSet;
use std::net::IpAddr;
use std::path::PathBuf;

use engine::catalog::{is_address, is_node_name};

use super::peers::{host_of, is_unspecified};
use super::typed::Read;

/// An entry of `bootstrap.peers`.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub struct BootstrapPeer {
    /// The name under which it joins.
    pub name: String,
    /// `HOST:PORT`
    pub address: String,
}

impl BootstrapPeer {
    fn parse(text: &str) -> Self {
        if let Some((name, address)) = text.split_once('=') {
            return Self { name: name.to_owned(), address: address.to_owned() };
        }
        let host = host_of(text).trim_matches(['[', ']']);
        let name = if host == "localhost" || host.parse::<IpAddr>().is_ok() {
            format!("node-{}", text.replace(['[', ']'], "").replace(':', "-"))
        } else {
            host.split('.').next().unwrap_or(host).to_owned()
        };
        Self { name, address: text.to_owned() }
    }
}

/// `[bootstrap]`
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Bootstrap {
    /// `bootstrap.peers`, sorted by name. Empty if the cluster is formed with tokens.
    pub peers: Vec<BootstrapPeer>,
    /// `bootstrap.secret_file`
    pub secret_file: Option<PathBuf>,
    /// `bootstrap.create`
    pub create: bool,
    /// `bootstrap.backup`
    pub backup: Option<String>,
    /// `bootstrap.backup_keep_days`
    pub backup_keep_days: u32,
}

impl Bootstrap {
    pub(super) fn read(read: &Read<'_>) -> Self {
        let mut peers: Vec<_> =
            read.texts("bootstrap.peers").iter().map(|it| BootstrapPeer::parse(it)).collect();
        peers.sort();
        Self {
            peers,
            secret_file: read.file("bootstrap.secret_file"),
            create: read.flag("bootstrap.create"),
            backup: Some(read.text("bootstrap.backup")).filter(|it| it != "none"),
            backup_keep_days: read.count("bootstrap.backup_keep_days"),
        }
    }

    /// The first invalid setting and the reason.
    pub(super) fn complaint(&self) -> Option<(&'static str, String)> {
        if self.peers.is_empty() {
            let key = self.secret_file.as_ref().map(|_| "bootstrap.secret_file");
            let key = key.or(self.backup.as_ref().map(|_| "bootstrap.backup"))?;
            return Some((key, "has no effect without bootstrap.peers".to_owned()));
        }
        let mut seen = BTreeSet::new();
        for BootstrapPeer { name, address } in &self.peers {
            let why = if !is_address(address) || is_unspecified(address) {
                format!("{address:?} is not a HOST:PORT address that peers can reach")
            } else if !seen.insert(address) {
                format!("{address} is listed twice")
            } else if !is_node_name(name) || !seen.insert(name) {
                format!("{name:?} is not a valid, unique node name; write the entry as NAME={address}")
            } else {
                continue;
            };
            return Some(("bootstrap.peers", why));
        }
        self.secret_file.is_none().then(|| ("bootstrap.peers", "needs bootstrap.secret_file".to_owned()))
    }
}

#[cfg(test)]
mod tests {
    use crate::config::{Loader, Profile};

    fn names(peers: &str, secret: &str) -> Result<Vec<String>, String> {
        let loader = Loader::new(Profile::Serve).flag("p", "bootstrap.peers", peers);
        let loaded =
            loader.flag("s", "bootstrap.secret_file", secret).load().map_err(|it| it.0[0].detail.clone())?;
        Ok(loaded.config.bootstrap.peers.into_iter().map(|it| it.name).collect())
    }

    #[test]
    fn peers_are_named_and_sorted() {
        let names = names("db-1.db.svc:4003,10.0.0.1:1,[::1]:2,a=z.example:1", "/s").unwrap();
        assert_eq!(names, ["a", "db-1", "node---1-2", "node-10.0.0.1-1"]);
    }

    #[test]
    fn empty_nodes_create_no_cluster_by_default() {
        assert!(!Loader::new(Profile::Serve).load().unwrap().config.bootstrap.create);
    }

    #[test]
    fn ambiguous_or_incomplete_settings_are_rejected() {
        for (peers, secret, why) in [
            ("a", "/s", "not a HOST:PORT"),
            ("0.0.0.0:1", "/s", "not a HOST:PORT"),
            ("a=h:1,b=h:1", "/s", "listed twice"),
            ("db.east:1,db.west:1", "/s", "NAME=db.west:1"),
            ("a:1", "none", "needs bootstrap.secret_file"),
            ("", "/s", "without bootstrap.peers"),
        ] {
            assert!(names(peers, secret).unwrap_err().contains(why), "{peers}");
        }
    }
}
