//! Prints a rolling upgrade, and follows it until it ends or needs an operator.

use api::{RollingUpgrade, UpgradeNode, UpgradeState};
use runtime::observe::codes;

use crate::args::Global;
use crate::client::Client;
use crate::commands::backup::progress::follow_job;
use crate::failed::{Exit, Failed};
use crate::output::{self, Column, Document, cell, column, wide};

pub(super) const COLUMNS: &[Column<RollingUpgrade>] = &[
    column("UPGRADE", |it, _| cell::plain(&it.id)),
    column("OF", |it, _| {
        it.service.as_ref().map_or_else(|| "Outlast".to_owned(), |name| format!("service {name}"))
    }),
    column("TARGET", |it, _| format!("{:.12}", cell::plain(&it.target))),
    column("STATE", |it, _| cell::plain(&it.state)),
    column("UPGRADED", |it, _| upgraded(it)),
    column("STARTED", |it, look| cell::time(&it.started_at, look)),
    wide("BY", |it, _| cell::plain(&it.started_by)),
    wide("POLICY", |it, _| cell::plain(&it.policy)),
    column("DETAIL", |it, _| reason(it)),
];

const NODES: &[Column<UpgradeNode>] = &[
    column("DOMAIN", |it, _| cell::plain(&it.domain)),
    column("NODE", |it, _| cell::plain(&it.name)),
    column("PREVIOUS", |it, _| format!("{:.12}", it.previous)),
    column("STATE", |it, _| cell::plain(&it.state)),
];

fn upgraded(upgrade: &RollingUpgrade) -> String {
    format!("{}/{}", upgrade.nodes.iter().filter(|it| it.state == "upgraded").count(), upgrade.nodes.len())
}

fn reason(upgrade: &RollingUpgrade) -> String {
    cell::list(upgrade.failure.iter().chain(&upgrade.detail).chain(&unjudged(upgrade)))
}

/// Names the domains whose new version has shown only that it starts.
pub(in crate::commands) fn unjudged(upgrade: &RollingUpgrade) -> Option<String> {
    let domains = &upgrade.unjudged_domains;
    let noun = if domains.len() == 1 { "domain" } else { "domains" };
    (!domains.is_empty()).then(|| format!("no work to judge in {noun} {}", domains.join(", ")))
}

pub(super) fn show(upgrade: &Document<RollingUpgrade>, global: &Global) -> Result<Exit, Failed> {
    output::show(upgrade, COLUMNS, global)?;
    if global.is_table() {
        output::print("\n")?;
        output::show_list(upgrade, "nodes", &upgrade.nodes, NODES, global)?;
    }
    hint(upgrade, global);
    Ok(Exit::Done)
}

pub(super) fn hint(upgrade: &RollingUpgrade, global: &Global) {
    let finalize = format!(
        "`outlast upgrade rollback {}` is possible until you run: outlast upgrade finalize",
        upgrade.id
    );
    global.hint(match upgrade.state {
        UpgradeState::Upgrading | UpgradeState::RollingBack if upgrade.external => {
            "get the nodes to restart with: outlast upgrade next"
        }
        UpgradeState::Upgrading | UpgradeState::RollingBack => {
            "the cluster continues on its own; see: outlast upgrade status"
        }
        UpgradeState::Paused => {
            "continue with `outlast upgrade resume`, or go back with `outlast upgrade rollback`"
        }
        UpgradeState::AwaitingFinalize => finalize.as_str(),
        UpgradeState::Planned
        | UpgradeState::Completed
        | UpgradeState::RolledBack
        | UpgradeState::Aborted
        | UpgradeState::Unknown => return,
    });
}

fn activity(upgrade: &RollingUpgrade) -> Option<String> {
    let busy = upgrade.nodes.iter().find(|it| !["previous", "upgraded"].contains(&it.state.as_str()));
    let stage = busy.map_or_else(|| "checking".to_owned(), |it| format!("{} domain {}", it.state, it.domain));
    let (state, detail) =
        (upgrade.state.as_str().replace('_', " "), upgrade.detail.as_ref().unwrap_or(&stage));
    let is_running = matches!(upgrade.state, UpgradeState::Upgrading | UpgradeState::RollingBack);
    let note = unjudged(upgrade).map_or_else(String::new, |it| format!(" ({it} so far)"));
    is_running.then(|| format!("{state}, {} upgraded: {detail}{note}", upgraded(upgrade)))
}

/// Fails unless the upgrade ends in the direction that it has now.
pub(super) async fn follow(
    started: &Document<RollingUpgrade>,
    no_wait: bool,
    global: &Global,
) -> Result<Exit, Failed> {
    for risk in &started.risks {
        global.hint(&format!("warning: {risk}"));
    }
    if no_wait || started.external || activity(started).is_none() {
        return show(started, global);
    }
    let ended = wait(&Client::of(global), started.id, global).await?;
    show(&ended, global)?;
    if (started.state, ended.state) == (UpgradeState::RollingBack, UpgradeState::RolledBack) {
        return Ok(Exit::Done);
    }
    check_outcome(&ended)
}

/// Shows progress until the upgrade ends or pauses.
pub(in crate::commands) async fn wait(
    client: &Client,
    id: u32,
    global: &Global,
) -> Result<Document<RollingUpgrade>, Failed> {
    global.hint(&format!("following upgrade {id}; it continues if you press Ctrl-C"));
    let ended = follow_job(client, || api::show_rolling_upgrade(id), activity, global).await;
    ended.map_err(|failed| failed.after_change(format!("upgrade {id} continues")))
}

/// Fails unless every node runs the new version.
pub(in crate::commands) fn check_outcome(ended: &RollingUpgrade) -> Result<Exit, Failed> {
    let id = ended.id;
    let effect = match ended.state {
        UpgradeState::Completed | UpgradeState::AwaitingFinalize => return Ok(Exit::Done),
        UpgradeState::RolledBack => "the previous version runs on every node",
        _ => "nodes may run different versions",
    };
    let happened = format!("upgrade {id} was {}: {}", ended.state.as_str().replace('_', " "), reason(ended));
    Err(Failed::new(Exit::NotPassed, &codes::UPGRADE_FAILED, happened).not_happened(effect))
}
