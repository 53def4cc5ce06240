//! `outlast lease`: the app lease, which decides the site and app that own a task hub.
//!
//! `moving` runs handovers, `drain` empties a site, and `policy` changes the rules.

mod drain;
mod moving;
mod policy;
pub(crate) mod singleton;
mod tables;

use api::Operation as _;
use clap::Subcommand;

pub(crate) use self::tables::party;
use self::tables::{LEASE, RECEIPT};
use crate::args::{Global, Op};
use crate::client::Client;
use crate::commands::instance::local::{Local, hint_age};
use crate::failed::{Exit, Failed};
use crate::output;

/// Subcommands of `outlast lease`.
#[derive(Debug, Subcommand)]
pub(crate) enum Lease {
    /// Show the owner and lease policy of a task hub, and what holds a failover or failback
    Show {
        /// Task hub name [default: the value of --hub]
        #[arg(id = "task_hub", value_name = "HUB")]
        hub: Option<String>,
        #[command(flatten)]
        local: Local,
    },
    /// List the receipts of past ownership changes
    History {
        /// Task hub name [default: the value of --hub]
        #[arg(id = "task_hub", value_name = "HUB")]
        hub: Option<String>,
        #[command(flatten)]
        local: Local,
    },
    /// Hand a task hub over to another site or app
    Handover {
        #[command(flatten)]
        op: Op<api::MoveLease>,
        /// Target site, as in `location.site` [default: the current site]
        #[arg(long, value_name = "SITE", required_unless_present = "app")]
        to: Option<String>,
        /// Target app, as in its workers' credentials; "" allows every app [default: the current app]
        #[arg(long)]
        app: Option<String>,
    },
    /// Hand a task hub over to the site of the contacted node
    TakeOver(Op<api::MoveLease>),
    /// Hand a task hub over to any other eligible site
    Release(Op<api::MoveLease>),
    /// Abort a handover in progress. The hub returns to its owner
    Abort {
        #[command(flatten)]
        op: Op<api::AbortLeaseMove>,
        /// Only check whether a handover is in progress. Exits with 8 if none is
        #[arg(long)]
        dry_run: bool,
    },
    /// Approve a pending failback to the preferred site
    Approve {
        #[command(flatten)]
        op: Op<api::ApproveFailback>,
        /// Only check whether a failback is pending. Exits with 8 if none is
        #[arg(long)]
        dry_run: bool,
    },
    /// Move task hubs off a site and keep them off, for maintenance. Affects all hubs unless --hub is given
    Drain {
        /// Site name
        site: String,
        #[command(flatten)]
        moving: api::NewLeaseMove,
    },
    /// Let a drained site own task hubs again, without moving any. Affects all hubs unless --hub is given
    Resume {
        /// Site name
        site: String,
        /// Show the result without changing anything
        #[arg(long)]
        dry_run: bool,
    },
    #[command(flatten)]
    Policy(policy::Policy),
}

impl Lease {
    pub(crate) async fn run(self, global: &Global) -> Result<Exit, Failed> {
        let show = async |request: api::Request<api::HubLease>| {
            output::show(&Client::of(global).send(request).await?, LEASE, global)
        };
        match self {
            Self::Show { hub, local } => {
                let (hub, client) = (hub.as_ref().unwrap_or(&global.hub), Client::of(global));
                let lease = client.send(local.apply(api::show_lease(hub))).await?;
                hint_age(lease.as_of.as_ref(), global);
                // A lease from a local replica is wanted when the cluster cannot answer.
                let outlook = match lease.as_of {
                    Some(_) => None,
                    None => client
                        .send(api::show_lease_outlook(hub))
                        .await
                        .inspect_err(|failed| {
                            global.hint(&format!("failover and failback are unknown: {}", failed.happened()));
                        })
                        .ok(),
                };
                output::show(&tables::with_outlook(lease, outlook), LEASE, global)
            }
            Self::History { hub, local } => {
                let request = api::list_lease_changes(hub.as_ref().unwrap_or(&global.hub));
                let list = Client::of(global).send(local.apply(request)).await?;
                hint_age(list.as_of.as_ref(), global);
                output::show_list(&list, "changes", &list.changes, RECEIPT, global)
            }
            Self::Handover { op: Op(op), to, app } => {
                moving::run(&op.hub, api::NewLeaseMove { to, app, ..op.body }, global).await
            }
            Self::TakeOver(Op(op)) => moving::run(&op.hub, op.body, global).await,
            Self::Release(Op(op)) => {
                moving::run(&op.hub, api::NewLeaseMove { release: true, ..op.body }, global).await
            }
            Self::Abort { op, dry_run: true } => check(&op.hub, |it| it.moving.is_some(), global).await,
            Self::Abort { op, dry_run: false } => show(op.request()).await,
            Self::Approve { op, dry_run: true } => {
                check(&op.hub, |it| it.pending_failback.is_some(), global).await
            }
            Self::Approve { op, dry_run: false } => show(op.request()).await,
            Self::Drain { site, moving } => drain::drain(site, moving, global).await,
            Self::Resume { site, dry_run } => drain::resume(site, dry_run, global).await,
            Self::Policy(policy) => policy.run(global).await,
        }
    }
}

/// Shows a lease, and reports through the exit code whether a condition holds.
async fn check(hub: &str, holds: fn(&api::HubLease) -> bool, global: &Global) -> Result<Exit, Failed> {
    let lease = Client::of(global).send(api::show_lease(hub)).await?;
    output::show(&lease, LEASE, global)?;
    Ok(if holds(&lease) { Exit::Done } else { Exit::NotPassed })
}
