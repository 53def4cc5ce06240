//! Finds in the audit log which requests an earlier replay has submitted. That keeps a replay from applying a request
//! twice when the receiving hub's backup cannot show it.

use archive::show_time;
use engine::catalog::{AdminOp, AuditEventView, Outcome};
use procedures::OperationError;

use super::ancestry::Ancestry;
use super::keys::IdFormat;
use super::scan::Found;
use crate::backup::BackupService;

/// Positions that an audit event names.
const AUDITED_MAX: usize = 100;
/// Marks a replay with [`IdFormat::Time`].
const ID_NOTE: &str = "; ids by log time";

/// The detail of the audit event for the pending commands, whose positions are relative to `archive`.
pub(super) fn audit_detail(archive: &str, found: &[Found], format: IdFormat) -> String {
    let positions =
        Vec::from_iter(found.iter().filter(|it| it.is_pending()).map(|it| it.listed.position.as_str()));
    let (named, others) = positions.split_at(positions.len().min(AUDITED_MAX));
    let last = others.last().map(|it| format!(" ... {it}")).unwrap_or_default();
    let note = if format == IdFormat::Time { ID_NOTE } else { "" };
    format!("{} commands of archive {archive}: {}{last}{note}", positions.len(), named.join(" "))
}

fn absolute<'a>(archive: &'a str, position: &'a str) -> (&'a str, &'a str) {
    position.split_once(':').unwrap_or((archive, position))
}

/// Whether the replay with this audit detail may have submitted a position. A shortened list may include any.
fn may_include(detail: &str, wanted: (&str, &str)) -> bool {
    let listed = detail.split_once(" commands of archive ").and_then(|it| it.1.split_once(": "));
    listed.is_some_and(|(archive, positions)| {
        positions.split([' ', ';']).any(|it| it == "..." || absolute(archive, it) == wanted)
    })
}

impl BackupService {
    /// Refuses the pending commands that an earlier replay may have submitted to `hub` under other ids, or under
    /// ids that it has forgotten.
    pub(super) async fn refuse_submitted(
        &self,
        hub: &str,
        ancestry: &Ancestry,
        found: &mut [Found],
    ) -> Result<(), OperationError> {
        if !found.iter().any(Found::is_pending) {
            return Ok(());
        }
        let (verb, remembered) = (AdminOp::ReplayBackup.rules().verb, self.keys_remembered_since());
        let is_by_time = self.id_format() == IdFormat::Time;
        let visit = |event: &AuditEventView| {
            if event.verb == verb
                && event.on == hub
                && event.outcome == Outcome::Done
                && (event.at <= remembered || event.detail.contains(ID_NOTE) != is_by_time)
            {
                refuse_included(event, ancestry, found);
            }
        };
        self.stores.read_audit_log(0, visit).await
    }
}

fn refuse_included(replay: &AuditEventView, ancestry: &Ancestry, found: &mut [Found]) {
    for command in found.iter_mut().filter(|it| it.is_pending() && it.at < replay.at) {
        let position = format!("{}.{}", command.entry.0, command.entry.1);
        let holders = ancestry.holders(&command.archive, command.entry);
        if holders.iter().any(|it| may_include(&replay.detail, (it, &position))) {
            command.refuse(&format!("the replay at {} may have applied it", show_time(replay.at)));
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_audit_detail_names_positions_in_any_archive() {
        let detail = "2 commands of archive a: 0.16 b:2.36; latest disk attested";
        let included = [("a", "0.16"), ("b", "2.36"), ("a", "2.36"), ("b", "0.16"), ("a", "0.1")];
        assert_eq!(included.map(|it| may_include(detail, it)), [true, true, false, false, false]);
        assert!(may_include("101 commands of archive a: 0.1 ... 0.200", ("a", "0.150")));
        assert!(!may_include("0 commands of archive a: ", ("a", "0.1")));
    }
}
