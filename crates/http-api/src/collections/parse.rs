//! Validates collection paths, partition choices and transactions.

use api::{PartitionChoice, TransactionOperation, TransactionVerb};
use engine::id::{InstanceId, PartitionId};
use engine::partition::collections::{
    Kind, NAME_BYTES_MAX, OPERATIONS_MAX, Operation, TRANSACTION_BYTES_MAX, VALUE_BYTES_MAX, Verb, Version,
};
use node::Hub;
use runtime::observe::codes;

use crate::extract::parse_name;
use crate::problem::Problem;

/// `{hub}`, `{name}` and, if the route has it, `{key}`.
#[derive(Debug)]
pub(super) struct CollectionPath {
    pub(super) hub: String,
    pub(super) name: String,
    pub(super) key: Option<String>,
}

impl CollectionPath {
    pub(super) fn parse(hub: String, name: &str, key: Option<&str>) -> Result<Self, Problem> {
        Ok(Self {
            hub,
            name: collection_name(name)?,
            key: key.map(|key| parse_name("a key", key)).transpose()?,
        })
    }
}

fn collection_name(name: &str) -> Result<String, Problem> {
    if !(1..=NAME_BYTES_MAX).contains(&name.len()) || name.chars().any(char::is_control) {
        let detail = format!(
            "a dictionary or queue name must be 1 to {NAME_BYTES_MAX} bytes without control characters"
        );
        return Err(Problem::new(&codes::NAME_INVALID, detail));
    }
    parse_name("a dictionary or queue name", name)
}

/// The chosen partition, or `None` if the caller made no choice.
pub(super) fn partition(hub: &Hub, choice: &PartitionChoice) -> Result<Option<PartitionId>, Problem> {
    let invalid = |detail: &str| Problem::new(&codes::PARAMETER_INVALID, detail);
    match (choice.partition, &choice.partition_key) {
        (None, None) => Ok(None),
        (Some(number), None) => partition_number(hub, number).map(Some),
        (None, Some(key)) => InstanceId::parse(key)
            .map(|key| Some(hub.partition_of_key(&key)))
            .map_err(|_| invalid("a partition key must be 1 to 1000 bytes without control characters")),
        (Some(_), Some(_)) => Err(invalid("give either partition or partition_key, not both")),
    }
}

pub(super) fn partition_number(hub: &Hub, number: u32) -> Result<PartitionId, Problem> {
    (number < hub.partitions()).then_some(PartitionId(number)).ok_or_else(|| {
        let (name, last) = (hub.name(), hub.partitions().saturating_sub(1));
        Problem::new(
            &codes::PARTITION_NOT_FOUND,
            format!("task hub {name:?} has partitions 0 to {last}, not {number}"),
        )
    })
}

pub(super) fn operations(given: Vec<TransactionOperation>) -> Result<Vec<Operation>, Problem> {
    check_size("the transaction", given.len(), "operations", OPERATIONS_MAX)?;
    let parsed: Vec<Operation> = given.into_iter().enumerate().map(operation).collect::<Result<_, _>>()?;
    let bytes = parsed.iter().map(|it| it.collection.len() + it.key.len() + it.value.len()).sum();
    check_size("the transaction", bytes, "bytes", TRANSACTION_BYTES_MAX)?;
    Ok(parsed)
}

fn check_size(subject: &str, size: usize, unit: &str, limit: usize) -> Result<(), Problem> {
    if size <= limit {
        return Ok(());
    }
    Err(Problem::new(
        &codes::TRANSACTION_TOO_LARGE,
        format!("{subject} has {size} {unit}; the limit is {limit}"),
    ))
}

