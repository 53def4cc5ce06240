//! Transcript verbs for services, drills, backups, restores, links and recoveries in the catalog.

use engine::catalog::backup::{
    Activity, BeginTransfer, BranchArchive, ChangeLink, ChangeTransfer, Copied, CutPoint, Founding, JoinLink,
    LinkStep, ObservedRecord, OfflineFailover, OfflineStep, Origin, Promotion, RegisterHead, Relocation,
    RestoreJob, RestoreStep, SetBackup, SupersededName, SwitchHub, TakeOver, Takeover, TransferStep,
    Transferred, UpdateRestore, backups,
};
use engine::catalog::backup::{BackedUp, ChangeErasure, Erasure, ErasureStep};
use engine::catalog::drills::{
    Drill, DrillStep, Fault, Progress, StopFault, StoredReport, UpdateDrill, drills,
};
use engine::catalog::recovery::{
    AdoptedTable, CursorReport, DataLossDecision, DataLossHandler, Divergence, PartitionRecovery,
    RecoveryJob, RecoveryPolicy, RecoveryStep, SealReport, Selection, Selections, SetRecoveryPolicy,
    UpdateRecovery, recoveries,
};
use engine::catalog::services::{
    Artifact, AssignService, ChangeService, Definition, ServiceAction, services,
};
use engine::catalog::{
    ActivityLimit, Command, CreateHub, HUB_KEY_BYTES, NoteSeedSet, NoteWorker, Placed, RaiseFences, Rate,
    RetentionPeriod, SetLimits, SetRetention, SetSubscription, Webhook, leases, list,
};
use engine::id::{HubId, Lineage, PartitionId};
use engine::partition::erasure::ErasedIds;
use engine::partition::maintenance::{AdoptLineage, Cursors, LinkConfig};
use engine::recovery::{Evidence, Position};
use engine::serving::fencing::Fence;
use engine::time::Timestamp;

use crate::catalog::{Line, Machine, numbers};

const STORE: &str = "s3://bucket";

pub(crate) fn command(line: &Line<'_>) -> Command {
    let hub = line.word(1);
    match line.word(0).as_str() {
        "service" => service(line),
        "drill" => drill(line).into(),
        "restore" => restore(line),
        "link" => {
            let (hub, reserved) = (line.word(2), line.small("reserved"));
            Command::ChangeLink(ChangeLink { hub, reserved, step: Some(link(line)) })
        }
        "recovery" => recovery(line),
        "transfer" => transfer(line),
        "erasure" => erasure(line),
        "backup" => Command::SetBackup(SetBackup {
            hub: hub.replace('*', ""),
            url: line.value("to"),
            keep_days: line.small("days"),
            nonce: "nonce".into(),
        }),
        "branch-archive" => Command::BranchArchive(BranchArchive {
            hub: hub.parse().unwrap(),
            archive: line.value("from"),
            nonce: "nonce".into(),
            cut: Vec::from_iter(line.optional("cut").map(|index| CutPoint { snapshot: 5, index })),
            last_commands: Vec::from_iter(line.optional::<u64>("last")),
        }),
        "take-over" => take_over(line),
        "encrypt-backups" => Command::EncryptBackups(hub == "on"),
        "superseded" => Command::SetSuperseded(SupersededName {
            name: hub,
            hub: line.small("id"),
            url: STORE.into(),
            archive: line.value("archive"),
        }),
        "limits" => limits(hub, line),
        "retention" => retention(line),
        "subscription" => subscription(line),
        "recovery-policy" => {
            let handler = line
                .optional("handler")
                .map(|orchestration| DataLossHandler { hub: "ops".into(), orchestration });
            let policy = RecoveryPolicy { quorum_loss_wait: line.optional("wait"), handler };
            Command::SetRecoveryPolicy(SetRecoveryPolicy { hub, policy })
        }
        "note-worker" => Command::NoteWorker(NoteWorker {
            hub: hub.parse().unwrap(),
            epoch: line.number("epoch"),
            app: line.value("app"),
        }),
        "fence" => {
            let fence =
                Fence::from(((HubId(hub.parse().unwrap()), PartitionId(0)), Lineage(line.number("lineage"))));
            Command::RaiseFences(RaiseFences { fences: vec![fence] })
        }
        "note-seed-set" => {
            Command::NoteSeedSet(NoteSeedSet { node: line.number("node"), version: line.number("version") })
        }
        other => panic!("no verb {other:?}"),
    }
}

