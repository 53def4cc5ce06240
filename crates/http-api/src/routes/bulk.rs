//! Previews one page of a bulk action, and applies the action to previewed instances.
//!
//! Each instance is read again just before its command, and is left alone unless it is the previewed one and still
//! matches.

use std::time::Duration;

use api::{BulkAction, BulkFailure, BulkRequest, BulkResult, BulkTarget, Reason};
use engine::catalog::{APPROVAL_SECONDS, AdminOp, Guard};
use engine::id::InstanceId;
use engine::partition::command::{Command, Purge, PurgeFilter, Restart, Resume, Rewind, Suspend, Terminate};
use engine::partition::effect::{Refusal, Reply};
use engine::partition::view::InstanceView;
use engine::time::Timestamp;
use node::Hub;
use node::lists::{Detail, Found, Place, Selection};
use peers::bulk;
use runtime::observe::codes;

use super::actions::{parse_reason, refused};
use crate::App;
use crate::extract::parse_value;
use crate::problem::Problem;

/// Every terminated instance stores its own copy of the output.
const OUTPUT_BYTES_MAX: usize = 64 << 10;
/// Instances in one page of a preview, and in one request that applies the action.
const TARGETS_MAX: usize = 1_000;

/// Where the next request continues; `None` at the end.
type Next = Option<Place<InstanceId>>;

/// What a bulk action may reach.
pub(super) struct Scope<'a> {
    pub(super) hub: &'a Hub,
    pub(super) selection: &'a Selection,
    /// The time of the action's first request.
    pub(super) started: Timestamp,
}

/// A validated [`BulkTarget`].
pub(super) struct Target {
    id: InstanceId,
    execution: String,
}

impl Target {
    fn of(view: &InstanceView) -> Self {
        // An unfinished instance stays the same one when it continues as new.
        let first = view.first_execution.as_ref().filter(|_| view.completed.is_none());
        Self { id: view.instance.clone(), execution: first.unwrap_or(&view.execution).clone() }
    }
}

pub(super) fn parse_targets(targets: Vec<BulkTarget>) -> Result<Vec<Target>, Problem> {
    let invalid = |detail: String| Problem::new(&codes::BODY_INVALID, detail);
    if targets.len() > TARGETS_MAX {
        return Err(invalid(format!("{} instances; a request takes at most {TARGETS_MAX}", targets.len())));
    }
    let parse = |BulkTarget { id, execution }| {
        let id = InstanceId::parse(&id).map_err(|why| invalid(format!("instances: {why}")))?;
        Ok(Target { id, execution })
    };
    targets.into_iter().map(parse).collect()
}

pub(super) fn admin_op(action: BulkAction) -> AdminOp {
    match action {
        BulkAction::Suspend => AdminOp::Suspend,
        BulkAction::Resume => AdminOp::Resume,
        BulkAction::Terminate => AdminOp::Terminate,
        BulkAction::Rewind => AdminOp::Rewind,
        BulkAction::Restart => AdminOp::Restart,
        BulkAction::Purge => AdminOp::Purge,
    }
}

/// A replayed cursor must not purge or restart an instance that ended after the approval expired.
pub(super) fn is_approved(completed: Option<Timestamp>, started: Timestamp) -> bool {
    completed.is_none_or(|at| at <= started.plus(Duration::from_secs(APPROVAL_SECONDS)))
}

fn failure(id: &InstanceId, problem: &Problem) -> BulkFailure {
    BulkFailure {
        id: id.to_string(),
        code: problem.code().id.to_owned(),
        detail: problem.detail().to_owned(),
    }
}

/// What happened to one previewed instance.
enum Outcome {
    NoLongerMatches,
    Unchanged,
    Changed { only_replays: bool },
    Failed(BulkFailure),
}

/// A validated [`BulkRequest`].
pub(super) struct Operation {
    action: BulkAction,
    reason: Option<String>,
    output: Option<String>,
    /// Includes sub-orchestrations.
    pub(super) recursive: bool,
    all_failures: Option<bool>,
    allow_repeats: Option<bool>,
    latest_input: Option<bool>,
}

