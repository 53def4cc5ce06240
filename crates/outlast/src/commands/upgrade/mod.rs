//! `outlast upgrade`: controls when the cluster version rises.

use clap::Subcommand;

use super::consent::Consent;
use crate::cli::Global;
use crate::client::Client;
use crate::failed::{Exit, Failed};
use crate::output::{self, Column, cell, column};

/// Subcommands of `outlast upgrade`.
#[derive(Debug, Subcommand)]
pub(crate) enum Upgrade {
    /// Show the cluster version and whatever keeps it from rising
    Status,
    /// Keep the cluster version from rising, so that nodes can still be rolled back
    Hold,
    /// Let the cluster version rise once every node supports it. This ends rollback
    Finalize {
        #[command(flatten)]
        consent: Consent,
    },
}

const FIELDS: &[Column<api::UpgradeStatus>] = &[
    column("CLUSTER VERSION", |it, _| cell::plain(&it.version)),
    column("NODE SUPPORTS", |it, _| cell::plain(&it.supported)),
    column("HELD BY", |it, _| cell::plain(&it.held_by)),
    column("WAITING FOR", |it, _| cell::list(&it.waiting_for)),
];

impl Upgrade {
    pub(crate) async fn run(self, global: &Global) -> Result<Exit, Failed> {
        let request = match self {
            Self::Status => api::show_upgrade(),
            Self::Hold => api::hold_upgrade(),
            Self::Finalize { consent } => {
                consent.check("finalize the upgrade, after which the previous release cannot run")?;
                api::finalize_upgrade()
            }
        };
        let status = Client::of(global).send(request).await?;
        output::show(&status, FIELDS, global)?;
        global.hint(match (status.version < status.supported, status.held_by.is_some()) {
            (true, true) => "rollback is possible until you run: outlast upgrade finalize",
            (true, false) => "the version rises, and rollback ends, as soon as every node supports it",
            (false, true) => "this node's version is already in effect; the hold applies to the next one",
            (false, false) => "this node's version is in effect",
        });
        Ok(Exit::Done)
    }
}
