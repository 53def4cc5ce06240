//! Finds in the receiving hub's own backup which of the selected commands it has applied before.

use std::collections::BTreeMap;
use std::time::Duration;

use api::{ReplayOutcome, ReplayRequest};
use archive::show_time;
use archive::stage::salvage::Outcome;
use engine::catalog::{AdminOp, HubView};
use engine::limits::REQUEST_WINDOW_SECONDS;
use engine::time::Timestamp;
use procedures::OperationError;

use super::Replayer;
use super::ancestry::{Span, preceding};
use super::audit::last_event;
use super::coverage::Coverage;
use super::keys::{IdFormat, IdScheme};
use super::log::HubLog;
use super::recoveries::UncertainEntries;
use super::scan::{SelectedCommand, Tally};
use super::scope::Scope;

const KEY_LIFETIME: Duration = Duration::from_secs(REQUEST_WINDOW_SECONDS);

/// What the search for repeats has read.
#[derive(Default)]
struct SearchCoverage {
    intact: Vec<(Span, u32)>,
    /// A part that the store lacks.
    gap: Option<String>,
}

impl SearchCoverage {
    fn add(&mut self, mut coverage: Coverage) {
        self.gap = coverage.unknown.pop().map(|it| it.problem).or(self.gap.take());
        self.intact.extend(coverage.intact);
    }

    fn includes(&self, archive: &str, entry: (u32, u64)) -> bool {
        let mut spans = self.intact.iter().filter(|it| it.0.archive == archive && it.1 == entry.0);
        spans.any(|it| it.0.contains(entry))
    }
}

impl Replayer {
    /// A hub may have forgotten the idempotency keys that it saw before this time.
    pub(super) fn keys_remembered_since(&self) -> Timestamp {
        self.node.time().time_of_day().minus(KEY_LIFETIME)
    }

    pub(super) fn id_scheme(&self, options: &ReplayRequest) -> IdScheme {
        let format = IdFormat::of_cluster_version(self.node.gateway().cluster_version().get());
        IdScheme { format, replaces_keys: options.again }
    }

    /// Settles the commands that the receiving hub has applied, and refuses those that it may have.
    pub(super) async fn mark_repeats(
        &self,
        own: &HubLog<'_>,
        target: &HubView,
        found: &mut [SelectedCommand],
        options: &ReplayRequest,
    ) -> Result<(), OperationError> {
        let kept = own.ancestry.leading_to(&own.current);
        refuse_uncertain(&own.uncertain, &kept, found);
        if let Some((archive, disabled)) = own.disabled_since(&target.name).await? {
            let later = found.iter_mut().filter(|it| it.archive == archive && it.at > disabled);
            later.for_each(|it| {
                it.refuse("the hub had left this archive, so a copy of its cluster may have accepted it")
            });
        }
        let Some(since) = found.iter().find(|it| it.is_pending()).map(|it| it.at) else { return Ok(()) };
        let mut searched = SearchCoverage::default();
        let began = Box::pin(self.search_backup(own, since, (found, &mut searched), options)).await;
        for command in pending(found) {
            let holders = own.ancestry.kept_holders(&kept, &command.archive, command.entry);
            if holders.iter().any(|it| !searched.includes(it, command.entry)) {
                command.refuse("both copies of the cluster may have had it");
            }
        }
        // A restored hub may have the effects of a replay into its source, from a time that the search has missed.
        let missed = match (&began, &searched.gap) {
            (Ok(began), None) => began.map(|at| at.min(target.created)),
            _ => Some(target.created),
        };
        let inherited = missed.filter(|_| target.origin.is_some());
        // The backup does not show what the hub received before `shown_from`.
        let (why, shown_from) = match (self.stores.archive_of(target).and(began), searched.gap) {
            (Err(why), Some(gap)) => (format!("{why}; also, {gap}"), None),
            (Err(why), None) => (why.to_string(), None),
            (Ok(_), Some(gap)) => (gap, None),
            (Ok(Some(at)), None) => (format!("the hub's backup began at {}", show_time(at)), Some(at)),
            (Ok(None), None) => return Ok(()),
        };
        let (replayed, remembered) = (
            last_event(&self.node, AdminOp::ReplayBackup, &target.name, inherited).await?,
            self.keys_remembered_since(),
        );
        for command in pending(found).into_iter().filter(|it| shown_from.is_none_or(|from| it.at < from)) {
            if let Some(at) = replayed.filter(|at| command.at < *at) {
                command.refuse(&format!("the replay at {} may have applied it, and {why}", show_time(at)));
            } else if command.at <= remembered {
                command.refuse(&format!("the hub may have forgotten a retry of it, and {why}"));
            }
        }
        Ok(())
    }

