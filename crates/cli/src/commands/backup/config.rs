//! `outlast backup enable` and `disable`.

use clap::Args;

use crate::args::Global;
use crate::driver::{self, Consent};
use crate::failed::{Exit, Failed};
use crate::output::{self, Column, Document, cell, column};

/// One hub, or the cluster default.
#[derive(Debug, Args)]
#[group(required = true, multiple = false)]
struct Scope {
    /// Task hub name
    #[arg(value_name = "HUB")]
    name: Option<String>,
    /// Change the cluster default, which new hubs and hubs that were never configured receive
    #[arg(long, conflicts_with = "allow_incomplete_backup")]
    default: bool,
}

impl Scope {
    fn request(
        &self,
        spec: &api::BackupSpec,
        query: api::BackupChangeQuery,
    ) -> api::Request<api::BackupChange> {
        match &self.name {
            Some(hub) => api::set_backup(hub, &query, spec),
            None => api::set_default_backup(&api::BackupDryRun { dry_run: query.dry_run }, spec),
        }
    }

    fn show(&self, change: &Document<api::BackupChange>, global: &Global) -> Result<Exit, Failed> {
        output::show(change, COLUMNS, global)?;
        change.warnings.iter().for_each(|it| global.hint(&format!("warning: {}", cell::plain(it))));
        if let (Some(hub), Some(before), true) = (&self.name, &change.before, change.applied)
            && change.after.as_ref().is_none_or(|after| after.url != before.url)
        {
            global.hint(&format!(
                "earlier restore points stay in the store: outlast backup list {hub} --from {}",
                api::shell_word(&before.url)
            ));
        }
        Ok(Exit::Done)
    }
}

const COLUMNS: &[Column<api::BackupChange>] = &[
    column("HUB", |it, _| cell::plain(&it.hub.as_deref().unwrap_or("(cluster default)"))),
    column("BACKUP", |it, _| location(it.after.as_ref())),
    column("PREVIOUSLY", |it, _| location(it.before.as_ref())),
];

pub(super) fn location(location: Option<&api::BackupLocation>) -> String {
    location.map_or_else(
        || "disabled".to_owned(),
        |it| format!("{}, keep {}d", cell::plain(&it.url), it.keep_days),
    )
}

/// Arguments of `outlast backup enable`.
#[derive(Debug, Args)]
pub(crate) struct Enable {
    #[command(flatten)]
    scope: Scope,
    #[command(flatten)]
    spec: api::BackupSpec,
    #[command(flatten)]
    query: api::BackupChangeQuery,
}

impl Enable {
    pub(super) async fn run(self, global: &Global) -> Result<Exit, Failed> {
        let show = async |change: Document<api::BackupChange>| {
            self.scope.show(&change, global)?;
            if !change.inherited_by.is_empty() {
                global.hint(&format!(
                    "existing hubs that receive this default: {}",
                    cell::list(&change.inherited_by)
                ));
            }
            if let Some(hub) = self.scope.name.as_ref().filter(|_| change.applied) {
                global.hint(&format!(
                    "uploads run in the background; to wait for a restore point: outlast backup create {hub}"
                ));
            }
            Ok(Exit::Done)
        };
        driver::send(self.scope.request(&self.spec, self.query)).then(global, show).await
    }
}

/// Arguments of `outlast backup disable`.
#[derive(Debug, Args)]
pub(crate) struct Disable {
    #[command(flatten)]
    scope: Scope,
    #[command(flatten)]
    query: api::BackupChangeQuery,
    #[command(flatten)]
    consent: Consent,
}

impl Disable {
    pub(super) async fn run(self, global: &Global) -> Result<Exit, Failed> {
        let Self { scope, query, consent } = self;
        let what =
            scope.name.as_ref().map_or_else(|| "new task hubs".to_owned(), |hub| format!("task hub {hub:?}"));
        let show = async |change| {
            scope.show(&change, global)?;
            if scope.default {
                global.hint("existing hubs keep their backup");
            }
            Ok(Exit::Done)
        };
        let request = scope.request(&api::BackupSpec::default(), query);
        driver::send(request).confirm(consent, format!("stop backing up {what}")).then(global, show).await
    }
}

#[cfg(test)]
mod tests {
    #[test]
    fn retention_is_never_rounded() {
        assert_eq!(
            ["7d", "48h", "36h", "7", "0d"].map(|it| api::args::duration::days(it).ok()),
            [Some(7), Some(2), None, None, None]
        );
    }
}
