//! `outlast hub retention`.

use api::{HubRetention, RetentionChange, SetRetention};

use crate::args::{Confirmed, Global};
use crate::client::Client;
use crate::driver::{self, Change, Review};
use crate::failed::{Exit, Failed};
use crate::output::{self, Column, Document, cell, column};

const COLUMNS: &[Column<HubRetention>] = &[
    column("HUB", |it, _| cell::plain(&it.hub)),
    column("RETENTION", |it, _| cell::plain(&it.effective)),
    column("SET ON", |it, _| if it.retention == "inherit" { "node" } else { "hub" }.to_owned()),
];

pub(super) async fn run(
    Confirmed { op, consent }: Confirmed<SetRetention>,
    global: &Global,
) -> Result<Exit, Failed> {
    if op.body.retention.is_none() {
        return output::show(&Client::of(global).send(api::show_retention(&op.hub)).await?, COLUMNS, global);
    }
    driver::run(&op.0, op.body.dry_run, consent, global).await
}

/// What a change that may shorten the retention purges.
fn describe_loss(plan: &HubRetention) -> Option<String> {
    let (expired, hub) = (plan.expired?, cell::plain(&plan.hub));
    if plan.effective == "forever" {
        return Some(format!("let each node's hubs.retention purge finished instances of task hub {hub}"));
    }
    let more = if expired >= api::EXPIRED_COUNT_MAX as u64 { " or more" } else { "" };
    Some(format!(
        "permanently purge instances of task hub {hub} that finished more than {} ago ({expired}{more} now)",
        cell::plain(&plan.effective)
    ))
}

impl Change for SetRetention {
    type Plan = Document<HubRetention>;
    type Started = Document<HubRetention>;

    async fn plan(&self, global: &Global) -> Result<Self::Plan, Failed> {
        let body = RetentionChange { dry_run: true, ..self.body.clone() };
        Client::of(global).send(api::set_retention(&self.hub, &body)).await
    }

    async fn report(&self, plan: Self::Plan, global: &Global) -> Result<Exit, Failed> {
        describe_loss(&plan).inspect(|loss| global.hint(&format!("this would {loss}")));
        output::show(&plan, COLUMNS, global)
    }

    fn review(&self, plan: &Self::Plan, _: &Global) -> Result<Review, Failed> {
        Ok(describe_loss(plan).map_or(Review::Proceed, Review::Confirm))
    }

    async fn apply(&self, _: Self::Plan, global: &Global) -> Result<Self::Started, Failed> {
        Client::of(global).send(api::set_retention(&self.hub, &self.body)).await
    }

    async fn follow(&self, changed: Self::Started, global: &Global) -> Result<Exit, Failed> {
        output::show(&changed, COLUMNS, global)
    }
}
