//! `[hubs]`: task hub defaults, id reuse and retention.
//!
//! The table in `settings` documents each field.

use std::collections::BTreeMap;
use std::time::Duration;

use engine::catalog::{Mode, is_hub_name};

use super::load::Origin;
use super::problem::Problem;
use super::typed::Read;
use super::value::{Kind, Value};
use crate::auth::Principal;
use crate::observe::codes;

const KEPT: Kind = Kind::Duration { min: 3_600_000, max: u64::MAX };

/// `[hubs]`
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Hubs {
    /// `hubs.partitions`
    pub partitions: u32,
    /// `hubs.mode`
    pub mode: Mode,
    /// `hubs.id_reuse_policy`
    pub id_reuse_policy: IdReusePolicy,
    /// `hubs.on_nondeterminism`
    pub on_nondeterminism: api::OnNondeterminism,
    /// `hubs.retention`
    pub retention: Retention,
    /// `hubs.create_on_use`
    pub create_on_use: bool,
    /// `hubs.log_reads`
    pub log_reads: Vec<String>,
}

/// Default policy for starting an orchestration with the id of a finished instance.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum IdReusePolicy {
    /// Reject the start.
    Reject,
    /// Replace the finished instance.
    ReplaceFinished,
}

impl Hubs {
    pub(super) fn read(read: &Read<'_>) -> Self {
        Self {
            partitions: read.count("hubs.partitions"),
            mode: match read.text("hubs.mode").as_str() {
                "speculative" => Mode::Speculative,
                _ => Mode::Conservative,
            },
            id_reuse_policy: match read.text("hubs.id_reuse_policy").as_str() {
                "replace_finished" => IdReusePolicy::ReplaceFinished,
                _ => IdReusePolicy::Reject,
            },
            on_nondeterminism: api::OnNondeterminism::of(read.text("hubs.on_nondeterminism") == "hold"),
            retention: Retention::default(),
            create_on_use: read.flag("hubs.create_on_use"),
            log_reads: read.texts("hubs.log_reads"),
        }
    }

    /// Whether requests that may return payloads of this hub are logged.
    pub fn logs_reads(&self, hub: &str) -> bool {
        self.log_reads.iter().any(|it| it == "*" || it.eq_ignore_ascii_case(hub))
    }

    /// Logs such a request, if they are. `id` is empty for a list.
    pub fn log_read(&self, caller: &Principal, hub: &str, (request, id): (&str, &str)) {
        if self.logs_reads(hub) {
            tracing::info!(target: "reads", caller = caller.name(), hub, request, id, "payloads were requested");
        }
    }
}

/// Retention of finished instances, by hub name or `*`. `None` means forever.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Retention(BTreeMap<String, Option<Duration>>);

impl Retention {
    /// The retention period of a hub, or `None` if it is unlimited.
    pub fn of(&self, hub: &str) -> Option<Duration> {
        self.0.get(hub).or_else(|| self.0.get("*")).copied().flatten()
    }

    /// If `hub` falls under `*`, finds a rule with longer retention that names no existing hub. That name may
    /// be a misspelling of `hub`, which makes purging unsafe.
    pub fn slip(&self, hub: &str, is_hub: impl Fn(&str) -> bool) -> Option<&str> {
        let keep = self.of(hub).filter(|_| !self.0.contains_key(hub))?;
        let longer = self.0.iter().filter(|(_, named)| named.is_none_or(|named| named > keep));
        longer.map(|(name, _)| name.as_str()).find(|name| !is_hub(name))
    }

    /// Hub names that have a rule, including `*`.
    pub fn names(&self) -> impl Iterator<Item = &String> {
        self.0.keys()
    }

