//! Commits transactions. The routes for a single write are transactions with one operation.

use api::{PartitionChoice, SCHEMA, Transaction, TransactionOperation, TransactionResult, TransactionVerb};
use axum::Json as JsonBody;
use axum::extract::State;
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
use crate::extract::{AnyJson, HubPath, IdempotencyKey, Json, Params};
use crate::permits::Need;
use crate::problem::Problem;
use crate::route_table::{Route, declare_routes, route};
#[cfg(test)]
use crate::routes::actions::Idempotency;

pub(super) fn routes() -> Vec<Route> {
    declare_routes! {
        transact => Need::HubOr(Action::Write, Action::Read),
        put_entry => Need::Hub(Action::Write),
        delete_entry => Need::Hub(Action::Write),
        enqueue => Need::Hub(Action::Write),
    }
}

/// Commits a transaction on one partition's dictionaries and queues.
///
/// Returns 409 if a version has changed or the fence is stale. A dry run needs only read permission.
#[route(
    post, path = "/api/v1/hubs/{hub}/transactions",
    tag = "collections", operation_id = "transact",
    params(("hub" = String, Path), PartitionChoice, Idempotency),
    request_body = Transaction,
    responses((status = 200, body = TransactionResult))
)]
async fn transact(
    State(app): State<App>,
    HubPath(hub): HubPath,
    Params(choice): Params<PartitionChoice>,
    key: IdempotencyKey,
    Json(transaction): Json<Transaction>,
) -> Result<JsonBody<TransactionResult>, Problem> {
    commit(&app, &hub, &choice, key, transaction).await
}

/// Sets a dictionary entry.
#[route(
    put, path = "/api/v1/hubs/{hub}/dictionaries/{name}/{key}",
    tag = "collections", operation_id = "putDictionaryEntry",
    params(("hub" = String, Path), ("name" = String, Path), ("key" = String, Path), PartitionChoice, Idempotency),
    request_body(content = serde_json::Value, description = "The value: any JSON"),
    responses((status = 200, body = TransactionResult))
)]
async fn put_entry(
    State(app): State<App>,
    path: CollectionPath,
    Params(choice): Params<PartitionChoice>,
    key: IdempotencyKey,
    AnyJson(value): AnyJson,
) -> Result<JsonBody<TransactionResult>, Problem> {
    commit(&app, &path.hub, &choice, key, single(TransactionVerb::Put, &path, value)).await
}

/// Deletes a dictionary entry if it exists.
#[route(
    delete, path = "/api/v1/hubs/{hub}/dictionaries/{name}/{key}",
    tag = "collections", operation_id = "deleteDictionaryEntry",
    params(("hub" = String, Path), ("name" = String, Path), ("key" = String, Path), PartitionChoice, Idempotency),
    responses((status = 200, body = TransactionResult))
)]
async fn delete_entry(
    State(app): State<App>,
    path: CollectionPath,
    Params(choice): Params<PartitionChoice>,
    key: IdempotencyKey,
) -> Result<JsonBody<TransactionResult>, Problem> {
    commit(&app, &path.hub, &choice, key, single(TransactionVerb::Delete, &path, None)).await
}

/// Appends an item to a queue.
#[route(
    post, path = "/api/v1/hubs/{hub}/queues/{name}",
    tag = "collections", operation_id = "enqueue",
    params(("hub" = String, Path), ("name" = String, Path), PartitionChoice, Idempotency),
    request_body(content = serde_json::Value, description = "The item: any JSON"),
    responses((status = 200, body = TransactionResult))
)]
async fn enqueue(
    State(app): State<App>,
    path: CollectionPath,
    Params(choice): Params<PartitionChoice>,
    key: IdempotencyKey,
    AnyJson(value): AnyJson,
) -> Result<JsonBody<TransactionResult>, Problem> {
    commit(&app, &path.hub, &choice, key, single(TransactionVerb::Enqueue, &path, value)).await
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
    key: IdempotencyKey,
    Transaction { operations, fence, fence_text, dry_run }: Transaction,
) -> Result<JsonBody<TransactionResult>, Problem> {
    let fence = fence_text.or(fence);
    let command = Transact { operations: parse::operations(operations)?, request: key.request, fence };
    if !dry_run && command.has(Verb::Put) {
        // As with a start, this creates the hub on a node that creates hubs on first use.
        app.allow(Action::Write, Resource::Hub(hub))?;
        app.node()?.hub(hub).await?;
    }
    let hub = Box::pin(open_hub(app, hub, if dry_run { Action::Read } else { Action::Write })).await?;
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
        return Ok(JsonBody(TransactionResult {
            schema: SCHEMA,
            partition: partition.0,
            changed: reply == Reply::Done,
        }));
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
