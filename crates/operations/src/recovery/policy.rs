//! Validates and stores a hub's recovery policy.

use std::time::Duration;

use api::{PlannedChange, RecoveryPolicyChange, RecoverySpec, SCHEMA, Specification};
use engine::catalog::recovery::{DataLossHandler, RecoveryPolicy, SetRecoveryPolicy};
use engine::catalog::{Command, HubView};
use engine::limits::NAME_BYTES_MAX;
use futures_util::future::BoxFuture;
use node::catalog::access::audited;
use node::{HubError, Node};
use procedures::OperationError;
use runtime::observe::codes;

use crate::admin::check_lock;
use crate::admin::convert::parse_span;
use crate::admin::planner::Step;

const WAIT_MAX: Duration = Duration::from_secs(365 * 24 * 60 * 60);

/// A hub's policy for the admin API.
pub fn describe_policy(hub: &HubView) -> api::RecoveryPolicy {
    let RecoveryPolicy { quorum_loss_wait, handler } = hub.recovery.as_deref().cloned().unwrap_or_default();
    api::RecoveryPolicy {
        schema: SCHEMA,
        hub: hub.name.clone(),
        quorum_loss_wait_seconds: quorum_loss_wait,
        handler: handler.map(|it| format!("{}/{}", it.hub, it.orchestration)),
    }
}

/// Applies a change and returns the resulting policy.
pub fn set_policy<'a>(
    node: &'a Node,
    name: &'a str,
    change: &'a RecoveryPolicyChange,
    by: &'a str,
) -> BoxFuture<'a, Result<api::RecoveryPolicy, OperationError>> {
    Box::pin(async move {
        let (hub, _) = node.hubs().current(name).await?;
        let policy = changed(hub.recovery.as_deref().cloned().unwrap_or_default(), name, change)
            .map_err(|why| OperationError::Coded(&codes::RECOVERY_REFUSED, why))?;
        let operation = policy.operation_after(hub.recovery.as_deref());
        check_lock(node, operation, name, (!change.dry_run).then_some(by)).await?;
        if let (Some(handler), Some(_)) = (&policy.handler, &change.handler) {
            node.hubs().current(&handler.hub).await?;
        }
        if !change.dry_run {
            let command = SetRecoveryPolicy { hub: name.to_owned(), policy: policy.clone() };
            node.catalog().change_hub(name, audited(by, Command::SetRecoveryPolicy(command))).await?;
        }
        Ok(describe_policy(&HubView { recovery: Some(Box::new(policy)), ..hub }))
    })
}

/// The steps for a specification's `recovery` keys. They must follow the steps that create hubs.
pub fn plan_policies(hubs: &[HubView], wanted: &Specification) -> Result<Vec<Step>, OperationError> {
    let find = |name: &str| hubs.iter().find(|it| it.name == name);
    let will_exist = |name: &str| match wanted.hubs.get(name) {
        Some(planned) => !planned.deleted,
        None => find(name).is_some_and(|it| it.deleted.is_none()),
    };
    let mut steps = Vec::new();
    for (name, hub) in wanted.hubs.iter().filter(|(_, hub)| !hub.deleted) {
        let Some(RecoverySpec { quorum_loss_wait, accept_data_loss, handler }) = hub.recovery.clone() else {
            continue;
        };
        let change = RecoveryPolicyChange { quorum_loss_wait, accept_data_loss, handler, dry_run: false };
        let before = find(name).and_then(|it| it.recovery.as_deref().cloned()).unwrap_or_default();
        let policy = changed(before.clone(), name, &change).map_err(|why| {
            OperationError::Coded(&codes::RECOVERY_REFUSED, format!("hubs.{name}.recovery: {why}"))
        })?;
        if let Some(handler) =
            policy.handler.as_ref().filter(|it| change.handler.is_some() && !will_exist(&it.hub))
        {
            return Err(HubError::NotFound(handler.hub.clone()).into());
        }
        if policy != before {
            let shown = PlannedChange {
                verb: policy.operation_after(Some(&before)).rules().verb.to_owned(),
                on: name.clone(),
                detail: policy.to_string(),
                danger: policy
                    .quorum_loss_wait
                    .map(|_| "the cluster may discard acknowledged writes".to_owned()),
            };
            steps.push((
                shown,
                vec![Command::SetRecoveryPolicy(SetRecoveryPolicy { hub: name.clone(), policy })],
            ));
        }
    }
    Ok(steps)
}

fn changed(
    mut policy: RecoveryPolicy,
    hub: &str,
    change: &RecoveryPolicyChange,
) -> Result<RecoveryPolicy, String> {
    if let Some(wait) = &change.quorum_loss_wait {
        policy.quorum_loss_wait =
            (!wait.eq_ignore_ascii_case("infinite")).then(|| parse_wait(wait)).transpose()?;
        if policy.quorum_loss_wait.is_some() && !change.accept_data_loss {
            return Err("a finite wait lets the cluster discard acknowledged writes; to allow that, \
                        pass --accept-data-loss (in a file, set accept_data_loss)"
                .to_owned());
        }
    }
    if let Some(handler) = &change.handler {
        policy.handler =
            (!handler.eq_ignore_ascii_case("none")).then(|| parse_handler(handler, hub)).transpose()?;
    }
    Ok(policy)
}

fn parse_wait(text: &str) -> Result<u32, String> {
    let wait =
        parse_span("quorum_loss_wait", text, WAIT_MAX).ok().and_then(|it| u32::try_from(it.as_secs()).ok());
    wait.filter(|seconds| *seconds > 0).ok_or_else(|| {
        "the quorum loss wait must be `infinite`, or a duration from 1s to 365d such as 30m".to_owned()
    })
}

fn parse_handler(text: &str, own_hub: &str) -> Result<DataLossHandler, String> {
    match text
        .split_once('/')
        .filter(|(hub, name)| !hub.is_empty() && (1..=NAME_BYTES_MAX).contains(&name.len()))
    {
        None => Err("name the handler as HUB/ORCHESTRATION, or remove it with `none`".to_owned()),
        Some((hub, _)) if hub == own_hub => {
            Err(format!("{hub:?} is frozen when its handler is needed; run the handler in another task hub"))
        }
        Some((hub, name)) => Ok(DataLossHandler { hub: hub.to_owned(), orchestration: name.to_owned() }),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_change_keeps_what_it_omits_and_a_finite_wait_needs_consent() {
        let mut policy = RecoveryPolicy::default();
        for (wait, accept_data_loss, handler, expected) in [
            (Some("30m"), false, None, "--accept-data-loss"),
            (Some("500ms"), true, None, "from 1s to 365d"),
            (Some("30m"), true, None, "wait 1800s"),
            (None, false, Some("orders/decide"), "another task hub"),
            (None, false, Some("decide"), "HUB/ORCHESTRATION"),
            (None, false, Some("ops/a/b"), "wait 1800s, handler ops/a/b"),
            (Some("Infinite"), false, None, "wait infinite, handler ops/a/b"),
            (None, false, Some("none"), "wait infinite"),
        ] {
            let [quorum_loss_wait, handler] = [wait, handler].map(|it| it.map(str::to_owned));
            let change = RecoveryPolicyChange { quorum_loss_wait, accept_data_loss, handler, dry_run: false };
            match changed(policy.clone(), "orders", &change) {
                Ok(next) => {
                    assert_eq!(next.to_string(), expected);
                    policy = next;
                }
                Err(why) => assert!(why.contains(expected), "{why}"),
            }
        }
    }
}
