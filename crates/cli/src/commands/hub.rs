//! `outlast hub`: task hubs.
//!
//! `delete` keeps the data for a while and can be undone. `remove` is permanent, and requires the name twice.

use api::Operation as _;
use clap::{ArgGroup, Subcommand};
use runtime::observe::codes;
use serde_json::json;

use crate::args::{Confirmed, Global, MaybeLocal, Op};
use crate::client::{Client, without_wait};
use crate::commands::instance::local::hint_age;
use crate::commands::lease::party;
use crate::commands::link::status::{LINK, hint_problems};
use crate::commands::restore::RestoreHubs;
use crate::commands::restore::freeze::{self, Thaw};
use crate::commands::{backlog, done, limit, retention, transfer};
use crate::driver;
use crate::failed::{Exit, Failed};
use crate::output::{self, Column, Document, cell, column, wide};

/// Subcommands of `outlast hub`.
#[derive(Debug, Subcommand)]
pub(crate) enum Hub {
    /// List task hubs, including deleted ones. The wide table shows their connected workers
    List,
    /// Show a task hub
    Show(MaybeLocal<api::ShowHub>),
    /// Create a task hub
    Create(Op<api::CreateHub>),
    /// Replace the placement constraints of a task hub. Replicas move automatically
    #[command(group = ArgGroup::new("where").required(true).multiple(true).args(PLACES))]
    Place {
        #[command(flatten)]
        op: Op<api::PlaceHub>,
        /// Remove all constraints
        #[arg(long, conflicts_with = "HubPlacement")]
        anywhere: bool,
    },
    /// Change the replica count or fault tolerance of a task hub while it runs
    #[command(group = ArgGroup::new("how").required(true).multiple(true).args(["replicas", "replicas_min", "survive"]))]
    Replicate(Op<api::ReplicateHub>),
    /// Show the waiting work of a task hub by tenant and priority
    Backlog(Op<api::ShowBacklog>),
    /// Show or change a task hub's activity limits, fairness, work item size limit, and ID reuse and non-determinism policies
    Limit(Op<api::SetLimits>),
    /// Show or change how long a task hub retains finished instances
    Retention(Confirmed<api::SetRetention>),
    /// Restore task hubs from their backup to a point in time. They start frozen
    Restore(RestoreHubs),
    /// Write a consistent point of a task hub to a JSON Lines file
    Export(transfer::Export),
    /// Create a task hub from an export. It starts frozen
    Import(transfer::Import),
    /// Change the partition count of a task hub while it runs
    Resize(Confirmed<api::ResizeHub>),
    /// Stop all writes and work of a task hub. Reads and backup continue
    Freeze(Confirmed<api::FreezeHub>),
    /// Resume a frozen task hub. In a takeover, confirming attests that the source cluster is dead
    Thaw(Thaw),
    /// Delete a task hub. It can be undeleted until it is removed
    Delete(Confirmed<api::DeleteHub>),
    /// Undo the deletion of a task hub
    Undelete(Op<api::UndeleteHub>),
    /// Permanently remove a deleted task hub and its data
    Remove {
        /// Task hub name
        #[arg(value_name = "HUB")]
        name: String,
        /// Task hub name again, as confirmation
        #[arg(long, value_name = "NAME")]
        confirm: Option<String>,
    },
}

/// `hub place` requires at least one of these arguments.
const PLACES: [&str; 4] = ["required_domains", "invalid_domains", "preferred_leader_domain", "anywhere"];

