//! Validates changes to a hub's limits, and converts limits to their API form.

use std::time::Duration;

use engine::catalog::{ActivityLimit, HubLimits, HubView, IdReuse, LIMITED_ACTIVITIES_MAX, Rate, SetLimits};
use engine::limits::NAME_BYTES_MAX;
use partition::dispatch::parse_item_bytes;
use runtime::config::Value;

use super::AdminError;
use super::convert::parse_span;

/// Upper bound of a concurrency limit, and of the starts per period.
const COUNT_MAX: u32 = 1_000_000;
const TIMEOUT_MAX: Duration = Duration::from_secs(7 * 86_400);
/// Periods of a rate, in seconds.
const PERIODS: [(&str, u32); 4] = [("s", 1), ("m", 60), ("h", 3_600), ("d", 86_400)];

fn invalid<T>(detail: impl Into<String>) -> Result<T, AdminError> {
    Err(AdminError::InvalidRequest(detail.into()))
}

/// The catalog command for a change.
pub fn parse_change(hub: &HubView, change: &api::LimitChange) -> Result<SetLimits, AdminError> {
    apply_change(&hub.name, &mut hub.limits.clone(), change)
}

/// The commands that bring a hub's work item and activity limits to a specification, each with its description and
/// its danger.
pub(super) fn plan(
    hub: &str,
    mut limits: HubLimits,
    wanted: &api::HubSpec,
) -> Result<Vec<(String, Option<String>, SetLimits)>, AdminError> {
    let cleared = || api::LimitChange { clear: true, ..api::LimitChange::default() };
    let size = wanted.max_work_item.iter().map(|size| {
        let max_work_item = Some(size.clone()).filter(|it| !it.is_empty() && !api::is_keyword(it, "none"));
        ("work items".to_owned(), api::LimitChange { max_work_item, ..cleared() })
    });
    let (fair_by_tag, priority_by_tag) = (wanted.fair_by_tag.clone(), wanted.priority_by_tag.clone());
    let order = (
        "order of work".to_owned(),
        api::LimitChange { fair_by_tag, priority_by_tag, ..api::LimitChange::default() },
    );
    let activities = wanted.activities.clone().into_iter().map(|(name, spec)| {
        let api::ActivitySpec { max_concurrent, rate, timeout, heartbeat_timeout, after_backup } = spec;
        let after_backup = after_backup.then_some(true);
        (
            format!("activity {name}"),
            api::LimitChange {
                activity: Some(name),
                max_concurrent,
                rate,
                timeout,
                heartbeat_timeout,
                after_backup,
                ..cleared()
            },
        )
    });
    let mut changes = Vec::from_iter(size.chain([order]).chain(activities));
    // Removals go first, because the number of limited activities is bounded.
    changes.sort_by_key(|(_, change)| describe_change(change).is_some());
    let mut commands = Vec::new();
    for (subject, change) in changes {
        let (version, protected) = (limits.version, limits.after_backup().count());
        let command = apply_change(hub, &mut limits, &change)
            .or_else(|why| invalid(format!("task hub {hub}, {subject}: {why}")))?;
        if limits.version != version {
            commands.push((
                format!("{subject}: {}", describe_change(&change).as_deref().unwrap_or("no limits")),
                (limits.after_backup().count() < protected)
                    .then(|| "the activity may run before its step is restorable".to_owned()),
                command,
            ));
        }
    }
    Ok(commands)
}

fn describe_change(change: &api::LimitChange) -> Option<String> {
    let parts = [
        change.max_work_item.as_ref().map(|it| format!("max_work_item={it}")),
        change.max_concurrent.map(|it| format!("max_concurrent={it}")),
        change.rate.as_ref().map(|it| format!("rate={it}")),
        change.timeout.as_ref().map(|it| format!("timeout={it}")),
        change.heartbeat_timeout.as_ref().map(|it| format!("heartbeat_timeout={it}")),
        change.fair_by_tag.as_ref().map(|it| format!("fair_by_tag={it:?}")),
        change.priority_by_tag.as_ref().map(|it| format!("priority_by_tag={it:?}")),
        change.after_backup.map(|it| format!("after_backup={it}")),
    ];
    parts.into_iter().flatten().reduce(|all, part| format!("{all} {part}"))
}

