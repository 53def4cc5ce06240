//! Handlers for a task hub's webhook subscriptions.

use std::collections::BTreeMap;

use api::{
    ListSubscriptions, SCHEMA, Subscribe, Subscribed, SubscriptionList, SubscriptionStatus, Unsubscribe,
};
use engine::catalog::{Command, SetSubscription};
use operations::admin::subscriptions::{await_recording, describe, parse_change};
use runtime::observe::codes;

use super::partitions;
use crate::App;
use crate::problem::Problem;
use crate::routes::limits::active_hub;

pub(super) async fn list(
    app: App,
    ListSubscriptions { hub }: ListSubscriptions,
) -> Result<SubscriptionList, Problem> {
    let hub = app.hub(&hub).await?;
    let own = hub.own_subscriptions().webhooks;
    let mut found = match partitions::standing(&hub).await {
        // Node and quorum events need no feed.
        Err(problem) if *problem.code() == codes::EVENTS_OFF && !own.is_empty() => BTreeMap::new(),
        found => found?,
    };
    for (name, webhook) in own {
        let blank = SubscriptionStatus { name: name.clone(), ..SubscriptionStatus::default() };
        found.entry(name).or_insert(blank).definition = Some(describe(webhook));
    }
    Ok(SubscriptionList { schema: SCHEMA, subscriptions: found.into_values().collect() })
}

pub(super) async fn subscribe(
    app: App,
    Subscribe { hub, name, body }: Subscribe,
) -> Result<Subscribed, Problem> {
    let (node, view) = (app.node()?, active_hub(&app, hub.clone()).await?);
    let mut limits = view.limits.clone();
    let change = parse_change(node.config(), (&hub, Some(&view)), &mut limits, (&name, Some(&body)))?;
    let changed = change.is_some();
    if let Some(command) = change {
        node.hub_admin().change_limits(&hub, Command::SetSubscription(command), app.caller()?.name()).await?;
    }
    let webhook = limits.subscriptions_of(&hub).webhooks.remove(&name);
    let active = await_recording(node, &SetSubscription { hub, name, webhook }).await;
    Ok(Subscribed { schema: SCHEMA, changed, active })
}

pub(super) async fn unsubscribe(app: App, Unsubscribe { hub, name }: Unsubscribe) -> Result<(), Problem> {
    if !active_hub(&app, hub.clone()).await?.limits.subscriptions_of(&hub).webhooks.contains_key(&name) {
        let detail = format!(
            "task hub {hub} has no subscription {name:?} of its own; to end one in the node settings, list it in \
             events.retired"
        );
        return Err(Problem::new(&codes::SUBSCRIPTION_NOT_FOUND, detail));
    }
    let command = Command::SetSubscription(SetSubscription { hub: hub.clone(), name, webhook: None });
    app.node()?.hub_admin().change_limits(&hub, command, app.caller()?.name()).await?;
    Ok(())
}