pub(crate) const COLUMNS: &[Column<api::Hub>] = &[
    column("HUB", |hub, _| cell::plain(&hub.name)),
    column("STATE", |hub, _| state(hub)),
    column("PARTITIONS", |hub, _| cell::plain(&hub.partitions)),
    column("MODE", |hub, _| cell::plain(&hub.mode) + if hub.volatile { ", volatile" } else { "" }),
    wide("OWNER", |hub, _| cell::plain(&hub.owner.as_ref().map(|it| party(&it.site, &it.app)))),
    wide("EPOCH", |hub, _| cell::plain(&hub.owner.as_ref().map(|it| &it.epoch))),
    wide("OWNERSHIP", |hub, _| cell::plain(&hub.owner.as_ref().map(|it| &it.ownership))),
    wide("WORKERS", |hub, _| workers(&hub.workers)),
    wide("OWNED SINCE", |hub, look| cell::time(&hub.owner.as_ref().map(|it| &it.since), look)),
    wide("SURVIVE", |hub, _| cell::plain(&hub.survive)),
    wide("REPLICAS", |hub, _| cell::plain(&hub.replicas)),
    wide("PLACEMENT", |hub, _| placement(hub)),
    wide("ON NONDETERMINISM", |hub, _| hub.on_nondeterminism.to_string()),
    wide("BACKUP", |hub, _| cell::plain(&hub.backup)),
    column("PENDING", |hub, _| count(hub, api::Status::Pending)),
    column("RUNNING", |hub, _| count(hub, api::Status::Running)),
    wide("HELD", |hub, _| cell::plain(&hub.held)),
    column("SUSPENDED", |hub, _| count(hub, api::Status::Suspended)),
    column("COMPLETED", |hub, _| count(hub, api::Status::Completed)),
    column("FAILED", |hub, _| count(hub, api::Status::Failed)),
    column("TERMINATED", |hub, _| count(hub, api::Status::Terminated)),
    wide("CREATED", |hub, look| cell::time(&hub.created_at, look)),
    wide("DELETED", |hub, look| cell::time(&hub.deleted_at, look)),
    wide("RETAINED UNTIL", |hub, look| cell::time(&hub.kept_until, look)),
];

/// Columns shown after a placement change.
const PLACED: &[Column<api::Hub>] = &[
    column("HUB", |hub, _| cell::plain(&hub.name)),
    column("SURVIVE", |hub, _| cell::plain(&hub.survive)),
    column("REPLICAS", |hub, _| cell::plain(&hub.replicas)),
    column("PLACEMENT", |hub, _| placement(hub)),
];

/// For example `active` or `frozen:restored`. It has no spaces, so that scripts can split the row.
fn state(hub: &api::Hub) -> String {
    if hub.freezes.is_empty() {
        cell::plain(&hub.state)
    } else {
        cell::plain(&format!("frozen:{}", hub.freezes.join(",")))
    }
}

fn count(hub: &api::Hub, status: api::Status) -> String {
    cell::plain(&hub.instances.as_ref().and_then(|counts| counts.get(&status)))
}

/// For example `only in /eu, never in /eu/b, leaders in /eu/a`.
fn placement(hub: &api::Hub) -> String {
    let rules = hub.placement.clone().unwrap_or_default();
    let rule =
        |label, domains: &[String]| (!domains.is_empty()).then(|| format!("{label} {}", domains.join(" ")));
    let parts = [
        rule("only in", &rules.required_domains).or_else(|| Some("anywhere".to_owned())),
        rule("never in", &rules.invalid_domains),
        rule("leaders in", rules.preferred_leader_domain.as_slice()),
    ];
    cell::list(parts.into_iter().flatten())
}

/// Workers by site and app, for example `west/shop: 4, east/shop: 2 on standby`.
fn workers(groups: &[api::HubWorkers]) -> String {
    cell::list(groups.iter().map(|api::HubWorkers { site, app, connected, state }| {
        let state = match state {
            api::WorkerState::StandsBy => format!("{connected} on standby"),
            api::WorkerState::RunsActivities => format!("{connected} for activities only"),
            api::WorkerState::Refused => "refused".to_owned(),
            api::WorkerState::Works | api::WorkerState::Unknown => connected.to_string(),
        };
        format!("{}: {state}", party(site, app))
    }))
}

fn show_changed(hub: &Document<api::Hub>, global: &Global) -> Result<Exit, Failed> {
    for it in &hub.warnings {
        global.hint(&format!("warning: {} {}", it.code, cell::plain(&it.detail)));
    }
    output::show(hub, COLUMNS, global)
}

/// Changes where a hub's replicas belong.
async fn place(request: api::Request<api::Hub>, global: &Global) -> Result<Exit, Failed> {
    let moving = "replicas now move as needed; `outlast cluster plan` shows the remaining moves";
    let hint = if request.is_dry_run { "no blockers" } else { moving };
    let show = async |hub| output::show(&hub, PLACED, global).inspect(|_| global.hint(hint));
    driver::send(request).then(global, show).await
}

