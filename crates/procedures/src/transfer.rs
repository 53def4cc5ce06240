//! The steps of a resize, and those that it shares with an import.
//!
//! A resize copies the hub while it runs, in passes that each copy what has changed since the one before. It then
//! freezes the hub for a last pass. Any failure aborts it: the old hub is unchanged until the catalog switches.

use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use engine::catalog::backup::{Copied, SwitchHub, Transfer, TransferStage, TransferStep};
use engine::catalog::{HubView, Refusal};
use engine::id::{HubId, PartitionId};
use engine::partition::command::Command;
use engine::partition::effect::{self, Reply};
use engine::partition::maintenance::{FROZEN_INCOMING, FROZEN_MANUALLY, Operation, Retire};
use engine::partition::transfer::{Body, Install, Installer, Record, Scope, Summary};
use futures_util::future::{try_join, try_join_all};
use node::catalog::access::audited;
use partition::messages::Unavailable;
use runtime::observe::codes;

use crate::host::unless;
use crate::{Host, OperationError};

/// A job reports this often. The catalog leader aborts one that has been silent for [`silence_max`].
const PROGRESS_EVERY: Duration = Duration::from_secs(1);
/// The hub is frozen after a pass that has copied no more records than this, or after [`PASSES_MAX`].
const LAST_PASS_RECORDS: u64 = 1_000;
const PASSES_MAX: u32 = 8;
/// If so many changes remain after all passes, the pause would be too long.
const BUSY_RECORDS: u64 = 100_000;
const RETRY_DELAY: Duration = Duration::from_millis(250);
const ATTEMPTS_MAX: u32 = 40;

/// Access to the partitions of the hubs.
#[expect(async_fn_in_trait, reason = "the simulator's futures are not `Send`")]
pub trait TransferHost: Host {
    /// Commits a command, after its large payloads.
    async fn submit(
        &self,
        hub: HubId,
        partition: PartitionId,
        command: Command,
    ) -> Result<Reply, Unavailable>;
    /// Counts a partition's instances.
    async fn count_instances(&self, hub: HubId, partition: PartitionId) -> Result<u64, Unavailable>;
    /// Makes a hub that has switched ready to run: every node knows its name, and it has its lease and backup.
    async fn start(&self, job: &Transfer) -> Result<(), OperationError>;
}

/// The hub that is resized.
#[expect(async_fn_in_trait, reason = "the simulator's futures are not `Send`")]
pub trait SourceHub {
    /// Captures each partition with all that it has acknowledged. Reads then return the changes since the previous call.
    async fn capture(&self) -> Result<Vec<Summary>, OperationError>;
    /// The page with this number, counted from 0; `None` after the last.
    async fn read(
        &self,
        partition: PartitionId,
        scope: Scope,
        page: u32,
    ) -> Result<Option<Vec<Record>>, OperationError>;
    /// Checks that the hub has no write outside its logs, and uploads those to its backup.
    async fn wind_up(&self) -> Result<(), OperationError>;
}

/// An error with the code of a failed transfer.
pub fn failed(why: impl Into<String>) -> OperationError {
    OperationError::Coded(&codes::TRANSFER_FAILED, why.into())
}

/// How long a job may be silent. That of an import waits for its client, and a paused hub must not wait long.
pub fn silence_max(job: &Transfer) -> Duration {
    Duration::from_secs(match job.stage() {
        _ if job.replaces == 0 => 600,
        TransferStage::Paused => 10,
        _ => 20,
    })
}

/// Sends a step to the catalog, and repeats it while the outcome is unknown. Returns the refusal, if any.
pub async fn report(
    host: &impl Host,
    job: &Transfer,
    step: TransferStep,
) -> Result<Option<Refusal>, Unavailable> {
    let is_decisive = matches!(step, TransferStep::Switch(_) | TransferStep::Abort(_));
    let command = if is_decisive { audited(&job.by, job.step(step)) } else { job.step(step) };
    let reply = Box::pin(repeat(host, || host.change_catalog(command.clone()))).await?;
    Ok(if let engine::catalog::Reply::Refused(refusal) = reply { Some(refusal) } else { None })
}

