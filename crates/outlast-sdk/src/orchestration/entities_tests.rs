//! Tests entity calls, signals and locks against a scripted server.

use std::time::Duration;

use outlast_proto::durable_task as pb;
use pb::history_event::EventType as Event;
use pb::orchestrator_action::OrchestratorActionType as Action;
use pb::send_entity_message_action::EntityMessageType as Message;

use super::context::Context;
use super::retry::Retry;
use super::script::{Script, event, failure, fired, output, raised};
use crate::definition::Named;
use crate::entity::EntityId;
use crate::failure::{Failure, LOCK_RULES};

/// An entity for the tests of calls and locks.
#[derive(Default, serde::Serialize, serde::Deserialize)]
struct Account {
    cents: i64,
}

#[crate::entity]
impl Account {
    fn add(&mut self, cents: i64) -> i64 {
        self.cents += cents;
        self.cents
    }
}

fn entity_messages(actions: &[Action]) -> Vec<&Message> {
    actions
        .iter()
        .filter_map(|action| match action {
            Action::SendEntityMessage(message) => message.entity_message_type.as_ref(),
            _ => None,
        })
        .collect()
}

fn granted(section: &str) -> pb::HistoryEvent {
    let granted = pb::EntityLockGrantedEvent { critical_section_id: section.to_owned() };
    event(-1, Event::EntityLockGranted(granted))
}

fn answered(request: &str, output: &str) -> pb::HistoryEvent {
    let done =
        pb::EntityOperationCompletedEvent { request_id: request.to_owned(), output: Some(output.to_owned()) };
    event(-1, Event::EntityOperationCompleted(done))
}

#[test]
fn locks_are_taken_in_order_and_released_when_the_guard_is_dropped() {
    let (mut script, actions) = Script::start(async |ctx, _| {
        let _guard = ctx.lock(["b", "a", "b"].map(EntityId::of::<Account>)).await;
        assert_eq!(ctx.entity::<Account>("c").add(1).await.unwrap_err().kind, LOCK_RULES);
        let left = ctx.entity::<Account>("a").add(-5).await?;
        ctx.signal::<Account>("log").add(left);
        Ok(left)
    });
    let [Message::EntityLockRequested(lock)] = entity_messages(&actions)[..] else { panic!("{actions:?}") };
    assert_eq!(lock.lock_set, ["@account@a", "@account@b"]);
    assert_eq!(lock.parent_instance_id.as_deref(), Some("i"));
    let section = lock.critical_section_id.clone();
    let actions = script.turn(vec![granted(&section)]);
    let [Message::EntityOperationCalled(call)] = entity_messages(&actions)[..] else { panic!("{actions:?}") };
    assert_eq!((call.operation.as_str(), call.input.as_deref()), ("add", Some("-5")));
    assert_eq!(call.parent_execution_id.as_deref(), Some("e"));
    let actions = script.turn(vec![answered(&call.request_id, "37")]);
    let messages = entity_messages(&actions);
    let [Message::EntityOperationSignaled(_), Message::EntityUnlockSent(a), Message::EntityUnlockSent(b)] =
        messages[..]
    else {
        panic!("{messages:?}")
    };
    assert_eq!(a.target_instance_id.as_deref(), Some("@account@a"));
    assert_eq!((b.target_instance_id.as_deref(), &b.critical_section_id), (Some("@account@b"), &section));
    assert_eq!(output(&actions), "37");
}

#[test]
fn abandoned_lock_request_is_released_and_allows_another() {
    let (mut script, actions) = Script::start(async |ctx, _| {
        let lock = ctx.lock([EntityId::of::<Account>("a")]);
        assert!(ctx.timeout(Duration::from_secs(1), lock).await.is_err());
        let _other = ctx.lock([EntityId::of::<Account>("b")]).await;
        ctx.wait_event::<()>("end").await?;
        Ok(1)
    });
    let Message::EntityLockRequested(first) = entity_messages(&actions)[0] else { panic!("{actions:?}") };
    let actions = script.turn(vec![fired(2)]);
    let [Message::EntityUnlockSent(unlock), Message::EntityLockRequested(second)] =
        entity_messages(&actions)[..]
    else {
        panic!("{actions:?}")
    };
    assert_eq!(unlock.critical_section_id, first.critical_section_id);
    // The grant was in flight, or the server cannot cancel a pending request.
    let actions = script.turn(vec![granted(&first.critical_section_id)]);
    assert!(matches!(entity_messages(&actions)[..], [Message::EntityUnlockSent(_)]), "{actions:?}");
    assert!(script.turn(vec![granted(&second.critical_section_id)]).is_empty());
    assert_eq!(output(&script.turn(vec![raised("end", "null")])), "1");
}

/// Older histories record the release after the grant, not when the request was abandoned.
#[test]
fn older_histories_replay_the_release_of_an_abandoned_lock_in_place() {
    let code = async |ctx: Context, _| {
        let lock = ctx.lock([EntityId::of::<Account>("a")]);
        assert!(ctx.timeout(Duration::from_secs(1), lock).await.is_err());
        ctx.wait_event::<()>("go").await?;
        ctx.timer(Duration::from_secs(1)).await;
        ctx.timer(Duration::from_secs(1)).await;
        Ok(1)
    };
    for granted_first in [false, true] {
        let (mut script, actions) = Script::start(code);
        let Message::EntityLockRequested(lock) = entity_messages(&actions)[0] else { panic!("{actions:?}") };
        let section = lock.critical_section_id.clone();
        let unlock = pb::EntityUnlockSentEvent {
            critical_section_id: section.clone(),
            parent_instance_id: Some("i".into()),
            target_instance_id: Some("@account@a".into()),
        };
        let (grant, go) = (vec![granted(&section)], vec![raised("go", "null")]);
        let timer = Event::TimerCreated(pb::TimerCreatedEvent::default());
        let unlock = Event::EntityUnlockSent(unlock);
        script.recorded(vec![fired(2)], Vec::new());
        if granted_first {
            script.recorded(grant, vec![event(3, unlock)]);
            script.recorded(go, vec![event(4, timer)]);
        } else {
            script.recorded(go, vec![event(3, timer)]);
            script.recorded(grant, vec![event(4, unlock)]);
        }
        let timer = if granted_first { 4 } else { 3 };
        assert_eq!(script.turn(vec![fired(timer)]).len(), 1, "the second timer");
        assert_eq!(output(&script.turn(vec![fired(5)])), "1");
    }
}

#[test]
fn child_is_not_retried_under_a_lock() {
    let (mut script, actions) = Script::start(async |ctx, _| {
        let policy = Retry::new(3, Duration::from_secs(1));
        let child = ctx.sub_orchestration(Named::<u32, u32>::new("child"), 1).retry(policy);
        let _guard = ctx.lock([EntityId::of::<Account>("a")]).await;
        child.await
    });
    let Message::EntityLockRequested(lock) = entity_messages(&actions)[0] else { panic!("{actions:?}") };
    let failure_details = Some(Failure::from("busy").into_wire());
    let failed = pb::SubOrchestrationInstanceFailedEvent { task_scheduled_id: 1, failure_details };
    let failed = event(-1, Event::SubOrchestrationInstanceFailed(failed));
    script.turn(vec![granted(&lock.critical_section_id), failed]);
    assert!(failure(&script.turn(vec![fired(3)])).starts_with(LOCK_RULES));
}
