//! `outlast link delete`.

use std::time::Instant;

use api::{LinkRole, LinkState, Operation as _};
use clap::Args;
use runtime::observe::codes;

use super::{STALLED_MAX, status};
use crate::args::{Global, Op};
use crate::client::Client;
use crate::commands::backup::progress::POLL_EVERY;
use crate::driver::{self, Change, Consent, Review};
use crate::failed::{Exit, Failed};
use crate::output::{self, Document};

/// Arguments of `outlast link delete`.
#[derive(Debug, Args)]
pub(crate) struct Delete {
    #[command(flatten)]
    op: Op<api::DeleteLink>,
    /// Show the link without changing anything
    #[arg(long, conflicts_with = "forget_store")]
    dry_run: bool,
    #[command(flatten)]
    consent: Consent,
}

impl Delete {
    pub(super) async fn run(self, global: &Global) -> Result<Exit, Failed> {
        let (name, Some(url)) = (&self.op.hub, &self.op.query.forget_store) else {
            return driver::run(&self, self.dry_run, self.consent, global).await;
        };
        let show = async |_| {
            global.hint(&format!(
                "task hub {name:?} no longer waits for {url}; keep its former cluster stopped"
            ));
            let json = serde_json::json!({"schema": api::SCHEMA, "hub": name, "forgotten": url});
            output::print_done(&json, global).map(|()| Exit::Done)
        };
        let question = format!("forget {url}, whose return could then give task hub {name:?} two owners");
        driver::send(self.op.request()).confirm(self.consent, question).then(global, show).await
    }
}

impl Change for Delete {
    type Plan = Document<api::HubLink>;
    /// The state that the link had.
    type Started = LinkState;

    async fn plan(&self, global: &Global) -> Result<Self::Plan, Failed> {
        let api::DeleteLinkQuery { force, discard_copy, .. } = self.op.query;
        let link = Client::of(global).send(api::show_link(&self.op.hub)).await?;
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
        Ok(link)
    }

    async fn report(&self, link: Self::Plan, global: &Global) -> Result<Exit, Failed> {
        status::print_link(&link, global)
    }

    fn review(&self, _: &Self::Plan, _: &Global) -> Result<Review, Failed> {
        Ok(Review::Confirm(format!(
            "end the link of task hub {:?} and discard the standby's copy",
            self.op.hub
        )))
    }

    async fn apply(&self, link: Self::Plan, global: &Global) -> Result<LinkState, Failed> {
        Client::of(global).send(self.op.request()).await.map(|_| link.state)
    }

    async fn follow(&self, state: LinkState, global: &Global) -> Result<Exit, Failed> {
        let name = &self.op.hub;
        if self.op.query.force
            && matches!(state, LinkState::SwitchingOver | LinkState::FailingOver | LinkState::Promoting)
        {
            global.hint(&format!(
                "if the hub stays frozen, delete the link in both clusters, then run on the owner: outlast hub thaw {name}"
            ));
        }
        until_removed(&Client::of(global), name, global).await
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