/// Repeats a request that is safe to repeat, through an election.
async fn repeat<T, F: Future<Output = Result<T, Unavailable>>>(
    host: &impl Host,
    request: impl Fn() -> F,
) -> Result<T, Unavailable> {
    for _ in 1..ATTEMPTS_MAX {
        match request().await {
            Err(
                Unavailable::NotLeading
                | Unavailable::NotServing
                | Unavailable::Unknown
                | Unavailable::Overloaded,
            ) => {}
            outcome => return outcome,
        }
        host.sleep(RETRY_DELAY).await;
    }
    request().await
}

async fn maintain(
    host: &impl TransferHost,
    (hub, partitions): (u32, u32),
    operation: Operation,
) -> Result<(), Unavailable> {
    let submit = |it| {
        let operation = &operation;
        repeat(host, move || host.submit(HubId(hub), PartitionId(it), operation.clone().into()))
    };
    try_join_all((0..partitions).map(submit).collect::<Vec<_>>()).await.map(drop)
}

/// Freezes the new partitions, which lets them accept records.
pub async fn prepare(host: &impl TransferHost, job: &Transfer) -> Result<(), OperationError> {
    Ok(maintain(host, (job.id, job.partitions), Operation::Freeze(FROZEN_INCOMING.to_owned())).await?)
}

/// Commits the commands of [`Installer::assign`]. Returns the first refusal.
pub async fn install(
    host: &impl TransferHost,
    job: &Transfer,
    commands: Vec<(PartitionId, Install)>,
) -> Result<Option<effect::Refusal>, Unavailable> {
    let submit = |(partition, command): (PartitionId, Install)| async move {
        repeat(host, || host.submit(HubId(job.id), partition, Command::Install(command.clone()))).await
    };
    let replies = try_join_all(commands.into_iter().map(submit).collect::<Vec<_>>()).await?;
    Ok(replies.into_iter().find_map(|it| if let Reply::Refused(refusal) = it { Some(refusal) } else { None }))
}

/// Checks that each partition has all the records that were assigned to it, and no others.
pub async fn confirm(
    host: &impl TransferHost,
    job: &Transfer,
    installer: &mut Installer,
) -> Result<(), OperationError> {
    let refusal = install(host, job, installer.confirmations()).await?;
    refusal.map_or(Ok(()), |_| {
        Err(failed("a partition of the new hub does not have the records that were sent to it"))
    })
}

/// Completes a job that has switched or was aborted. Any node may run it, at any time.
pub async fn settle(host: &impl TransferHost, job: &Transfer) -> Result<(), OperationError> {
    let hubs = host.hubs().await?;
    let live =
        |id| hubs.iter().find(|it| it.id.0 == id && it.deleted.is_none()).map(|it| (id, it.partitions));
    let retire = |reason: String, successor: &str| {
        Operation::Retire(Retire { reason, successor: successor.to_owned() })
    };
    match (job.stage(), live(job.id), live(job.replaces)) {
        (TransferStage::Switched, Some(new), _) => {
            Box::pin(host.start(job)).await?;
            maintain(host, new, retire(FROZEN_INCOMING.to_owned(), &job.stays_frozen)).await?;
        }
        (TransferStage::Aborting, _, Some(old)) => {
            maintain(host, old, retire(job.freeze_reason(), "")).await?
        }
        _ => {}
    }
    report(host, job, TransferStep::Close(())).await?;
    Ok(())
}

