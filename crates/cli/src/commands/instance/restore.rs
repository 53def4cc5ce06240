//! `outlast instance purges`, `instance restore` and `entity restore`.

use api::Operation as _;
use clap::Args;

use crate::args::Global;
use crate::client::Client;
use crate::commands::backup::progress;
use crate::driver::{self, Change, Consent, Review};
use crate::failed::{Exit, Failed};
use crate::output::{self, Column, Document, cell, column, wide};

const AT_HELP: &str = "Restore point, such as 2027-01-05T09:00:00Z or \"10m ago\" [default: just before its last recorded purge]";

/// Arguments of `outlast instance restore` and `outlast entity restore`.
#[derive(Debug, Args)]
#[command(mut_arg("at", |at| at.help(AT_HELP)))]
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
    #[command(flatten)]
    source: api::BackupSource,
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

pub(super) async fn purges(mut op: api::ListPurges, global: &Global) -> Result<Exit, Failed> {
    let needs_all = crate::commands::pages::lists_all(op.query.limit, global);
    op.query.limit = op.query.limit.or(needs_all.then_some(u16::MAX));
    let list = Client::of(global).send(op.request()).await?;
    if needs_all && list.purges.len() == usize::from(u16::MAX) {
        return Err(Failed::local("more purges are recorded than can be listed")
            .next("pass --limit for the newest of them"));
    }
    output::show_list(&list, "purges", &list.purges, PURGES, global)
}

impl Restore {
    /// `kind` is what all ids of the command start with: `@` for entities.
    pub(crate) async fn run(self, kind: &str, global: &Global) -> Result<Exit, Failed> {
        let Self { id, source, replace, dry_run, consent, .. } = self;
        let Some(id) = id else {
            let (since, prefix) = (self.purged_since.unwrap_or_default(), self.prefix.unwrap_or_default());
            let prefix = format!("{kind}{}", prefix.strip_prefix(kind).unwrap_or(&prefix));
            let request = api::PurgedRestoreRequest { since, until: self.purged_until, prefix, dry_run };
            return super::purged::run(request, consent, global).await;
        };
        let request = api::InstanceRestoreRequest { id, source, replace, dry_run };
        driver::run(&RestoreOne { request, consent }, dry_run, consent, global).await
    }
}

struct RestoreOne {
    request: api::InstanceRestoreRequest,
    consent: Consent,
}

type Restored = Document<api::InstanceRestore>;

fn show(result: &Restored, global: &Global) -> Result<Exit, Failed> {
    output::show(result, if result.status.is_some() { INSTANCE } else { ENTITY }, global)
}

impl Change for RestoreOne {
    /// The preview. With `--yes`, nobody reads one.
    type Plan = Option<Restored>;
    type Started = Restored;

    async fn plan(&self, global: &Global) -> Result<Self::Plan, Failed> {
        if self.consent.is_given() && !self.request.dry_run {
            return Ok(None);
        }
        send(&api::InstanceRestoreRequest { dry_run: true, ..self.request.clone() }, global).await.map(Some)
    }

    async fn report(&self, preview: Self::Plan, global: &Global) -> Result<Exit, Failed> {
        let Some(preview) = preview else { return Ok(Exit::Done) };
        self.follow(preview, global).await
    }

    fn review(&self, preview: &Self::Plan, global: &Global) -> Result<Review, Failed> {
        let Some(preview) = preview else { return Ok(Review::Proceed) };
        if global.is_table() {
            show(preview, global)?;
        }
        let verb = if self.request.replace { "overwrite" } else { "restore" };
        Ok(Review::Confirm(format!("{verb} {:?} with its state at {}", preview.id, preview.at)))
    }

    async fn apply(&self, preview: Self::Plan, global: &Global) -> Result<Restored, Failed> {
        let mut request = self.request.clone();
        // A relative time must not move while the operator reads the preview.
        if let Some(preview) =
            preview.filter(|_| request.source.at.as_ref().is_some_and(|at| at.contains("ago")))
        {
            request.source.at = Some(preview.value.at);
        }
        send(&request, global).await
    }

    async fn follow(&self, result: Restored, global: &Global) -> Result<Exit, Failed> {
        show(&result, global)?;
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
        if result.restored {
            global.hint("restored");
        }
        Ok(Exit::Done)
    }
}

async fn send(request: &api::InstanceRestoreRequest, global: &Global) -> Result<Restored, Failed> {
    let result =
        progress::run_task(api::restore_instance(&global.hub, request), "reading the backup", global).await?;
    progress::part(&result, "instance", result.instance.as_ref())
}