fn service(line: &Line<'_>) -> Command {
    let (name, revision) = (line.word(2), line.number("revision"));
    let action = match line.word(1).as_str() {
        "create" => ServiceAction::Create,
        "update" => ServiceAction::Update,
        "delete" => ServiceAction::Delete,
        "undelete" => ServiceAction::Undelete,
        "purge" => ServiceAction::Purge,
        "import" => ServiceAction::Import,
        "assign" => {
            return Command::AssignService(AssignService {
                name,
                revision,
                nodes: numbers(&line.value("nodes")),
            });
        }
        other => panic!("no service action {other:?}"),
    };
    let definition = line.optional("run").map(|program| Definition {
        command: vec![program, "--fast".into()],
        environment: [("KEY".into(), "value".into())].into(),
        hub: "orders".into(),
        artifact: line.optional("artifact").map(|url| Artifact { url, sha256: "ab".repeat(32) }),
        memory_bytes: line.number("memory"),
        secrets: line.optional("secret").map(|file| ("TOKEN".to_owned(), file)).into_iter().collect(),
        ..Definition::default()
    });
    Command::ChangeService(ChangeService {
        name,
        revision,
        action: action.into(),
        instances: line.optional("instances").unwrap_or(1),
        labels: line.optional("disk").map(|disk| ("disk".to_owned(), disk)).into_iter().collect(),
        definition: definition.map(Box::new),
    })
}

fn drill(line: &Line<'_>) -> DrillStep {
    let (id, hub, kind) = (line.number("id"), line.value("hub"), line.value("kind"));
    match line.word(1).as_str() {
        "begin" => DrillStep::Begin(Drill {
            hub,
            kind,
            by: line.value("by"),
            timeout_seconds: line.number("timeout"),
            ..Drill::default()
        }),
        "update" => {
            let progress = Progress { state: line.small("state").cast_signed(), ..Progress::default() };
            DrillStep::Update(UpdateDrill { id, progress, report: Some(StoredReport { json: "{}".into() }) })
        }
        "abandon" => DrillStep::Abandon(id),
        "cleaned" => DrillStep::Cleaned(id),
        "start-fault" => DrillStep::StartFault(Fault {
            id,
            loses_data: kind == "data-loss",
            kind,
            hub,
            target: line.value("target"),
            seconds: 60,
            drill: line.number("drill"),
            ..Fault::default()
        }),
        "stop-fault" => DrillStep::StopFault(StopFault { id, error: line.value("error") }),
        other => panic!("no drill step {other:?}"),
    }
}

fn retention(line: &Line<'_>) -> Command {
    let period = (line.word(2) != "inherit").then(|| RetentionPeriod { seconds: line.word(2).parse().ok() });
    Command::SetRetention(SetRetention { hub: line.word(1), period })
}

fn subscription(line: &Line<'_>) -> Command {
    let header = line.optional("header").map(|file| ("authorization".into(), file));
    let webhook = line.optional("url").map(|url| Webhook {
        url,
        secret_file: line.value("secret"),
        header_files: header.into_iter().collect(),
        types: line.optional("types").into_iter().collect(),
        format: "cloudevents".into(),
        batch: 1,
    });
    Command::SetSubscription(SetSubscription { hub: line.word(1), name: line.word(2), webhook })
}

fn take_over(line: &Line<'_>) -> Command {
    let fence = |url: &str| engine::catalog::backup::PendingFence { url: url.into(), ..Default::default() };
    let mut head = RegisterHead::writing(STORE, &line.value("head"));
    (head.token.is_revoked, head.token.moved_to) = (line.value("revoked") == "yes", line.value("moved"));
    head.token.end = line.optional("moved").map(|_: String| engine::catalog::backup::Cause::Detached.into());
    Command::TakeOver(TakeOver {
        hub: line.word(1).parse().unwrap(),
        archive: line.value("archive"),
        nonce: "nonce".into(),
        heads: vec![head],
        is_restored: line.value("restored") == "yes",
        wait_ms: line.optional("wait").unwrap_or(0),
        fences: line.value("fences").split_terminator(',').map(fence).collect(),
    })
}

/// A record that awaits its upload, with the first characters of its archive ids.
fn pending_record(fence: &engine::catalog::backup::PendingFence) -> Option<String> {
    let (pending, id, url) = (fence.register.as_ref()?, fence.id, &fence.url);
    let after = pending.after.as_ref().map_or_else(
        || "nothing".to_owned(),
        |it| format!("{:.4}{}", it.archive, if it.end.is_some() { " (ended)" } else { "" }),
    );
    let record = &pending.record;
    let to = if record.moved_to.is_empty() {
        String::new()
    } else {
        format!(" to {} {:.4}", record.moved_to, record.next_archive)
    };
    Some(format!("{id} {url}: {} {:.4}{to} after {after}", record.cause().name(), record.archive))
}