/// Rejects fields that the verb would ignore, so that a `version` on a `put` is never mistaken for a check.
fn operation((index, given): (usize, TransactionOperation)) -> Result<Operation, Problem> {
    use TransactionVerb::{Check, Delete, Dequeue, Enqueue, Put};
    let TransactionOperation { op, dictionary, key, queue, value, version } = given;
    let invalid = |why: &str| Problem::new(&codes::BODY_INVALID, format!("operation {index} ({op}) {why}"));
    let (kind, name, key) = match (op, dictionary, key, queue) {
        (Check | Put | Delete, Some(name), Some(key), None) => {
            (Kind::Dictionary, name, parse_name("a key", &key)?)
        }
        (Check | Enqueue | Dequeue, None, None, Some(name)) => (Kind::Queue, name, String::new()),
        (Check, ..) => return Err(invalid("needs either `dictionary` and `key`, or `queue`")),
        (Put | Delete, ..) => return Err(invalid("needs `dictionary` and `key`, and no `queue`")),
        (Enqueue | Dequeue, ..) => return Err(invalid("needs `queue`, and no `dictionary` or `key`")),
    };
    let verb = match (op, &value, &version) {
        (Put | Enqueue, None, _) => return Err(invalid("needs a JSON value")),
        (Check | Delete | Dequeue, Some(_), _) => return Err(invalid("takes no `value`")),
        (Put | Enqueue | Delete, _, Some(_)) => {
            return Err(invalid("takes no `version`; add a `check` before it"));
        }
        (Dequeue, _, None) => return Err(invalid("needs the `version` of the queue's head")),
        (Check, ..) => Verb::Check,
        (Put | Enqueue, ..) => Verb::Put,
        (Delete | Dequeue, ..) => Verb::Remove,
    };
    let malformed = || invalid("has a malformed version; use the one that a read returned");
    let version = version.map(|text| Version::parse(&text).ok_or_else(malformed)).transpose()?;
    let value = value.map(|it| it.get().to_owned()).unwrap_or_default();
    check_size("a value", value.len(), "bytes", VALUE_BYTES_MAX)?;
    Ok(Operation {
        verb: verb.into(),
        kind: kind.into(),
        collection: collection_name(&name)?,
        key,
        value,
        version,
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    fn parse(one: &str, times: usize) -> Result<Vec<Operation>, Problem> {
        operations(vec![serde_json::from_str(one).unwrap(); times])
    }

    #[test]
    fn missing_and_ignored_fields_are_rejected() {
        assert_eq!(parse(r#"{"op":"enqueue","queue":"q","value":null}"#, 1).unwrap()[0].value, "null");
        for (text, hint) in [
            (r#"{"op":"put","dictionary":"d","key":"k"}"#, "needs a JSON value"),
            (r#"{"op":"put","dictionary":"d","key":"k","value":1,"version":"1.1.0"}"#, "add a `check`"),
            (r#"{"op":"put","queue":"q","value":1}"#, "needs `dictionary`"),
            (r#"{"op":"check","queue":"q","value":1}"#, "takes no `value`"),
            (r#"{"op":"check","queue":"q","version":"1.2.3.4"}"#, "malformed version"),
            (r#"{"op":"check","queue":""}"#, "1 to 256 bytes"),
            (r#"{"op":"dequeue","queue":"q"}"#, "needs the `version`"),
        ] {
            assert!(parse(text, 1).unwrap_err().detail().contains(hint), "{text}");
        }
    }

    #[test]
    fn each_size_limit_is_exact() {
        let sized = |bytes: usize, times| {
            let text = format!(r#"{{"op":"enqueue","queue":"q","value":"{}"}}"#, "x".repeat(bytes - 2));
            parse(&text, times).map(drop).map_err(|problem| problem.code().id)
        };
        for (bytes, times) in [(2, OPERATIONS_MAX), (VALUE_BYTES_MAX, 1), (VALUE_BYTES_MAX - 1, 4)] {
            assert_eq!(sized(bytes, times), Ok(()));
        }
        for (bytes, times) in [(2, OPERATIONS_MAX + 1), (VALUE_BYTES_MAX + 1, 1), (VALUE_BYTES_MAX, 4)] {
            assert_eq!(sized(bytes, times), Err("OL-8062"));
        }
    }
}