impl Operation {
    pub(super) fn parse(request: BulkRequest) -> Result<Self, Problem> {
        let output = parse_value("output", request.output)?;
        if let Some(bytes) = output.as_ref().map(String::len).filter(|bytes| *bytes > OUTPUT_BYTES_MAX) {
            let detail =
                format!("output has {bytes} bytes; the limit for a bulk action is {OUTPUT_BYTES_MAX}");
            return Err(Problem::new(&codes::PAYLOAD_TOO_LARGE, detail));
        }
        Ok(Self {
            action: request.action,
            reason: parse_reason(Reason { reason: request.reason })?,
            output,
            recursive: request.recursive.unwrap_or(request.action == BulkAction::Terminate),
            all_failures: request.all_failures,
            allow_repeats: request.allow_repeats,
            latest_input: request.latest_input,
        })
    }

    pub(super) async fn preview(
        &self,
        scope: &Scope<'_>,
        from: Place<InstanceId>,
    ) -> Result<(BulkResult, Next), Problem> {
        let Found { items: matches, next, scan, .. } = self.find(scope, (from, TARGETS_MAX)).await?;
        let targets = matches.iter().map(Target::of);
        let instances =
            Vec::from_iter(targets.map(|it| BulkTarget { id: it.id.to_string(), execution: it.execution }));
        Ok((BulkResult { matched: instances.len() as u64, instances, scan, ..BulkResult::default() }, next))
    }

    /// Without a list, a match was in the preview for certain only if it has not changed since `cutoff`.
    pub(super) async fn apply_unchanged(
        &self,
        app: &App,
        scope: &Scope<'_>,
        page: (Place<InstanceId>, usize),
        cutoff: Timestamp,
    ) -> Result<(BulkResult, Next), Problem> {
        let Found { items: matches, next, scan, .. } = self.find(scope, page).await?;
        let (unchanged, changed): (Vec<_>, Vec<_>) =
            matches.into_iter().partition(|view| view.completed.unwrap_or(view.updated) < cutoff);
        let mut result = self.apply(app, scope, unchanged.iter().map(Target::of).collect()).await?;
        for view in changed {
            let detail = format!("instance {:?} has changed since created_before", view.instance.as_str());
            result.matched += 1;
            result
                .failures
                .push(failure(&view.instance, &Problem::new(&codes::CHANGED_SINCE_PREVIEW, detail)));
        }
        Ok((BulkResult { scan, ..result }, next))
    }

    /// Continues past refusals, and stops if a partition is unavailable.
    pub(super) async fn apply(
        &self,
        app: &App,
        scope: &Scope<'_>,
        targets: Vec<Target>,
    ) -> Result<BulkResult, Problem> {
        let outcomes = bulk::each(targets, |target| self.apply_to(app, scope, target));
        let mut result = BulkResult::default();
        for outcome in scope.hub.bulk().run(outcomes).await?.map_err(Problem::after_change)? {
            match outcome {
                Outcome::NoLongerMatches => continue,
                Outcome::Unchanged => {}
                Outcome::Changed { only_replays } => {
                    result.changed += 1;
                    result.only_replayed += u64::from(only_replays);
                }
                Outcome::Failed(failure) => result.failures.push(failure),
            }
            result.matched += 1;
        }
        Ok(result)
    }

    async fn find(
        &self,
        scope: &Scope<'_>,
        (from, limit): (Place<InstanceId>, usize),
    ) -> Result<Found<InstanceView, Place<InstanceId>>, Problem> {
        let mut found = scope.selection.by_id(scope.hub, Detail::Bare, from, limit).await?;
        let views = std::mem::take(&mut found.items);
        let reached = bulk::each(views, |view: InstanceView| async move {
            Ok::<_, Problem>(self.reaches(scope, &view).await?.then_some(view))
        });
        Ok(Found { items: scope.hub.bulk().run(reached).await??.into_iter().flatten().collect(), ..found })
    }

