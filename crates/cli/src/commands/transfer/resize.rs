//! `outlast hub resize`: starts the job in the cluster, and follows it.

use api::{HubTransfer, TransferStage};
use runtime::observe::codes;

use crate::args::{Confirmed, Global};
use crate::client::Client;
use crate::commands::backup::progress::follow_job;
use crate::driver;
use crate::failed::{Exit, Failed};
use crate::output::{self, Column, Document, cell, column};

const COLUMNS: &[Column<HubTransfer>] = &[
    column("HUB", |it, _| cell::plain(&it.hub)),
    column("PARTITIONS", |it, _| it.partitions.to_string()),
    column("INSTANCES", |it, _| it.instances.to_string()),
    column("PAUSED", |it, _| cell::plain(&it.paused_ms.map(|ms| format!("{ms} ms")))),
];

fn activity(job: &HubTransfer) -> Option<String> {
    match job.stage {
        TransferStage::Copying if job.copied < job.instances => {
            Some(format!("copied {} of {} instances", job.copied, job.instances))
        }
        TransferStage::Copying => Some("copying what has changed meanwhile".to_owned()),
        TransferStage::Switching => Some("writes are paused for the last changes".to_owned()),
        TransferStage::Aborting | TransferStage::Unknown => Some("ending the resize".to_owned()),
        TransferStage::Planned | TransferStage::Done | TransferStage::Failed => None,
    }
}

pub(crate) async fn resize(
    Confirmed { op, consent }: Confirmed<api::ResizeHub>,
    global: &Global,
) -> Result<Exit, Failed> {
    use api::Operation as _;
    let (hub, partitions) = (&op.hub, op.query.partitions);
    let follow = async |mut job: Document<HubTransfer>| {
        let id = job.id;
        if id != 0 {
            job = follow_job(&Client::of(global), || api::show_transfer(hub, id), activity, global).await?;
        }
        if job.stage == TransferStage::Failed {
            let code = job.error_code.as_deref().and_then(codes::find).unwrap_or(&codes::TRANSFER_FAILED);
            let failed = Failed::new(
                Exit::Failure,
                code,
                format!("the resize has failed: {}", job.error.clone().unwrap_or_default()),
            );
            return Err(failed.not_happened("the hub keeps its data and its partitions"));
        }
        let shown = output::show(&job, COLUMNS, global)?;
        match &job.replaced {
            Some(old) => global.hint(&format!(
                "the hub from before is kept; to free its space: outlast hub remove {old} --confirm {old}"
            )),
            None if job.stage == TransferStage::Done => {
                global.hint(&format!("it already has {partitions} partitions"))
            }
            None => {}
        }
        if job.frozen {
            global.hint(&format!("it is still frozen; to run it: outlast hub thaw {hub}"));
        }
        Ok(shown)
    };
    let question = format!(
        "give task hub {hub:?} {partitions} partitions, which pauses it and repeats its running activities"
    );
    driver::send(op.request()).confirm(consent, question).then(global, follow).await
}