    /// Parses the setting and records a problem for each invalid rule.
    pub(super) fn build((value, origin): &(Value, Origin), problems: &mut Vec<Problem>) -> Self {
        let mut retention = Self::default();
        let Value::Texts(texts) = value else { return retention };
        for text in texts {
            if let Err(why) = retention.add(text) {
                let detail = format!(
                    "hubs.retention: {why}; allowed: `HUB=TIME` or `*=TIME`, with at least 1h or `forever`"
                );
                problems.push(Problem { code: &codes::CONFIG_VALUE, place: origin.to_string(), detail });
            }
        }
        retention
    }

    /// Parses hours or days, or `forever` as `None`.
    pub fn parse_period(time: &str) -> Result<Option<Duration>, String> {
        let keep = match (!api::is_keyword(time, "forever")).then(|| Value::parse(KEPT, time)).transpose()? {
            Some(Value::Duration(keep)) => Some(keep),
            _ => None,
        };
        if ["m", "s", "ms"].contains(&time.trim_start_matches(|letter: char| !letter.is_alphabetic())) {
            return Err(format!("`{time}` is not in hours or days: `m` would be minutes, not months"));
        }
        Ok(keep)
    }

    fn add(&mut self, text: &str) -> Result<(), String> {
        let parts = text.split_once('=').map(|(hub, time)| (hub.trim(), time.trim()));
        let parts = parts.filter(|(hub, _)| *hub == "*" || is_hub_name(hub));
        let (hub, time) = parts.ok_or_else(|| format!("`{text}` names no task hub"))?;
        match self.0.insert(hub.to_owned(), Self::parse_period(time)?) {
            Some(_) => Err(format!("`{hub}` is named twice")),
            None => Ok(()),
        }
    }
}

#[cfg(test)]
mod tests {
    use crate::config::{Loader, Profile};

    #[test]
    fn retention_is_unlimited_without_a_hub_rule_or_wildcard() {
        let days = |file: &str, hub: &str| {
            let loaded = Loader::new(Profile::Serve).file("o.toml", file).load().expect("it loads");
            loaded.config.hubs.retention.of(hub).map(|keep| keep.as_secs() / 86_400)
        };
        assert_eq!(days("", "orders"), None);
        assert_eq!(days("[hubs]\nretention = [\"mail=1d\"]\n", "orders"), None);
        let file = "[hubs]\nretention = [\"orders=30d\", \"ledger=forever\", \"*=90d\"]\n";
        assert_eq!(["orders", "ledger", "mail"].map(|hub| days(file, hub)), [Some(30), None, Some(90)]);
    }

    #[test]
    fn longer_retention_for_an_unknown_hub_is_flagged_as_a_possible_typo() {
        let slip = |text: &str, hub: &str| {
            let loaded = Loader::new(Profile::Serve).flag("--keep", "hubs.retention", text).load();
            let retention = loaded.expect("it loads").config.hubs.retention;
            retention.slip(hub, |name| ["ledger", "mail"].contains(&name)).map(str::to_owned)
        };
        assert_eq!(slip("Ledger=forever,mail=1d,*=30d", "ledger").as_deref(), Some("Ledger"));
        assert_eq!(slip("Ledger=forever,mail=1d,*=30d", "mail"), None);
        assert_eq!(slip("Ledger=1d,*=30d", "ledger"), None);
        assert_eq!(slip("ledger=forever,*=30d", "mail"), None);
    }

    #[test]
    fn ambiguous_retention_is_rejected() {
        for (text, why) in [
            ("30d", "`30d` names no task hub"),
            ("orders=6m", "`6m` is too small"),
            ("orders=84m", "`84m` is not in hours or days"),
            ("orders=0", "`0` is too small"),
            ("orders=30d,orders=1d", "`orders` is named twice"),
        ] {
            let loaded = Loader::new(Profile::Serve).flag("--keep", "hubs.retention", text).load();
            let message = loaded.expect_err("it is wrong").0[0].to_string();
            assert!(message.contains(&format!("--keep: hubs.retention: {why}")), "{message}");
        }
    }
}
