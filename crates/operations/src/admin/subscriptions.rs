//! Validates and plans changes to a hub's webhook subscriptions, and waits for them to take effect.

use std::time::Duration;

use api::{PlannedChange, Specification, SubscriptionSpec};
use engine::catalog::{Command, HubLimits, HubView, SUBSCRIPTIONS_MAX, SetSubscription, Webhook};
use futures_util::future::join_all;
use node::Node;
use runtime::config::{Config, Subscription};

use super::AdminError;
use super::planner::Step;

/// How long a request waits for the leaders of a hub's partitions to take up a change.
const EFFECT_WAIT: Duration = Duration::from_secs(10);
const EFFECT_POLL: Duration = Duration::from_millis(50);

/// The catalog command that brings a subscription to `wanted`, or removes it. `None` if nothing would change.
///
/// `limits` are those of the hub before the command, and become those after it. `view` is absent for a new hub.
pub fn parse_change(
    config: &Config,
    (hub, view): (&str, Option<&HubView>),
    limits: &mut HubLimits,
    (name, wanted): (&str, Option<&SubscriptionSpec>),
) -> Result<Option<SetSubscription>, AdminError> {
    let about = |why: &str| format!("subscription {name:?} of task hub {hub}: {why}");
    let webhook = wanted.map(webhook_of);
    if let Some(webhook) = &webhook {
        let parsed = Subscription::of_hub(hub, name, webhook);
        let parsed = parsed.map_err(|why| AdminError::InvalidRequest(about(&why)))?;
        if view.and_then(|it| it.origin.as_ref()).is_some_and(|it| it.rehearsal) {
            return Err(AdminError::InvalidRequest(about("the hub is a rehearsal, which sends no webhooks")));
        }
        check_secrets(config, &parsed).map_err(|why| AdminError::WebhookSecret(about(&why)))?;
    }
    let command = SetSubscription { hub: hub.to_owned(), name: name.to_owned(), webhook };
    let after = command.apply_to(limits).ok_or_else(|| {
        AdminError::InvalidRequest(about(&format!(
            "the hub has {SUBSCRIPTIONS_MAX} already; remove one first"
        )))
    })?;
    Ok((std::mem::replace(limits, after) != *limits).then_some(command))
}

/// Fails if this node cannot read the subscription's secrets.
pub(crate) fn check_secrets(config: &Config, subscription: &Subscription) -> Result<(), String> {
    tokio::task::block_in_place(|| subscription.secrets.load(config.events.secrets_dir.as_deref())).map(drop)
}

fn webhook_of(spec: &SubscriptionSpec) -> Webhook {
    let SubscriptionSpec { url, secret_file, header_files, types, format, batch } = spec.clone();
    Webhook {
        url,
        secret_file: secret_file.unwrap_or_default(),
        header_files,
        types,
        format: format.unwrap_or_else(|| "cloudevents".to_owned()),
        batch: batch.unwrap_or(1),
    }
}

/// A stored subscription, written as a change accepts it.
pub fn describe(webhook: Webhook) -> SubscriptionSpec {
    let Webhook { url, secret_file, header_files, types, format, batch } = webhook;
    let secret_file = Some(secret_file).filter(|it| !it.is_empty());
    SubscriptionSpec { url, secret_file, header_files, types, format: Some(format), batch: Some(batch) }
}

/// The steps that bring each hub's subscriptions to a specification.
pub fn plan(config: &Config, hubs: &[HubView], wanted: &Specification) -> Result<Vec<Step>, AdminError> {
    let mut steps = Vec::new();
    for (hub, spec) in wanted.hubs.iter().filter(|(_, hub)| !hub.deleted) {
        let view = hubs.iter().find(|it| it.name == *hub);
        let mut limits = view.map(|it| it.limits.clone()).unwrap_or_default();
        let changes = spec.subscriptions.iter();
        let mut changes = Vec::from_iter(
            changes.map(|(name, it)| (name.as_str(), (*it != SubscriptionSpec::default()).then_some(it))),
        );
        // Removals go first, because the number of subscriptions is bounded.
        changes.sort_by_key(|(_, it)| it.is_some());
        for change in changes {
            let Some(command) = parse_change(config, (hub, view), &mut limits, change)? else { continue };
            let danger =
                command.webhook.is_none().then(|| "its backlog and dead letters are deleted".to_owned());
            let (operation, on, detail) = command.audit_text();
            let change = PlannedChange { verb: operation.rules().verb.to_owned(), on, detail, danger };
            steps.push((change, vec![Command::SetSubscription(command)]));
        }
    }
    Ok(steps)
}

/// Waits until every partition records events for a committed subscription. Returns false if one does not in time,
/// or is frozen.
pub async fn await_recording(node: &Node, command: &SetSubscription) -> bool {
    let SetSubscription { hub, name, webhook: Some(webhook) } = command else { return true };
    if !Subscription::of_hub(hub, name, webhook).is_ok_and(|it| it.reads_feed()) {
        return true;
    }
    let recording = async {
        let Ok((_, hub)) = node.hubs().current(hub).await else { return false };
        for partition in hub.partition_ids() {
            while !hub
                .feed(partition)
                .await
                .is_ok_and(|it| it.subscriptions.iter().any(|it| it.name == *name))
            {
                if hub.signals(partition).is_some_and(|it| it.borrow().is_frozen) {
                    return false;
                }
                tokio::time::sleep(EFFECT_POLL).await;
            }
        }
        true
    };
    tokio::time::timeout(EFFECT_WAIT, Box::pin(recording)).await.unwrap_or(false)
}

/// Waits for the subscriptions of an applied plan, and returns a warning for each that is not active yet.
pub async fn await_planned(node: &Node, steps: &[Step]) -> Vec<String> {
    let mut waits = Vec::new();
    for command in steps.iter().flat_map(|(_, commands)| commands) {
        let Command::SetSubscription(change @ SetSubscription { hub, name, .. }) = command else { continue };
        waits.push(async move {
            let is_active = await_recording(node, change).await;
            (!is_active)
                .then(|| format!("subscription {name} starts once task hub {hub} is thawed and available"))
        });
    }
    join_all(waits).await.into_iter().flatten().collect()
}
