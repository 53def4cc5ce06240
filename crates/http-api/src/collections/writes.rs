//! Commits transactions. The routes for a single write are transactions with one operation.

use api::{
    DeleteDictionaryEntry, PartitionChoice, PutDictionaryEntry, SCHEMA, Transaction, TransactionOperation,
    TransactionResult, TransactionVerb,
};
use engine::id::PartitionId;
use engine::partition::collections::{Transact, Verb};
use engine::partition::effect::{Refusal, Reply};
use partition::messages::Unavailable;
use runtime::auth::{Action, Resource};
use runtime::observe::codes;
use serde_json::value::RawValue;

use super::open_hub;
use super::parse::{self, CollectionPath};
use crate::App;
use crate::adapter::route;
use crate::extract::IdempotencyKey;
use crate::problem::Problem;
use crate::route_table::Route;

pub(super) fn routes() -> Vec<Route> {
    vec![route(transact), route(put_entry), route(delete_entry), route(enqueue)]
}

async fn transact(
    app: App,
    api::Transact { hub, query: choice, body: transaction }: api::Transact,
    repeat: IdempotencyKey,
) -> Result<TransactionResult, Problem> {
    commit(&app, &hub, &choice, repeat, transaction).await
}

async fn put_entry(
    app: App,
    PutDictionaryEntry { hub, name, key, query: choice, payload: value }: PutDictionaryEntry,
    repeat: IdempotencyKey,
) -> Result<TransactionResult, Problem> {
    let path = CollectionPath::parse(hub, &name, Some(&key))?;
    commit(&app, &path.hub, &choice, repeat, single(TransactionVerb::Put, &path, value)).await
}

async fn delete_entry(
    app: App,
    DeleteDictionaryEntry { hub, name, key, query: choice }: DeleteDictionaryEntry,
    repeat: IdempotencyKey,
) -> Result<TransactionResult, Problem> {
    let path = CollectionPath::parse(hub, &name, Some(&key))?;
    commit(&app, &path.hub, &choice, repeat, single(TransactionVerb::Delete, &path, None)).await
}

async fn enqueue(
    app: App,
    api::Enqueue { hub, name, query: choice, payload: value }: api::Enqueue,
    repeat: IdempotencyKey,
) -> Result<TransactionResult, Problem> {
    let path = CollectionPath::parse(hub, &name, None)?;
    commit(&app, &path.hub, &choice, repeat, single(TransactionVerb::Enqueue, &path, value)).await
}

fn single(op: TransactionVerb, path: &CollectionPath, value: Option<Box<RawValue>>) -> Transaction {
    let name = Some(path.name.clone());
    let (dictionary, queue) = if path.key.is_some() { (name, None) } else { (None, name) };
    let operation =
        TransactionOperation { op, dictionary, key: path.key.clone(), queue, value, version: None };
    Transaction { operations: vec![operation], ..Transaction::default() }
}

async fn commit(
    app: &App,
    hub: &str,
    choice: &PartitionChoice,
    repeat: IdempotencyKey,
    Transaction { operations, fence, fence_text, dry_run }: Transaction,
) -> Result<TransactionResult, Problem> {
    let fence = fence_text.or(fence);
    let command = Transact { operations: parse::operations(operations)?, request: repeat.request, fence };
    app.allow(if dry_run { Action::Read } else { Action::Write }, Resource::Hub(hub))?;
    if !dry_run && command.has(Verb::Put) {
        // As with a start, this creates the hub on a node that creates hubs on first use.
        app.node()?.hubs().get_or_create(hub).await?;
    }
    let hub = Box::pin(open_hub(app, hub)).await?;
    let partition = parse::partition(&hub, choice)?.unwrap_or(PartitionId(0));
    let reply = if dry_run {
        hub.validate_transaction(partition, command).await?
    } else {
        hub.transact(partition, command).await.map_err(|why| match why {
            Unavailable::DiskFull if hub.is_volatile() => {
                Problem::new(&codes::DISK_FULL, "the node's memory for volatile task hubs is full")
                    .with_next("Delete entries or dequeue items, or raise `storage.volatile_bytes_max`.")
            }
            other => Problem::from(other),
        })?
    };
    let Reply::Refused(refusal) = reply else {
        return Ok(TransactionResult {
            schema: SCHEMA,
            partition: partition.0,
            changed: reply == Reply::Done,
        });
    };
    Err(match refusal {
        Refusal::Conflict => Problem::new(
            &codes::TRANSACTION_CONFLICT,
            format!("a key or queue head in partition {partition} does not have the expected version"),
        ),
        Refusal::Fenced => Problem::new(
            &codes::PROCESS_FENCED,
            format!(
                "fence {} does not belong to the active process of partition {partition}",
                fence.unwrap_or(0)
            ),
        ),
        Refusal::KeyReused => Problem::new(
            &codes::IDEMPOTENCY_KEY_REUSED,
            "this idempotency key was used for another transaction",
        ),
        other => Problem::new(&codes::INTERNAL, format!("the transaction was refused: {other:?}")),
    })
}
