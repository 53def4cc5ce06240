//! Handlers that export, import and resize a task hub.

use api::{
    BeginExport, BeginImport, CancelTransfer, ExportPage, FinishImport, HubTransfer, ImportProgress,
    ImportRecords, ReadExport, ResizeHub, ShowTransfer,
};

use crate::App;
use crate::adapter::route;
use crate::problem::Problem;
use crate::route_table::Route;

pub(super) fn routes() -> Vec<Route> {
    vec![
        route(export),
        route(read),
        route(import),
        route(install),
        route(finish),
        route(resize),
        route(show),
        route(cancel),
    ]
}

async fn export(app: App, BeginExport { hub }: BeginExport) -> Result<ExportPage, Problem> {
    Ok(app.backup()?.transfers.begin_export(&hub, app.caller()?.name()).await?)
}

async fn read(app: App, ReadExport { hub, query }: ReadExport) -> Result<ExportPage, Problem> {
    Ok(app.backup()?.transfers.read_export(&hub, &query.cursor).await?)
}

async fn import(app: App, BeginImport { hub, body }: BeginImport) -> Result<HubTransfer, Problem> {
    Ok(app.backup()?.transfers.begin_import(&hub, &body, app.caller()?.name()).await?)
}

async fn install(
    app: App,
    ImportRecords { hub, number, body }: ImportRecords,
) -> Result<ImportProgress, Problem> {
    Ok(app.backup()?.transfers.import_records(&hub, number, &body).await?)
}

async fn finish(app: App, FinishImport { hub, number, body }: FinishImport) -> Result<HubTransfer, Problem> {
    Ok(app.backup()?.transfers.finish_import(&hub, number, &body).await?)
}

async fn resize(app: App, ResizeHub { hub, query }: ResizeHub) -> Result<HubTransfer, Problem> {
    Ok(app.backup()?.transfers.begin_resize(&hub, &query, app.caller()?.name()).await?)
}

async fn show(app: App, ShowTransfer { hub, number }: ShowTransfer) -> Result<HubTransfer, Problem> {
    Ok(app.backup()?.transfers.show(&hub, number).await?)
}

async fn cancel(app: App, CancelTransfer { hub, number }: CancelTransfer) -> Result<HubTransfer, Problem> {
    Ok(app.backup()?.transfers.cancel(&hub, number, app.caller()?.name()).await?)
}
