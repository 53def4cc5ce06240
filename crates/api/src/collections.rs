//! Reliable dictionaries and queues, their transactions, and the active processes of a stateful service.

use clap::Args;
use serde::{Deserialize, Serialize};
use serde_json::value::RawValue;
use utoipa::{IntoParams, ToSchema};

use crate::json::{as_decimal, decimal, present};
use crate::keyword::keywords;
use crate::operation::operations;
use crate::{AsOf, NewHolder, PageQuery, ReleaseSingletonQuery};

operations! {
    tag = "collections";

    /// Lists the dictionaries of all partitions.
    ListDictionaries = GET "/api/v1/hubs/{hub}/dictionaries" {
        fn list_dictionaries(hub: String) -> CollectionList, query: PageQuery;
        need: Need::Hub(Action::Read),
        headers: &[Header::AgeMax],
    }

    /// Lists the entries of a dictionary.
    ListDictionaryEntries = GET "/api/v1/hubs/{hub}/dictionaries/{name}" {
        fn list_dictionary_entries(hub: String, name: String) -> CollectionItemList,
            query: CollectionItemQuery;
        need: Need::Hub(Action::Read),
        headers: &[Header::AgeMax],
    }

    /// Returns a dictionary entry with its version.
    ShowDictionaryEntry = GET "/api/v1/hubs/{hub}/dictionaries/{name}/{key}" {
        fn show_dictionary_entry(hub: String, name: String, key: String) -> CollectionItem,
            query: PartitionChoice;
        need: Need::Hub(Action::Read),
        headers: &[Header::AgeMax],
    }

    /// Sets a dictionary entry.
    PutDictionaryEntry = PUT "/api/v1/hubs/{hub}/dictionaries/{name}/{key}" {
        fn put_dictionary_entry(hub: String, name: String, key: String) -> TransactionResult,
            query: PartitionChoice, payload: RawValue;
        need: Need::Hub(Action::Write),
        input: Input::Payload("The value: any JSON"),
        headers: &[Header::IdempotencyKey],
    }

    /// Deletes a dictionary entry if it exists.
    DeleteDictionaryEntry = DELETE "/api/v1/hubs/{hub}/dictionaries/{name}/{key}" {
        fn delete_dictionary_entry(hub: String, name: String, key: String) -> TransactionResult,
            query: PartitionChoice;
        need: Need::Hub(Action::Write),
        headers: &[Header::IdempotencyKey],
    }

    /// Lists the queues of all partitions.
    ListQueues = GET "/api/v1/hubs/{hub}/queues" {
        fn list_queues(hub: String) -> CollectionList, query: PageQuery;
        need: Need::Hub(Action::Read),
        headers: &[Header::AgeMax],
    }

    /// Lists the items of a queue without removing them.
    ///
    /// To consume the first one, pass its version to a `dequeue` operation in a transaction.
    ListQueueItems = GET "/api/v1/hubs/{hub}/queues/{name}" {
        fn list_queue_items(hub: String, name: String) -> CollectionItemList, query: CollectionItemQuery;
        need: Need::Hub(Action::Read),
        headers: &[Header::AgeMax],
    }

    /// Appends an item to a queue.
    Enqueue = POST "/api/v1/hubs/{hub}/queues/{name}" {
        fn enqueue(hub: String, name: String) -> TransactionResult, query: PartitionChoice, payload: RawValue;
        need: Need::Hub(Action::Write),
        input: Input::Payload("The item: any JSON"),
        headers: &[Header::IdempotencyKey],
    }

    /// Commits a transaction on one partition's dictionaries and queues.
    ///
    /// Returns 409 if a version has changed or the fence is stale. A dry run needs only read permission.
    Transact = POST "/api/v1/hubs/{hub}/transactions" {
        fn transact(hub: String) -> TransactionResult,
            query: PartitionChoice, body: Transaction, dry_run: |it| it.body.dry_run;
        need: Need::HubOr(Action::Write, Action::Read, "in a dry run"),
        headers: &[Header::IdempotencyKey],
    }

    /// Lists the active process of each partition.
    ListActiveProcesses = GET "/api/v1/hubs/{hub}/active-processes" {
        fn list_active_processes(hub: String) -> ActiveProcessList;
        need: Need::Hub(Action::Read),
    }

    /// Makes the caller a partition's active process, or renews its lease.
    ///
    /// Returns 409 while another process is active.
    HoldActiveProcess = POST "/api/v1/hubs/{hub}/active-processes/{number}" {
        fn hold_active_process(hub: String, number: u32) -> ActiveProcess, body: NewHolder;
        need: Need::Hub(Action::Write),
    }

    /// Gives up a partition's active role before its lease expires.
    ReleaseActiveProcess = DELETE "/api/v1/hubs/{hub}/active-processes/{number}" {
        fn release_active_process(hub: String, number: u32) -> (), query: ReleaseSingletonQuery;
        need: Need::Hub(Action::Write),
        statuses: &[(204, "The named holder is no longer active")],
    }
}

/// Selects a partition.
#[derive(Debug, Clone, Default, Serialize, Deserialize, IntoParams, Args)]
#[serde(deny_unknown_fields)]
#[into_params(parameter_in = Query)]
pub struct PartitionChoice {
    /// Partition number. Defaults to 0.
    #[arg(
        long,
        value_name = "NUMBER",
        requires = "name",
        help = "Partition number [default: 0; lists cover all partitions]"
    )]
    pub partition: Option<u32>,
    /// Instead of a partition number: text that is hashed to a partition, as an instance ID is.
    #[arg(long, value_name = "TEXT", requires = "name", conflicts_with = "partition")]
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
