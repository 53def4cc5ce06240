//! Handlers for backup, restore and freeze.
//!
//! Naming a location or an archive needs the recovery-admin role without a hub scope: with the node's store credentials
//! it can copy a hub's data out, or read another hub's archive.

mod config;
mod expiry;
mod freeze;
mod inspect;
mod restores;
mod tasks;
mod transfers;
mod undo;

use std::sync::Arc;

use api::BackupSource;
use engine::time::Timestamp;
use operations::OperationError;
use operations::backup::{BackupService, Selector};
use runtime::auth::{Action, Resource};
use runtime::observe::codes;
use runtime::values::time::Time;

pub(super) use self::config::{
    departures, plan_specification, probe_locations, record_departures, upload_last_writes,
};
use super::App;
use super::problem::Problem;
use super::route_table::Route;

pub(super) fn routes() -> Vec<Route> {
    [
        config::routes(),
        expiry::routes(),
        freeze::routes(),
        inspect::routes(),
        restores::routes(),
        tasks::routes(),
        transfers::routes(),
        undo::routes(),
    ]
    .into_iter()
    .flatten()
    .collect()
}

impl App {
    pub(crate) fn backup(&self) -> Result<&Arc<BackupService>, Problem> {
        self.api.backup()
    }
}

impl From<OperationError> for Problem {
    fn from(error: OperationError) -> Self {
        if let OperationError::Hub(error) = error {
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
        return Err(node::HubError::InvalidName(hub.to_owned()).into());
    }
    let at = restore_time(source.at.as_deref(), app.api.wall())?;
    Ok(Selector { hub: hub.to_owned(), from: source.from.clone(), archive: source.archive.clone(), at })
}

fn is_relative(text: &str) -> bool {
    Time::parse(text).is_ok_and(|time| time.absolute().is_none())
}

/// `None` selects the newest restore point.
fn restore_time(text: Option<&str>, now: Timestamp) -> Result<Option<Timestamp>, Problem> {
    let Some(text) = text.filter(|text| !api::is_keyword(text, "latest")) else { return Ok(None) };
    Time::parse(text).map(|time| Some(time.resolve(now))).map_err(|why| {
        Problem::new(
            &codes::PARAMETER_INVALID,
            format!("{text:?} {why}; \"latest\" is the newest restore point"),
        )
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
        for wrong in ["", "ago", "10 ago", "10m", "-1m ago", "99999999d ago", "01/05/2027"] {
            assert!(parse(wrong).is_err(), "{wrong}");
        }
    }
}
