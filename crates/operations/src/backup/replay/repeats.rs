//! Finds in the receiving hub's own backup which of the selected commands it has applied before.

use std::time::Duration;

use api::{ReplayOutcome, ReplayRequest};
use archive::show_time;
use archive::stage::salvage::Outcome;
use engine::catalog::HubView;
use engine::limits::REQUEST_WINDOW_SECONDS;
use engine::time::Timestamp;
use procedures::OperationError;

use super::ancestry::{Span, preceding};
use super::keys::IdFormat;
use super::log::{HubLog, Uncertain};
use super::scan::{Found, Tally};
use crate::backup::BackupService;

const KEY_LIFETIME: Duration = Duration::from_secs(REQUEST_WINDOW_SECONDS);

impl BackupService {
    /// A hub may have forgotten the idempotency keys that it saw before this time.
    pub(super) fn keys_remembered_since(&self) -> Timestamp {
        self.now().minus(KEY_LIFETIME)
    }

    pub(super) fn id_format(&self) -> IdFormat {
        IdFormat::of_cluster_version(self.node.gateway().agreed().cluster_version())
    }

    /// Settles the commands that the receiving hub has applied under their keys. Fails if it may have missed some.
    pub(super) async fn mark_repeats(
        &self,
        own: &HubLog<'_>,
        target: &HubView,
        found: &mut [Found],
        options: &ReplayRequest,
    ) -> Result<(), OperationError> {
        let kept = own.ancestry.leading_to(&own.current);
        refuse_uncertain(&own.uncertain, &kept, found);
        let Some(since) = found.iter().find(|it| it.is_pending()).map(|it| it.at) else { return Ok(()) };
        let search = Box::pin(self.search_backup((own, target), since, found, options)).await;
        if !matches!(search, Ok((None, _))) {
            for command in pending(found) {
                if own.ancestry.may_share(&kept, &command.archive, command.entry) {
                    command.refuse("both copies of the cluster may have had it");
                }
            }
        }
        let (gap, began) = search?;
        let late = began.map(|at| format!("the hub's backup began at {}", show_time(at)));
        let gap = gap.or(late).filter(|_| since <= self.keys_remembered_since());
        gap.map_or(Ok(()), |it| Err(OperationError::RestoreRefused(it)))
    }

    /// Returns a part of the hub's log that the store lacks, and when its backup began if that was after `since`.
    async fn search_backup(
        &self,
        (own, target): (&HubLog<'_>, &HubView),
        since: Timestamp,
        found: &mut [Found],
        options: &ReplayRequest,
    ) -> Result<(Option<String>, Option<Timestamp>), OperationError> {
        self.stores.archive_of(target)?;
        let (recent, began) = own.kept_since(since).await?;
        let mut gap = Box::pin(self.mark_seen(own, &recent, pending(found), options)).await?;
        // The older spans come separately, so that a former store that fails takes nothing from the result so far.
        let branches = found.iter().filter(|it| it.is_pending()).map(|it| it.archive.as_str()).collect();
        let older = preceding(own.ancestry.since_branching(&own.current, &branches), &recent);
        gap = Box::pin(self.mark_seen(own, &older, pending(found), options)).await?.or(gap);
        // Only the state before a request shows that it was a retry, whose original may be a little older.
        let unverified =
            Vec::from_iter(pending(found).into_iter().filter(|it| it.original != Outcome::Applied));
        if let Some(first) = unverified.first() {
            let spans = preceding(own.kept_since(first.at.minus(KEY_LIFETIME)).await?.0, &recent);
            gap = Box::pin(self.mark_seen(own, &spans, unverified, options)).await?.or(gap);
        }
        Ok((gap, began))
    }

    /// Settles those of the `commands` that `spans` hold. Returns a part of the spans that the store lacks.
    async fn mark_seen(
        &self,
        own: &HubLog<'_>,
        spans: &[Span],
        commands: Vec<&mut Found>,
        options: &ReplayRequest,
    ) -> Result<Option<String>, OperationError> {
        let keys = commands.iter().flat_map(|it| it.keys.all()).map(|key| (key, None)).collect();
        let (Tally { keys, attempts, .. }, mut coverage) =
            own.read(spans, None, Tally { keys, ..Tally::default() }).await?;
        let remembered = self.keys_remembered_since();
        for command in commands {
            command.listed.outcome = match command.keys.all().filter_map(|it| *keys.get(&it)?).min() {
                // The hub would repeat its first answer.
                Some(at) if at > remembered && !options.dry_run => ReplayOutcome::Applied,
                Some(_) => ReplayOutcome::Present,
                None => ReplayOutcome::Pending,
            };
            // A recent attempt with the same key needs no decision, because the hub would repeat its answer.
            let is_open =
                |key| attempts.get(&key).is_some_and(|at| *at <= remembered || key != command.keys.sent);
            if command.is_pending() && command.keys.all().any(is_open) {
                command.refuse("no snapshot shows whether the hub accepted an earlier attempt");
            }
        }
        Ok(coverage.unknown.pop().map(|it| it.problem))
    }
}

fn pending(found: &mut [Found]) -> Vec<&mut Found> {
    found.iter_mut().filter(|it| it.is_pending()).collect()
}

/// Refuses the commands that a recovery on the way to the receiving hub, which descends from `kept`, may have kept.
fn refuse_uncertain(uncertain: &[Uncertain], kept: &[Span], found: &mut [Found]) {
    let inherited =
        Vec::from_iter(uncertain.iter().filter(|it| kept.iter().any(|span| span.archive == it.child)));
    for command in pending(found) {
        let (archive, (partition, index)) = (&command.archive, command.entry);
        let mut ranges = inherited.iter().filter(|it| it.archive == *archive && it.partition == partition);
        if ranges.any(|it| it.indexes.contains(&index)) {
            command.refuse("a recovery may have kept it");
        }
    }
}

#[cfg(test)]
mod tests {
    use api::{ReplayKind, ReplayedCommand};
    use engine::id::InstanceId;

    use super::super::ancestry::Bound;
    use super::super::keys::Keys;
    use super::*;

    fn start_at(archive: &str, entry: (u32, u64)) -> Found {
        let listed = ReplayedCommand {
            position: format!("{}.{}", entry.0, entry.1),
            at: String::new(),
            kind: ReplayKind::Start,
            id: "order".to_owned(),
            name: String::new(),
            outcome: ReplayOutcome::Pending,
            error: None,
        };
        let (archive, id) = (archive.to_owned(), InstanceId::parse("order").unwrap());
        let (at, original) = (Timestamp::ZERO, Outcome::Applied);
        Found { archive, entry, at, id, keys: Keys::default(), original, spooled: (0, 0), listed }
    }

    #[test]
    fn only_a_descendant_of_a_recovery_refuses_its_uncertain_tail() {
        let tail = [Uncertain { archive: "a".into(), child: "b".into(), partition: 1, indexes: 5..=6 }];
        for (last, expected) in [("b", [false, true, true, true]), ("restored-earlier", [true; 4])] {
            let mut found =
                [("a", (1, 6)), ("a", (1, 7)), ("a", (0, 6)), ("b", (1, 6))].map(|it| start_at(it.0, it.1));
            refuse_uncertain(&tail, &["a", last].map(|it| Span::rest(it, Bound::START)), &mut found);
            assert_eq!(found.map(|it| it.is_pending()), expected);
        }
    }
}