impl Hub {
    pub(crate) async fn run(self, global: &Global) -> Result<Exit, Failed> {
        let client = Client::of(global);
        match self {
            Self::List => {
                let list = client.send(api::list_hubs()).await?;
                output::show_list(&list, "hubs", &list.hubs, COLUMNS, global)
            }
            Self::Show(op) => show(&client, &op, global).await,
            Self::Create(op) => show_changed(&client.send(op.request()).await?, global),
            Self::Place { op, anywhere: _ } => place(op.request(), global).await,
            Self::Replicate(op) => place(op.request(), global).await,
            Self::Backlog(op) => backlog::run(&op, global).await,
            Self::Limit(op) => limit::run(&op, global).await,
            Self::Retention(change) => retention::run(change, global).await,
            Self::Restore(restore) => restore.run(global).await,
            Self::Export(export) => export.run(global).await,
            Self::Import(import) => import.run(global).await,
            Self::Resize(op) => transfer::resize(op, global).await,
            Self::Freeze(op) => freeze::freeze(op, global).await,
            Self::Thaw(thaw) => thaw.run(global).await,
            Self::Delete(Confirmed { op, consent }) => {
                let show = async |Document { value, json }| {
                    if let Some(value) = value {
                        show_changed(&Document { value, json }, global)?;
                    }
                    global.hint(&format!("to undo: outlast hub undelete {}", op.hub));
                    Ok(Exit::Done)
                };
                let question = format!("delete task hub {:?} and stop its work", op.hub);
                driver::send(op.request()).confirm(consent, question).then(global, show).await
            }
            Self::Undelete(op) => show_changed(&client.send(op.request()).await?, global),
            Self::Remove { name, confirm } => {
                confirmed(&name, confirm.as_deref())?;
                let query = api::DeleteHubQuery { permanent: true, confirm, ..Default::default() };
                client.send(api::delete_hub(&name, &query)).await?;
                done(&name, &format!("permanently removed task hub {name}"), global)
            }
        }
    }
}

/// Prints a hub and its link. A standby has only the link.
async fn show(client: &Client, show: &MaybeLocal<api::ShowHub>, global: &Global) -> Result<Exit, Failed> {
    let (name, hub) = (&show.op.hub, client.send(show.request()).await);
    // A local read must not wait for the catalog.
    let asks = hub.as_ref().map_or_else(|it| it.is(&codes::HUB_NOT_FOUND), |it| it.as_of.is_none());
    let link = if asks { client.send(without_wait(api::show_link(name))).await.ok() } else { None };
    let Some(mut link) = link else {
        let hub = hub?;
        hint_age(hub.as_of.as_ref(), global);
        return output::show(&hub, COLUMNS, global);
    };
    if let Ok(mut hub) = hub {
        hub.json["link"] = link.json.clone();
        output::show(&hub, COLUMNS, global)?;
        if !global.is_table() {
            return Ok(Exit::Done);
        }
        output::print("\n")?;
    } else {
        link.json = json!({ "schema": api::SCHEMA, "name": name, "state": "standby", "link": link.json });
    }
    output::show(&link, LINK, global)?;
    hint_problems(&link, global);
    Ok(Exit::Done)
}

/// Fails instead of prompting, because a prompt would hang scripts.
fn confirmed(name: &str, confirm: Option<&str>) -> Result<(), Failed> {
    if confirm == Some(name) {
        return Ok(());
    }
    let happened = format!("removing task hub {name:?} destroys all its instances and was not confirmed");
    Err(Failed::new(Exit::RefusedForSafety, &codes::CONFIRMATION_MISSING, happened)
        .next(format!("outlast hub remove {name} --confirm {name}")))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn worker_summary_includes_those_that_get_no_work() {
        use api::WorkerState::{Refused, StandsBy, Works};
        let of = |site: &str, app: &str, connected, state| api::HubWorkers {
            site: site.into(),
            app: app.into(),
            connected,
            state,
        };
        let all =
            [of("west", "shop", 4, Works), of("east", "shop", 2, StandsBy), of("", "laptop", 0, Refused)];
        assert_eq!(workers(&all), "west/shop: 4, east/shop: 2 on standby, laptop: refused");
        assert_eq!(workers(&[]), "-");
    }

    #[test]
    fn removal_requires_the_name_twice() {
        assert_eq!(confirmed("a", None).unwrap_err().exit(), Exit::RefusedForSafety);
        assert_eq!(confirmed("a", Some("b")).unwrap_err().exit(), Exit::RefusedForSafety);
        assert_eq!(confirmed("a", Some("a")), Ok(()));
    }
}