    /// Searches the archives that the hub descends from. Returns when its backup began, if that was after `since`.
    async fn search_backup(
        &self,
        own: &HubLog<'_>,
        since: Timestamp,
        (found, searched): (&mut [SelectedCommand], &mut SearchCoverage),
        options: &ReplayRequest,
    ) -> Result<Option<Timestamp>, OperationError> {
        let (recent, began) = own.kept_since(since).await?;
        searched.add(Box::pin(self.mark_seen(own, &recent, pending(found), options)).await?);
        // The older spans come separately, so that a former store that fails takes nothing from the result so far.
        let branches = found.iter().filter(|it| it.is_pending()).map(|it| it.archive.as_str()).collect();
        let older =
            preceding(own.ancestry.since_branching(&own.current, &branches, options.into.is_none()), &recent);
        searched.add(Box::pin(self.mark_seen(own, &older, pending(found), options)).await?);
        // Only the state before a request shows that it was a retry, whose original may be a little older.
        let unverified =
            Vec::from_iter(pending(found).into_iter().filter(|it| it.original != Outcome::Applied));
        if let Some(first) = unverified.first() {
            let spans = preceding(own.kept_since(first.at.minus(KEY_LIFETIME)).await?.0, &recent);
            searched.add(Box::pin(self.mark_seen(own, &spans, unverified, options)).await?);
        }
        Ok(began)
    }

    /// Settles those of the `commands` that `spans` hold.
    async fn mark_seen(
        &self,
        own: &HubLog<'_>,
        spans: &[Span],
        commands: Vec<&mut SelectedCommand>,
        options: &ReplayRequest,
    ) -> Result<Coverage, OperationError> {
        let keys = commands.iter().flat_map(|it| it.keys.all()).map(|key| (key, None)).collect();
        let scope = Scope::Only(commands.iter().map(|it| it.id.clone()).collect());
        // A hub without a backup has no current archive to lack.
        let exists = |it: &&Span| it.archive != own.current || own.writer(&it.archive).is_some();
        let spans = Vec::from_iter(spans.iter().filter(exists).cloned());
        let (Tally { keys, attempts, .. }, coverage) =
            own.read(&spans, None, Tally { scope, keys, ..Tally::default() }).await?;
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
        Ok(coverage)
    }
}

/// A later copy of a request is not sent, so the hub lacks it too if the first one has failed.
pub(super) fn share_failures(found: &mut [SelectedCommand]) {
    let mut failed = BTreeMap::new();
    for SelectedCommand { keys, listed, .. } in found {
        if let Some(why) = &listed.error {
            let error = format!("it repeats position {}: {why}", listed.position);
            failed.extend(keys.all().map(|key| (key, (listed.outcome, Some(error.clone())))));
        } else if listed.outcome == ReplayOutcome::Present
            && let Some(first) = keys.all().find_map(|key| failed.get(&key))
        {
            (listed.outcome, listed.error) = first.clone();
        }
    }
}

fn pending(found: &mut [SelectedCommand]) -> Vec<&mut SelectedCommand> {
    found.iter_mut().filter(|it| it.is_pending()).collect()
}

/// Refuses the commands that a recovery on the way to the receiving hub, which descends from `kept`, may have kept.
fn refuse_uncertain(uncertain: &[UncertainEntries], kept: &[Span], found: &mut [SelectedCommand]) {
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
    use super::super::ancestry::Bound;
    use super::*;

    #[test]
    fn a_copy_of_a_refused_request_is_not_listed_as_present() {
        let mut found = [1, 2, 3].map(|index| SelectedCommand::start_at("a", (0, index)));
        found[0].refuse("it may be a duplicate");
        (found[1].listed.outcome, found[2].listed.outcome) = (ReplayOutcome::Present, ReplayOutcome::Present);
        found[2].keys.sent = [1; 32];
        share_failures(&mut found);
        let outcomes = found.map(|it| it.listed.outcome);
        assert_eq!(outcomes, [ReplayOutcome::Refused, ReplayOutcome::Refused, ReplayOutcome::Present]);
    }

    #[test]
    fn only_a_descendant_of_a_recovery_refuses_its_uncertain_tail() {
        let tail =
            [UncertainEntries { archive: "a".into(), child: "b".into(), partition: 1, indexes: 5..=6 }];
        for (last, expected) in [("b", [false, true, true, true]), ("restored-earlier", [true; 4])] {
            let mut found = [("a", (1, 6)), ("a", (1, 7)), ("a", (0, 6)), ("b", (1, 6))]
                .map(|it| SelectedCommand::start_at(it.0, it.1));
            refuse_uncertain(&tail, &["a", last].map(|it| Span::rest(it, Bound::START)), &mut found);
            assert_eq!(found.map(|it| it.is_pending()), expected);
        }
    }
}
