//! `outlast link delete`.

use std::time::Instant;

use api::{LinkRole, LinkState};
use clap::Args;
use runtime::observe::codes;

use super::{STALLED_MAX, status};
use crate::args::Global;
use crate::client::Client;
use crate::commands::backup::progress::POLL_EVERY;
use crate::commands::consent::Consent;
use crate::commands::hint_dry_run;
use crate::failed::{Exit, Failed};
use crate::output;

/// Arguments of `outlast link delete`.
#[derive(Debug, Args)]
pub(crate) struct Delete {
    /// Task hub name
    #[arg(value_name = "HUB")]
    name: String,
    /// Leave the link even if the store is unreachable, attesting that the standby has not taken over and will not
    #[arg(long)]
    force: bool,
    /// On the standby, erase its copy even if that may be the last one
    #[arg(long)]
    discard_copy: bool,
    /// Keep the current link, and only give up the pending fence (OL-6038) in this permanently lost store
    #[arg(long, value_name = "URL", conflicts_with_all = ["discard_copy", "dry_run"])]
    forget_store: Option<String>,
    /// Show the link without changing anything
    #[arg(long)]
    dry_run: bool,
    #[command(flatten)]
    consent: Consent,
}

impl Delete {
    pub(super) async fn run(self, client: &Client, global: &Global) -> Result<Exit, Failed> {
        let Self { name, force, discard_copy, forget_store, dry_run, consent } = self;
        let query = api::DeleteLinkQuery { force, discard_copy, forget_store };
        if let Some(url) = &query.forget_store {
            consent
                .check(&format!("forget {url}, whose return could then give task hub {name:?} two owners"))?;
            client.send(api::delete_link(&name, &query)).await?;
            global.hint(&format!(
                "task hub {name:?} no longer waits for {url}; keep its former cluster stopped"
            ));
            output::print_done(
                &serde_json::json!({"schema": api::SCHEMA, "hub": name, "forgotten": url}),
                global,
            )?;
            return Ok(Exit::Done);
        }
        let link = client.send(api::show_link(&name)).await?;
        match link.role {
            LinkRole::Owner if force => global.hint(
                "warning: without the store, the standby does not learn of this. If it fails over, the hub has two \
                 owners until both reach the store, even with a lease. Tell its operators first",
            ),
            LinkRole::Standby if force || discard_copy => global.hint(
                "warning: if the owner and the store are lost, this cluster has the last copy of the hub",
            ),
            LinkRole::Owner | LinkRole::Standby => {}
        }
        if dry_run {
            hint_dry_run(true, global);
            return status::print_link(&link, global);
        }
        consent.check(&format!("end the link of task hub {name:?} and discard the standby's copy"))?;
        client.send(api::delete_link(&name, &query)).await?;
        if force
            && matches!(link.state, LinkState::SwitchingOver | LinkState::FailingOver | LinkState::Promoting)
        {
            global.hint(&format!(
                "if the hub stays frozen, delete the link in both clusters, then run on the owner: outlast hub thaw {name}"
            ));
        }
        until_removed(client, &name, global).await
    }
}

async fn until_removed(client: &Client, hub: &str, global: &Global) -> Result<Exit, Failed> {
    let started = Instant::now();
    while !client.send(api::show_link(hub)).await.is_err_and(|failed| failed.is(&codes::LINK_NOT_FOUND)) {
        if started.elapsed() > STALLED_MAX {
            global.hint(&format!("this cluster is still cleaning up: outlast link status {hub}"));
            break;
        }
        tokio::time::sleep(POLL_EVERY).await;
    }
    global.hint(&format!("the link of task hub {hub:?} has ended"));
    output::print_done(&serde_json::json!({"schema": api::SCHEMA, "hub": hub, "deleted": true}), global)?;
    Ok(Exit::Done)
}
