//! `outlast instance purges`, `instance restore` and `entity restore`.

use clap::Args;

use crate::args::Global;
use crate::client::Client;
use crate::commands::backup::source::Location;
use crate::commands::backup::{is_table, progress};
use crate::commands::consent::Consent;
use crate::failed::{Exit, Failed};
use crate::output::{self, Column, Document, cell, column, wide};

/// Arguments of `outlast instance purges`.
#[derive(Debug, Args)]
pub(crate) struct Purges {
    /// Only this instance or entity
    id: Option<String>,
    /// Maximum number of records [default: 100; all with -o ids or -o jsonl]
    #[arg(long)]
    limit: Option<u16>,
}

/// Arguments of `outlast instance restore` and `outlast entity restore`.
#[derive(Debug, Args)]
pub(crate) struct Restore {
    /// Instance id, or entity id: @name@key
    #[arg(required_unless_present = "purged_since")]
    id: Option<String>,
    /// Instead of one id, restore everything that was purged or deleted since this time, other than by retention
    #[arg(long, value_name = "TIME", conflicts_with_all = ["id", "at", "from", "archive", "replace"])]
    purged_since: Option<String>,
    /// With --purged-since: only purges up to this time [default: now]
    #[arg(long, value_name = "TIME", conflicts_with = "id")]
    purged_until: Option<String>,
    /// With --purged-since: only ids with this prefix
    #[arg(long, conflicts_with = "id")]
    prefix: Option<String>,
    /// Restore point, such as 2027-01-05T09:00:00Z or "10m ago" [default: just before its last recorded purge]
    #[arg(long, value_name = "TIME")]
    at: Option<String>,
    #[command(flatten)]
    location: Location,
    /// Overwrite the current state of an entity
    #[arg(long)]
    replace: bool,
    /// Show what would be restored, and change nothing
    #[arg(long)]
    dry_run: bool,
    #[command(flatten)]
    consent: Consent,
}

const PURGES: &[Column<api::PurgeRecord>] = &[
    column("ID", |it, _| cell::plain(&it.id)),
    column("PURGED", |it, _| cell::plain(&it.at)),
    column("BY", |it, _| cell::plain(&it.by)),
    column("WITH CHILDREN", |it, _| cell::plain(&it.with_children)),
];

const ENTITY: &[Column<api::InstanceRestore>] = &[
    column("ID", |it, _| cell::plain(&it.id)),
    column("RESTORE POINT", |it, _| cell::plain(&it.at)),
    wide("ARCHIVE", |it, _| cell::plain(&it.archive)),
];

const INSTANCE: &[Column<api::InstanceRestore>] = &[
    column("ID", |it, _| cell::plain(&it.id)),
    column("RESTORE POINT", |it, _| cell::plain(&it.at)),
    column("STATUS", |it, _| cell::plain(&it.status)),
    column("EVENTS", |it, _| cell::plain(&it.events)),
    column("OPEN ACTIVITIES", |it, _| cell::plain(&it.open_activities)),
    column("OPEN TIMERS", |it, _| cell::plain(&it.open_timers)),
    column("CHILDREN", |it, _| cell::short(&cell::list(&it.children), 200)),
    wide("BYTES", |it, _| cell::plain(&it.bytes)),
    wide("ARCHIVE", |it, _| cell::plain(&it.archive)),
];

impl Purges {
    pub(super) async fn run(self, global: &Global) -> Result<Exit, Failed> {
        let needs_all = crate::commands::pages::lists_all(self.limit, global);
        let query = api::PurgeListQuery { id: self.id, limit: self.limit.or(needs_all.then_some(u16::MAX)) };
        let list = Client::of(global).send(api::list_purges(&global.hub, &query)).await?;
        if needs_all && list.purges.len() == usize::from(u16::MAX) {
            return Err(Failed::local("more purges are recorded than can be listed")
                .next("pass --limit for the newest of them"));
        }
        output::show_list(&list, "purges", &list.purges, PURGES, global)
    }
}

impl Restore {
    /// `kind` is what all ids of the command start with: `@` for entities.
    pub(crate) async fn run(self, kind: &str, global: &Global) -> Result<Exit, Failed> {
        let Self { id, at, location: Location { from, archive }, replace, dry_run, consent, .. } = self;
        let Some(id) = id else {
            let (since, prefix) = (self.purged_since.unwrap_or_default(), self.prefix.unwrap_or_default());
            let prefix = format!("{kind}{}", prefix.strip_prefix(kind).unwrap_or(&prefix));
            let request = api::PurgedRestoreRequest { since, until: self.purged_until, prefix, dry_run };
            return super::purged::run(request, consent, global).await;
        };
        let source = api::BackupSource { at, from, archive };
        let mut request =
            api::InstanceRestoreRequest { id, source, replace, dry_run: dry_run || !consent.is_given() };
        let mut result = send(&request, global).await?;
        let fields = if result.status.is_some() { INSTANCE } else { ENTITY };
        if !dry_run && !result.restored {
            if is_table(global) {
                output::show(&result, fields, global)?;
            }
            let verb = if replace { "overwrite" } else { "restore" };
            consent.check(&format!("{verb} {:?} with its state at {}", result.id, result.at))?;
            // A relative time must not move while the operator reads the preview.
            request.source.at =
                request.source.at.map(|at| if at.contains("ago") { result.at.clone() } else { at });
            request.dry_run = false;
            result = send(&request, global).await?;
        }
        output::show(&result, fields, global)?;
        result.warnings.iter().for_each(|it| global.hint(&cell::plain(it)));
        if !result.children.is_empty() {
            global.hint(&format!(
                "sub-orchestrations are not included; restore purged ones with --at {0}, or preview all later purges: \
                 outlast instance restore --hub {1} --purged-since {0} --dry-run",
                result.at, global.hub
            ));
        }
        if result.status == Some(api::Status::Suspended) {
            global.hint(&format!(
                "to continue it, which repeats all work after the restore point: outlast instance resume --hub {} -- {}",
                global.hub,
                api::shell_word(&result.id)
            ));
        }
        global.hint(if result.restored { "restored" } else { "dry run: nothing was changed" });
        Ok(Exit::Done)
    }
}

async fn send(
    request: &api::InstanceRestoreRequest,
    global: &Global,
) -> Result<Document<api::InstanceRestore>, Failed> {
    let (client, start) =
        (Client::of(global).dry_if(request.dry_run), api::restore_instance(&global.hub, request));
    let result = progress::run_task(&client, start, "reading the backup", global).await?;
    progress::part(&result, "instance", result.instance.as_ref())
}