/// The definition, source and new lineage of a hub with one partition that is founded from a backup.
fn founded(line: &Line<'_>) -> (CreateHub, Origin, AdoptLineage) {
    let (key, lineage) = (vec![1; HUB_KEY_BYTES].into(), line.number("lineage"));
    let cut = vec![CutPoint { snapshot: 5, index: 9 }];
    let takeover = line.optional("takeover").map(|archive| Takeover {
        url: STORE.into(),
        archive,
        seen: Activity { indexes: vec![9], ..Activity::default() },
        of_cluster: line.value("cluster") == "yes",
        has_survived: line.value("survived") == "yes",
    });
    let fence = |url: &str| engine::catalog::backup::PendingFence {
        hub: line.word(2),
        url: url.into(),
        record: line.value("fence-record").into(),
        is_promotion: line.value("promotion") == "yes",
        ..Default::default()
    };
    (
        CreateHub { name: line.word(2), partitions: 1, key, ..CreateHub::default() },
        Origin {
            incoming_as: String::new(),
            lineage,
            url: STORE.into(),
            archive: "a1".into(),
            cut,
            rehearsal: line.value("rehearsal") == "yes",
            attested: line.value("attested") == "yes",
            fences: line.value("fences").split_terminator(',').map(fence).collect(),
            supersedes: takeover.is_some(),
            takeover: takeover.map(Box::new),
        },
        AdoptLineage { lineage, lease: 7, ..AdoptLineage::default() },
    )
}

/// `transfer begin HUB ...` or `transfer STEP ID ...`.
fn transfer(line: &Line<'_>) -> Command {
    let step = match line.word(1).as_str() {
        "begin" => {
            let definition = format!("create-hub {} partitions={}", line.word(2), line.value("partitions"));
            let Command::CreateHub(hub) = Line::of(&definition).command() else { panic!("a definition") };
            let hub = CreateHub { key_partitions: line.small("keys"), ..hub };
            let (lineage, replaces) = (line.number("lineage"), line.small("replaces"));
            TransferStep::Begin(Box::new(BeginTransfer { hub, lineage, replaces, by: "ann".to_owned() }))
        }
        "progress" => TransferStep::Progress(Copied { instances: 1, total: 2 }),
        "pause" => TransferStep::Pause(()),
        "switch" => TransferStep::Switch(SwitchHub {
            key_partitions: line.small("keys"),
            cut: numbers(&line.value("cut")),
            stays_frozen: line.value("frozen"),
        }),
        "abort" => TransferStep::Abort("cancelled".to_owned()),
        "close" => TransferStep::Close(()),
        other => panic!("no transfer step {other:?}"),
    };
    Command::ChangeTransfer(Box::new(ChangeTransfer {
        id: line.word(2).parse().unwrap_or(0),
        step: Some(step),
    }))
}

fn erasure(line: &Line<'_>) -> Command {
    let at = Timestamp::new(line.optional("at").unwrap_or(0), 0).into();
    let step = match line.word(1).as_str() {
        "begin" => ErasureStep::Begin(Erasure {
            ids: ErasedIds::new("orders", ["ann", "@cart@ann", "bob"]),
            instances: 1,
            entities: 1,
            absent: 1,
            by: "ann".to_owned(),
            ..Erasure::default()
        }),
        "removed" => ErasureStep::Removed(at),
        "backed-up" => {
            let nodes = numbers(&line.value("nodes"));
            ErasureStep::BackedUp(BackedUp { until: Some(at), nodes, url: STORE.to_owned() })
        }
        "cleaned" => ErasureStep::Cleaned(line.number("node")),
        "blocked" => ErasureStep::Blocked("the store is down".to_owned()),
        other => panic!("no erasure step {other:?}"),
    };
    Command::ChangeErasure(ChangeErasure { id: line.word(2).parse().unwrap(), step: Some(step) })
}

