//! The options that select a backup. The server parses times, so that `10m ago` uses the cluster's clock.

use clap::Args;

/// Selects archives.
#[derive(Debug, Args)]
pub(crate) struct Location {
    /// Backup location to read [default: the hub's own, or else the cluster default]
    #[arg(long, value_name = "URL")]
    pub(crate) from: Option<String>,
    /// Archive id, if the location holds several hubs of this name
    #[arg(long, value_name = "ID")]
    pub(crate) archive: Option<String>,
}

/// Selects a restore point.
#[derive(Debug, Args)]
pub(crate) struct Source {
    /// Restore point, such as 2027-01-05T09:00:00Z or "10m ago" [default: latest]
    #[arg(long, value_name = "TIME")]
    at: Option<String>,
    #[command(flatten)]
    location: Location,
}

impl Source {
    pub(crate) fn body(self) -> api::BackupSource {
        api::BackupSource { at: self.at, from: self.location.from, archive: self.location.archive }
    }
}
