//! Selects the instances of a list, search or purge.

use std::fmt;
use std::sync::Arc;

use api::{Instance, InstanceSort, Status};
use engine::partition::StatusName;
use engine::partition::search::{Attributes, Period, Search, Values};
use engine::partition::view::InstancesFilter;
use engine::time::Timestamp;
use node::Hub;
use node::lists::{Expression, Selection, Subject};
use runtime::observe::codes;

use super::convert::status_name;
use super::problem::Problem;

/// Selects instances of a hub.
#[derive(Clone, Default, PartialEq, Eq)]
#[expect(clippy::struct_excessive_bools, reason = "independent query parameters")]
pub struct Filter {
    /// Matches any of these. Empty matches all.
    pub statuses: Vec<StatusFilter>,
    /// Instance ID prefix.
    pub prefix: String,
    /// Inclusive lower bound of the creation time.
    pub created_from: Option<Timestamp>,
    /// Exclusive upper bound of the creation time.
    pub created_before: Option<Timestamp>,
    /// Whether to include inputs, outputs and custom statuses.
    pub values: bool,
    /// Excludes sub-orchestrations.
    pub roots: bool,
    /// The id of a cause.
    pub cause: Option<u64>,
    /// The order of a list.
    pub sort: InstanceSort,
    /// The remaining conditions.
    pub attributes: Attributes,
    /// The value of `where`.
    pub expression: Option<Arc<Expression>>,
}

/// Omits unset attributes. Cursors hash this text and must stay valid on older nodes.
impl fmt::Debug for Filter {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let mut text = f.debug_struct("Filter");
        text.field("statuses", &self.statuses).field("prefix", &self.prefix);
        text.field("created_from", &self.created_from).field("created_before", &self.created_before);
        text.field("values", &self.values);
        if self.attributes != Attributes::default() {
            text.field("attributes", &self.attributes);
        }
        if self.roots {
            text.field("roots", &true);
        }
        if let Some(cause) = &self.cause {
            text.field("cause", cause);
        }
        if self.sort != InstanceSort::Id {
            text.field("sort", &self.sort);
        }
        if let Some(expression) = &self.expression {
            text.field("where", expression);
        }
        text.finish()
    }
}

/// One value of the `status` filter.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum StatusFilter {
    /// Instances with this status.
    Of(Status),
    /// Instances that no worker can run. They keep their previous status.
    Stuck,
    /// Instances whose code does not match their history. They keep their status too.
    Held,
}

/// Prints the bare status. Cursors hash this text and must stay valid on older nodes.
impl fmt::Debug for StatusFilter {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Of(status) => fmt::Debug::fmt(status, f),
            Self::Held => f.write_str("Held"),
            Self::Stuck => f.write_str("Stuck"),
        }
    }
}

impl StatusFilter {
    /// The query value for [`Self::Stuck`].
    pub const STUCK: &str = "stuck";
    /// The query value for [`Self::Held`].
    pub const HELD: &str = "held";

    /// Parses a query value.
    pub fn parse(word: &str) -> Option<Self> {
        if api::is_keyword(word, Self::STUCK) {
            Some(Self::Stuck)
        } else if api::is_keyword(word, Self::HELD) {
            Some(Self::Held)
        } else {
            word.parse().ok().map(Self::Of)
        }
    }
}

impl Filter {
    /// The statuses to scan. Empty means all.
    pub fn shown(&self) -> Vec<Status> {
        let shown = self.statuses.iter().flat_map(|wanted| match wanted {
            StatusFilter::Of(status) => vec![*status],
            StatusFilter::Stuck | StatusFilter::Held => vec![Status::Pending, Status::Running],
        });
        shown.collect()
    }

    /// The filter sent to partitions.
    pub(super) fn of_partitions(&self) -> InstancesFilter {
        InstancesFilter {
            statuses: self.shown().into_iter().map(status_name).collect(),
            created_from: self.created_from,
            created_to: self.created_before,
            prefix: self.prefix.clone(),
        }
    }

    /// The search for these instances. With an action, only for those to which it applies.
    pub(super) fn search(&self, action: Option<api::BulkAction>) -> Search {
        let select = |blocked: StatusFilter| {
            Search::by_status(|name, is_blocked| {
                let status = super::convert::status(name);
                self.includes(status, is_blocked.then_some(blocked))
                    && action.is_none_or(|action| action.applies_to(status, is_blocked))
            })
        };
        let search = Search {
            cause: self.cause,
            prefix: self.prefix.clone(),
            created: Period::new(self.created_from, self.created_before),
            attributes: self.attributes.clone(),
            roots: self.roots || action.is_some_and(api::BulkAction::is_for_roots),
            held_statuses: select(StatusFilter::Held).held_statuses,
            ..select(StatusFilter::Stuck)
        };
        if self.cause.is_some() { only_with_cause(search) } else { search }
    }

    /// [`Self::search`] with the expression.
    pub(super) fn selection(&self, hub: &Hub, action: Option<api::BulkAction>) -> Result<Selection, Problem> {
        if self.expression.is_some() && hub.cluster_version() < Values::SINCE {
            return Err(Problem::new(
                &codes::NODES_OLDER,
                format!("where needs cluster version {}", Values::SINCE),
            ));
        }
        Ok(Selection { search: self.search(action), expression: self.expression.clone() })
    }

    /// Whether an instance matches the status filter. `blocked` is set if it is stuck or held.
    pub fn includes(&self, status: Status, blocked: Option<StatusFilter>) -> bool {
        let is = |wanted: &StatusFilter| match wanted {
            StatusFilter::Of(wanted) => *wanted == status,
            StatusFilter::Stuck | StatusFilter::Held => blocked == Some(*wanted),
        };
        self.statuses.is_empty() || self.statuses.iter().any(is)
    }
}

/// Parses the parameter `where`.
pub(super) fn parse_expression<S: Subject>(
    text: Option<&str>,
    now: Timestamp,
) -> Result<Option<Arc<Expression>>, Problem> {
    let parsed = text.map(|text| Expression::parse::<S>(text, now).map(Arc::new)).transpose();
    parsed.map_err(|why| Problem::new(&codes::PARAMETER_INVALID, format!("where: {why}")))
}

/// Narrows a search to failed, held and stuck instances.
pub(super) fn only_with_cause(mut search: Search) -> Search {
    search.statuses.retain(|status| *status == StatusName::Failed.wire());
    search
}

/// A page of instances.
#[derive(Debug, Default)]
pub struct Page {
    /// In the filter's order.
    pub instances: Vec<Instance>,
    /// Position of the next page, or `None` on the last.
    pub next: Option<String>,
    /// Set if the filter has an expression.
    pub scan: Option<api::Scan>,
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn stuck_filter_matches_only_stuck_instances_of_any_status() {
        let filter = |words: &[&str]| {
            let statuses = words.iter().map(|word| StatusFilter::parse(word).expect("a word")).collect();
            Filter { statuses, ..Filter::default() }
        };
        let stuck = filter(&["stuck"]);
        assert_eq!(stuck.shown(), [Status::Pending, Status::Running]);
        assert!(
            stuck.includes(Status::Running, Some(StatusFilter::Stuck))
                && !stuck.includes(Status::Running, None)
        );
        let either = filter(&["stuck", "failed"]);
        assert!(either.includes(Status::Failed, None) && !either.includes(Status::Pending, None));
        assert!(filter(&[]).includes(Status::Pending, None) && filter(&[]).shown().is_empty());
        assert_eq!(StatusFilter::parse("sticky"), None);
    }
}
