//! Counts and bulk actions over the instances that match an [`InstanceQuery`].
//!
//! Each request does a bounded amount of work. Repeat it with `cursor` until `next` is absent, and add up the
//! results.

use serde::{Deserialize, Serialize};
use serde_json::value::RawValue;
use utoipa::ToSchema;

use crate::keyword::keywords;
use crate::operation::operations;
use crate::{AsOf, InstanceQuery, Status};

operations! {
    tag = "instances";

    /// Counts the instances that match a filter.
    ///
    /// While `next` is set, repeat the request with it and add up the counts. `limit` and `values` are ignored.
    CountInstances = GET "/api/v1/hubs/{hub}/instance-count" {
        fn count_instances(hub: String) -> InstanceCount, query: InstanceQuery repeating tag;
        need: Need::Hub(Action::Read),
        headers: &[Header::AgeMax],
    }

    /// Groups the failed, held and stuck instances that match a filter by cause.
    ///
    /// While `next` is set, repeat the request with it and add up the counts by `id`. `limit`, `sort` and `values` are
    /// ignored.
    ListCauses = GET "/api/v1/hubs/{hub}/instance-causes" {
        fn list_causes(hub: String) -> CauseList, query: InstanceQuery repeating tag;
        need: Need::Hub(Action::Read),
        headers: &[Header::AgeMax],
    }

    /// Applies an action to the instances that match a filter.
    ///
    /// Preview it with `dry_run`. To apply it, pass the preview's `created_before` and `instances`. Without `instances`, a
    /// request handles up to `limit` matches, and refuses those that have changed since `created_before`. While `next` is
    /// set, repeat the request with it and add up the results. The filter's times must be fixed, not relative.
    ActOnInstances = POST "/api/v1/hubs/{hub}/instance-actions" {
        fn act_on_instances(hub: String) -> BulkResult,
            query: InstanceQuery repeating tag, body: BulkRequest, dry_run: |it| it.body.dry_run;
        need: Need::Hub(Action::Write),
        policy: Policy::PerRequest,
        ends_instances: true,
    }
}

/// What a `where` expression was evaluated for. Those that other conditions or an index have excluded do not count.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct Scan {
    /// Instances or entities that were examined.
    pub examined: u64,
    /// Those for which the expression has no result, for example because a field is missing. They do not match.
    pub unevaluated: u64,
    /// The ID of one of those, and the cause.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub first_error: Option<String>,
}

impl Scan {
    /// Adds the scan of the next request to a total.
    pub fn add(total: &mut Option<Self>, next: Option<Self>) {
        let Some(next) = next else { return };
        let total = total.get_or_insert_default();
        total.examined += next.examined;
        total.unevaluated += next.unevaluated;
        total.first_error = total.first_error.take().or(next.first_error);
    }

    /// A sentence about those that were not evaluated, if there are any.
    pub fn warning(&self) -> Option<String> {
        let Self { examined, unevaluated, first_error } = self;
        Some(format!(
            "the expression has no result for {unevaluated} of {examined} examined, so they do not match; for example {}",
            first_error.as_ref()?
        ))
    }
}

/// The number of matches in the part of a hub that one request searched.
#[derive(Debug, Clone, Default, Serialize, Deserialize, ToSchema)]
pub struct InstanceCount {
    /// Version of the response format.
    pub schema: u32,
    /// Matches found by this request.
    pub count: u64,
    /// Staleness of the data, if it was read from a local replica.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub as_of: Option<AsOf>,
    /// Pass as `cursor` to count the rest. Absent when the count is complete.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub next: Option<String>,
    /// Set if the request had `where`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub scan: Option<Scan>,
}

/// The causes in the part of a hub that one request searched.
#[derive(Debug, Clone, Default, Serialize, Deserialize, ToSchema)]
pub struct CauseList {
    /// Version of the response format.
    pub schema: u32,
    /// Most frequent first.
    pub causes: Vec<Cause>,
    /// Staleness of the data, if it was read from a local replica.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub as_of: Option<AsOf>,
    /// Pass as `cursor` to search the rest. Absent when the counts are complete.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub next: Option<String>,
    /// Set if the request had `where`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub scan: Option<Scan>,
}

impl CauseList {
    /// Adds the response to the next request.
    pub fn merge(&mut self, page: Self) {
        Scan::add(&mut self.scan, page.scan);
        self.causes.extend(page.causes);
        self.causes.sort_by(|a, b| (&a.id, &b.last_at).cmp(&(&b.id, &a.last_at)));
        self.causes.dedup_by(|other, kept| {
            if other.id == kept.id {
                kept.count += other.count;
                kept.roots += other.roots;
                kept.first_at = kept.first_at.as_str().min(other.first_at.as_str()).to_owned();
            }
            other.id == kept.id
        });
        self.causes.sort_by_key(|it| std::cmp::Reverse(it.count));
        (self.schema, self.next) = (page.schema, page.next);
        self.as_of = self.as_of.take().or(page.as_of);
    }
}

