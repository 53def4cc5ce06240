//! Sends reads and transactions to the dictionaries and queues of a hub's partitions.
//!
//! Callers first check that the cluster version has collections.

use engine::id::PartitionId;
use engine::partition::collections::{ACTIVE_PROCESS, ReadResult, Selection, Transact, Verdict};
use engine::partition::command::Command;
use engine::partition::effect::{Refusal, Reply};
use engine::partition::singletons::Singleton;
use partition::messages::Unavailable;
use partition::query;

use crate::Hub;

impl Hub {
    /// Reads one partition's collections.
    pub async fn read_collections(
        &self,
        partition: PartitionId,
        selection: Selection,
    ) -> Result<ReadResult, Unavailable> {
        Ok(*self.query(partition, query::Collections(Box::new(selection.into()))).await?)
    }

    /// Commits a transaction, and counts its outcome.
    pub async fn transact(
        &self,
        partition: PartitionId,
        transaction: Transact,
    ) -> Result<Reply, Unavailable> {
        let operations = transaction.operations.len() as u64;
        let reply = self.submit_to_partition(partition, Command::Transact(transaction)).await?;
        let metrics = self.metrics();
        if reply == Reply::Refused(Refusal::Conflict) {
            metrics.transactions_conflicted.inc();
        } else if reply == Reply::Refused(Refusal::Fenced) {
            metrics.transactions_fenced.inc();
        } else if matches!(reply, Reply::Done | Reply::Unchanged) {
            metrics.transactions_committed.inc();
            metrics.transaction_operations.inc_by(operations);
        }
        Ok(reply)
    }

    /// Checks a transaction's fence and versions with a linearizable read, which needs no log entry.
    pub async fn validate_transaction(
        &self,
        partition: PartitionId,
        mut transaction: Transact,
    ) -> Result<Reply, Unavailable> {
        transaction.operations.iter_mut().for_each(|operation| operation.value.clear());
        Ok(match self.read_collections(partition, Selection::DryRun(transaction)).await?.verdict() {
            Verdict::Valid => Reply::Unchanged,
            Verdict::Conflict => Reply::Refused(Refusal::Conflict),
            Verdict::Fenced => Reply::Refused(Refusal::Fenced),
        })
    }

    /// The holder of a partition's active role.
    pub async fn active_process(&self, partition: PartitionId) -> Result<Option<Singleton>, Unavailable> {
        self.query(partition, query::Singleton { name: ACTIVE_PROCESS.to_owned() }).await
    }
}