fn apply_change(
    hub: &str,
    limits: &mut HubLimits,
    change: &api::LimitChange,
) -> Result<SetLimits, AdminError> {
    let limit = ActivityLimit {
        name: String::new(),
        max_concurrent: change.max_concurrent,
        rate: change.rate.as_deref().map(parse_rate).transpose()?,
        timeout_ms: change.timeout.as_deref().map(|it| parse_timeout("timeout", it)).transpose()?,
        heartbeat_timeout_ms: change
            .heartbeat_timeout
            .as_deref()
            .map(|it| parse_timeout("heartbeat_timeout", it))
            .transpose()?,
        after_backup: change.after_backup,
    };
    if limit.max_concurrent.is_some_and(|count| !(1..=COUNT_MAX).contains(&count)) {
        return invalid(format!("max_concurrent must be 1 to {COUNT_MAX}; use clear to remove a limit"));
    }
    let activity = match &change.activity {
        None if limit == ActivityLimit::default() => None,
        None => {
            return invalid(
                "max_concurrent, rate, timeout, heartbeat_timeout and after_backup require an activity",
            );
        }
        Some(name) if !(1..=NAME_BYTES_MAX).contains(&name.len()) || name.contains(char::is_control) => {
            return invalid(format!(
                "activity must have 1 to {NAME_BYTES_MAX} bytes and no control characters"
            ));
        }
        Some(name) => Some(ActivityLimit { name: name.clone(), ..limit }),
    };
    let size =
        change.max_work_item.as_deref().map(|text| parse_item_bytes("max_work_item", text).or_else(invalid));
    let id_reuse = change.id_reuse_policy.map(id_reuse_of);
    let command = SetLimits {
        hub: hub.to_owned(),
        activity,
        item_bytes_max: size.transpose()?,
        clear: change.clear,
        id_reuse: id_reuse.map(i32::from),
        holds: change.on_nondeterminism.map(api::OnNondeterminism::holds),
        fair_by_tag: parse_tag("fair_by_tag", change.fair_by_tag.as_deref())?,
        priority_by_tag: parse_tag("priority_by_tag", change.priority_by_tag.as_deref())?,
    };
    match limits.after(&command) {
        Some(after) => {
            *limits = after;
            Ok(command)
        }
        None => invalid(format!(
            "a task hub can limit {LIMITED_ACTIVITIES_MAX} activities; clear another one first"
        )),
    }
}

pub(super) fn id_reuse_of(policy: api::IdReusePolicy) -> IdReuse {
    match policy {
        api::IdReusePolicy::Inherit => IdReuse::Inherit,
        api::IdReusePolicy::Reject => IdReuse::Reject,
        api::IdReusePolicy::ReplaceFinished => IdReuse::ReplaceFinished,
    }
}

fn parse_rate(text: &str) -> Result<Rate, AdminError> {
    let (starts, period) = text.split_once('/').unwrap_or((text, "s"));
    let period = api::duration::parse(&format!("1 {period}")).ok();
    let period =
        PERIODS.into_iter().find(|(_, seconds)| Some(Duration::from_secs((*seconds).into())) == period);
    match (starts.trim().parse(), period) {
        (Ok(starts @ 1..=COUNT_MAX), Some((_, seconds))) => Ok(Rate { starts, seconds }),
        _ => invalid(format!(
            "rate: {text:?} is not a whole number from 1 to {COUNT_MAX} per s, m, h or d, such as 10/s or 30/m"
        )),
    }
}

fn parse_tag(field: &str, name: Option<&str>) -> Result<Option<String>, AdminError> {
    if name.is_some_and(|name| {
        name.len() > NAME_BYTES_MAX || name.contains(|it: char| it.is_control() || it == char::MAX)
    }) {
        return invalid(format!(
            "{field} must be a tag's name of at most {NAME_BYTES_MAX} bytes, without control characters"
        ));
    }
    Ok(name.map(str::to_owned))
}

fn parse_timeout(field: &str, text: &str) -> Result<u64, AdminError> {
    match u64::try_from(parse_span(field, text, TIMEOUT_MAX)?.as_millis()) {
        Ok(millis @ 1..) => Ok(millis),
        _ => invalid(format!("{field} must be above zero; use clear to remove a limit")),
    }
}

/// A hub's limits, written as a change accepts them.
pub fn describe(hub: &HubView) -> api::HubLimits {
    let rate = |Rate { starts, seconds }| match PERIODS.into_iter().find(|(_, period)| *period == seconds) {
        Some((name, _)) => format!("{starts}/{name}"),
        None => format!("{starts}/{seconds}s"),
    };
    let duration = |millis| Value::Duration(Duration::from_millis(millis)).to_string();
    let tag = |name: &String| Some(name.clone()).filter(|name| !name.is_empty());
    let activities = hub.limits.activities.iter().map(|limit| api::ActivityLimit {
        name: limit.name.clone(),
        max_concurrent: limit.max_concurrent,
        rate: limit.rate.map(rate),
        timeout: limit.timeout_ms.map(duration),
        heartbeat_timeout: limit.heartbeat_timeout_ms.map(duration),
        after_backup: limit.after_backup(),
    });
    api::HubLimits {
        schema: api::SCHEMA,
        hub: hub.name.clone(),
        activities: activities.collect(),
        on_nondeterminism: api::OnNondeterminism::of(hub.limits.holds),
        fair_by_tag: tag(&hub.limits.fair_by_tag),
        priority_by_tag: tag(&hub.limits.priority_by_tag),
        id_reuse_policy: match hub.limits.id_reuse() {
            IdReuse::Inherit => api::IdReusePolicy::Inherit,
            IdReuse::Reject => api::IdReusePolicy::Reject,
            IdReuse::ReplaceFinished => api::IdReusePolicy::ReplaceFinished,
        },
        max_work_item: hub.limits.item_bytes_max.map(|bytes| Value::Bytes(bytes.into()).to_string()),
    }
}
