//! Transcript verbs for a partition's freezes, backup progress and lineage.

use engine::partition::maintenance::{
    self, AdoptLineage, ArchiveProgress, BackupConfig, Barrier, ChannelRepair, ClockSkew, Maintenance,
    Operation, ParkedId, PeerRecovered, RecoverLineage, ResolveParked, Retire, Sequences,
};
use engine::time::Timestamp;

use crate::catalog::{Line, numbers};
use crate::support::Machine;

/// Parses `maintain OPERATION ...`.
pub(crate) fn operation(line: &str) -> Operation {
    let line = Line::of(line);
    let lineage = line.number("lineage");
    let sequences =
        |key| numbers(&line.value(key)).first_chunk().map(|&[first, last]| Sequences { first, last });
    match line.word(1).as_str() {
        "freeze" => Operation::Freeze(line.word(2)),
        "thaw" => Operation::Thaw(line.word(2)),
        "retire" => Operation::Retire(Retire { reason: line.word(2), successor: line.value("for") }),
        "configure" => Operation::Configure(BackupConfig {
            generation: line.number("generation"),
            url: "s3://bucket".into(),
            archive: line.value("archive"),
            keep_days: 7,
            parent: line.value("parent"),
            limits_version: line.optional("limits").unwrap_or(0),
            ..BackupConfig::default()
        }),
        "progress" => Operation::Progress(ArchiveProgress {
            version: line.number("version"),
            upto: line.number("upto"),
            skews: Vec::from_iter(numbers(&line.value("skew")).first_chunk().map(|pair: &[u64; 2]| {
                let [log, clock] = pair.map(|it| Timestamp::new(it.cast_signed(), 0).into());
                ClockSkew { log, clock }
            })),
            ..ArchiveProgress::default()
        }),
        "barrier" => Operation::Barrier(Barrier { snapshot: line.value("snapshot") == "yes" }),
        "adopt" => {
            Operation::Adopt(AdoptLineage { lineage, lease: 7, owner: "west".into(), app: "shop".into() })
        }
        "recover" => Operation::Recover(RecoverLineage {
            lineage,
            lineages: vec![lineage],
            repairs: vec![ChannelRepair {
                peer: 0,
                lost: sequences("lost"),
                repeatable: sequences("repeatable"),
                parked: sequences("parked"),
            }],
            freeze: "recovery-1".into(),
            closed_archive: line.value("archive"),
        }),
        "peer-recovered" => Operation::PeerRecovered(PeerRecovered { peers: vec![0], lineage }),
        verb @ ("resend" | "drop") => {
            let id = ParkedId { to: 0, sequence: line.number("sequence") };
            Operation::ResolveParked(ResolveParked { id, resend: verb == "resend" })
        }
        other => panic!("no maintenance operation {other:?}"),
    }
}

pub(crate) fn show(machine: &mut Machine) -> String {
    let Maintenance { freezes, config, progress, barrier, snapshot_wanted, .. } =
        machine.submit(maintenance::maintenance);
    let parked = machine.submit(|rows| maintenance::parked_messages(rows, ParkedId::default())).len();
    format!(
        "freezes={freezes:?} url={:?} archive={:?} upto={} barrier={barrier} snapshot_wanted={snapshot_wanted} parked={parked}\n",
        config.url, config.archive, progress.upto
    )
}
