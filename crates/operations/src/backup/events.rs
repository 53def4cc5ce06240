//! Reports backup problems to the feed of a hub's first partition, which merges them into events for the hub.

use std::time::Duration;

use engine::id::PartitionId;
use engine::partition::command::Command;
use engine::partition::effect::Reply;
use engine::partition::feed::Lifecycle;
use engine::partition::feed::command::ReportBackup;
use node::{Hub, Node};
use runtime::observe::codes::{self, Code};

/// The callers also update metrics, so a partition without a leader must not hold them up.
const REPORT_WAIT: Duration = Duration::from_secs(2);

/// Reports for one archiver or verifier. The first report is sent even if all is well, to clear a predecessor's.
#[derive(Debug)]
pub(super) struct FeedReporter {
    id: u32,
    /// The last report, if the feed confirmed it.
    confirmed: Option<Lifecycle>,
}

impl FeedReporter {
    pub(super) fn of_archiver(partition: PartitionId) -> Self {
        Self { id: partition.0, confirmed: None }
    }

    pub(super) fn of_verifier() -> Self {
        Self { id: u32::MAX, confirmed: None }
    }

    /// Sends the problem if it has changed. The next call retries a failure.
    pub(super) async fn report(&mut self, node: &Node, hub: &Hub, problem: Option<(&Code, String)>) {
        let (what, cause) = match problem {
            None => (Lifecycle::BackupRecovered, String::new()),
            Some((code, cause)) if code.id == codes::BACKUP_GAP.id => (Lifecycle::BackupGap, cause),
            Some((code, cause)) if code.id == codes::BACKUP_VERIFY_FAILED.id => {
                (Lifecycle::BackupVerificationFailed, cause)
            }
            Some((_, cause)) => (Lifecycle::BackupLagging, cause),
        };
        if self.confirmed == Some(what) || !hub.has_feed(node.config()) {
            return;
        }
        let report = Command::ReportBackup(ReportBackup { reporter: self.id, what: what.into(), cause });
        let reply = tokio::time::timeout(REPORT_WAIT, hub.submit_to_partition(PartitionId(0), report)).await;
        self.confirmed = matches!(reply, Ok(Ok(Reply::Done))).then_some(what);
    }
}
