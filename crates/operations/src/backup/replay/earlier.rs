//! Finds in the audit log which requests an earlier replay has submitted. That keeps a replay from applying a request
//! twice when the receiving hub's backup cannot show it.

use std::collections::BTreeSet;

use archive::show_time;
use engine::catalog::{AdminOp, AuditEventView, Outcome};
use engine::time::Timestamp;
use node::catalog::access::TEXT_CHARS_MAX;
use procedures::OperationError;

use super::ancestry::Ancestry;
use super::keys::{IdFormat, IdScheme, Key};
use super::scan::Found;
use crate::backup::BackupService;

/// The scheme of release 0.1.0, whose details list only positions.
const RELEASED: IdScheme = IdScheme { format: IdFormat::Archive, replaces_keys: true };
/// How a detail names any other.
const SCHEMES: [(&str, IdScheme); 3] = [
    ("; ids client or archive", IdScheme { format: IdFormat::Archive, replaces_keys: false }),
    ("; ids client or time", IdScheme { format: IdFormat::Time, replaces_keys: false }),
    ("; ids time", IdScheme { format: IdFormat::Time, replaces_keys: true }),
];
/// Precedes the short forms of the keys.
const KEYS: &str = "; keys ";
/// Stands for the items that a list leaves out.
const MORE: &str = "...";
/// Room for the text around the lists.
const FRAME_CHARS_MAX: usize = 150;

fn short(key: Key) -> String {
    hex::encode(&key[..5])
}

/// The detail of the audit event for the pending commands, whose positions are relative to `archive`.
pub(super) fn audit_detail(archive: &str, scheme: IdScheme, found: &[Found]) -> String {
    let pending = found.iter().filter(|it| it.is_pending());
    let (positions, keys): (Vec<_>, Vec<_>) =
        pending.map(|it| (&*it.listed.position, short(it.keys.sent))).unzip();
    let (room, mut keys) = (TEXT_CHARS_MAX - FRAME_CHARS_MAX, keys.join(" "));
    let mut listed = positions.join(" ");
    if listed.len() + keys.len() > room {
        keys = MORE.to_owned();
    }
    if let Some(last) = positions.last().filter(|_| listed.len() > room) {
        listed.truncate(listed.as_bytes()[..room].iter().rposition(|it| *it == b' ').unwrap_or(0));
        listed += &format!(" {MORE} {last}");
    }
    let scheme = SCHEMES.iter().find(|it| it.1 == scheme).map_or("", |it| it.0);
    format!("{} commands of archive {archive}: {listed}{scheme}{KEYS}{keys}", positions.len())
}

/// What an audit detail says that a replay has submitted.
struct Submitted<'a> {
    /// Archives and positions. `None` if the list is incomplete.
    positions: Option<BTreeSet<(&'a str, &'a str)>>,
    /// `None` if they are not listed.
    keys: Option<BTreeSet<&'a str>>,
    scheme: IdScheme,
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
            scheme: SCHEMES.iter().find(|it| lists.contains(it.0)).map_or(RELEASED, |it| it.1),
        })
    }

    fn has_key(&self, key: Key) -> bool {
        self.keys.as_ref().is_some_and(|it| it.contains(&*short(key)))
    }

    fn may_include(&self, command: &Found, ancestry: &Ancestry) -> bool {
        let position = format!("{}.{}", command.entry.0, command.entry.1);
        let may_list =
            |archive: &str| self.positions.as_ref().is_none_or(|it| it.contains(&(archive, &position)));
        match self.keys {
            Some(_) => may_list(&command.archive) || command.keys.all().any(|it| self.has_key(it)),
            None => ancestry.holders(&command.archive, command.entry).into_iter().any(may_list),
        }
    }

    /// Whether the command has the key now that it had, if this replay included it.
    fn has_same_key(&self, command: &Found) -> bool {
        match self.keys {
            Some(_) => self.has_key(command.keys.sent),
            None => command.keys.sent_by(self.scheme) == Some(command.keys.sent),
        }
    }
}

