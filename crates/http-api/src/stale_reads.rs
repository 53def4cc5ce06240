//! Bounded-staleness reads from local replicas, requested with `Outlast-Age-Max`.
//!
//! Such a response includes an [`AsOf`]. Without the header, reads go to the leader.

use std::time::Duration;

use api::AsOf;
use operations::admin::convert::{parse_span, time};
use partition::replica::stale_reads::{StaleRead, StaleReadError, StaleReads};
use runtime::observe::codes;

use super::adapter::{Call, FromCall};
use super::problem::Problem;
use super::{Answer, App};

const AGE_MAX: &str = "outlast-age-max";
/// Largest age that parses.
const AGE_READABLE: Duration = Duration::from_secs(100_000_000);

fn staleness(StaleRead { as_of, age, missing }: StaleRead) -> AsOf {
    AsOf {
        age_ms: age.map(|age| u64::try_from(age.as_millis()).unwrap_or(u64::MAX)),
        partition: as_of.partition.0,
        term: as_of.entry.term,
        index: as_of.entry.index,
        written_at: time(as_of.written_at),
        missing: missing.into_iter().map(|partition| partition.0).collect(),
    }
}

/// The consistency that a caller requests.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum ReadMode {
    /// Read the current state from the leader.
    Leader,
    /// Read the local replica, with an optional staleness bound.
    Local(Option<Duration>),
}

impl FromCall for ReadMode {
    fn from_call(call: Call) -> Result<Self, Problem> {
        let Some(value) = call.head.headers.get(AGE_MAX) else { return Ok(Self::Leader) };
        match value.to_str().unwrap_or("") {
            "any" => Ok(Self::Local(None)),
            text => Ok(Self::Local(Some(parse_span("Outlast-Age-Max", text, AGE_READABLE)?))),
        }
    }
}

impl ReadMode {
    /// Runs a read and, for a local one, returns its staleness.
    pub(super) async fn read<T>(self, app: &App, read: Answer<'_, T>) -> Result<(T, Option<AsOf>), Problem> {
        let Self::Local(age_max) = self else { return Ok((read.await?, None)) };
        read_in(StaleReads::new(app.api.clock(), age_max), read).await
    }

    /// Like [`Self::read`], for data that is stored in the catalog.
    pub(super) async fn read_catalog<T>(
        self,
        app: &App,
        read: Answer<'_, T>,
    ) -> Result<(T, Option<AsOf>), Problem> {
        let Self::Local(age_max) = self else { return Ok((read.await?, None)) };
        read_in(StaleReads::of_catalog(app.api.clock(), age_max), read).await
    }
}

async fn read_in<T>(scope: StaleReads, read: Answer<'_, T>) -> Result<(T, Option<AsOf>), Problem> {
    let (found, seen) = scope.around(read).await.map_err(stale_read_problem)?;
    Ok((found?, seen.map(staleness)))
}

#[expect(clippy::needless_pass_by_value, reason = "fits `map_err` as it is")]
fn stale_read_problem(why: StaleReadError) -> Problem {
    let code = match &why {
        StaleReadError::NoReplica(_) | StaleReadError::NoCatalog => &codes::NO_REPLICA_HERE,
        StaleReadError::TooOld { .. } => &codes::DATA_TOO_OLD,
    };
    Problem::new(code, why.to_string())
}
