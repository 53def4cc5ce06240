//! Decides which failed steps may have failed their orchestration.
//!
//! Code that catches a failure and then waits leaves the same history as code that waits at a join. Keeping a failure
//! by mistake costs another rewind, but removing one repeats a step whose outcome the code has acted on.

use std::collections::{BTreeMap, BTreeSet};

use super::preview::describe;
use super::retained_history::{
    History, QUOTED_CHARS, Reading, Role, Step, StepStatus, failure, first_quoted, own_failure, role,
};
use crate::event::FailureDetails;

/// The errors of a join in Java, JavaScript and .NET, which need not quote the failed steps.
const JOIN_ERRORS: [&str; 3] = ["CompositeTaskFailedException", "AggregateError", "AggregateException"];

/// The errors with which SDKs pass the failure of a step to the code.
const STEP_ERRORS: [&str; 3] = ["TaskFailedError", "TaskFailedException", "FunctionFailedException"];

/// The SDKs' reports of non-determinism, which survive wrapping. Changing either list needs a new cluster version.
const MISMATCH_TEXTS: [&str; 3] = [
    " previous execution called ",
    "Non-deterministic orchestrator detected",
    "Non-Deterministic workflow detected",
];

/// The first failure that the orchestration's error quotes, all later ones, those of the final turn, and their fan-outs.
#[derive(Debug)]
pub(super) struct Causes {
    /// The position from which failures count.
    from: usize,
    /// For each name among those steps, the position at which the first was scheduled.
    fan_outs: BTreeMap<String, usize>,
}

impl Causes {
    pub(super) fn find(history: &History, reading: &Reading) -> Self {
        let failed = reading.steps.iter().filter_map(|step| match step.standing {
            StepStatus::Failed { at, turn } if reading.is_unanswered(at, turn) => Some((step, at, turn)),
            StepStatus::Failed { .. } | StepStatus::Open | StepStatus::Succeeded => None,
        });
        let (mut quotes, mut starts) = (BTreeMap::<String, usize>::new(), BTreeSet::new());
        for (_, at, turn) in failed.clone() {
            let message =
                history.get(at).and_then(|(_, event)| failure(event)).map_or("", |it| &it.error_message);
            let first = quotes.entry(message.chars().take(QUOTED_CHARS).collect()).or_insert(at);
            *first = at.min(*first);
            starts.extend((turn + 1 >= reading.turns.len()).then_some(at));
        }
        quotes.remove("");
        let own = own_failure(history);
        let quotes = quotes.iter().map(|(quote, at)| (quote.as_str(), *at)).collect();
        starts.extend(first_quoted(chain(own).map(|it| it.error_message.as_str()), quotes));
        let is_join = chain(own).any(|it| JOIN_ERRORS.iter().any(|name| it.error_type.ends_with(name)));
        let from = if is_join { 0 } else { starts.first().copied().unwrap_or(usize::MAX) };
        let mut fan_outs = BTreeMap::new();
        for (step, at, _) in failed.filter(|(_, at, _)| *at >= from) {
            let asked = reading.retries.first_asked.get(&at).copied().unwrap_or(step.asked);
            fan_outs.entry(name(history, step).to_owned()).or_insert(asked);
        }
        Self { from, fan_outs }
    }

    pub(super) fn include(&self, history: &History, step: &Step) -> bool {
        let from = self.fan_outs.get(name(history, step)).map_or(self.from, |asked| self.from.min(*asked));
        step.answered.is_some_and(|at| at >= from)
    }
}

fn name<'a>(history: &'a History, step: &Step) -> &'a str {
    history.get(step.asked).map_or("", |(_, event)| describe(event).1)
}

fn chain(failure: Option<&FailureDetails>) -> impl Iterator<Item = &FailureDetails> {
    std::iter::successors(failure, |failure| failure.inner_failure.as_deref())
}

fn has_mismatch_type(failure: &FailureDetails) -> bool {
    failure.error_type.rsplit('.').next().is_some_and(|name| name.starts_with("NonDetermin"))
}

/// Whether non-determinism failed an orchestration or one of its descendants.
pub(super) fn stems_from_non_determinism(failure: Option<&FailureDetails>) -> bool {
    chain(failure)
        .any(|it| has_mismatch_type(it) || MISMATCH_TEXTS.iter().any(|text| it.error_message.contains(text)))
}

/// Whether the orchestration's own code did not match this history.
pub(super) fn is_non_deterministic(history: &History) -> bool {
    let own = own_failure(history);
    let mut of_steps = history.iter().filter(|(_, event)| matches!(role(event), Role::Fails(..)));
    own.is_some_and(has_mismatch_type)
        || (stems_from_non_determinism(own)
            && !of_steps.any(|(_, event)| stems_from_non_determinism(failure(event))))
}

/// The first of these failed steps, unless the orchestration's own error points to one of them. Code that catches a
/// failure and throws in the same turn leaves no other trace. Only previews use this, so it may change at any time.
///
/// Inner failures prove nothing: Python attaches the handled exception to every error in its handler.
pub(super) fn maybe_caught<'a>(history: &History, retried: &[&'a Step]) -> Option<&'a Step> {
    let own = own_failure(history)?;
    let failures = retried.iter().filter_map(|step| failure(&history.get(step.answered?)?.1));
    // Durable Functions puts the function's name first, and omits it when it quotes the message.
    let messages =
        failures.map(|it| it.error_message.split_once("' failed: ").map_or(&*it.error_message, |it| it.1));
    let quotes: Vec<String> = messages.map(|it| it.chars().take(QUOTED_CHARS).collect()).collect();
    let quotes = quotes.iter().filter(|it| !it.is_empty()).map(|it| (it.as_str(), 0)).collect();
    let is_explained = JOIN_ERRORS.iter().chain(&STEP_ERRORS).any(|name| own.error_type.ends_with(name))
        || stems_from_non_determinism(Some(own))
        || first_quoted([own.error_message.as_str()].into_iter(), quotes).is_some();
    retried.first().copied().filter(|_| !is_explained)
}
