//! Counts the verdicts of a check, groups those that did not pass by cause, and decides the exit code.

use std::collections::BTreeMap;

use engine::partition::search::Cause;
use ingress::grpc::code_check::{CodeCheck, Verdict};
use runtime::observe::codes;
use serde::Serialize;

use crate::args::{Form, Global};
use crate::failed::{Exit, Failed};
use crate::output::{self, Document, cell};

/// Ids that the text shows of each cause. The other formats list all.
const EXAMPLES_MAX: usize = 3;

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize)]
#[serde(rename_all = "lowercase")]
enum Outcome {
    Mismatched,
    Unchecked,
    Unverified,
}

/// The instances of one orchestration that did not pass for one reason.
#[derive(Debug, Serialize)]
struct Group {
    outcome: Outcome,
    name: String,
    /// That of one instance. The others differ only in ids and numbers.
    cause: String,
    instances: Vec<String>,
}

#[derive(Debug, Default, Serialize)]
struct Counts {
    instances: usize,
    replayed: usize,
    not_started: usize,
    mismatched: usize,
    unchecked: usize,
    unverified: usize,
}

#[derive(Debug, Default)]
pub(super) struct Report {
    counts: Counts,
    groups: BTreeMap<(Outcome, String, String), Group>,
}

impl Counts {
    fn summary(&self) -> String {
        let others = [
            (self.not_started, "not started"),
            (self.mismatched, "mismatched"),
            (self.unchecked, "unchecked"),
            (self.unverified, "unverified"),
        ];
        let others =
            others.iter().filter(|(count, _)| *count > 0).map(|(count, what)| format!(", {count} {what}"));
        format!("{} of {} instances replayed{}", self.replayed, self.instances, String::from_iter(others))
    }
}

impl Group {
    fn text(&self) -> String {
        let (count, outcome) = (self.instances.len(), cell::plain(&self.outcome));
        let mut ids = cell::list(self.instances.iter().take(EXAMPLES_MAX).map(cell::plain));
        if count > EXAMPLES_MAX {
            ids = format!("{ids} and {} more", count - EXAMPLES_MAX);
        }
        format!("{count} {outcome} of {}: {ids}\n  {}\n", cell::plain(&self.name), cell::plain(&self.cause))
    }
}

impl Report {
    pub(super) fn add(&mut self, instance: String, name: String, verdict: Verdict) {
        let counts = &mut self.counts;
        counts.instances += 1;
        let (count, group) = match verdict {
            Verdict::Replayed => (&mut counts.replayed, None),
            Verdict::NotStarted => (&mut counts.not_started, None),
            Verdict::Mismatch(cause) => (&mut counts.mismatched, Some((Outcome::Mismatched, cause))),
            Verdict::Unchecked(cause) => (&mut counts.unchecked, Some((Outcome::Unchecked, cause))),
            Verdict::Unverified(cause) => {
                (&mut counts.unverified, Some((Outcome::Unverified, cause.to_owned())))
            }
        };
        *count += 1;
        let Some((outcome, cause)) = group else { return };
        let key = (outcome, name.clone(), Cause::pattern_of(&cause, &instance));
        let group = self.groups.entry(key).or_insert(Group { outcome, name, cause, instances: Vec::new() });
        group.instances.push(instance);
    }

    pub(super) fn progress(&self, check: &CodeCheck) -> String {
        check.worker().map_or_else(
            || "waiting for the worker".to_owned(),
            |_| format!("so far, {}", self.counts.summary()),
        )
    }

    /// Prints the report. `source` tells whether all instances could be read.
    pub(super) fn finish(
        self,
        check: &CodeCheck,
        source: Result<(), Failed>,
        allows_unverified: bool,
        global: &Global,
    ) -> Result<Exit, Failed> {
        let Self { counts, groups } = self;
        let mut groups = Vec::from_iter(groups.into_values());
        groups.sort_by_key(|it| (it.outcome, std::cmp::Reverse(it.instances.len())));
        groups.iter_mut().for_each(|it| it.instances.sort());
        let is_complete = source.is_ok() && check.stopped().is_none();
        let has_passed =
            is_complete && groups.iter().all(|it| it.outcome == Outcome::Unverified && allows_unverified);
        let summary = counts.summary();
        let mut document = Document::new(counts);
        document.annotate("schema", api::SCHEMA);
        document.annotate("passed", has_passed);
        document.annotate("complete", is_complete);
        document.annotate("worker", check.worker());
        document.annotate("causes", Document::new(&groups).json);
        if global.output == Form::Ids {
            output::print(&String::from_iter(
                groups.iter().flat_map(|it| &it.instances).map(|id| cell::plain(id) + "\n"),
            ))?;
        } else if source.is_ok() || document.instances > 0 {
            let text = format!("{}{summary}\n", String::from_iter(groups.iter().map(Group::text)));
            output::print_report(&text, &document.json, global)?;
        }
        source?;
        let failed = |happened: String| Failed::new(Exit::NotPassed, &codes::CODE_CHECK_FAILED, happened);
        if let Some(why) = check.stopped() {
            return Err(failed(format!("the check stopped early: {why}"))
                .next("read the worker's log, and check that it connects to the address of --listen without TLS; or raise --timeout"));
        }
        if document.instances == 0 {
            global.hint("warning: no instance was selected, so no code ran");
        }
        if has_passed { Ok(Exit::Done) } else { Err(failed(format!("the check did not pass: {summary}"))) }
    }
}