/// Instances of one orchestration with the same error, apart from the IDs and numbers in its message.
#[derive(Debug, Clone, Default, Serialize, Deserialize, ToSchema)]
#[schema(as = InstanceCause)]
pub struct Cause {
    /// Pass as `cause` to list, count or repair these instances.
    pub id: String,
    /// `failed`, `held` or `stuck`.
    pub status: String,
    /// Orchestration name.
    pub name: String,
    /// Error type. Empty for held and stuck instances.
    pub error_type: String,
    /// Start of the error message or reason, with `*` for the parts that may vary.
    pub message: String,
    /// Number of instances.
    pub count: u64,
    /// How many of them are not sub-orchestrations. A bulk rewind applies only to those.
    pub roots: u64,
    /// Earliest end or last change among them.
    pub first_at: String,
    /// Latest end or last change among them.
    pub last_at: String,
    /// ID of the latest instance.
    pub example: String,
    /// The bulk action that retries them once the cause is fixed.
    pub repair: BulkAction,
}

/// An operation that can be applied by filter.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, ToSchema)]
#[serde(rename_all = "lowercase")]
pub enum BulkAction {
    /// Suspends pending and running instances.
    #[default]
    Suspend,
    /// Resumes suspended and stuck instances.
    Resume,
    /// Terminates unfinished instances.
    Terminate,
    /// Retries the failed steps of failed root instances, and through them of their sub-orchestrations.
    Rewind,
    /// Restarts finished root instances, and terminates their running sub-orchestrations.
    Restart,
    /// Purges finished instances, except sub-orchestrations with an ancestor that does not match.
    Purge,
}

keywords!(BulkAction {
    Suspend: "suspend",
    Resume: "resume",
    Terminate: "terminate",
    Rewind: "rewind",
    Restart: "restart",
    Purge: "purge"
});

impl BulkAction {
    /// All actions.
    pub const ALL: [Self; 6] =
        [Self::Suspend, Self::Resume, Self::Terminate, Self::Rewind, Self::Restart, Self::Purge];

    /// Whether the action skips sub-orchestrations, because their roots run them again.
    pub fn is_for_roots(self) -> bool {
        matches!(self, Self::Rewind | Self::Restart)
    }

    /// Whether the action applies to an instance in this state.
    pub fn applies_to(self, status: Status, is_stuck: bool) -> bool {
        match self {
            Self::Suspend => matches!(status, Status::Pending | Status::Running),
            Self::Resume => status == Status::Suspended || is_stuck,
            Self::Terminate => !status.is_final(),
            Self::Rewind => status == Status::Failed,
            Self::Restart | Self::Purge => status.is_final(),
        }
    }
}

/// Request to act on matching instances. Those to which the action does not apply are not matches.
#[derive(Debug, Clone, Default, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct BulkRequest {
    /// The operation.
    pub action: BulkAction,
    /// Only list the matches. `limit` is ignored.
    #[serde(default)]
    pub dry_run: bool,
    /// Up to 1,000 `instances` of a preview. The action applies to those that still match, and to no others.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(max_items = 1000)]
    pub instances: Option<Vec<BulkTarget>>,
    /// With `instances`: more of them follow in another request, which needs `next` as its cursor.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub more: Option<bool>,
    /// For suspend, resume and rewind: recorded in each history. At most 1,024 bytes.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(max_length = 1024)]
    pub reason: Option<String>,
    /// For terminate: the output of each instance, any JSON value of at most 64 KiB.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(value_type = Option<serde_json::Value>)]
    pub output: Option<Box<RawValue>>,
    /// Include sub-orchestrations, matching or not. Defaults to true for terminate and false for purge.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub recursive: Option<bool>,
    /// For rewind: also retry steps that failed while other branches continued.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub all_failures: Option<bool>,
    /// For rewind: even if a sub-orchestration starts from its beginning, or the code may have caught a retried failure.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub allow_repeats: Option<bool>,
    /// For restart: also restart instances that have continued as new, with the input of their last execution.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub latest_input: Option<bool>,
}

/// An instance that the preview of a bulk action has found.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct BulkTarget {
    /// Instance ID.
    pub id: String,
    /// Tells the instance from a later one with its ID and, if it has finished, from itself after a rewind.
    pub execution: String,
}

/// The result of one request of a bulk action or its preview.
#[derive(Debug, Clone, Default, Serialize, Deserialize, ToSchema)]
pub struct BulkResult {
    /// Version of the response format.
    pub schema: u32,
    /// Matches found by this request.
    pub matched: u64,
    /// In a dry run, those matches. Pass them as `instances` to apply the action.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub instances: Vec<BulkTarget>,
    /// How many of them were changed. 0 in a dry run.
    pub changed: u64,
    /// For rewind: how many of the changed instances retry no step, and fail again unless their code has changed.
    #[serde(default)]
    pub only_replayed: u64,
    /// The matches for which the action failed.
    pub failures: Vec<BulkFailure>,
    /// Only instances created before this time match. Pass a preview's value as `created_before` to exclude
    /// instances that were created after it.
    pub created_before: String,
    /// Pass as `cursor`, with the same filters and options, to continue. Absent at the end.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub next: Option<String>,
    /// Set if the request had `where`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub scan: Option<Scan>,
}

/// Why a bulk action failed for one instance.
#[derive(Debug, Clone, Default, Serialize, Deserialize, ToSchema)]
pub struct BulkFailure {
    /// Instance ID.
    pub id: String,
    /// Error code.
    pub code: String,
    /// Cause.
    pub detail: String,
}
