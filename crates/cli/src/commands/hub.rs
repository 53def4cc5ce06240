//! `outlast hub`: task hubs.
//!
//! `delete` keeps the data for a while and can be undone. `remove` is permanent, and requires the name twice.

use clap::{ArgGroup, Args, Subcommand};
use runtime::observe::codes;
use serde_json::json;

use crate::args::{Global, choice};
use crate::client::Client;
use crate::commands::backup::is_table;
use crate::commands::consent::Consent;
use crate::commands::instance::local::{Local, hint_age};
use crate::commands::lease::party;
use crate::commands::limit::Limit;
use crate::commands::link::status::{LINK, hint_problems};
use crate::commands::restore::RestoreHubs;
use crate::commands::restore::freeze::{Freeze, Thaw};
use crate::failed::{Exit, Failed};
use crate::output::{self, Column, Document, cell, column, wide};

/// Subcommands of `outlast hub`.
#[derive(Debug, Subcommand)]
pub(crate) enum Hub {
    /// List task hubs, including deleted ones. The wide table shows their connected workers
    List,
    /// Show a task hub
    Show {
        /// Task hub name
        #[arg(value_name = "HUB")]
        name: String,
        #[command(flatten)]
        local: Local,
    },
    /// Create a task hub
    Create(Create),
    /// Replace the placement constraints of a task hub. Replicas move automatically
    #[command(group = ArgGroup::new("where").required(true).multiple(true).args(PLACES))]
    Place {
        /// Task hub name
        #[arg(value_name = "HUB")]
        name: String,
        #[command(flatten)]
        domains: Domains,
        /// Remove all constraints
        #[arg(long, conflicts_with = "Domains")]
        anywhere: bool,
        #[command(flatten)]
        placing: Placing,
    },
    /// Change the replica count or fault tolerance of a task hub while it runs
    #[command(group = ArgGroup::new("how").required(true).multiple(true).args(["replicas", "replicas_min", "survive"]))]
    Replicate {
        /// Task hub name
        #[arg(value_name = "HUB")]
        name: String,
        /// Target number of replicas per partition
        #[arg(long, value_name = "COUNT", value_parser = clap::value_parser!(u32).range(1..=9))]
        replicas: Option<u32>,
        /// Minimum number of replicas. Below it, the hub's health is an error
        #[arg(long, value_name = "COUNT", value_parser = clap::value_parser!(u32).range(1..=9))]
        replicas_min: Option<u32>,
        /// Largest failure that the hub must tolerate
        #[arg(long, value_parser = choice::<api::HubSurvive>(LEVELS))]
        survive: Option<api::HubSurvive>,
        #[command(flatten)]
        placing: Placing,
    },
    /// Show or change the activity limits, work item size limit, and ID reuse and non-determinism policies of a task hub
    Limit(Limit),
    /// Restore task hubs from their backup to a point in time. They start frozen
    Restore(RestoreHubs),
    /// Stop all writes and work of a task hub. Reads and backup continue
    Freeze(Freeze),
    /// Resume a frozen task hub. In a takeover, confirming attests that the source cluster is dead
    Thaw(Thaw),
    /// Delete a task hub. It can be undeleted until it is removed
    Delete {
        /// Task hub name
        #[arg(value_name = "HUB")]
        name: String,
        /// Delete it even if its last writes cannot be uploaded to its backup
        #[arg(long)]
        allow_incomplete_backup: bool,
        #[command(flatten)]
        consent: Consent,
    },
    /// Undo the deletion of a task hub
    Undelete {
        /// Task hub name
        #[arg(value_name = "HUB")]
        name: String,
    },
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

/// Arguments of `outlast hub create`.
#[derive(Debug, Args)]
pub(crate) struct Create {
    /// Task hub name
    #[arg(value_name = "HUB")]
    name: String,
    /// Number of partitions; cannot be changed later [default: the server's setting]
    #[arg(long, value_name = "COUNT")]
    partitions: Option<u32>,
    /// Whether activities wait until their scheduling is committed (conservative) or may start earlier; cannot
    /// be changed later [default: the server's setting]
    #[arg(long, value_parser = choice::<api::HubMode>(&["conservative", "speculative"]))]
    mode: Option<api::HubMode>,
    /// Keep the state only in memory, without backups. It may be lost when most of its nodes restart together
    #[arg(long)]
    volatile: bool,
    /// Largest failure that the hub must tolerate [default: host]
    #[arg(long, value_parser = choice::<api::HubSurvive>(LEVELS))]
    survive: Option<api::HubSurvive>,
    /// Target number of replicas per partition [default: 3]
    #[arg(long, value_name = "COUNT", value_parser = clap::value_parser!(u32).range(1..=9))]
    replicas: Option<u32>,
    /// Minimum number of replicas. Below it, the hub is not placed and its health is an error [default: 2, or
    /// 1 with --replicas 1]
    #[arg(long, value_name = "COUNT", value_parser = clap::value_parser!(u32).range(1..=9))]
    replicas_min: Option<u32>,
    /// Create the hub even if all nodes share one fault domain, or one domain at the level of --survive
    #[arg(long)]
    accept_one_domain: bool,
    /// Give work only to workers of this app, as in their credentials [default: every app]
    #[arg(long)]
    app: Option<String>,
    /// Fail over when the owner site has no workers. Turn it off for workers that scale to zero [default: on]
    #[arg(long, value_name = "MODE")]
    follow_workers: Option<super::lease::Switch>,
    /// Hold or fail an instance whose code does not match its history [default: hold]
    #[arg(long, value_name = "POLICY", value_parser = choice::<api::OnNondeterminism>(&["hold", "fail"]))]
    on_nondeterminism: Option<api::OnNondeterminism>,
    #[command(flatten)]
    domains: Domains,
}

impl Create {
    fn body(self) -> api::NewHub {
        api::NewHub {
            name: self.name,
            partitions: self.partitions,
            mode: self.mode,
            volatile: self.volatile.then_some(true),
            survive: self.survive,
            replicas: self.replicas,
            replicas_min: self.replicas_min,
            one_domain_is_fine: self.accept_one_domain,
            app: self.app,
            on_nondeterminism: self.on_nondeterminism,
            follow_workers: self.follow_workers.map(bool::from),
            placement: (self.domains != Domains::default()).then(|| self.domains.body()),
        }
    }
}

/// Values of `--survive`.
const LEVELS: &[&str] = &["host", "zone", "region"];

/// `hub place` requires at least one of these arguments.
const PLACES: [&str; 4] = ["required_domain", "invalid_domain", "preferred_leader_domain", "anywhere"];

/// Options of commands that move replicas.
#[derive(Debug, Args)]
pub(crate) struct Placing {
    /// Proceed even if fault tolerance drops or there are too few nodes. Replicas without a destination stay
    #[arg(long)]
    force: bool,
    /// Check for blockers without changing anything
    #[arg(long)]
    dry_run: bool,
}

impl Placing {
    async fn send(
        self,
        request: impl FnOnce(&api::PlacementQuery) -> api::Request<api::Hub>,
        global: &Global,
    ) -> Result<Exit, Failed> {
        let Self { force, dry_run } = self;
        let hub =
            Client::of(global).dry_if(dry_run).send(request(&api::PlacementQuery { force, dry_run })).await?;
        output::show(&hub, PLACED, global)?;
        let moving = "replicas now move as needed; `outlast cluster plan` shows the remaining moves";
        global.hint(if dry_run { "dry run: no blockers; nothing was changed" } else { moving });
        Ok(Exit::Done)
    }
}

/// Placement constraints.
#[derive(Debug, Default, PartialEq, Eq, Args)]
pub(crate) struct Domains {
    /// Keep replicas inside this fault domain, such as /eu; repeat to allow several
    #[arg(long, value_name = "PATH")]
    required_domain: Vec<String>,
    /// Keep replicas out of this fault domain; repeatable
    #[arg(long, value_name = "PATH")]
    invalid_domain: Vec<String>,
    /// Keep partition leaders in this fault domain when possible
    #[arg(long, value_name = "PATH")]
    preferred_leader_domain: Option<String>,
}

impl Domains {
    fn body(self) -> api::HubPlacement {
        api::HubPlacement {
            required_domains: self.required_domain,
            invalid_domains: self.invalid_domain,
            preferred_leader_domain: self.preferred_leader_domain,
        }
    }
}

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

fn warn(hub: &api::Hub, global: &Global) {
    for it in &hub.warnings {
        global.hint(&format!("warning: {} {}", it.code, cell::plain(&it.detail)));
    }
}

impl Hub {
    pub(crate) async fn run(self, global: &Global) -> Result<Exit, Failed> {
        let client = Client::of(global);
        match self {
            Self::List => {
                let list = client.send(api::list_hubs()).await?;
                output::show_list(&list, "hubs", &list.hubs, COLUMNS, global)
            }
            Self::Show { name, local } => show(&client, &name, local, global).await,
            Self::Create(create) => {
                let hub = client.send(api::create_hub(&create.body())).await?;
                warn(&hub, global);
                output::show(&hub, COLUMNS, global)
            }
            Self::Place { name, domains, anywhere: _, placing } => {
                placing.send(|query| api::place_hub(&name, query, &domains.body()), global).await
            }
            Self::Replicate { name, replicas, replicas_min, survive, placing } => {
                let body = api::HubReplication { survive, replicas, replicas_min };
                placing.send(|query| api::replicate_hub(&name, query, &body), global).await
            }
            Self::Limit(limit) => limit.run(global).await,
            Self::Restore(restore) => restore.run(global).await,
            Self::Freeze(freeze) => freeze.run(global).await,
            Self::Thaw(thaw) => thaw.run(global).await,
            Self::Delete { name, allow_incomplete_backup, consent } => {
                consent.check(&format!("delete task hub {name:?} and stop its work"))?;
                let query = api::DeleteHubQuery { allow_incomplete_backup, ..Default::default() };
                let client = client.waiting(super::backup::STORE_WAIT);
                if let Document { value: Some(value), json } =
                    client.send(api::delete_hub(&name, &query)).await?
                {
                    warn(&value, global);
                    output::show(&Document { value, json }, COLUMNS, global)?;
                }
                global.hint(&format!("to undo: outlast hub undelete {name}"));
                Ok(Exit::Done)
            }
            Self::Undelete { name } => {
                let hub = client.waiting(super::backup::STORE_WAIT).send(api::undelete_hub(&name)).await?;
                warn(&hub.value, global);
                output::show(&hub, COLUMNS, global)
            }
            Self::Remove { name, confirm } => {
                confirmed(&name, confirm.as_deref())?;
                client
                    .send(api::delete_hub(
                        &name,
                        &api::DeleteHubQuery { permanent: true, confirm, ..Default::default() },
                    ))
                    .await?;
                output::print_done(&json!({ "schema": 1, "name": name }), global)?;
                global.hint(&format!("permanently removed task hub {name}"));
                Ok(Exit::Done)
            }
        }
    }
}

/// Prints a hub and its link. A standby has only the link.
async fn show(client: &Client, name: &str, local: Local, global: &Global) -> Result<Exit, Failed> {
    let hub = client.send(local.apply(api::show_hub(name))).await;
    // A local read must not wait for the catalog.
    let asks = hub.as_ref().map_or_else(|it| it.is(&codes::HUB_NOT_FOUND), |it| it.as_of.is_none());
    let link = if asks { client.send(api::show_link(name)).await.ok() } else { None };
    let Some(mut link) = link else {
        let hub = hub?;
        hint_age(hub.as_of.as_ref(), global);
        return output::show(&hub, COLUMNS, global);
    };
    if let Ok(mut hub) = hub {
        hub.json["link"] = link.json.clone();
        output::show(&hub, COLUMNS, global)?;
        if !is_table(global) {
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