/// Runs a resize until it has switched or is aborted. [`settle`] follows.
pub async fn resize(
    host: &impl TransferHost,
    job: &Transfer,
    (old, source): (&HubView, &impl SourceHub),
) -> Result<(), Unavailable> {
    let installer = Installer { installed: vec![0; job.partitions as usize], replaces: true };
    let progress = [AtomicU64::new(0), AtomicU64::new(0)];
    let copied = || Copied {
        instances: progress[0].load(Ordering::Relaxed),
        total: progress[1].load(Ordering::Relaxed),
    };
    let reporting = async {
        while !matches!(report(host, job, TransferStep::Progress(copied())).await, Ok(Some(_))) {
            host.sleep(PROGRESS_EVERY).await;
        }
    };
    let mut copy = Copy { host, job, source, installer, progress: &progress };
    let Some(outcome) = unless(Box::pin(reporting), Box::pin(copy.run(old))).await else { return Ok(()) };
    let error = match outcome {
        Ok(switch) => {
            report(host, job, TransferStep::Progress(copied())).await?;
            match report(host, job, TransferStep::Switch(switch)).await? {
                None => return Ok(()),
                Some(refusal) => failed(format!("the catalog refused the new hub: {refusal}")),
            }
        }
        Err(_) if host.hubs().await?.iter().all(|it| it.id.0 != job.id || it.deleted.is_some()) => {
            failed("it was cancelled")
        }
        Err(error) => error,
    };
    // It is refused if an earlier attempt to switch has succeeded after all.
    report(host, job, TransferStep::Abort(error.record())).await.map(drop)
}

struct Copy<'a, H, S> {
    host: &'a H,
    job: &'a Transfer,
    source: &'a S,
    installer: Installer,
    /// The fields of [`Copied`].
    progress: &'a [AtomicU64; 2],
}

impl<H: TransferHost, S: SourceHub> Copy<'_, H, S> {
    async fn run(&mut self, old: &HubView) -> Result<SwitchHub, OperationError> {
        let (host, job) = (self.host, self.job);
        prepare(host, job).await?;
        confirm(host, job, &mut self.installer).await?;
        let first = self.catch_up(old).await?;
        // It would fail in the pause too, and leaves that less to do.
        Box::pin(self.source.wind_up()).await?;
        if report(host, job, TransferStep::Pause(())).await?.is_some() {
            return Err(failed("it was cancelled"));
        }
        maintain(host, (old.id.0, old.partitions), Operation::Freeze(job.freeze_reason())).await?;
        let last = self.capture(old).await?;
        if first.iter().zip(&last).any(|(first, last)| first.lineage != last.lineage)
            || !Summary::are_consistent(&last)
        {
            return Err(failed("a partition has lost data meanwhile"));
        }
        let source = self.source;
        try_join(Box::pin(self.last_pass(&last)), Box::pin(source.wind_up())).await?;
        let is_frozen = last.iter().flat_map(|it| &it.freezes).any(|it| it == FROZEN_MANUALLY);
        Ok(SwitchHub {
            key_partitions: if last.iter().any(|it| it.has_collections) {
                old.partitions_for_keys()
            } else {
                0
            },
            cut: last.iter().map(|it| it.index).collect(),
            stays_frozen: if is_frozen { FROZEN_MANUALLY.to_owned() } else { String::new() },
        })
    }

    /// Copies the running hub until little is left. Returns its first state.
    async fn catch_up(&mut self, old: &HubView) -> Result<Vec<Summary>, OperationError> {
        let first = self.capture(old).await?;
        let mut records = self.pass(old.partitions, Scope::Contents).await?;
        for pass in 1..PASSES_MAX {
            if records <= LAST_PASS_RECORDS {
                break;
            }
            self.capture(old).await?;
            let before = std::mem::replace(&mut records, self.pass(old.partitions, Scope::Contents).await?);
            if pass > 1 && records >= before {
                break;
            }
        }
        if records > BUSY_RECORDS {
            return Err(failed(
                "the hub changes faster than it can be copied; resize it at a quieter time, or freeze it first",
            ));
        }
        Ok(first)
    }

    async fn capture(&self, old: &HubView) -> Result<Vec<Summary>, OperationError> {
        let summaries = Box::pin(self.source.capture()).await?;
        self.progress[1].store(summaries.iter().map(|it| it.instances).sum(), Ordering::Relaxed);
        check_resizable(old, self.job.partitions, &summaries, &self.job.freeze_reason()).map(|()| summaries)
    }

    async fn last_pass(&mut self, summaries: &[Summary]) -> Result<(), OperationError> {
        let (host, job, partitions) =
            (self.host, self.job, u32::try_from(summaries.len()).unwrap_or(u32::MAX));
        self.pass(partitions, Scope::Contents).await?;
        let count = |it| repeat(host, move || host.count_instances(HubId(job.id), PartitionId(it)));
        let copied: u64 =
            try_join_all((0..job.partitions).map(count).collect::<Vec<_>>()).await?.into_iter().sum();
        let total = summaries.iter().map(|it| it.instances).sum();
        if copied != total && !engine::mutants::active(engine::mutants::RESIZE_MISSES_REMOVALS) {
            return Err(failed(format!("the new hub has {copied} instances instead of {total}")));
        }
        self.progress[0].store(total, Ordering::Relaxed);
        self.pass(partitions, Scope::Events).await?;
        self.pass(partitions, Scope::InFlight).await?;
        confirm(host, job, &mut self.installer).await
    }

    /// Reads each page while the one before it is installed. Returns the number of records.
    async fn pass(&mut self, partitions: u32, scope: Scope) -> Result<u64, OperationError> {
        let (host, job, source, mut count) = (self.host, self.job, self.source, 0);
        for partition in (0..partitions).map(PartitionId) {
            let (mut number, mut page) = (0, Box::pin(source.read(partition, scope, 0)).await?);
            while let Some(records) = page {
                let is_instance = |it: &&Record| matches!(&it.body, Some(Body::Instance(it)) if it.part == 0);
                let instances = records.iter().filter(is_instance).count() as u64;
                (count, number) = (count + records.len() as u64, number + 1);
                let commands = self.installer.assign(records);
                let installed = async { Ok(install(host, job, commands).await?) };
                let refusal;
                (refusal, page) =
                    try_join(Box::pin(installed), Box::pin(source.read(partition, scope, number))).await?;
                if let Some(refusal) = refusal {
                    return Err(failed(format!(
                        "a partition of the new hub refused its records: {refusal:?}"
                    )));
                }
                self.progress[0].fetch_add(instances, Ordering::Relaxed);
            }
        }
        Ok(count)
    }
}

