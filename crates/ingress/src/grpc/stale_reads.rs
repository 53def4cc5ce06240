//! The `outlast-age-max` metadata entry: bounded-staleness reads from the local replica.
//!
//! It applies only to client reads that return immediately. Other calls go to the leader regardless, because
//! a wait must observe changes. Response metadata reports the staleness. See
//! `partition::replica::stale_reads`.

use std::time::Duration;

use http::{HeaderMap, HeaderValue};
use partition::replica::stale_reads::{StaleRead, StaleReadError, StaleReads};
use runtime::config::{Kind, Value};
use runtime::observe::codes;
use tonic::{Code, Status};

use super::call::Call;
use super::rpc::Rpc;
use super::status;

const AGE_MAX: &str = "outlast-age-max";
/// The largest staleness bound that is parsed, in milliseconds.
const AGE_READABLE_MS: u64 = 100_000_000_000;

impl Call {
    /// The call's staleness bound, if it has one.
    pub(super) fn staleness_bound(&self) -> Result<Option<StaleReads>, Status> {
        if !matches!(self.rpc, Rpc::GetInstance | Rpc::QueryInstances | Rpc::ListInstanceIds) {
            return Ok(None);
        }
        let Some(value) = self.metadata.get(AGE_MAX) else { return Ok(None) };
        let age_max = match value.to_str().unwrap_or("") {
            "any" => None,
            text => match Value::parse(Kind::Duration { min: 0, max: AGE_READABLE_MS }, text) {
                Ok(Value::Duration(age)) => Some(age),
                Ok(_) | Err(_) => {
                    let message =
                        format!("{AGE_MAX:?} must be `any` or a duration such as `30s`, not {text:?}");
                    return Err(status::invalid(&codes::METADATA_INVALID, message));
                }
            },
        };
        Ok(Some(StaleReads::new(self.shared.node.platform().clock.clone(), age_max)))
    }
}

/// Serves a call from local replicas.
pub(super) async fn answered<T>(
    stale_reads: StaleReads,
    answer: impl Future<Output = Result<T, Status>>,
) -> Result<(T, Option<StaleRead>), Status> {
    let (answer, seen) = stale_reads.around(answer).await.map_err(|why| unseen(&why))?;
    Ok((answer?, seen))
}

fn unseen(why: &StaleReadError) -> Status {
    let code = match why {
        StaleReadError::NoReplica(_) | StaleReadError::NoCatalog => &codes::NO_REPLICA_HERE,
        StaleReadError::TooOld { .. } => &codes::DATA_TOO_OLD,
    };
    status::coded(code, Code::Unavailable, why.to_string())
}

/// Adds the staleness to the response headers, unless the data is current.
pub(super) fn add_headers(headers: &mut HeaderMap, seen: Option<&StaleRead>) {
    let Some(StaleRead { as_of, age, .. }) = seen else { return };
    let age = age.as_ref().map_or_else(|| "unknown".to_owned(), |age: &Duration| age.as_millis().to_string());
    let entry = format!("{}/{}/{}", as_of.partition, as_of.entry.term, as_of.entry.index);
    for (name, value) in [("outlast-age-ms", age), ("outlast-as-of", entry)] {
        if let Ok(value) = HeaderValue::from_str(&value) {
            headers.insert(name, value);
        }
    }
}
