//! Fills an incoming hub with a client's records. The client carries the counts, so any node can take the next batch.

use engine::catalog::CreateHub;
use engine::catalog::backup::{Copied, SwitchHub, Transfer, TransferStep};
use engine::id::HubId;
use engine::partition::effect::Refusal;
use engine::partition::maintenance::FROZEN_IMPORTED;
use engine::partition::relations::{self, Broken, DanglingReference};
use engine::partition::transfer::{Body, Installer, Record};
use futures_util::future::BoxFuture;
use node::HubError;
use node::catalog::layout::ReplicasWanted;
use procedures::OperationError;
use procedures::transfer::{TransferHost as _, confirm, failed, install, prepare, report};
use runtime::observe::codes;

use super::{Transfers, describe, refused};

/// Fencing tokens hold the lineage, and are exact in JSON only below this.
const LINEAGE_MAX: u32 = 8_191;
const DANGLING_SHOWN: usize = 20;

fn invalid(why: String) -> OperationError {
    OperationError::Coded(&codes::EXPORT_INVALID, why)
}

impl Transfers {
    /// Creates the incoming hub. An unfinished import of the same name is discarded.
    pub fn begin_import<'a>(
        &'a self,
        name: &'a str,
        new: &'a api::NewImport,
        by: &'a str,
    ) -> BoxFuture<'a, Result<api::HubTransfer, OperationError>> {
        Box::pin(async move {
            let (node, settings) = (&self.node, &self.node.config().hubs);
            let partitions = new.partitions.unwrap_or(settings.partitions);
            if new.lineage > LINEAGE_MAX {
                return Err(invalid(format!("line 1: the lineage must be at most {LINEAGE_MAX}")));
            }
            match node.catalog().hub(name).await? {
                Some(hub) if hub.deleted.is_some() => return Err(HubError::Deleted(hub.name).into()),
                Some(hub) => return Err(HubError::Exists(hub.name).into()),
                None => {}
            }
            let layout = node.layouts().read_for_new_hub(&ReplicasWanted::default()).await?;
            let hub = node
                .hub_admin()
                .create_command(name, (partitions, settings.mode), (ReplicasWanted::default(), &layout))
                .await?;
            if new.key_partitions > partitions {
                let needed = new.key_partitions;
                return Err(refused(format!(
                    "the file has dictionaries or queues, which stay in their partitions; pass --partitions {needed} or more"
                )));
            }
            let hub = CreateHub {
                limits: node::first_limits(settings.on_nondeterminism.holds()),
                key_partitions: new.key_partitions,
                ..hub
            };
            let job = self.begin(hub, (new.lineage.max(1).into(), 0), by).await?;
            Box::pin(prepare(&self.host, &job)).await?;
            Ok(describe(&job))
        })
    }

    /// An import that still accepts records, with the state that the client has kept.
    async fn open_import(
        &self,
        (name, id): (&str, u32),
        installed: &[u64],
    ) -> Result<(Transfer, Installer), OperationError> {
        let job = self.job(name, id).await?;
        if job.replaces != 0 || !job.is_open() {
            return Err(OperationError::recorded(&job.error)
                .unwrap_or_else(|| refused(format!("transfer {id} is not a running import"))));
        }
        let mut installed = installed.to_vec();
        installed.resize(job.partitions as usize, 0);
        Ok((job, Installer { installed, replaces: false }))
    }

    /// Installs a batch. Repeating the last one changes nothing.
    pub fn import_records<'a>(
        &'a self,
        name: &'a str,
        id: u32,
        batch: &'a api::ImportBatch,
    ) -> BoxFuture<'a, Result<api::ImportProgress, OperationError>> {
        Box::pin(async move {
            let (job, mut installer) = self.open_import((name, id), &batch.installed).await?;
            let records = decode(batch, job.partitions)?;
            if Box::pin(install(&self.host, &job, installer.clone().assign(records.iter().cloned())))
                .await?
                .is_none()
            {
                installer.assign(records);
            } else {
                // The partitions that have accepted their share take these for retries.
                for (record, line) in records.into_iter().zip(&batch.lines) {
                    let why = match Box::pin(install(&self.host, &job, installer.assign([record]))).await? {
                        None => continue,
                        Some(Refusal::InstanceExists) => "an earlier line has the same id, name or key",
                        Some(Refusal::InstanceNotFound) => "it does not continue the line before it",
                        Some(_) => {
                            return Err(failed("a partition of the new hub has lost records, or was thawed"));
                        }
                    };
                    return Err(invalid(format!("line {line}: {why}")));
                }
            }
            report(&self.host, &job, TransferStep::Progress(job.progress)).await?;
            Ok(api::ImportProgress { schema: api::SCHEMA, installed: installer.installed })
        })
    }

    /// Checks the counts and references, and gives the hub its name. It stays frozen.
    pub fn finish_import<'a>(
        &'a self,
        name: &'a str,
        id: u32,
        end: &'a api::ImportEnd,
    ) -> BoxFuture<'a, Result<api::HubTransfer, OperationError>> {
        Box::pin(async move {
            let (job, mut installer) = self.open_import((name, id), &end.installed).await?;
            Box::pin(confirm(&self.host, &job, &mut installer)).await?;
            let (view, hub) = self.node.hubs().current(&job.incoming_name()).await?;
            let (mut facts, mut instances) = (Vec::new(), 0);
            for partition in hub.partition_ids() {
                facts.extend(Box::pin(hub.relation_facts(partition)).await?);
                instances += self.host.count_instances(HubId(id), partition).await?;
            }
            let broken = relations::broken(facts);
            let waiting = Vec::from_iter(broken.iter().filter(|it| it.kind != DanglingReference::LostParent));
            if let Some(first) = waiting.first().filter(|_| !end.allow_dangling) {
                return Err(invalid(format!(
                    "{}; references that lead nowhere: {}. `--allow-dangling` imports such instances anyway",
                    explain(first),
                    waiting.len()
                )));
            }
            report(&self.host, &job, TransferStep::Progress(Copied { instances, total: instances })).await?;
            let switch = SwitchHub {
                key_partitions: view.key_partitions,
                cut: Vec::new(),
                stays_frozen: FROZEN_IMPORTED.to_owned(),
            };
            let refusal = report(&self.host, &job, TransferStep::Switch(switch)).await?;
            let job = self.settle(name, id).await?;
            if let Some(refusal) = refusal.filter(|_| job.stays_frozen.is_empty()) {
                return Err(failed(format!("the catalog refused the new hub: {refusal}")));
            }
            let mut dangling = Vec::from_iter(broken.iter().take(DANGLING_SHOWN).map(explain));
            dangling.extend(
                (broken.len() > DANGLING_SHOWN)
                    .then(|| format!("and {} more", broken.len() - DANGLING_SHOWN)),
            );
            Ok(api::HubTransfer { dangling, ..describe(&job) })
        })
    }
}

