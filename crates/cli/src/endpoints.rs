//! `endpoints.json`: the addresses of a local server, written by the server and read by commands.
//!
//! Tests and the demo use it to find a server that chose its own ports. It is replaced atomically.

use std::net::SocketAddr;
use std::path::{Path, PathBuf};

use serde::{Deserialize, Serialize};

use crate::args::Global;

/// The default data directory of `dev`.
pub const DATA_DIR_DEFAULT: &str = "./.outlast";
/// The default HTTP address of a server.
pub(crate) const SERVER_DEFAULT: &str = "http://127.0.0.1:4002";
/// The configuration file of a node that was installed from the package.
pub(crate) const CONFIG_PACKAGED: &str = "/etc/outlast/outlast.toml";
const FILE: &str = "endpoints.json";

/// The contents of `endpoints.json`.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Endpoints {
    /// Version of the file format.
    pub schema: u32,
    /// The server's process id.
    pub pid: u32,
    /// Addresses for workers and clients.
    pub grpc: Vec<SocketAddr>,
    /// Addresses for the CLI and browsers.
    pub http: Vec<SocketAddr>,
    /// The addresses in `grpc` and `http` that require TLS and authentication.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub guarded: Vec<SocketAddr>,
    /// Address for the other nodes of its cluster.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub peers: Option<SocketAddr>,
}

impl Endpoints {
    pub fn path(data_dir: &Path) -> PathBuf {
        data_dir.join(FILE)
    }

    pub fn write(&self, data_dir: &Path) -> std::io::Result<()> {
        let new = data_dir.join(format!("{FILE}.{}.new", self.pid));
        let text = serde_json::to_string(self).map_err(std::io::Error::other)?;
        std::fs::write(&new, text + "\n")?;
        std::fs::rename(&new, Self::path(data_dir))
    }

    pub fn read(data_dir: &Path) -> Option<Self> {
        let text = std::fs::read_to_string(Self::path(data_dir)).ok()?;
        serde_json::from_str(&text).ok()
    }

    /// The URL for commands, preferring an address that requires no authentication.
    pub(crate) fn url(&self) -> Option<String> {
        let open = self.http.iter().find(|address| !self.guarded.contains(address));
        let open = open.map(|address| format!("http://{address}"));
        open.or_else(|| self.http.first().map(|address| format!("https://{address}")))
    }

    /// Removes the file unless another server has replaced it.
    pub fn remove(&self, data_dir: &Path) {
        if Self::read(data_dir).as_ref() == Some(self) {
            // Readers must tolerate a stale file anyway, because servers can be killed.
            let _ = std::fs::remove_file(Self::path(data_dir));
        }
    }
}

/// Formats an address, marking it if it requires TLS and authentication.
pub fn marked(address: &str, is_guarded: bool) -> String {
    if is_guarded { format!("{address} (TLS)") } else { address.to_owned() }
}

/// The server to call: `--server`, else the one in `./.outlast`, else the default.
pub fn server(global: &Global) -> String {
    if let Some(server) = &global.server {
        let server = server.trim_end_matches('/');
        if server.contains("://") {
            return server.to_owned();
        }
        let scheme = if global.ca.is_some() && !is_here(server) { "https" } else { "http" };
        return format!("{scheme}://{server}");
    }
    let here = Endpoints::read(Path::new(DATA_DIR_DEFAULT)).and_then(|here| here.url());
    here.unwrap_or_else(|| SERVER_DEFAULT.to_owned())
}

/// Whether an address, with or without a scheme, is loopback.
pub fn is_here(server: &str) -> bool {
    server.parse::<http::Uri>().is_ok_and(|uri| uri.host().is_some_and(runtime::config::is_this_machine))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn commands_go_to_an_open_address_and_to_a_guarded_one_only_with_tls() {
        let [secured, open] = ["127.0.0.1:4443", "127.0.0.1:4002"].map(|text| text.parse().unwrap());
        let url = |http: Vec<SocketAddr>| {
            Endpoints { schema: 1, pid: 7, grpc: vec![], http, guarded: vec![secured], peers: None }.url()
        };
        assert_eq!(url(vec![secured, open]).as_deref(), Some("http://127.0.0.1:4002"));
        assert_eq!(url(vec![secured]).as_deref(), Some("https://127.0.0.1:4443"));
        assert_eq!(url(vec![]), None);
    }

    #[test]
    fn endpoints_are_read_as_they_were_written_and_removed_only_by_their_writer() {
        let dir = std::env::temp_dir().join(format!("outlast-endpoints-{}", std::process::id()));
        std::fs::create_dir_all(&dir).unwrap();
        let address = "127.0.0.1:4001".parse().unwrap();
        let mine = Endpoints {
            schema: 1,
            pid: 7,
            grpc: vec![address],
            http: vec![],
            guarded: vec![address],
            peers: Some(address),
        };
        mine.write(&dir).unwrap();
        assert_eq!(Endpoints::read(&dir), Some(mine.clone()));
        Endpoints { pid: 8, ..mine.clone() }.remove(&dir);
        assert_eq!(Endpoints::read(&dir), Some(mine.clone()));
        mine.remove(&dir);
        assert_eq!(Endpoints::read(&dir), None);
        std::fs::remove_dir_all(&dir).unwrap();
    }

    #[test]
    fn only_loopback_is_local() {
        for here in ["localhost:4002", "http://127.0.0.2:4002", "http://[::1]:4002", "LOCALHOST"] {
            assert!(is_here(here), "{here}");
        }
        for there in
            ["orders.example:4443", "http://10.0.0.1", "http://localhost@orders.example", "localhost.example"]
        {
            assert!(!is_here(there), "{there}");
        }
    }
}
