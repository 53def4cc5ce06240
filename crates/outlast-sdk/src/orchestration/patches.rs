//! Versioning and patching of running orchestrations.
//!
//! An instance keeps the version it started with, and code can branch on it. Alternatively, a patch records a
//! marker the first time new code runs, and histories without the marker take the old branch. The marker is
//! an event that the instance sends to itself, hidden from user code.
//!
//! A deprecated patch records a different marker, for workers that still check the patch. Replay skips that
//! marker, which is what allows the call to be removed eventually.

use std::cmp::Ordering;
use std::collections::{BTreeMap, BTreeSet};

use outlast_proto::durable_task as pb;
use pb::history_event::EventType as Event;
use pb::orchestrator_action::OrchestratorActionType as Action;

use super::confirm::last_step;
use super::context::Context;
use super::turn::Phase;

/// Prefix of a patch marker's name.
const MARK: &str = "outlast.patch/";
/// Prefix of a deprecated patch's marker.
const MARK_DEPRECATED: &str = "outlast.deprecated-patch/";

/// The patches in the history, and the branches taken.
#[derive(Debug, Default)]
pub(crate) struct Patches {
    in_history: BTreeSet<String>,
    taken: BTreeMap<String, bool>,
    /// Ids of the committed steps that are markers of deprecated patches.
    pub(super) passed_over: BTreeSet<i32>,
    /// Id of the last committed step.
    pub(super) last_step: i32,
}

impl Patches {
    /// Reads the markers in the committed history.
    pub(crate) fn of(history: &[pb::HistoryEvent]) -> Self {
        let mut patches = Self { last_step: last_step(history), ..Self::default() };
        for event in history {
            let Some(Event::EventSent(sent)) = &event.event_type else { continue };
            if let Some(id) = sent.name.strip_prefix(MARK) {
                patches.in_history.insert(id.to_owned());
            } else if let Some(id) = sent.name.strip_prefix(MARK_DEPRECATED) {
                patches.taken.insert(id.to_owned(), true);
                patches.passed_over.insert(event.event_id);
            }
        }
        patches
    }
}

/// Whether a received event is one of the instance's own markers.
pub(crate) fn is_mark(name: &str) -> bool {
    name.starts_with(MARK) || name.starts_with(MARK_DEPRECATED)
}

impl Context {
    /// Returns whether to take the new branch: true unless the history has already taken the old one.
    ///
    /// Once no instance uses the old branch, replace this call with
    /// [`deprecate_patch`](Self::deprecate_patch). Remove that call once no worker calls `patched` and every
    /// instance for which it returned true has finished.
    ///
    /// ```
    /// # use outlast_sdk::{activity, orchestration, ActivityContext, Context, Failure};
    /// # #[activity]
    /// # async fn charge(_: ActivityContext, cents: u64) -> Result<(), Failure> { Ok(()) }
    /// # #[activity]
    /// # async fn check_fraud(_: ActivityContext, cents: u64) -> Result<(), Failure> { Ok(()) }
    /// #[orchestration]
    /// async fn pay(ctx: Context, cents: u64) -> Result<(), Failure> {
    ///     if ctx.patched("fraud-check") {
    ///         ctx.call(check_fraud, cents).await?;
    ///     }
    ///     ctx.call(charge, cents).await
    /// }
    /// ```
    #[track_caller]
    pub fn patched(&self, id: &str) -> bool {
        self.take_patch(id, MARK)
    }

    /// Marks a patch whose old branch has been removed.
    ///
    /// Instances with the patch's marker keep replaying correctly. For instances that first pass through this
    /// call, workers that still call [`patched`](Self::patched) take the new branch, and the call can later
    /// be removed safely.
    ///
    /// ```
    /// # fn example(ctx: outlast_sdk::Context) {
    /// ctx.deprecate_patch("fraud-check");
    /// # }
    /// ```
    #[track_caller]
    pub fn deprecate_patch(&self, id: &str) {
        self.take_patch(id, MARK_DEPRECATED);
    }

