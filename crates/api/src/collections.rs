//! Reliable dictionaries and queues, their transactions, and the active processes of a stateful service.

use serde::{Deserialize, Serialize};
use serde_json::value::RawValue;
use utoipa::{IntoParams, ToSchema};

use crate::client::operations;
use crate::json::{as_decimal, decimal, present};
use crate::keyword::keywords;
use crate::{AsOf, NewHolder, PageQuery, ReleaseSingletonQuery};

operations! {
    /// Lists the dictionaries of all partitions.
    fn list_dictionaries(hub: &str) -> CollectionList = GET "/api/v1/hubs/{hub}/dictionaries", query: PageQuery;
    /// Lists the entries of a dictionary.
    fn list_dictionary_entries(hub: &str, name: &str) -> CollectionItemList =
        GET "/api/v1/hubs/{hub}/dictionaries/{name}", query: CollectionItemQuery;
    /// Returns a dictionary entry.
    fn show_dictionary_entry(hub: &str, name: &str, key: &str) -> CollectionItem =
        GET "/api/v1/hubs/{hub}/dictionaries/{name}/{key}", query: PartitionChoice;
    /// Sets a dictionary entry.
    fn put_dictionary_entry(hub: &str, name: &str, key: &str) -> TransactionResult =
        PUT "/api/v1/hubs/{hub}/dictionaries/{name}/{key}", query: PartitionChoice, payload: RawValue;
    /// Deletes a dictionary entry.
    fn delete_dictionary_entry(hub: &str, name: &str, key: &str) -> TransactionResult =
        DELETE "/api/v1/hubs/{hub}/dictionaries/{name}/{key}", query: PartitionChoice;
    /// Lists the queues of all partitions.
    fn list_queues(hub: &str) -> CollectionList = GET "/api/v1/hubs/{hub}/queues", query: PageQuery;
    /// Lists the items of a queue without removing them.
    fn list_queue_items(hub: &str, name: &str) -> CollectionItemList =
        GET "/api/v1/hubs/{hub}/queues/{name}", query: CollectionItemQuery;
    /// Appends an item to a queue.
    fn enqueue(hub: &str, name: &str) -> TransactionResult =
        POST "/api/v1/hubs/{hub}/queues/{name}", query: PartitionChoice, payload: RawValue;
    /// Commits a transaction.
    fn transact(hub: &str) -> TransactionResult =
        POST "/api/v1/hubs/{hub}/transactions", query: PartitionChoice, body: Transaction;
    /// Lists the active processes.
    fn list_active_processes(hub: &str) -> ActiveProcessList = GET "/api/v1/hubs/{hub}/active-processes";
    /// Makes the caller a partition's active process, or renews its lease.
    fn hold_active_process(hub: &str, number: u32) -> ActiveProcess =
        POST "/api/v1/hubs/{hub}/active-processes/{number}", body: NewHolder;
    /// Gives up the active role.
    fn release_active_process(hub: &str, number: u32) -> () =
        DELETE "/api/v1/hubs/{hub}/active-processes/{number}", query: ReleaseSingletonQuery;
}

/// Selects a partition.
#[derive(Debug, Clone, Default, Serialize, Deserialize, IntoParams)]
#[serde(deny_unknown_fields)]
#[into_params(parameter_in = Query)]
pub struct PartitionChoice {
    /// Partition number. Defaults to 0.
    pub partition: Option<u32>,
    /// Instead of `partition`: text that is hashed to a partition, as an instance ID is.
    pub partition_key: Option<String>,
}

/// Filters and pages the items of a collection.
#[derive(Debug, Clone, Default, Serialize, Deserialize, IntoParams)]
#[serde(deny_unknown_fields)]
#[into_params(parameter_in = Query)]
pub struct CollectionItemQuery {
    /// Only this partition. By default, all are listed.
    pub partition: Option<u32>,
    /// Instead of `partition`: only the partition that this text is hashed to.
    pub partition_key: Option<String>,
    /// Dictionaries only: a key prefix.
    pub prefix: Option<String>,
    /// Queues only: the number of items to skip at the head.
    #[param(maximum = 65535)]
    pub skip: Option<u16>,
    /// Page size, from 1 to 1000. Defaults to 100. A page also ends after about 1 MiB.
    #[param(minimum = 1, maximum = 1000)]
    pub limit: Option<usize>,
    /// The `next` value of the previous page, requested with the same filters.
    pub cursor: Option<String>,
}

/// A page of dictionaries or queues.
#[derive(Debug, Clone, Default, Serialize, Deserialize, ToSchema)]
pub struct CollectionList {
    /// Version of the response format.
    pub schema: u32,
    /// Sorted by partition and name. Empty collections do not exist.
    pub collections: Vec<Collection>,
    /// Pass as `cursor` to get the next page. Absent on the last page.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub next: Option<String>,
    /// Staleness of the data, if it was read from a local replica.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub as_of: Option<AsOf>,
}

/// A dictionary or queue in one partition.
#[derive(Debug, Clone, Default, Serialize, Deserialize, ToSchema)]
pub struct Collection {
    /// Name of the dictionary or queue.
    pub name: String,
    /// Partition number.
    pub partition: u32,
    /// Number of entries or items.
    pub count: u64,
    /// Total size of the values.
    pub bytes: u64,
    /// Time of the last change.
    pub modified_at: String,
}