fn restore(line: &Line<'_>) -> Command {
    let (hub, origin, adopted) = founded(line);
    let step = match line.word(1).as_str() {
        "begin" => {
            let (replaces, requested) = (line.small("replaces"), "latest".into());
            let job = RestoreJob { hub, origin, requested, replaces, ..RestoreJob::default() };
            return Command::BeginRestore(Box::new(job));
        }
        "assign" => RestoreStep::Assign(line.number("node")),
        "progress" => RestoreStep::Progress(Transferred { bytes: 1, total: 2 }),
        "commit" => RestoreStep::Commit(Founding { adopted, digests: vec![42] }),
        "abort" => RestoreStep::Abort(line.value("why")),
        "pause" => RestoreStep::Pause(line.value("why")),
        "unarchived" => RestoreStep::Unarchived(line.value("why")),
        "close" => RestoreStep::Close(()),
        other => panic!("no restore step {other:?}"),
    };
    UpdateRestore { id: line.small("id"), attempt: line.number("attempt"), step: Some(step) }.into()
}

fn link(line: &Line<'_>) -> LinkStep {
    let nodes = numbers(&line.value("nodes"));
    match line.word(1).as_str() {
        "join" => {
            let config = LinkConfig { cluster: "west".into(), lease_ms: 0 };
            LinkStep::Join(JoinLink {
                url: STORE.into(),
                config,
                owned: line.small("owned"),
                ..JoinLink::default()
            })
        }
        "observe" => {
            LinkStep::Observe(ObservedRecord { number: line.number("record"), ..Default::default() })
        }
        "report" => LinkStep::Report(line.value("problem")),
        "assign" => LinkStep::Assign(Placed { nodes }),
        "promote" => {
            let (hub, origin, adopted) = founded(line);
            let promotion = Promotion { hub, origin, adopted, founders: nodes, keep_days: 7, lease_ms: 0 };
            LinkStep::Promote(Box::new(promotion))
        }
        "retire" => LinkStep::Retire(line.small("id")),
        "leave" => LinkStep::Leave(()),
        "abandon" => LinkStep::Abandon(()),
        "settle" => LinkStep::Settle(line.number("id")),
        "offline" => {
            let state = OfflineFailover { version: line.number("version"), holders: nodes };
            LinkStep::Offline(OfflineStep { state, ..OfflineStep::default() })
        }
        "relocate" => LinkStep::Relocate(Relocation {
            from: line.value("from"),
            offline_version: line.number("version"),
            url: line.value("to"),
            lease_ms: line.number("lease"),
            ..Relocation::default()
        }),
        other => panic!("no link step {other:?}"),
    }
}

/// Recovers partition 0 of hub 1 from the replica on node 1.
fn recovery(line: &Line<'_>) -> Command {
    let last = Position { term: 1, index: line.number("index") };
    let selection = Selection { founder: 1, last, ..Selection::default() };
    let step = match line.word(1).as_str() {
        "begin" => {
            return Command::BeginRecovery(Box::new(RecoveryJob {
                hub: 1,
                name: line.word(2),
                lineage: line.number("lineage"),
                partitions: vec![PartitionRecovery::planned(0, selection)],
                survivors: vec![1],
                ..RecoveryJob::default()
            }));
        }
        "sealed" => RecoveryStep::Sealed(SealReport { node: 1, replicas: [(0, Evidence::default())].into() }),
        "selected" => RecoveryStep::Selected(Selections { partitions: vec![selection] }),
        "fenced" => RecoveryStep::Fenced(()),
        "cursors" => {
            let sent = line.number("sent");
            let cursors = vec![Cursors { sent, acknowledged: sent, ..Cursors::default() }];
            RecoveryStep::Cursors(CursorReport {
                partition: line.small("partition"),
                cursors,
                complete_until: None,
            })
        }
        "adopted" => RecoveryStep::Adopted(AdoptedTable::default()),
        "decide" => {
            let resolution = line.small("resolution").cast_signed();
            RecoveryStep::Decide(DataLossDecision { resolution, by: "ann".into(), ..Default::default() })
        }
        "replicated" => RecoveryStep::Replicated(()),
        "thawed" => RecoveryStep::Thawed(()),
        "abandon" => RecoveryStep::Abandon(()),
        "diverged" => RecoveryStep::Diverged(Divergence {
            partition: line.small("partition"),
            from: line.number("from"),
        }),
        "blocked" => RecoveryStep::Blocked(line.value("why")),
        other => panic!("no recovery step {other:?}"),
    };
    UpdateRecovery { id: line.small("id"), attempt: line.number("attempt"), step: Some(step) }.into()
}

fn lines<T>(rows: &[T], describe: impl Fn(&T) -> String) -> String {
    rows.iter().map(|row| describe(row) + "\n").collect()
}