/// Why a hub in this state cannot get `partitions`. `own` is the freeze reason of the resize.
pub fn check_resizable(
    hub: &HubView,
    partitions: u32,
    summaries: &[Summary],
    own: &str,
) -> Result<(), OperationError> {
    let (name, refused) = (&hub.name, |why| Err(OperationError::Coded(&codes::TRANSFER_REFUSED, why)));
    if let Some(reason) =
        summaries.iter().flat_map(|it| &it.freezes).find(|it| *it != own && *it != FROZEN_MANUALLY)
    {
        return refused(format!(
            "task hub {name:?} is frozen ({reason}); run `outlast hub thaw {name}` first"
        ));
    }
    check_exportable(name, summaries)?;
    let used = (1..).zip(summaries).filter(|(_, it)| it.has_collections).map(|(count, _)| count).max();
    match used.map(|it: u32| it.max(hub.partitions_for_keys())).filter(|it| *it > partitions) {
        Some(needed) => refused(format!(
            "task hub {name:?} has dictionaries or queues, which stay in their partitions; it needs at least {needed}"
        )),
        None => Ok(()),
    }
}

/// Parked messages belong to their partitions, and only an operator knows whether they were delivered.
pub fn check_exportable(name: &str, summaries: &[Summary]) -> Result<(), OperationError> {
    if summaries.iter().any(|it| it.has_parked) {
        let why = format!(
            "task hub {name:?} has parked messages; resend or drop them, as `outlast recovery status` shows"
        );
        return Err(OperationError::Coded(&codes::TRANSFER_REFUSED, why));
    }
    Ok(())
}
