//! `outlast recovery policy`.

use api::Operation as _;

use crate::args::Global;
use crate::driver;
use crate::failed::{Exit, Failed};
use crate::output::{Column, cell, column};

const COLUMNS: &[Column<api::RecoveryPolicy>] = &[
    column("HUB", |it, _| cell::plain(&it.hub)),
    column("QUORUM LOSS WAIT", |it, _| {
        it.quorum_loss_wait_seconds.map_or_else(|| "infinite".to_owned(), |seconds| format!("{seconds}s"))
    }),
    column("DATA-LOSS HANDLER", |it, _| cell::plain(&it.handler)),
];

pub(super) async fn run(op: &api::SetRecoveryPolicy, global: &Global) -> Result<Exit, Failed> {
    let is_query = op.body.quorum_loss_wait.is_none() && op.body.handler.is_none();
    let request = if is_query { api::show_recovery_policy(&op.hub) } else { op.request() };
    driver::send(request).show(COLUMNS, global).await
}