/// Answers `show SUBJECT` with one line per row.
pub(crate) fn show(machine: &Machine, subject: &str) -> String {
    let hubs = machine.see(|rows| list(rows, None, 100));
    match subject {
        "hubs" => lines(&hubs, |it| {
            let (lineage, deleted) = (it.lineage().0, it.deleted.is_some());
            format!("{} {} lineage={lineage} deleted={deleted} {:?}", it.id, it.name, it.backup)
        }),
        "former-locations" => lines(&hubs, |it| format!("{} {:?}", it.name, it.former_locations)),
        "policies" => lines(&hubs, |it| format!("{} {:?} {:?}", it.name, it.limits, it.recovery)),
        "workers" => lines(&machine.see(leases), |it| {
            format!("hub {} last={:?} awaited={}", it.hub, it.last_worker_app, it.awaits_worker)
        }),
        "services" => lines(&machine.see(services), |it| {
            let deleted = it.deleted.is_some();
            format!(
                "{} revision={} version={} deleted={deleted} {:?}",
                it.name, it.revision, it.current, it.assignments
            )
        }),
        "drills" => lines(&machine.see(|rows| drills(rows, 0)).drills, |it| {
            format!("drill {} {} {:?} cleaned={}", it.id, it.hub, it.progress.state(), it.is_cleaned)
        }),
        "encryption" => machine.see(engine::catalog::cluster_settings).encrypts_backups.to_string(),
        "branches" => lines(&machine.see(backups).branches, String::clone),
        "superseded" => {
            lines(&machine.see(backups).superseded, |it| format!("{} {} {}", it.name, it.hub, it.archive))
        }
        "restores" => lines(&machine.see(backups).restores, |it| {
            format!("restore {} {} {:?} attempt={}", it.id, it.hub.name, it.stage(), it.attempt)
        }),
        "restore-errors" => lines(&machine.see(backups).restores, |it| format!("{} {:?}", it.id, it.error)),
        "unarchived" => lines(&machine.see(backups).restores, |it| format!("{} {:?}", it.id, it.unarchived)),
        "records" => lines(
            &Vec::from_iter(machine.see(backups).fences.iter().filter_map(pending_record)),
            String::clone,
        ),
        "registers" => lines(&machine.see(backups).registers, |it| {
            let (head, waits) = (it.head.as_ref().map(|it| &it.url), it.thaw_after.is_some());
            format!(
                "{} {} head={head:?} awaits={} superseded={:?} waits={waits}",
                it.name, it.hub, it.awaits_takeover, it.superseded
            )
        }),
        "pending-fences" => lines(&machine.see(backups).fences, |it| {
            format!("fence {} {} {} promotion={}", it.id, it.hub, it.url, it.is_promotion)
        }),
        "links" => lines(&machine.see(backups).links, |it| {
            format!(
                "link {} reserved={} record={} {:?} {:?}",
                it.hub, it.reserved, it.observed.number, it.nodes, it.problem
            )
        }),
        "transfers" => lines(&machine.see(backups).transfers, |it| {
            format!("transfer {} of {} {:?} {:?}", it.id, it.name, it.stage(), it.error)
        }),
        "erasures" => lines(&machine.see(backups).erasures, |it| {
            let has_ids = it.ids.contains("ann");
            format!(
                "erasure {} {:?} nodes={:?} has_ids={has_ids} {:?}",
                it.id,
                it.stage(),
                it.nodes,
                it.blocked
            )
        }),
        "recoveries" => lines(&machine.see(recoveries), |it| {
            format!("recovery {} {:?} attempt={} loss={:?}", it.id, it.stage(), it.attempt, it.loss())
        }),
        other => panic!("cannot show {other:?}"),
    }
}

fn limits(hub: String, line: &Line<'_>) -> Command {
    Command::SetLimits(SetLimits {
        hub,
        activity: line.optional("activity").map(|name| ActivityLimit {
            name,
            max_concurrent: line.optional("concurrent"),
            rate: line.optional("rate").map(|starts| Rate { starts, seconds: 60 }),
            timeout_ms: line.optional("timeout"),
            after_backup: line.optional("after-backup"),
            heartbeat_timeout_ms: line.optional("heartbeat"),
        }),
        item_bytes_max: line.optional("bytes"),
        clear: line.value("clear") == "yes",
        id_reuse: line.optional("reuse"),
        holds: line.optional("holds"),
        fair_by_tag: line.optional("fair"),
        priority_by_tag: line.optional("priority"),
    })
}
