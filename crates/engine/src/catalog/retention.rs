//! A task hub's own retention of finished instances. The catalog stores it, and partition leaders purge by it.

use std::fmt;
use std::time::Duration;

use super::{AdminOp, AuditText, HubLimits, Reply, State};
use crate::rows::Loaded;

/// The shortest retention. It exceeds the skew between the logs of a hub's partitions.
const SECONDS_MIN: u64 = 3_600;

/// How long a hub retains finished instances.
#[derive(Clone, Copy, PartialEq, Eq, prost::Message)]
pub struct RetentionPeriod {
    /// Absent for forever.
    #[prost(uint64, optional, tag = "1")]
    pub seconds: Option<u64>,
}

impl RetentionPeriod {
    /// `None` for forever.
    pub fn duration(self) -> Option<Duration> {
        self.seconds.map(Duration::from_secs)
    }
}

/// The text is hashed into the audit chain and never changes.
impl fmt::Display for RetentionPeriod {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.seconds {
            None => f.write_str("forever"),
            Some(seconds) if seconds.is_multiple_of(86_400) => write!(f, "{}d", seconds / 86_400),
            Some(seconds) if seconds.is_multiple_of(3_600) => write!(f, "{}h", seconds / 3_600),
            Some(seconds) => write!(f, "{seconds}s"),
        }
    }
}

/// Sets or removes a hub's retention.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct SetRetention {
    /// The hub's name.
    #[prost(string, tag = "1")]
    pub hub: String,
    /// If absent, the node setting applies again.
    #[prost(message, optional, tag = "2")]
    pub period: Option<RetentionPeriod>,
}

impl SetRetention {
    /// Whether it may purge an instance that `before` retains. The catalog does not know the node settings, so it
    /// assumes the worst of them.
    pub fn may_shorten(&self, before: Option<RetentionPeriod>) -> bool {
        let seconds = |period: RetentionPeriod| period.seconds.unwrap_or(u64::MAX);
        self.period != before && self.period.map_or(0, seconds) < before.map_or(u64::MAX, seconds)
    }

    /// Operation, target and detail of the audit event. They are hashed into the audit chain and never change.
    pub fn audit_text(&self) -> AuditText {
        let detail = self.period.map_or_else(|| "inherit".to_owned(), |it| it.to_string());
        (AdminOp::ShortenRetention, self.hub.clone(), detail)
    }
}

impl State<'_> {
    pub(super) fn set_retention(&mut self, command: &SetRetention) -> Loaded<Reply> {
        let is_valid = command.period.and_then(|it| it.seconds).is_none_or(|it| it >= SECONDS_MIN);
        self.change_limits(&command.hub, |before| {
            let version = before.version + u64::from(before.retention != command.period);
            is_valid.then(|| HubLimits { version, retention: command.period, ..before.clone() })
        })
    }

    /// The policy row of the command. A hub that the same plan has created has nothing to lose.
    pub(super) fn retention_operation(&self, command: &SetRetention) -> Loaded<AdminOp> {
        let shortens = self.row(&command.hub)?.is_some_and(|row| {
            let is_new = self.before_plan.is_some() && row.origin.is_none() && row.created == self.at.into();
            !is_new && command.may_shorten(row.limits.and_then(|it| it.retention))
        });
        Ok(if shortens { AdminOp::ShortenRetention } else { AdminOp::ExtendRetention })
    }
}
