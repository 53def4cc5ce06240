//! Errors for a server that failed to start or stop.
//!
//! The server supplies the cause. This module adds the code, the effect and the next step.

use std::path::Path;
use std::time::Duration;

use cli::endpoints::Endpoints;
use cli::failed::{Exit, Failed};
use node::StartError;
use node::error::IncompleteBackup;
use runtime::observe::codes::{self, Code};
use server::Error;

/// A server that did not start.
pub(super) fn startup_failure(error: &Error, data: &Path) -> Failed {
    match error {
        Error::Bind(bind) => {
            let happened = format!("cannot listen on {} ({}): {}", bind.address, bind.setting, bind.why);
            Failed::new(Exit::Failure, bind.code, happened).not_happened("nothing was started")
        }
        Error::Node(node) => node_failed(node, node.code(), data),
        Error::Tls(refusal) => {
            let happened = format!("cannot load the TLS certificate: {}", refusal.text);
            Failed::new(Exit::Failure, refusal.code, happened).not_happened("nothing was started")
        }
        Error::Cluster(refusal) => {
            let happened =
                format!("cannot start as a cluster member in {}: {}", data.display(), refusal.text);
            Failed::new(Exit::Failure, refusal.code, happened).not_happened("nothing was started")
        }
    }
}

fn node_failed(error: &StartError, code: &'static Code, data: &Path) -> Failed {
    let dir = data.display();
    let mut happened = format!("cannot start on data directory {dir}: {error}");
    if code == &codes::DATA_DIR_IN_USE
        && let Some(other) = Endpoints::read(data)
    {
        happened += &format!(" (endpoints.json names process {})", other.pid);
    }
    let failed = Failed::new(Exit::Failure, code, happened).not_happened("nothing was started");
    let is_on_disk =
        [&codes::LOG_CORRUPT, &codes::TABLES_CORRUPT, &codes::PARTITION_HALTED, &codes::FILE_MISSING];
    let doctor = format!("outlast doctor --data {}", api::shell_word(&data.to_string_lossy()));
    if is_on_disk.contains(&code) { failed.next(doctor) } else { failed }
}

/// A server that no client could authenticate to.
pub(super) fn locked_out(data: &Path) -> Failed {
    let happened = "every listen address requires authentication, but no credential exists yet";
    let next = format!(
        "start it on {} with OUTLAST_SECURITY__TRUST_LOOPBACK=true and http.listen on a loopback address, create a \
         credential (outlast credential create NAME --role operator --role security-admin), then \
         restart it with the original settings",
        data.display()
    );
    Failed::new(Exit::Failure, &codes::CONFIG_CONTRADICTION, happened)
        .not_happened("the server was stopped")
        .next(next)
}

/// A server that has stopped because one of its tasks did.
pub(super) fn broken(message: &str) -> Failed {
    Failed::new(Exit::Failure, &codes::TASK_ENDED, format!("the server stopped because of a bug: {message}"))
        .not_happened("no acknowledged write was lost")
        .next("restart the server, and report the bug with the log lines above")
}

/// A server that has stopped because another process runs as its node.
pub(super) fn cloned(code: &'static Code, message: &str) -> Failed {
    Failed::new(Exit::Failure, code, format!("the server stopped because {message}"))
        .not_happened("the cluster continues with the other process")
}

/// A graceful shutdown that failed.
pub(super) fn at_the_end(message: &str) -> Failed {
    Failed::new(Exit::Failure, &codes::LOG_POISONED, format!("shutdown failed: {message}"))
        .not_happened("no acknowledged write was lost")
        .next("restart the server: it recovers from disk, or reports why it cannot")
}

/// A graceful shutdown whose last upload failed.
pub(super) fn backups_incomplete(backups: &[IncompleteBackup]) -> Failed {
    let lacks = Vec::from_iter(backups.iter().map(ToString::to_string)).join("; ");
    Failed::new(Exit::Failure, &codes::BACKUP_INCOMPLETE, format!("the server has stopped, but {lacks}"))
        .not_happened("no acknowledged write was lost; keep the data directory")
        .next("before you restore from this backup, start the node again and run `outlast backup create HUB`")
}

/// A graceful shutdown that timed out.
pub(super) fn stands_still(waited: Duration) -> Failed {
    let message = format!("shutdown timed out: the data files were not closed within {} s", waited.as_secs());
    Failed::new(Exit::Failure, &codes::STALLED, message)
        .not_happened("no acknowledged write was lost")
        .next("check that the disk responds, then restart the server: it recovers from its write-ahead log")
}
