//! Finds in the audit log which requests an earlier replay has submitted. That keeps a replay from applying a request
//! twice when the receiving hub's backup cannot show it.

use std::collections::BTreeSet;

use archive::show_time;
use engine::catalog::{AdminOp, AuditEventView, Outcome};
use node::catalog::access::TEXT_CHARS_MAX;
use procedures::OperationError;

use super::ancestry::Ancestry;
use super::keys::{IdFormat, Key};
use super::scan::Found;
use crate::backup::BackupService;

/// Precedes the short forms of the keys. Release 0.1.0 listed only positions.
const KEYS: &str = "; keys ";
/// Stands for the items that a list leaves out.
const MORE: &str = "...";
/// Room for the text around the lists.
const FRAME_CHARS_MAX: usize = 150;

fn short(key: Key) -> String {
    hex::encode(&key[..3])
}

/// The detail of the audit event for the pending commands, whose positions are relative to `archive`.
pub(super) fn audit_detail(archive: &str, found: &[Found]) -> String {
    let pending = found.iter().filter(|it| it.is_pending());
    let (positions, keys): (Vec<_>, Vec<_>) =
        pending.map(|it| (&*it.listed.position, short(it.keys.sent))).unzip();
    let (room, mut keys) = (TEXT_CHARS_MAX - FRAME_CHARS_MAX, keys.join(" "));
    let mut listed = positions.join(" ");
    if listed.len() + keys.len() > room {
        keys = MORE.to_owned();
    }
    if let Some(last) = positions.last().filter(|_| listed.len() > room) {
        listed.truncate(listed[..listed.floor_char_boundary(room)].rfind(' ').unwrap_or(0));
        listed += &format!(" {MORE} {last}");
    }
    format!("{} commands of archive {archive}: {listed}{KEYS}{keys}", positions.len())
}

/// What an audit detail says that a replay has submitted.
struct Submitted<'a> {
    /// Archives and positions. `None` if the list is incomplete.
    positions: Option<BTreeSet<(&'a str, &'a str)>>,
    /// `None` if they are not listed.
    keys: Option<BTreeSet<&'a str>>,
}

impl<'a> Submitted<'a> {
    fn parse(detail: &'a str) -> Option<Self> {
        let (archive, lists) = detail.split_once(" commands of archive ")?.1.split_once(": ")?;
        // The audit log marks a detail that it has cut with an ellipsis.
        let words = |list: &'a str| {
            let list = list.split(';').next().unwrap_or_default();
            (!list.contains(MORE) && !list.contains('…')).then(|| list.split_whitespace())
        };
        let absolute = |it: &'a str| it.split_once(':').unwrap_or((archive, it));
        Some(Self {
            positions: words(lists).map(|it| it.map(absolute).collect()),
            keys: lists.split_once(KEYS).and_then(|it| words(it.1)).map(Iterator::collect),
        })
    }

    fn has_key(&self, key: Key) -> bool {
        self.keys.as_ref().is_some_and(|it| it.contains(&*short(key)))
    }

    fn may_include(&self, command: &Found, ancestry: &Ancestry) -> bool {
        if self.keys.is_some() {
            return command.keys.all().any(|it| self.has_key(it));
        }
        let position = format!("{}.{}", command.entry.0, command.entry.1);
        self.positions.as_ref().is_none_or(|listed| {
            ancestry
                .holders(&command.archive, command.entry)
                .iter()
                .any(|it| listed.contains(&(it, &position)))
        })
    }
}

