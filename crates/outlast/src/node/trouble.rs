//! Tells why a server did not start, or did not end well.
//!
//! The server's errors say what happened; here they get their code, what did not happen, and what to do.

use std::path::Path;
use std::time::Duration;

use ingress::serve::Error;
use server::node::StartError;
use server::observe::codes::{self, Code};

use crate::endpoints::Endpoints;
use crate::failed::{Exit, Failed};

/// A server that did not start.
pub(super) fn tell(error: &Error, data: &Path) -> Failed {
    match error {
        Error::Bind(bind) => {
            let happened = format!("listen on {} ({}): {}", bind.address, bind.setting, bind.why);
            Failed::new(Exit::Failure, bind.code, happened).not_happened("nothing was started")
        }
        Error::Node(node) => node_failed(node, node.code(), data),
        Error::Tls(refusal) => {
            let happened = format!("show a certificate: {}", refusal.text);
            Failed::new(Exit::Failure, refusal.code, happened).not_happened("nothing was started")
        }
        Error::Cluster(refusal) => {
            let happened = format!("be a node of the cluster of {}: {}", data.display(), refusal.text);
            Failed::new(Exit::Failure, refusal.code, happened).not_happened("nothing was started")
        }
    }
}

fn node_failed(error: &StartError, code: &'static Code, data: &Path) -> Failed {
    let dir = data.display();
    let mut happened = format!("start on data directory {dir}: {error}");
    if code == &codes::DATA_DIR_IN_USE
        && let Some(other) = Endpoints::read(data)
    {
        happened += &format!(" (process {} says that it serves it)", other.pid);
    }
    let failed = Failed::new(Exit::Failure, code, happened).not_happened("nothing was started");
    let is_on_disk =
        [&codes::LOG_CORRUPT, &codes::TABLES_CORRUPT, &codes::PARTITION_HALTED, &codes::FILE_MISSING];
    if is_on_disk.contains(&code) { failed.next(format!("outlast doctor --data {dir}")) } else { failed }
}

/// A server to which nobody could come.
pub(super) fn locked_out(data: &Path) -> Failed {
    let happened = "every address of this node asks for a proof, and there is no credential yet: nobody could come in, \
                    nor make one";
    let next = format!(
        "start it on {} with OUTLAST_SECURITY__TRUST_LOOPBACK=true and http.listen at a loopback address, make a \
         credential for yourself there (outlast credential create NAME --role operator --role security-admin), then \
         start it as before",
        data.display()
    );
    Failed::new(Exit::Failure, &codes::CONFIG_CONTRADICTION, happened)
        .not_happened("the server was stopped again")
        .next(next)
}

/// A server that has stopped because one of its tasks did.
pub(super) fn broken(said: &str) -> Failed {
    Failed::new(Exit::Failure, &codes::TASK_ENDED, format!("the server has stopped for a bug: {said}"))
        .not_happened("nothing acknowledged was lost")
        .next("start it again, and report the lines above")
}

/// A server that could not put everything in order at the end.
pub(super) fn at_the_end(said: &str) -> Failed {
    Failed::new(Exit::Failure, &codes::LOG_POISONED, format!("stop: {said}"))
        .not_happened("nothing acknowledged was lost")
        .next("start it again: it recovers what is on disk, and says if that does not work")
}

/// A server that was told to stop, and has not in so long.
pub(super) fn stands_still(waited: Duration) -> Failed {
    let said =
        format!("stop: its files were not closed within {} s, so it ends as if killed", waited.as_secs());
    Failed::new(Exit::Failure, &codes::STALLED, said)
        .not_happened("nothing acknowledged was lost")
        .next("see whether the disk answers, then start it again: it goes on where its log ends")
}
