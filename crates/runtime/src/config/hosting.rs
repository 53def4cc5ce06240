//! The `[hosting]` settings. Hosting is remote code execution, so unsafe combinations stop the node from starting.

use std::path::PathBuf;
use std::time::Duration;

use super::load::Origin;
use super::problem::Problem;
use super::typed::{Config, Loopback, Read};
use crate::observe::codes;

/// Whether and how this node runs hosted services.
#[derive(Debug, Clone, PartialEq, Eq)]
#[expect(clippy::struct_excessive_bools, reason = "independent settings")]
pub struct Hosting {
    /// `hosting.enabled`
    pub enabled: bool,
    /// `hosting.allow_same_user`
    pub allow_same_user: bool,
    /// `hosting.user`
    pub user: String,
    /// `hosting.directory`
    pub directory: Option<PathBuf>,
    /// `hosting.hostname`
    pub hostname: String,
    /// `hosting.ca`
    pub ca: Option<PathBuf>,
    /// `hosting.replace_after`
    pub replace_after: Duration,
    /// `hosting.memory_bytes_max`
    pub memory_bytes_max: usize,
    /// `hosting.secrets_dir`
    pub secrets_dir: Option<PathBuf>,
    /// `hosting.artifact_sources`
    pub artifact_sources: Vec<String>,
    /// `hosting.artifact_bytes_max`
    pub artifact_bytes_max: usize,
    /// `hosting.log_bytes_max`
    pub log_bytes_max: usize,
}

impl Hosting {
    pub(super) fn read(read: &Read<'_>) -> Self {
        Self {
            enabled: read.flag("hosting.enabled"),
            allow_same_user: read.flag("hosting.allow_same_user"),
            user: read.place("hosting.user"),
            directory: read.file("hosting.directory"),
            hostname: read.place("hosting.hostname"),
            ca: read.file("hosting.ca"),
            replace_after: read.time("hosting.replace_after"),
            memory_bytes_max: read.size("hosting.memory_bytes_max"),
            secrets_dir: read.file("hosting.secrets_dir"),
            artifact_sources: read.texts("hosting.artifact_sources"),
            artifact_bytes_max: read.size("hosting.artifact_bytes_max"),
            log_bytes_max: read.size("hosting.log_bytes_max"),
        }
    }

    /// Whether services run as another user than the node. Only `hosting.allow_same_user` waives that.
    pub fn is_isolated(&self) -> bool {
        !self.user.is_empty()
    }

    pub(super) fn check(&self, config: &Config, origin: impl Fn(&str) -> Origin) -> Option<Problem> {
        let mut listens =
            config.grpc.listen.iter().chain(&config.grpc.listen_if_free).chain(&config.http.listen);
        let is_source =
            |it: &String| (it == "none" || it.starts_with('/') || it.contains("://")) && !it.contains('*');
        let why = if !self.enabled {
            return None;
        } else if listens.any(|address| config.is_exposed(address)) {
            "anyone who reaches this node could run programs on it; set tls.certificate and tls.key, or listen on loopback"
        } else if !self.allow_same_user && (self.user.is_empty() || config.loopback == Loopback::Trusted) {
            "services would have full access to the cluster; set hosting.user and turn security.trust_loopback off, \
             or set hosting.allow_same_user on a development machine"
        } else if !self.user.is_empty() && self.directory.is_none() {
            "hosting.user cannot read the data directory; set hosting.directory to a path outside it"
        } else if !self.artifact_sources.iter().all(is_source) {
            "each of hosting.artifact_sources must be an absolute path or a URL prefix without wildcards, or `none`"
        } else {
            return None;
        };
        let (place, detail) = (origin("hosting.enabled").to_string(), format!("hosting.enabled: {why}"));
        Some(Problem { code: &codes::CONFIG_CONTRADICTION, place, detail })
    }
}

#[cfg(test)]
mod tests {
    use crate::config::{Loader, Profile};

    #[test]
    fn hosting_needs_isolation_or_an_explicit_waiver() {
        let accepts = |settings: &[&str]| {
            let file = format!("hosting.enabled = true\n{}", settings.join("\n"));
            Loader::new(Profile::Serve).file("outlast.toml", &file).load().is_ok()
        };
        let (user, directory) = ("hosting.user = 'apps'", "hosting.directory = '/srv/apps'");
        let tls = "security.trust_loopback = false\ntls.certificate = '/a.pem'\ntls.key = '/a.key'";
        let waiver = "hosting.allow_same_user = true";
        assert!(accepts(&[waiver]) && accepts(&[user, directory, tls]));
        assert!(!accepts(&[]) && !accepts(&[tls]) && !accepts(&[user, directory]) && !accepts(&[user, tls]));
        assert!(!accepts(&[waiver, "hosting.artifact_sources = ['releases.example']"]));
        assert!(!accepts(&[waiver, "security.insecure = true", "http.listen = ['0.0.0.0:4002']"]));
    }
}
