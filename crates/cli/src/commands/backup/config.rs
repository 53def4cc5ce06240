//! `outlast backup enable` and `disable`.

use std::time::Duration;

use clap::Args;

use crate::args::{Global, duration};
use crate::client::Client;
use crate::commands::consent::Consent;
use crate::commands::hint_dry_run;
use crate::failed::{Exit, Failed};
use crate::output::{self, Column, Document, cell, column};

/// Lets the server's own timeout report a slow store.
pub(crate) const STORE_WAIT: Duration = Duration::from_secs(300);

/// One hub, or the cluster default.
#[derive(Debug, Args)]
#[group(required = true, multiple = false)]
struct Scope {
    /// Task hub name
    #[arg(value_name = "HUB")]
    name: Option<String>,
    /// Change the cluster default, which new hubs and hubs that were never configured receive
    #[arg(long)]
    default: bool,
}

impl Scope {
    async fn set(
        &self,
        spec: &api::BackupSpec,
        query: api::BackupChangeQuery,
        global: &Global,
    ) -> Result<Document<api::BackupChange>, Failed> {
        let dry_run = query.dry_run;
        let request = match &self.name {
            Some(hub) => api::set_backup(hub, &query, spec),
            None => api::set_default_backup(&api::BackupDryRun { dry_run }, spec),
        };
        let change = Client::of(global).dry_if(dry_run).waiting(STORE_WAIT).send(request).await?;
        output::show(&change, COLUMNS, global)?;
        change.warnings.iter().for_each(|it| global.hint(&format!("warning: {}", cell::plain(it))));
        hint_dry_run(dry_run, global);
        if let (Some(hub), Some(before), false) = (&self.name, &change.before, dry_run)
            && change.after.as_ref().is_none_or(|after| after.url != before.url)
        {
            global.hint(&format!(
                "earlier restore points stay in the store: outlast backup list {hub} --from {}",
                api::shell_word(&before.url)
            ));
        }
        Ok(change)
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
    /// A location that every node can reach: `file:///DIRECTORY`, `s3://BUCKET/PREFIX`, `az://CONTAINER/PREFIX` or
    /// `gs://BUCKET/PREFIX`
    #[arg(long, value_name = "URL", value_parser = clap::builder::NonEmptyStringValueParser::new())]
    to: String,
    /// How far back restore points are kept, in whole days [default: unchanged, or 7d]
    #[arg(long, value_name = "DURATION", value_parser = duration::days)]
    keep: Option<u32>,
    /// Back up to a bucket although the nodes have no encryption key
    #[arg(long)]
    allow_unencrypted: bool,
    /// Move the backup even if the last writes cannot be uploaded to its former location
    #[arg(long, conflicts_with = "default")]
    allow_incomplete_backup: bool,
    /// Validate the arguments without contacting the store or changing anything
    #[arg(long)]
    dry_run: bool,
}

impl Enable {
    pub(super) async fn run(self, global: &Global) -> Result<Exit, Failed> {
        let spec =
            api::BackupSpec { to: self.to, keep_days: self.keep, allow_unencrypted: self.allow_unencrypted };
        let query = api::BackupChangeQuery {
            dry_run: self.dry_run,
            allow_incomplete_backup: self.allow_incomplete_backup,
        };
        let change = self.scope.set(&spec, query, global).await?;
        if !change.inherited_by.is_empty() {
            global.hint(&format!(
                "existing hubs that receive this default: {}",
                cell::list(&change.inherited_by)
            ));
        }
        if let Some(hub) = self.scope.name.filter(|_| change.applied) {
            global.hint(&format!(
                "uploads run in the background; to wait for a restore point: outlast backup create {hub}"
            ));
        }
        Ok(Exit::Done)
    }
}

/// Arguments of `outlast backup disable`.
#[derive(Debug, Args)]
pub(crate) struct Disable {
    #[command(flatten)]
    scope: Scope,
    /// Disable the backup even if the last writes cannot be uploaded to it
    #[arg(long, conflicts_with = "default")]
    allow_incomplete_backup: bool,
    /// Show the change without making it
    #[arg(long)]
    dry_run: bool,
    #[command(flatten)]
    consent: Consent,
}

impl Disable {
    pub(super) async fn run(self, global: &Global) -> Result<Exit, Failed> {
        if !self.dry_run {
            let what = self
                .scope
                .name
                .as_ref()
                .map_or_else(|| "new task hubs".to_owned(), |hub| format!("task hub {hub:?}"));
            self.consent.check(&format!("stop backing up {what}"))?;
        }
        let query = api::BackupChangeQuery {
            dry_run: self.dry_run,
            allow_incomplete_backup: self.allow_incomplete_backup,
        };
        self.scope.set(&api::BackupSpec::default(), query, global).await?;
        if self.scope.default {
            global.hint("existing hubs keep their backup");
        }
        Ok(Exit::Done)
    }
}

#[cfg(test)]
mod tests {
    #[test]
    fn retention_is_never_rounded() {
        assert_eq!(
            ["7d", "48h", "36h", "7", "0d"].map(|it| super::duration::days(it).ok()),
            [Some(7), Some(2), None, None, None]
        );
    }
}
