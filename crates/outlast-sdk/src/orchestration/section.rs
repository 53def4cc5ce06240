//! Critical sections: the time in which an orchestration holds locks on entities.
//!
//! Sections cannot nest, because that could deadlock. An abandoned lock request is released immediately, and
//! again if it is granted anyway, since some servers cannot cancel a pending request.

use std::collections::{BTreeMap, BTreeSet};
use std::panic::Location;

use outlast_proto::durable_task as pb;
use pb::history_event::EventType as Event;
use pb::orchestrator_action::OrchestratorActionType as Action;
use pb::send_entity_message_action::EntityMessageType as Message;

use super::turn::{Phase, Turn};
use crate::failure::{Failure, LOCK_RULES};

/// A source location in user code.
pub(super) type Place = &'static Location<'static>;

/// The sections that an execution has requested and not yet left.
#[derive(Debug, Default)]
pub(crate) struct Sections {
    /// Entities and source location, by section id.
    asked: BTreeMap<String, (Vec<String>, Place)>,
    held: Option<String>,
    /// Abandoned requests whose release was sent.
    released: BTreeSet<String>,
    /// Abandoned requests whose release was not sent, because older histories record it only after the grant.
    abandoned: BTreeSet<String>,
    /// The section that each recorded release ends, by step id.
    ends: BTreeMap<i32, String>,
}

impl Sections {
    /// Reads the releases in the committed history.
    pub(super) fn of(history: &[pb::HistoryEvent]) -> Self {
        let ends = history.iter().filter_map(|event| match &event.event_type {
            Some(Event::EntityUnlockSent(sent)) => Some((event.event_id, sent.critical_section_id.clone())),
            _ => None,
        });
        Self { ends: ends.collect(), ..Self::default() }
    }
}

pub(super) fn message(message: Message) -> Action {
    Action::SendEntityMessage(pb::SendEntityMessageAction { entity_message_type: Some(message) })
}

impl Turn {
    /// Requests locks on sorted, distinct entities, and returns the task id.
    pub(super) fn request_locks(&mut self, id: &str, entities: Vec<String>, place: Place) -> i32 {
        assert!(!entities.is_empty(), "a lock on no entity");
        for left in std::mem::take(&mut self.sections.abandoned) {
            self.give_up(left);
        }
        let Sections { asked: requested, abandoned, released, .. } = &self.sections;
        let waits =
            requested.keys().any(|requested| !abandoned.contains(requested) && !released.contains(requested));
        assert!(!waits, "locks are not nested: release the first, or take both at once");
        let request = pb::EntityLockRequestedEvent {
            critical_section_id: id.to_owned(),
            lock_set: entities.clone(),
            position: 0,
            parent_instance_id: Some(self.identity.instance.clone()),
        };
        self.sections.asked.insert(id.to_owned(), (entities, place));
        self.schedule_request(id.to_owned(), message(Message::EntityLockRequested(request)))
    }

    /// Records a grant and returns whether it is still awaited.
    pub(crate) fn granted(&mut self, id: &str) -> bool {
        if self.sections.abandoned.remove(id) || self.sections.released.remove(id) {
            self.release_abandoned(id);
            self.sections.asked.remove(id);
            return false;
        }
        let is_asked_for = self.sections.asked.contains_key(id);
        if is_asked_for {
            self.sections.held = Some(id.to_owned());
        }
        is_asked_for
    }

    /// Releases or abandons the section.
    pub(super) fn leave_section(&mut self, id: &str) {
        if self.phase == Phase::Over || !self.sections.asked.contains_key(id) {
            return;
        }
        if self.sections.held.as_deref() == Some(id) {
            self.release(id);
        } else {
            self.give_up(id.to_owned());
        }
    }

    fn give_up(&mut self, id: String) {
        let sent = self.release_abandoned(&id);
        let left = if sent { &mut self.sections.released } else { &mut self.sections.abandoned };
        left.insert(id);
    }

    /// Releases an abandoned request, unless the history continues without that release.
    fn release_abandoned(&mut self, id: &str) -> bool {
        let next = self.next_id();
        let may =
            next > self.patches.last_step || self.sections.ends.get(&next).is_some_and(|ended| ended == id);
        if may {
            self.send_unlocks(id);
        }
        may
    }

    fn release(&mut self, id: &str) {
        self.sections.held.take_if(|held| held == id);
        self.send_unlocks(id);
        self.sections.asked.remove(id);
    }

    fn send_unlocks(&mut self, id: &str) {
        let Some((entities, place)) = self.sections.asked.get(id).cloned() else { return };
        for entity in entities {
            let unlock = pb::EntityUnlockSentEvent {
                critical_section_id: id.to_owned(),
                parent_instance_id: Some(self.identity.instance.clone()),
                target_instance_id: Some(entity),
            };
            self.schedule_at(message(Message::EntityUnlockSent(unlock)), place);
        }
    }

    /// The failure for calling a sub-orchestration now, if that is not allowed.
    pub(super) fn refuse_in_section(&self) -> Option<Failure> {
        self.sections.held.as_ref()?;
        let message =
            "a sub-orchestration is called while entities are locked: it could wait for one of them";
        Some(Failure::new(LOCK_RULES, message))
    }

    /// Schedules a retry. A sub-orchestration's retry obeys the same lock rules, and a refusal is final.
    pub(super) fn schedule_again(&mut self, action: Action, place: Place) -> i32 {
        let is_child = matches!(action, Action::CreateSubOrchestration(_));
        match self.refuse_in_section().filter(|_| is_child) {
            Some(failure) => self.schedule_failed(failure.non_retriable()),
            None => self.schedule_at(action, place),
        }
    }

    /// The failure for calling the entity now, if that is not allowed.
    pub(super) fn refuse_call(&self, entity: &str) -> Option<Failure> {
        let Sections { asked, held, abandoned, released, .. } = &self.sections;
        let Some(held) = held else {
            // Deadlock: the call would queue behind the lock, which would be held until the call returns.
            let mut wanted =
                asked.iter().filter(|(id, _)| !abandoned.contains(*id) && !released.contains(*id));
            let is_wanted = wanted.any(|(_, (entities, _))| entities.iter().any(|wanted| wanted == entity));
            return is_wanted
                .then(|| Failure::new(LOCK_RULES, format!("{entity} is called while its lock is awaited")));
        };
        let (locked, _) = asked.get(held)?;
        let is_free = !locked.iter().any(|locked| locked == entity);
        let message = || format!("{entity} is called while other entities are locked, and is not among them");
        is_free.then(|| Failure::new(LOCK_RULES, message()))
    }
}
