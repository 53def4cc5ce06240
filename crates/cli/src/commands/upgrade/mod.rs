//! `outlast upgrade`: follows and controls rolling upgrades, and the rise of the cluster version.

mod next;
mod progress;
mod reserve;
mod start;

use api::{Operation as _, UpgradeAction, UpgradeState};
use clap::{Args, Subcommand};
use engine::cluster_version::CLUSTER_VERSION_MIN;

pub(super) use self::progress::{check_outcome, unjudged, wait};
pub(crate) use self::start::{UpgradeCluster, UpgradeService};
use crate::args::{Confirmed, Global};
use crate::client::Client;
use crate::driver::{self, Consent};
use crate::failed::{Exit, Failed};
use crate::output::{self, Column, Document, cell, column};

/// Subcommands of `outlast upgrade`.
#[derive(Debug, Subcommand)]
pub(crate) enum Upgrade {
    /// Show the cluster version, whatever keeps it from rising, and recent rolling upgrades
    Status {
        /// Show only the rolling upgrade with this id
        id: Option<u32>,
    },
    /// Stop no further process until the upgrade is resumed
    Pause(Target),
    /// Continue a paused upgrade or rollback
    Resume {
        #[command(flatten)]
        followed: Followed,
        /// Let a service's new version pass without having done any work
        #[arg(long)]
        allow_idle: bool,
    },
    /// Return to the previous version, one upgrade domain at a time
    Rollback(Followed),
    /// End an upgrade that can neither finish nor roll back
    Abort {
        #[command(flatten)]
        target: Target,
        #[command(flatten)]
        consent: Consent,
    },
    /// Wait until nodes can restart safely, and print them. For systemd, Kubernetes and scripts
    Next(next::Next),
    /// Keep the cluster version from rising, so that nodes can still be rolled back
    Hold,
    /// Let the cluster version rise once every node supports it. This ends rollback
    Finalize(Confirmed<api::FinalizeUpgrade>),
}

#[derive(Debug, Args)]
pub(crate) struct Target {
    /// The upgrade's id [default: the one in progress, or the latest if no other could be meant]
    id: Option<u32>,
    /// Act on the last upgrade of this service, with the deployer role
    #[arg(long, value_name = "NAME")]
    service: Option<String>,
}

#[derive(Debug, Args)]
pub(crate) struct Followed {
    #[command(flatten)]
    target: Target,
    /// Return at once instead of following the progress
    #[arg(long)]
    no_wait: bool,
    /// Accept that restarts erase volatile hubs with fewer than three replicas
    #[arg(long)]
    erase_volatile: bool,
}

const FIELDS: &[Column<api::UpgradeStatus>] = &[
    column("CLUSTER VERSION", |it, _| cell::plain(&it.version)),
    column("NODE SUPPORTS", |it, _| cell::plain(&it.supported)),
    column("HELD BY", |it, _| cell::plain(&it.held_by)),
    column("WAITING FOR", |it, _| cell::list(&it.waiting_for)),
];

impl Upgrade {
    pub(crate) async fn run(self, global: &Global) -> Result<Exit, Failed> {
        let client = Client::of(global);
        let show = async |status| show_status(&status, global);
        let allow_idle = matches!(self, Self::Resume { allow_idle: true, .. }).then_some(true);
        let at_once = |target| Followed { target, no_wait: true, erase_volatile: false };
        let (action, Followed { target, no_wait, erase_volatile }, consent) = match self {
            Self::Status { id: None } => return show(client.send(api::show_upgrade()).await?).await,
            Self::Status { id: Some(id) } => {
                return progress::show(&client.send(api::show_rolling_upgrade(id)).await?, global);
            }
            Self::Hold => return driver::send(api::hold_upgrade()).then(global, show).await,
            Self::Finalize(Confirmed { op, consent }) => {
                let question = "finalize the upgrade, after which the previous release cannot run";
                return driver::send(op.request()).confirm(consent, question).then(global, show).await;
            }
            Self::Next(next) => return next.run(&client, global).await,
            Self::Pause(target) => (UpgradeAction::Pause, at_once(target), None),
            Self::Resume { followed, .. } => (UpgradeAction::Resume, followed, None),
            Self::Rollback(followed) => (UpgradeAction::Rollback, followed, None),
            Self::Abort { target, consent } => (UpgradeAction::Abort, at_once(target), Some(consent)),
        };
        let body = api::UpgradeActionRequest {
            action,
            upgrade: target.id,
            erase_volatile: erase_volatile.then_some(true),
            allow_idle,
        };
        let mut request = driver::send(match &target.service {
            Some(name) => api::control_service_upgrade(name, &body),
            None => api::control_upgrade(&body),
        });
        if let Some(consent) = consent {
            let question =
                "abort the upgrade, which leaves nodes on mixed binaries or reverts a whole service at once";
            request = request.confirm(consent, question);
        }
        request.then(global, async |started| progress::follow(&started, no_wait, global).await).await
    }
}

fn show_status(status: &Document<api::UpgradeStatus>, global: &Global) -> Result<Exit, Failed> {
    output::show(status, FIELDS, global)?;
    if global.is_table() && !status.upgrades.is_empty() {
        output::print("\n")?;
        output::show_list(status, "upgrades", &status.upgrades, progress::COLUMNS, global)?;
    }
    let is_open =
        |state| !matches!(state, UpgradeState::Completed | UpgradeState::RolledBack | UpgradeState::Aborted);
    if let Some(open) = status.upgrades.iter().find(|it| is_open(it.state)) {
        progress::hint(open, global);
        return Ok(Exit::Done);
    }
    global.hint(match (status.version < status.supported, status.held_by.is_some()) {
        _ if status.version < CLUSTER_VERSION_MIN => {
            "no task hub is served until every node runs this release, which also ends rollback"
        }
        (true, true) => "rollback is possible until you run: outlast upgrade finalize",
        (true, false) => "the version rises, and rollback ends, as soon as every node supports it",
        (false, true) => "this node's version is already in effect; the hold applies to the next one",
        (false, false) => "this node's version is in effect",
    });
    Ok(Exit::Done)
}
