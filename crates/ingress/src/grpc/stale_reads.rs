//! Reads that this node answers from what it has, whoever leads: the metadata entry `outlast-age-max`.
//!
//! For calls of clients that show something at once. Any other call asks who leads, whatever it is sent with:
//! what waits for a change must hear of it. The answer's metadata says how old it is. Not here: the replicas
//! (`partition::replica::looking`).

use std::time::Duration;

use http::{HeaderMap, HeaderValue};
use server::config::{Kind, Value};
use server::observe::codes;
use server::partition::replica::stale_reads::{StaleRead, StaleReadError, StaleReads};
use tonic::{Code, Status};

use super::call::Call;
use super::rpc::Rpc;
use super::status;

const AGE_MAX: &str = "outlast-age-max";
/// The longest age that is read at all, in milliseconds.
const AGE_READABLE_MS: u64 = 100_000_000_000;

impl Call {
    /// How this call looks at what is here, if it does.
    pub(super) fn looks(&self) -> Result<Option<StaleReads>, Status> {
        if !matches!(self.rpc, Rpc::GetInstance | Rpc::QueryInstances | Rpc::ListInstanceIds) {
            return Ok(None);
        }
        let Some(value) = self.metadata.get(AGE_MAX) else { return Ok(None) };
        let age_max = match value.to_str().unwrap_or("") {
            "any" => None,
            text => match Value::parse(Kind::Duration { min: 0, max: AGE_READABLE_MS }, text) {
                Ok(Value::Duration(age)) => Some(age),
                Ok(_) | Err(_) => {
                    let told = format!("{AGE_MAX:?} must be `any` or a duration such as `30s`, not {text:?}");
                    return Err(status::invalid(&codes::METADATA_INVALID, told));
                }
            },
        };
        Ok(Some(StaleReads::new(self.shared.node.platform().clock.clone(), age_max)))
    }
}

/// Answers a call with what is here.
pub(super) async fn answered<T>(
    looking: StaleReads,
    answer: impl Future<Output = Result<T, Status>>,
) -> Result<(T, Option<StaleRead>), Status> {
    let (answer, seen) = looking.around(answer).await.map_err(|why| unseen(&why))?;
    Ok((answer?, seen))
}

fn unseen(why: &StaleReadError) -> Status {
    let code = match why {
        StaleReadError::NoReplica(_) => &codes::NO_REPLICA_HERE,
        StaleReadError::TooOld { .. } => &codes::DATA_TOO_OLD,
    };
    status::coded(code, Code::Unavailable, why.to_string())
}

/// Says how old an answer is; nothing of one that is current.
pub(super) fn tell(headers: &mut HeaderMap, seen: Option<&StaleRead>) {
    let Some(StaleRead { as_of, age, .. }) = seen else { return };
    let age = age.as_ref().map_or_else(|| "unknown".to_owned(), |age: &Duration| age.as_millis().to_string());
    let entry = format!("{}/{}/{}", as_of.partition, as_of.entry.term, as_of.entry.index);
    for (name, value) in [("outlast-age-ms", age), ("outlast-as-of", entry)] {
        if let Ok(value) = HeaderValue::from_str(&value) {
            headers.insert(name, value);
        }
    }
}
