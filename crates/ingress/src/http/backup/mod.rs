//! Handlers for backup, restore and freeze.
//!
//! Naming a location or an archive needs the recovery-admin role without a hub scope: with the node's store credentials
//! it can copy a hub's data out, or read another hub's archive.

mod config;
mod freeze;
mod inspect;
mod restores;
mod tasks;
mod undo;

use std::sync::Arc;
use std::time::Duration;

use api::BackupSource;
use engine::catalog::backup::KEEP_DAYS_MAX;
use engine::time::Timestamp;
use server::admin::convert::{parse_span, parse_time};
use server::auth::{Action, Resource};
use server::backup::{BackupError, BackupService, Selector};
use server::observe::codes;

pub(super) use self::config::{plan_specification, probe_locations};
use super::App;
use super::problem::Problem;
use super::route_table::Route;

pub(super) fn routes() -> Vec<Route> {
    [
        config::routes(),
        freeze::routes(),
        inspect::routes(),
        restores::routes(),
        tasks::routes(),
        undo::routes(),
    ]
    .into_iter()
    .flatten()
    .collect()
}

impl App {
    fn backup(&self) -> Result<&Arc<BackupService>, Problem> {
        self.backend.backup()
    }
}

impl From<BackupError> for Problem {
    fn from(error: BackupError) -> Self {
        if let BackupError::Hub(error) = error {
            (*error).into()
        } else {
            Self::new(error.code(), error.to_string())
        }
    }
}

fn names_location(source: &BackupSource) -> bool {
    source.from.is_some() || source.archive.is_some()
}

/// Parses a source, and authorizes the location that it names, if any.
fn selector(app: &App, hub: &str, source: &BackupSource) -> Result<Selector, Problem> {
    if names_location(source) {
        app.allow(Action::Recover, Resource::Node)?;
    }
    // A restore of several hubs fills in the names afterwards.
    if !hub.is_empty() && !engine::catalog::is_hub_name(hub) {
        return Err(server::node::HubError::InvalidName(hub.to_owned()).into());
    }
    let at = restore_time(source.at.as_deref(), app.backend.wall())?;
    Ok(Selector { hub: hub.to_owned(), from: source.from.clone(), archive: source.archive.clone(), at })
}

/// The duration of a relative time. It needs a unit, because a guess could restore the wrong state.
fn age(text: &str) -> Option<Duration> {
    let span = text.trim().strip_suffix("ago")?.trim_end();
    let longest = Duration::from_secs(24 * 60 * 60) * KEEP_DAYS_MAX;
    parse_span("at", span, longest).ok().filter(|_| span.ends_with(char::is_alphabetic))
}

/// `None` selects the newest restore point.
fn restore_time(text: Option<&str>, now: Timestamp) -> Result<Option<Timestamp>, Problem> {
    let Some(text) = text.map(str::trim).filter(|text| *text != "latest") else { return Ok(None) };
    age(text).map_or_else(|| parse_time("at", text), |age| Ok(now.minus(age))).map(Some).map_err(|_| {
        let forms = "use RFC 3339 with an offset (2027-01-05T09:00:00Z), an age (\"10m ago\") or \"latest\"";
        Problem::new(&codes::PARAMETER_INVALID, format!("{text:?} is not a time; {forms}"))
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_restore_time_is_exact_relative_or_latest() {
        let parse = |text| restore_time(Some(text), Timestamp::new(1_000, 5));
        assert_eq!(parse("10m ago"), Ok(Some(Timestamp::new(400, 5))));
        assert_eq!(parse("1970-01-01T01:00:01.000000007+01:00"), Ok(Some(Timestamp::new(1, 7))));
        assert_eq!(parse("latest"), Ok(None));
        for wrong in ["", "ago", "10 ago", "10m", "-1m ago", "99999999d ago", "2027-01-05T09:00:00"] {
            assert!(parse(wrong).is_err(), "{wrong}");
        }
    }
}