    /// Whether the action reaches a match.
    async fn reaches(&self, scope: &Scope<'_>, view: &InstanceView) -> Result<bool, Problem> {
        if admin_op(self.action).rules().approval != Guard::Never
            && !is_approved(view.completed, scope.started)
        {
            return Ok(false);
        }
        let (reads_values, matches) = (scope.selection.reads_values(), |it: &_| scope.selection.matches(it));
        Ok(self.action != BulkAction::Purge
            || scope.hub.is_reached_by_purge(view, (reads_values, &matches)).await?)
    }

    async fn apply_to(&self, app: &App, scope: &Scope<'_>, target: Target) -> Result<Outcome, Problem> {
        let (hub, id) = (scope.hub, &target.id);
        let Some(view) = hub.instance(id, scope.selection.reads_values()).await? else {
            return Ok(Outcome::NoLongerMatches);
        };
        let is_same = Target::of(&view).execution == target.execution && scope.selection.matches(&view);
        if !is_same || !self.reaches(scope, &view).await? {
            return Ok(Outcome::NoLongerMatches);
        }
        let (command, mut doubt, mut only_replays) = (self.command(app, &view), None, false);
        if let Command::Rewind(rewind) = &command {
            let preview = hub.preview_rewind(id, rewind).await?;
            only_replays = preview.only_replays;
            if self.allow_repeats != Some(true) {
                doubt = hub.rewind_doubts(id, rewind, &preview).await?.into_iter().next();
            }
        } else if self.action == BulkAction::Restart && self.latest_input != Some(true) {
            doubt = hub.restart_doubt(id).await?;
        }
        if let Some(doubt) = doubt {
            return Ok(Outcome::Failed(failure(id, &doubt.into())));
        }
        Ok(match hub.submit(id, crate::signed(command)).await? {
            // The instance has just changed, for example through the action on its parent.
            Reply::Unchanged
            | Reply::Purged { count: 0 }
            | Reply::Refused(Refusal::InstanceNotFound | Refusal::NotEnded | Refusal::NotFailed) => {
                Outcome::Unchanged
            }
            Reply::Done | Reply::Started { .. } | Reply::Purged { .. } => Outcome::Changed { only_replays },
            Reply::Refused(refusal) => Outcome::Failed(failure(id, &refused(refusal, id))),
        })
    }

    fn command(&self, app: &App, view: &InstanceView) -> Command {
        let (instance, request, reason) = (view.instance.to_string(), None, self.reason.clone());
        let recursive = self.recursive;
        match self.action {
            BulkAction::Suspend => {
                Command::Suspend(Suspend { instance, request, reason, caller: String::new() })
            }
            BulkAction::Resume => {
                Command::Resume(Resume { instance, request, reason, caller: String::new() })
            }
            BulkAction::Terminate => Command::Terminate(Terminate {
                instance,
                request,
                output: self.output.clone(),
                recursive,
                caller: String::new(),
            }),
            BulkAction::Rewind => Command::Rewind(Rewind {
                instance,
                request,
                reason,
                all_failures: self.all_failures == Some(true),
                ..Rewind::default()
            }),
            BulkAction::Restart => Command::Restart(Restart {
                instance,
                request,
                execution: app.api.fresh_id(),
                recursive: true,
                caller: String::new(),
            }),
            BulkAction::Purge => {
                // Spares an instance that has reused the ID or changed its status since it was read.
                let only = Some(PurgeFilter {
                    statuses: vec![view.status.wire()],
                    created_to: Some(view.created.plus(Duration::from_nanos(1)).into()),
                    ..PurgeFilter::default()
                });
                // The audit log names the caller. Purge records here would displace those of purges by ID.
                Command::Purge(Purge { instance, request, recursive, only, caller: String::new() })
            }
        }
    }
}
