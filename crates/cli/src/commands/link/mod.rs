//! `outlast link`: a warm standby of a task hub in another cluster.

mod delete;
pub(super) mod status;
mod takeover;

use std::time::{Duration, Instant};

use api::{HubLink, LinkState, Operation as _};
use clap::Subcommand;
use runtime::observe::codes;

use super::backup::progress::{follow_job, transferred};
use super::backup::replay::Selection;
use crate::args::{Confirmed, Global, Op};
use crate::client::Client;
use crate::driver;
use crate::failed::{Exit, Failed};
use crate::output::{Document, cell};

/// How long a command waits for a link that is neither ready nor downloading.
const STALLED_MAX: Duration = Duration::from_secs(30);

/// The verbs of `outlast link`.
#[derive(Debug, Subcommand)]
pub(crate) enum Link {
    /// Make this cluster the standby of a task hub in another cluster, or follow it to a new location
    Create {
        #[command(flatten)]
        op: Op<api::CreateLink>,
        /// Return without waiting for the standby to catch up
        #[arg(long)]
        no_wait: bool,
    },
    /// Show each link's owner and lag, and what a failover would lose now
    #[command(alias = "list")]
    Status {
        /// Task hub name [default: all links]
        #[arg(value_name = "HUB")]
        name: Option<String>,
    },
    /// Take a task hub over without loss. Run it on the standby, also to fail back
    Switchover(Confirmed<api::SwitchOver>),
    /// Take a task hub over when its owner is gone. Run it on the standby
    Failover(takeover::Failover),
    /// Show the receipt of a switchover or failover, with the lost requests
    Receipt {
        /// Task hub name
        #[arg(value_name = "HUB")]
        name: String,
        /// Receipt number, as `outlast link status HUB` lists them [default: the last]
        number: Option<u64>,
        /// Complete a receipt of an earlier release by attesting that no node of the old owner was restored from a copy or snapshot
        #[arg(long)]
        attest_latest_disk: bool,
    },
    /// Resubmit the requests that a failover lost. Run it on the owner
    Replay {
        /// Task hub name
        #[arg(value_name = "HUB")]
        name: String,
        /// Receipt number [default: that of the last failover]
        number: Option<u64>,
        #[command(flatten)]
        selection: Selection,
    },
    /// End a link. The owner keeps the task hub, and the standby discards its copy
    Delete(delete::Delete),
}

fn lease_trade_off(lease_ms: Option<u64>) -> String {
    match lease_ms {
        Some(_) => format!(
            "lease {}: a failover never leaves two owners, but a longer store outage stops the hub (link.lease)",
            status::seconds(lease_ms)
        ),
        None => "no lease: the hub serves through a store outage, but a failover can leave two owners (link.lease)"
            .to_owned(),
    }
}

impl Link {
    pub(crate) async fn run(self, global: &Global) -> Result<Exit, Failed> {
        let client = Client::of(global);
        match self {
            Self::Create { op, no_wait } => {
                let name = &op.hub;
                let was_owner =
                    client.send(api::show_link(name)).await.is_ok_and(|it| it.role == api::LinkRole::Owner);
                let link = client.send(op.request()).await;
                let link = link.map_err(|failed| match failed.is(&codes::LINK_REPLACED) {
                    true => failed.not_happened("this cluster has retired its hub and left the link"),
                    false => failed,
                })?;
                if was_owner {
                    global.hint(&format!("another cluster has taken over. Writes that it lacks remain here in a deleted hub; `outlast hub list` shows it as {name:.44}-retired-NUMBER"));
                }
                let link = if no_wait { link } else { until_ready(&client, name, global).await? };
                let exit = status::print_link(&link, global)?;
                global.hint(&lease_trade_off(link.lease_ms));
                Ok(exit)
            }
            Self::Status { name } => status::run(&client, name, global).await,
            Self::Switchover(Confirmed { op, consent }) => {
                driver::run(&op.0, op.body.dry_run, consent, global).await
            }
            Self::Failover(failover) => {
                driver::run(&failover, failover.dry_run, failover.consent, global).await
            }
            Self::Receipt { name, number, attest_latest_disk } => {
                let last = client.send(api::show_link(&name)).await?.receipts.last().map(|it| it.id);
                let number = number.or(last).ok_or_else(|| no_receipt(&name, "switchover or failover"))?;
                let request = match attest_latest_disk {
                    true => api::attest_link_receipt(&name, number),
                    false => api::show_link_receipt(&name, number),
                };
                status::print_receipt(&client.send(request).await?, global)
            }
            Self::Replay { name, number, selection } => {
                let link = client.send(api::show_link(&name)).await?;
                let last = link.receipts.iter().rfind(|it| it.kind == api::TransferKind::Failover);
                let number = number.or(last.map(|it| it.id)).ok_or_else(|| no_receipt(&name, "failover"))?;
                selection.replay(&name, Some(number), global).await
            }
            Self::Delete(delete) => delete.run(global).await,
        }
    }
}

fn no_receipt(hub: &str, what: &str) -> Failed {
    Failed::new(
        Exit::NotFound,
        &codes::LINK_NOT_FOUND,
        format!("the link of task hub {hub:?} has had no {what}"),
    )
}

/// The progress line of a link.
fn activity(link: &HubLink) -> String {
    let detail =
        link.problem.as_ref().map(|it| cell::plain(&it.detail)).or(link.progress.as_ref().map(transferred));
    let state = cell::plain(&link.state).replace('_', " ");
    detail.map_or_else(|| state.clone(), |detail| format!("{state}: {detail}"))
}

/// Waits while a standby is catching up. Returns the link also if it stalls.
async fn until_ready(client: &Client, hub: &str, global: &Global) -> Result<Document<HubLink>, Failed> {
    let mut progressed = Instant::now();
    let waiting = |link: &HubLink| {
        if link.progress.is_some() && link.problem.is_none() {
            progressed = Instant::now();
        }
        let is_catching_up = link.role == api::LinkRole::Standby
            && matches!(
                link.state,
                LinkState::Joining | LinkState::Syncing | LinkState::Promoting | LinkState::SteppingDown
            );
        (is_catching_up && progressed.elapsed() < STALLED_MAX).then(|| activity(link))
    };
    follow_job(client, || api::show_link(hub), waiting, global).await
}
