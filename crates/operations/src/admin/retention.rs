//! Validates and plans changes to a hub's retention, and counts what they would purge.

use std::time::Duration;

use api::{EXPIRED_COUNT_MAX, PlannedChange, Specification};
use engine::catalog::{Command, HubView, RetentionPeriod, SetRetention};
use engine::time::Timestamp;
use node::{Hub, HubError, Node};
use partition::query;
use runtime::config::{Config, Retention};

use super::AdminError;
use super::planner::Step;

/// The catalog command for a duration, `forever` or `inherit`.
pub fn parse_change(hub: &str, text: &str) -> Result<SetRetention, AdminError> {
    let period = (!api::is_keyword(text, "inherit")).then(|| Retention::parse_period(text.trim()));
    let period = period.transpose().map_err(|why| {
        AdminError::InvalidRequest(format!(
            "retention of task hub {hub}: {why}; allowed: hours or days, at least 1h; `forever`; or `inherit`"
        ))
    })?;
    Ok(SetRetention { hub: hub.to_owned(), period: period.map(period_of) })
}

fn period_of(keep: Option<Duration>) -> RetentionPeriod {
    RetentionPeriod { seconds: keep.map(|it| it.as_secs()) }
}

/// The period that applies on this node to a hub with the setting `own`.
pub fn effective(config: &Config, hub: &str, own: Option<RetentionPeriod>) -> RetentionPeriod {
    own.unwrap_or_else(|| period_of(config.hubs.retention.of(hub)))
}

/// A hub's retention, written as a change accepts it.
pub fn describe(config: &Config, hub: &str, own: Option<RetentionPeriod>) -> api::HubRetention {
    api::HubRetention {
        schema: api::SCHEMA,
        hub: hub.to_owned(),
        retention: own.map_or_else(|| "inherit".to_owned(), |it| it.to_string()),
        effective: effective(config, hub, own).to_string(),
        expired: None,
    }
}

/// The instances that finished longer than `period` ago, up to [`EXPIRED_COUNT_MAX`].
pub async fn count_expired(node: &Node, hub: &Hub, period: RetentionPeriod) -> Result<u64, HubError> {
    const PAGE: usize = 256;
    let Some(keep) = period.duration() else { return Ok(0) };
    let (due, mut count) = (node.time().now().minus(node.config().faults.retention_time(keep)), 0);
    for partition in hub.partition_ids() {
        let mut after = None;
        while count < EXPIRED_COUNT_MAX {
            let finished = query::Finished { span: Timestamp::ZERO..due, after, limit: PAGE };
            let page = hub.query(partition, finished).await?;
            count += page.len();
            let Some(last) = page.get(PAGE - 1) else { break };
            after = Some((last.at, last.instance.clone()));
        }
    }
    Ok(count.min(EXPIRED_COUNT_MAX) as u64)
}

/// The steps that bring each hub's retention to a specification.
pub fn plan(hubs: &[HubView], wanted: &Specification) -> Result<Vec<Step>, AdminError> {
    let mut steps = Vec::new();
    for (name, hub) in wanted.hubs.iter().filter(|(_, hub)| !hub.deleted) {
        let Some(text) = &hub.retention else { continue };
        let command = parse_change(name, text)?;
        let before = hubs.iter().find(|it| it.name == *name).map(|it| it.limits.retention);
        if command.period == before.flatten() {
            continue;
        }
        let danger = before.is_some_and(|it| command.may_shorten(it)).then(|| {
            let age = command.period.map_or_else(|| "hubs.retention".to_owned(), |it| it.to_string());
            format!("finished instances older than {age} are purged permanently")
        });
        let (operation, on, detail) = command.audit_text();
        let change = PlannedChange { verb: operation.rules().verb.to_owned(), on, detail, danger };
        steps.push((change, vec![Command::SetRetention(command)]));
    }
    Ok(steps)
}