impl BackupService {
    /// Visits the replays into `hub`, and those into any hub before `inherited`.
    async fn for_each_replay(
        &self,
        (hub, inherited): (&str, Option<Timestamp>),
        mut visit: impl FnMut(&AuditEventView, &Submitted<'_>) + Send,
    ) -> Result<(), OperationError> {
        let verb = AdminOp::ReplayBackup.rules().verb;
        let visit = |event: &AuditEventView| {
            if event.verb == verb
                && (event.on == hub || inherited.is_some_and(|it| event.at < it))
                && event.outcome == Outcome::Done
                && let Some(submitted) = Submitted::parse(&event.detail)
            {
                visit(event, &submitted);
            }
        };
        self.stores.read_audit_log(0, visit).await
    }

    /// Refuses the pending commands that an earlier replay may have submitted to `hub`, unless the hub would take them
    /// for retries. Until `inherited`, it may have been a hub of another name.
    pub(super) async fn refuse_submitted(
        &self,
        (hub, inherited): (&str, Option<Timestamp>),
        ancestry: &Ancestry,
        found: &mut [Found],
    ) -> Result<(), OperationError> {
        if !found.iter().any(Found::is_pending) {
            return Ok(());
        }
        let remembered = self.keys_remembered_since();
        let visit = |replay: &AuditEventView, submitted: &Submitted<'_>| {
            for command in found.iter_mut().filter(|it| it.is_pending()) {
                let is_retry = replay.at > remembered && submitted.has_same_key(command);
                let is_possible = submitted.keys.is_some() || command.at < replay.at;
                if is_possible && !is_retry && submitted.may_include(command, ancestry) {
                    command.refuse(&format!("the replay at {} may have applied it", show_time(replay.at)));
                }
            }
        };
        self.for_each_replay((hub, inherited), visit).await
    }

    /// A warning if `hub` may take pending commands for retries of an earlier replay. Only later requests make it
    /// forget a key, so no age rules that out.
    pub(super) async fn retry_warning(
        &self,
        hub: &str,
        ancestry: &Ancestry,
        found: &[Found],
    ) -> Result<Option<String>, OperationError> {
        let mut retries = BTreeSet::new();
        let visit = |replay: &AuditEventView, submitted: &Submitted<'_>| {
            let is_retry = |it: &&Found| submitted.has_same_key(it) && submitted.may_include(it, ancestry);
            let pending =
                found.iter().filter(|it| it.is_pending() && (submitted.keys.is_some() || it.at < replay.at));
            retries.extend(pending.filter(is_retry).map(|it| it.keys.sent));
        };
        self.for_each_replay((hub, None), visit).await?;
        Ok((!retries.is_empty()).then(|| {
            format!(
                "an earlier replay sent up to {} of these commands with the same ids. The hub repeats its answer to \
                 those, and does not apply them again for ten minutes, or longer if their partition is idle",
                retries.len()
            )
        }))
    }
}

#[cfg(test)]
mod tests {
    use archive::stage::salvage::Outcome::Applied;
    use engine::partition::command::{Command, Purge, RequestId};

    use super::super::keys::{IdAssigner, Source};
    use super::*;

    /// An entry as a replay of this scheme selects it.
    fn selected(scheme: IdScheme, client_key: Option<&str>) -> Found {
        let (mut found, mut command) = (Found::start_at("a", (0, 5)), Command::Purge(Purge::default()));
        *command.request_mut().unwrap() =
            client_key.map(|it| RequestId { source: it.to_owned(), counter: 0 });
        let source = Source { archive: "a", position: "0.5", at: Timestamp::ZERO };
        found.keys = IdAssigner::new(scheme).assign(&mut command, source, Applied).0;
        found
    }

    #[test]
    fn a_detail_without_keys_shows_whether_a_repeat_has_the_same_one() {
        let all = [RELEASED, SCHEMES[0].1, SCHEMES[1].1, SCHEMES[2].1];
        for (first, client_key) in all.into_iter().flat_map(|it| [(it, None), (it, Some("key"))]) {
            let many = Vec::from_iter((0..200).map(|_| selected(first, client_key)));
            let detail = audit_detail("a", first, &many);
            let submitted = Submitted::parse(&detail).unwrap();
            assert_eq!((submitted.scheme, &submitted.keys), (first, &None));
            for repeat in all.map(|it| selected(it, client_key)) {
                assert_eq!(
                    submitted.has_same_key(&repeat),
                    repeat.keys.sent == many[0].keys.sent,
                    "{detail}"
                );
            }
        }
    }

    #[test]
    fn a_detail_includes_an_entry_that_has_another_key_in_a_wider_window() {
        let scheme = SCHEMES[1].1;
        let detail = audit_detail("a", scheme, &[selected(scheme, Some("key"))]);
        let (submitted, repeat) = (Submitted::parse(&detail).unwrap(), selected(scheme, None));
        assert!(submitted.may_include(&repeat, &Ancestry::default()) && !submitted.has_same_key(&repeat));
    }

    #[test]
    fn an_audit_detail_names_positions_in_any_archive() {
        let released =
            Submitted::parse("2 commands of archive a: 0.16 b:2.36; latest disk attested").unwrap();
        assert_eq!(released.scheme, RELEASED);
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
            let detail = audit_detail(archive, SCHEMES[0].1, &found) + "; latest disk attested";
            let submitted = Submitted::parse(&detail).unwrap();
            assert!(detail.len() <= TEXT_CHARS_MAX, "{detail}");
            assert_eq!((submitted.keys.is_some(), submitted.positions.is_some()), (has_keys, has_positions));
            assert!(found.iter().all(|it| submitted.may_include(it, &Ancestry::default())), "{detail}");
        }
    }
}