    /// Whether the new branch applies. Records a marker of this kind if the history has not decided yet.
    #[track_caller]
    fn take_patch(&self, id: &str, kind: &str) -> bool {
        let mut turn = self.turn.borrow_mut();
        if let Some(taken) = turn.patches.taken.get(id) {
            return *taken;
        }
        // A turn that is rerun after a rewind may have recorded steps of the old branch.
        let is_free = turn.phase != Phase::Replaying && turn.next_id() > turn.patches.last_step;
        let kind = if turn.patches.in_history.contains(id) { Some(MARK) } else { is_free.then_some(kind) };
        turn.patches.taken.insert(id.to_owned(), kind.is_some());
        if let Some(kind) = kind {
            let instance = turn.identity.instance.clone();
            turn.schedule(mark(instance, format!("{kind}{id}")));
        }
        kind.is_some()
    }

    /// Whether the instance was started with this version or a later one. False if it has no version.
    ///
    /// Numbers between dots are compared as numbers, everything else as text.
    ///
    /// ```
    /// # fn example(ctx: outlast_sdk::Context) {
    /// let with_fee = ctx.version_at_least("2.1");
    /// # }
    /// ```
    pub fn version_at_least(&self, version: &str) -> bool {
        let turn = self.turn.borrow();
        turn.identity.version.as_deref().is_some_and(|own| compare(own, version) != Ordering::Less)
    }
}

fn mark(instance_id: String, name: String) -> Action {
    let instance = pb::OrchestrationInstance { instance_id, execution_id: None };
    Action::SendEvent(pb::SendEventAction { instance: Some(instance), name, data: None })
}

fn compare(one: &str, other: &str) -> Ordering {
    let (mut one, mut other) = (one.split('.'), other.split('.'));
    loop {
        let (left, right) = (one.next(), other.next());
        if left.is_none() && right.is_none() {
            return Ordering::Equal;
        }
        // A missing part is a zero: 2 is 2.0.
        let (left, right) = (left.unwrap_or("0"), right.unwrap_or("0"));
        let order = match (left.parse::<u64>(), right.parse::<u64>()) {
            (Ok(left), Ok(right)) => left.cmp(&right),
            (Ok(_) | Err(_), Err(_)) | (Err(_), Ok(_)) => left.cmp(right),
        };
        if order != Ordering::Equal {
            return order;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::super::script::{Script, call, completed, functions, output, raised, tasks};
    use super::*;

    #[test]
    fn instance_started_under_a_deprecated_patch_replays_on_older_and_newer_code() {
        let code = async |ctx: Context, is_new: fn(&Context) -> bool| {
            if is_new(&ctx) {
                call::<u32>(&ctx, "check", 1).await?;
            }
            call::<u32>(&ctx, "charge", 1).await
        };
        let deprecated: fn(&Context) -> bool = |ctx| {
            ctx.deprecate_patch("fraud");
            true
        };
        let releases: [fn(&Context) -> bool; 3] = [|ctx| ctx.patched("fraud"), deprecated, |_| true];
        for release in releases {
            let (mut script, actions) = Script::start(move |ctx, _| code(ctx, deprecated));
            assert_eq!((actions.len(), tasks(&actions)), (2, vec!["check"]));
            script.deploy(functions(move |ctx, _| code(ctx, release)));
            let actions =
                script.turn(vec![raised("outlast.deprecated-patch/fraud", "null"), completed(2, "0")]);
            assert_eq!((actions.len(), tasks(&actions)), (1, vec!["charge"]));
            assert_eq!(output(&script.turn(vec![completed(3, "7")])), "7");
        }
        let (mut script, _) = Script::start(move |ctx, _| code(ctx, |_| true));
        script.deploy(functions(move |ctx, _| code(ctx, deprecated)));
        assert_eq!(tasks(&script.turn(vec![completed(1, "0")])), ["charge"], "it began without the call");
    }

    #[test]
    fn versions_are_compared_number_by_number() {
        for (one, other, order) in [
            ("2", "2.0", Ordering::Equal),
            ("2.10", "2.9", Ordering::Greater),
            ("1.9.9", "2", Ordering::Less),
            ("2.0-beta", "2.0-alpha", Ordering::Greater),
        ] {
            assert_eq!(compare(one, other), order, "{one} {other}");
        }
    }
}