fn decode(batch: &api::ImportBatch, partitions: u32) -> Result<Vec<Record>, OperationError> {
    let bytes = base64_simd::STANDARD.decode_to_vec(&batch.records).ok();
    let records =
        bytes.and_then(|it| Record::decode_all(&it).ok()).filter(|it| it.len() == batch.lines.len());
    let mut records = records
        .ok_or_else(|| invalid("the batch needs one encoded record for each line number".to_owned()))?;
    for (record, line) in records.iter_mut().zip(&batch.lines) {
        record
            .check(partitions)
            .and_then(|()| check_texts(record))
            .map_err(|why| invalid(format!("line {line}: {why}")))?;
    }
    Ok(records)
}

/// Checks what the engine stores without reading it.
fn check_texts(record: &Record) -> Result<(), String> {
    match &record.body {
        Some(Body::Schedule(it)) if !node::schedules::plan::is_readable(it.spec()) => {
            Err("the schedule's cron expression or time zone is invalid".to_owned())
        }
        Some(Body::CollectionItem(it)) => serde_json::from_str::<serde::de::IgnoredAny>(&it.item.value)
            .map(drop)
            .map_err(|_| "the item's value is not JSON".to_owned()),
        _ => Ok(()),
    }
}

fn explain(Broken { kind, fact }: &Broken) -> String {
    let (instance, other) = (&fact.instance, &fact.other);
    match kind {
        DanglingReference::LostChild => {
            format!("{instance:?} waits for its child {other:?}, which is not running")
        }
        DanglingReference::LostParent => format!("{other:?} runs without its parent {instance:?}"),
        DanglingReference::LostLock => {
            format!("{instance:?} holds the lock of {other:?}, which is not locked for it")
        }
        DanglingReference::LostLockRequest => {
            format!("{instance:?} waits for locks that no entity was asked for")
        }
        DanglingReference::OrphanedLock => {
            format!("{other:?} is locked by {instance:?}, which will not release it")
        }
        DanglingReference::LostCall => format!("{instance:?} waits for an entity call that no entity has"),
    }
}