/// A page of dictionary entries or queue items. Pages are not a snapshot.
#[derive(Debug, Clone, Default, Serialize, Deserialize, ToSchema)]
pub struct CollectionItemList {
    /// Version of the response format.
    pub schema: u32,
    /// Sorted by partition, then by key or from the head of the queue.
    pub items: Vec<CollectionItem>,
    /// Pass as `cursor` to get the next page. Absent on the last page.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub next: Option<String>,
    /// Staleness of the data, if it was read from a local replica.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub as_of: Option<AsOf>,
}

/// A dictionary entry or queue item.
#[derive(Debug, Clone, Serialize, Deserialize, ToSchema)]
pub struct CollectionItem {
    /// Absent for a queue item.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub key: Option<String>,
    /// The JSON text, as it was written.
    #[schema(value_type = serde_json::Value)]
    pub value: Box<RawValue>,
    /// Opaque ID of the write, for `check` and `dequeue` operations. It never repeats within a partition.
    pub version: String,
    /// Partition number.
    pub partition: u32,
    /// Time of the write.
    pub modified_at: String,
    /// Staleness of the data, if it was read from a local replica.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub as_of: Option<AsOf>,
}

/// Operations on one partition that are applied in order: all of them, or none.
#[derive(Debug, Clone, Default, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct Transaction {
    /// At most 512, with at most 1 MiB of names, keys and values.
    pub operations: Vec<TransactionOperation>,
    /// The fencing token of an active process. The transaction is refused if that process has lost its role.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub fence: Option<u64>,
    /// The fencing token in decimal, for clients that cannot send a 64-bit number exactly. It overrides `fence`.
    #[serde(
        default,
        deserialize_with = "decimal",
        serialize_with = "as_decimal",
        skip_serializing_if = "Option::is_none"
    )]
    #[schema(value_type = Option<String>, pattern = "^[0-9]{1,19}$")]
    pub fence_text: Option<u64>,
    /// Only check whether it would commit. This needs no write permission.
    #[serde(default)]
    pub dry_run: bool,
}

/// One step of a transaction. It names either a `dictionary` and a `key`, or a `queue`.
#[derive(Debug, Clone, Default, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct TransactionOperation {
    /// What to do.
    pub op: TransactionVerb,
    /// Dictionary name, for `check`, `put` and `delete`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub dictionary: Option<String>,
    /// Key in the dictionary.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub key: Option<String>,
    /// Queue name, for `check`, `enqueue` and `dequeue`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub queue: Option<String>,
    /// Any JSON of at most 256 KiB, for `put` and `enqueue`.
    #[serde(default, skip_serializing_if = "Option::is_none", deserialize_with = "present")]
    #[schema(value_type = Option<serde_json::Value>)]
    pub value: Option<Box<RawValue>>,
    /// The version that was read, for `check` and `dequeue`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub version: Option<String>,
}

/// The action of a transaction step.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, ToSchema)]
#[serde(rename_all = "snake_case")]
pub enum TransactionVerb {
    /// Requires the key or the queue's head to have `version`. Without one, the key must be absent or the queue empty.
    #[default]
    Check,
    /// Sets a key.
    Put,
    /// Deletes a key if it exists.
    Delete,
    /// Appends to a queue.
    Enqueue,
    /// Removes the head of a queue, which must have `version`.
    Dequeue,
}

keywords!(TransactionVerb {
    Check: "check",
    Put: "put",
    Delete: "delete",
    Enqueue: "enqueue",
    Dequeue: "dequeue"
});

/// A committed transaction.
#[derive(Debug, Clone, Default, Serialize, Deserialize, ToSchema)]
pub struct TransactionResult {
    /// Version of the response format.
    pub schema: u32,
    /// The partition that applied it.
    pub partition: u32,
    /// False if it was a dry run, or only checked versions or deleted absent keys.
    pub changed: bool,
}

/// The active processes of a task hub.
#[derive(Debug, Clone, Default, Serialize, Deserialize, ToSchema)]
pub struct ActiveProcessList {
    /// Version of the response format.
    pub schema: u32,
    /// The hub's number of partitions.
    pub partitions: u32,
    /// One for each partition that has an active process.
    pub processes: Vec<ActiveProcess>,
    /// Partitions that did not answer.
    pub unavailable: Vec<u32>,
}

/// The process that holds a partition's active role.
#[derive(Debug, Clone, Default, Serialize, Deserialize, ToSchema)]
pub struct ActiveProcess {
    /// Partition number.
    pub partition: u32,
    /// The name that the process gave.
    pub holder: String,
    /// The fencing token for its transactions. If a renewal returns another one, the role was lost in between.
    pub fence: u64,
    /// `fence` in decimal. It can exceed 2^53, above which JavaScript and other JSON parsers round numbers.
    #[serde(default)]
    pub fence_text: String,
    /// The partition's lineage. It starts at 1 and rises with each restore or recovery.
    pub lineage: u64,
    /// Time the role was acquired.
    pub since: String,
    /// Expiry time, unless renewed.
    pub until: String,
}
