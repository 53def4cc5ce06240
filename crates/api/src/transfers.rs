//! Exports, imports and resizes of task hubs.
//!
//! Records travel as the `Line` messages of `export.proto`: each preceded by its length, and all together in Base64.

use clap::Args;
use serde::{Deserialize, Serialize};
use utoipa::{IntoParams, ToSchema};

use crate::operation::operations;

operations! {
    tag = "hubs";

    /// Captures a consistent point of a task hub, and returns the first page of its export.
    ///
    /// Writes wait while the partitions are captured, for at most two seconds.
    BeginExport = POST "/api/v1/hubs/{hub}/export" {
        fn begin_export(hub: String) -> ExportPage;
        need: Need::Hub(Action::Administer),
        policy: Policy::Always(AdminOp::ExportHub),
        wait: STORE_WAIT,
    }

    /// Returns the next page of an export.
    ///
    /// The captures are dropped after the last page, or after two minutes without a request.
    ReadExport = GET "/api/v1/hubs/{hub}/export" {
        fn read_export(hub: String) -> ExportPage, query: ExportQuery;
        need: Need::Hub(Action::Administer),
        wait: STORE_WAIT,
    }

    /// Starts an import into a new task hub.
    ///
    /// The hub has a temporary name until the import is finished. An unfinished import of the same hub is discarded.
    BeginImport = POST "/api/v1/hubs/{hub}/import" {
        fn begin_import(hub: String) -> HubTransfer, body: NewImport;
        need: Need::Hub(Action::Administer),
        policy: Policy::Always(AdminOp::ImportHub),
        wait: STORE_WAIT,
    }

    /// Installs the next records of an import.
    ImportRecords = POST "/api/v1/hubs/{hub}/transfers/{number}/records" {
        fn import_records(hub: String, number: u32) -> ImportProgress, body: ImportBatch;
        need: Need::Hub(Action::Administer),
        wait: STORE_WAIT,
    }

    /// Checks the counts and references of an import, and gives the hub its name. It stays frozen.
    FinishImport = POST "/api/v1/hubs/{hub}/transfers/{number}/finish" {
        fn finish_import(hub: String, number: u32) -> HubTransfer, body: ImportEnd;
        need: Need::Hub(Action::Administer),
        policy: Policy::Always(AdminOp::FinishTransfer),
        wait: TRANSFER_WAIT,
    }

    /// Starts to change the partition count of a task hub.
    ///
    /// The hub is copied while it runs, and then paused for the last changes. Running activities may run again.
    ResizeHub = POST "/api/v1/hubs/{hub}/resize" {
        fn resize_hub(hub: String) -> HubTransfer, query: ResizeQuery, dry_run: |it| it.query.dry_run;
        need: Need::Hub(Action::Administer),
        policy: Policy::Always(AdminOp::ResizeHub),
        wait: STORE_WAIT,
    }

    /// Returns a running import or resize, or its receipt.
    ShowTransfer = GET "/api/v1/hubs/{hub}/transfers/{number}" {
        fn show_transfer(hub: String, number: u32) -> HubTransfer;
        need: Need::Hub(Action::Read),
    }

    /// Cancels an import or a resize, and removes what it has copied.
    CancelTransfer = DELETE "/api/v1/hubs/{hub}/transfers/{number}" {
        fn cancel_transfer(hub: String, number: u32) -> HubTransfer;
        need: Need::Hub(Action::Administer),
        policy: Policy::Always(AdminOp::AbortTransfer),
        wait: STORE_WAIT,
    }
}

/// Selects a page of an export.
#[derive(Debug, Clone, Serialize, Deserialize, IntoParams)]
#[serde(deny_unknown_fields)]
#[into_params(parameter_in = Query)]
pub struct ExportQuery {
    /// The `next` of the previous page.
    pub cursor: String,
}

/// Part of an export. It may be empty although more follow.
#[derive(Debug, Clone, Serialize, Deserialize, ToSchema)]
pub struct ExportPage {
    pub schema: u32,
    /// `Line` messages of `export.proto`, each preceded by its length, in Base64. The first page has the header.
    pub records: String,
    /// The cursor of the next page; absent after the last.
    pub next: Option<String>,
    /// On the first page: the instances in the export.
    pub instances: Option<u64>,
}

/// The header of the file to import, and the partitions of the new hub.
#[derive(Debug, Clone, Default, Serialize, Deserialize, ToSchema)]
#[serde(default, deny_unknown_fields)]
pub struct NewImport {
    /// By default, the setting `hubs.partitions`.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(minimum = 1, maximum = 1024)]
    pub partitions: Option<u32>,
    /// From the header.
    pub lineage: u32,
    /// From the header.
    pub key_partitions: u32,
}

/// Consecutive lines of the file to import.
#[derive(Debug, Clone, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct ImportBatch {
    /// Encoded as in a page of an export.
    pub records: String,
    /// The line number of each, for error messages.
    pub lines: Vec<u64>,
    /// From the response to the previous batch; empty for the first.
    pub installed: Vec<u64>,
}

/// The state of an import after a batch.
#[derive(Debug, Clone, Serialize, Deserialize, ToSchema)]
pub struct ImportProgress {
    pub schema: u32,
    /// By partition: the records that it has installed.
    pub installed: Vec<u64>,
}

/// The end of the file to import.
#[derive(Debug, Clone, Default, Serialize, Deserialize, ToSchema)]
#[serde(default, deny_unknown_fields)]
pub struct ImportEnd {
    /// From the response to the last batch.
    pub installed: Vec<u64>,
    /// Accept instances that wait for a child, lock or call that the file lacks.
    pub allow_dangling: bool,
}

/// The new size of a task hub.
#[derive(Debug, Clone, Serialize, Deserialize, IntoParams, Args)]
#[serde(deny_unknown_fields)]
#[into_params(parameter_in = Query)]
pub struct ResizeQuery {
    /// The new number of partitions, from 1 to 1024.
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(u32).range(1..=1024))]
    #[param(minimum = 1, maximum = 1024)]
    pub partitions: u32,
    /// Only check that the hub can be resized.
    #[arg(long)]
    #[serde(default)]
    pub dry_run: bool,
}

/// The stage of an import or a resize.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "kebab-case")]
pub enum TransferStage {
    /// The result of a dry run.
    Planned,
    /// The new hub is being filled. A hub that is resized keeps running.
    Copying,
    /// Writes are paused.
    Switching,
    /// The new hub has the name.
    Done,
    /// It has failed, and a hub that was to be resized is being thawed.
    Aborting,
    /// Nothing has changed.
    Failed,
    /// A stage of a later release.
    #[serde(other)]
    Unknown,
}

/// An import or a resize, or its receipt.
#[derive(Debug, Clone, Serialize, Deserialize, ToSchema)]
pub struct HubTransfer {
    pub schema: u32,
    /// 0 if none was started.
    pub id: u32,
    pub hub: String,
    /// Of the new hub.
    pub partitions: u32,
    pub stage: TransferStage,
    /// Instances copied so far. One that changes meanwhile counts again.
    pub copied: u64,
    /// Instances in the hub.
    pub instances: u64,
    /// How long a resize has paused writes.
    pub paused_ms: Option<u64>,
    /// The name under which the hub from before the resize is kept, deleted.
    pub replaced: Option<String>,
    /// Whether the new hub waits for `hub thaw`.
    pub frozen: bool,
    /// The code of `error`.
    pub error_code: Option<String>,
    /// Why it has failed.
    pub error: Option<String>,
    /// In the response that finishes an import: the references that lead nowhere.
    pub dangling: Vec<String>,
}
