//! A workload of concurrent transfers, producers and consumers, and its checks.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};

use outlast_sdk::Error;
use outlast_sdk::state::{Dictionary, Partition, Queue, Transaction};
use tokio::runtime::Runtime;
use tokio::task::JoinHandle;

use crate::until::until_it_is;

const ACCOUNTS: Dictionary<u64, i64> = Dictionary::new("accounts");
const JOBS: Queue<u64> = Queue::new("jobs");
const ACCOUNT_COUNT: u64 = 4;
const CLIENTS: u64 = 3;

/// What the server has acknowledged to one client.
#[derive(Default)]
struct Acknowledged {
    /// The paying account of each transfer.
    transfers: Vec<u64>,
    enqueued: Vec<u64>,
    consumed: Vec<u64>,
}

#[derive(Default)]
struct Progress {
    rounds: AtomicU64,
    is_stopped: AtomicBool,
}

pub(super) struct Bank {
    partition: Partition,
    progress: Arc<Progress>,
    clients: Vec<JoinHandle<Result<Acknowledged, Error>>>,
}

impl Bank {
    pub(super) fn open(runtime: &Runtime, partition: Partition) -> Self {
        let reset = partition
            .transact(|tx| async move { (0..ACCOUNT_COUNT).try_for_each(|it| ACCOUNTS.delete(&tx, &it)) });
        runtime.block_on(reset).expect("the accounts are reset");
        let progress = Arc::new(Progress::default());
        let start = |id| runtime.spawn(client(id, partition.clone(), Arc::clone(&progress)));
        let clients = (0..CLIENTS).map(start).collect();
        Self { partition, progress, clients }
    }

    /// Waits for more rounds, or for a client to fail.
    pub(super) fn advance(&self) {
        let rounds = || self.progress.rounds.load(Ordering::Relaxed);
        let target = rounds() + 4 * CLIENTS;
        until_it_is(rounds, |done| *done >= target || self.clients.iter().any(JoinHandle::is_finished));
    }

    /// Checks that exactly the acknowledged transfers were applied, and that each job was consumed once.
    pub(super) async fn close(self) {
        self.progress.is_stopped.store(true, Ordering::Relaxed);
        let mut all = Acknowledged::default();
        for client in self.clients {
            let one = client.await.expect("no client panics").expect("every transaction commits");
            all.transfers.extend(one.transfers);
            all.enqueued.extend(one.enqueued);
            all.consumed.extend(one.consumed);
        }
        let paid = |account: u64| all.transfers.iter().map(|it| i64::from(*it == account)).sum::<i64>();
        let expected = (0..ACCOUNT_COUNT).map(|it| paid((it + ACCOUNT_COUNT - 1) % ACCOUNT_COUNT) - paid(it));
        let expected = Vec::from_iter(expected);
        assert_eq!(self.partition.transact(balances).await.expect("a read"), expected);
        all.enqueued.sort_unstable();
        all.consumed.sort_unstable();
        assert_eq!(all.consumed, all.enqueued);
        assert_eq!(self.partition.transact(consume).await.expect("a read"), None);
    }
}

async fn client(id: u64, partition: Partition, progress: Arc<Progress>) -> Result<Acknowledged, Error> {
    let (mut done, mut job) = (Acknowledged::default(), id);
    while !progress.is_stopped.load(Ordering::Relaxed) {
        let from = job % ACCOUNT_COUNT;
        partition.transact(|tx| transfer(tx, from)).await?;
        done.transfers.push(from);
        partition.transact(|tx| async move { JOBS.enqueue(&tx, &job) }).await?;
        done.enqueued.push(job);
        done.consumed.extend(partition.transact(consume).await?);
        assert_eq!(partition.transact(balances).await?.iter().sum::<i64>(), 0);
        job += CLIENTS;
        progress.rounds.fetch_add(1, Ordering::Relaxed);
    }
    Ok(done)
}

async fn transfer(tx: Transaction, from: u64) -> Result<(), Error> {
    for (account, amount) in [(from, -1), ((from + 1) % ACCOUNT_COUNT, 1)] {
        let balance = ACCOUNTS.get(&tx, &account).await?.unwrap_or(0);
        ACCOUNTS.put(&tx, &account, &(balance + amount))?;
    }
    Ok(())
}

async fn consume(tx: Transaction) -> Result<Option<u64>, Error> {
    JOBS.dequeue(&tx).await
}

async fn balances(tx: Transaction) -> Result<Vec<i64>, Error> {
    let mut all = Vec::new();
    for account in 0..ACCOUNT_COUNT {
        all.push(ACCOUNTS.get(&tx, &account).await?.unwrap_or(0));
    }
    Ok(all)
}