impl BackupService {
    async fn for_each_replay(
        &self,
        hub: &str,
        mut visit: impl FnMut(&AuditEventView, &Submitted<'_>) + Send,
    ) -> Result<(), OperationError> {
        let verb = AdminOp::ReplayBackup.rules().verb;
        let visit = |event: &AuditEventView| {
            if event.verb == verb
                && event.on == hub
                && event.outcome == Outcome::Done
                && let Some(submitted) = Submitted::parse(&event.detail)
            {
                visit(event, &submitted);
            }
        };
        self.stores.read_audit_log(0, visit).await
    }

    /// Refuses the pending commands that an earlier replay may have submitted to `hub`, unless the hub would take them
    /// for retries.
    pub(super) async fn refuse_submitted(
        &self,
        hub: &str,
        ancestry: &Ancestry,
        found: &mut [Found],
    ) -> Result<(), OperationError> {
        if !found.iter().any(Found::is_pending) {
            return Ok(());
        }
        let (remembered, format) = (self.keys_remembered_since(), self.id_format());
        let visit = |replay: &AuditEventView, submitted: &Submitted<'_>| {
            let has_same_ids = replay.detail.contains(KEYS) || format == IdFormat::Archive;
            for command in found.iter_mut().filter(|it| it.is_pending()) {
                let is_retry =
                    submitted.has_key(command.keys.sent) || (submitted.keys.is_none() && has_same_ids);
                let is_possible = submitted.keys.is_some() || command.at < replay.at;
                if is_possible
                    && !(is_retry && replay.at > remembered)
                    && submitted.may_include(command, ancestry)
                {
                    command.refuse(&format!("the replay at {} may have applied it", show_time(replay.at)));
                }
            }
        };
        self.for_each_replay(hub, visit).await
    }

    /// A warning if `hub` may take pending commands for retries of a recent replay.
    pub(super) async fn retry_warning(
        &self,
        hub: &str,
        ancestry: &Ancestry,
        found: &[Found],
    ) -> Result<Option<String>, OperationError> {
        let (remembered, mut retries) = (self.keys_remembered_since(), BTreeSet::new());
        let visit = |replay: &AuditEventView, submitted: &Submitted<'_>| {
            let is_retry = |it: &&Found| match submitted.keys {
                Some(_) => submitted.has_key(it.keys.sent),
                None => submitted.may_include(it, ancestry),
            };
            let pending = found.iter().filter(|it| it.is_pending() && replay.at > remembered);
            retries.extend(pending.filter(is_retry).map(|it| it.keys.sent));
        };
        self.for_each_replay(hub, visit).await?;
        Ok((!retries.is_empty()).then(|| {
            format!(
                "up to {} of these commands were sent by a replay in the last ten minutes. The hub repeats its answer \
                 to those, and does not apply them again until that time has passed",
                retries.len()
            )
        }))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_audit_detail_names_positions_in_any_archive() {
        let released =
            Submitted::parse("2 commands of archive a: 0.16 b:2.36; latest disk attested").unwrap();
        assert_eq!((released.positions, released.keys), (Some([("a", "0.16"), ("b", "2.36")].into()), None));
        for detail in ["101 commands of archive a: 0.1 ... 0.200", "300 commands of archive a: 0.1 0.… 5f"]
        {
            assert_eq!(Submitted::parse(detail).unwrap().positions, None);
        }
        assert_eq!(Submitted::parse("0 commands of archive a: ").unwrap().positions, Some([].into()));
    }

    #[test]
    fn an_audit_detail_of_any_length_fits_and_includes_its_commands() {
        let archive = "0123456789abcdef";
        for (count, has_keys, has_positions) in [(25, true, true), (35, false, true), (500, false, false)] {
            let command = |index| {
                let mut command = Found::start_at(archive, (0, index));
                command.listed.position.insert_str(0, "0123456789abcdef:");
                command
            };
            let found = Vec::from_iter((100..100 + count).map(command));
            let detail = audit_detail(archive, &found) + "; latest disk attested";
            let submitted = Submitted::parse(&detail).unwrap();
            assert!(detail.len() <= TEXT_CHARS_MAX, "{detail}");
            assert_eq!((submitted.keys.is_some(), submitted.positions.is_some()), (has_keys, has_positions));
            assert!(found.iter().all(|it| submitted.may_include(it, &Ancestry::default())), "{detail}");
        }
    }
}
