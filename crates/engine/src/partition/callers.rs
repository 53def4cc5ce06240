//! Records who has started, signalled or controlled an instance or an entity.
//!
//! A command names its caller if the caller had a credential. If the command changes an instance, the history gets a
//! display-only event, which no gRPC call returns. An entity has no history, so its row keeps the last few.

use prost::Message as _;

use crate::event::{EventKind, Generic, HistoryEvent, kind_in};
use crate::partition::command::Command;
use crate::partition::effect::Reply;
use crate::partition::state::history::Addition;
use crate::partition::state::{State, keys};
use crate::rows::Loaded;
use crate::time::StoredTimestamp;

/// The first cluster version that records callers. Older nodes do not know the field.
const RECORDED_SINCE: u32 = 7;
/// Signals that an entity remembers. Changing it needs a new cluster version.
const SIGNALS_MAX: usize = 8;
/// Starts the text of a record in a history. A generic event is used because exports and imports preserve it.
const PREFIX: &str = "request\n";
/// The field number of [`EventKind::Generic`].
const GENERIC: u32 = 18;

/// A request and its caller.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct Request {
    /// When it was applied.
    #[prost(message, required, tag = "1")]
    pub at: StoredTimestamp,
    /// The name of the credential or the user.
    #[prost(string, tag = "2")]
    pub caller: String,
    /// The CLI's word for it, such as `raise`.
    #[prost(string, tag = "3")]
    pub verb: String,
    /// The name of the event or the entity operation, or empty.
    #[prost(string, tag = "4")]
    pub name: String,
}

impl Request {
    /// The request that a history event records, if any.
    pub fn of(event: &HistoryEvent) -> Option<Self> {
        let Some(EventKind::Generic(Generic { data: Some(text) })) = &event.kind else { return None };
        let (verb, rest) = text.strip_prefix(PREFIX)?.split_once('\n')?;
        let (caller, name) = rest.split_once('\n')?;
        Some(Self { at: event.timestamp?, caller: caller.into(), verb: verb.into(), name: name.into() })
    }

    /// Whether an encoded history event records a request.
    pub fn is_in(event: &[u8]) -> bool {
        kind_in(event).is_some_and(|(kind, _)| kind == GENERIC)
            && HistoryEvent::decode(event).is_ok_and(|event| Self::of(&event).is_some())
    }

    fn into_event(self) -> HistoryEvent {
        let data = Some(format!("{PREFIX}{}\n{}\n{}", self.verb, self.caller, self.name));
        HistoryEvent {
            event_id: -1,
            timestamp: Some(self.at),
            kind: Some(EventKind::Generic(Generic { data })),
        }
    }
}

impl Command {
    /// Names the caller, if this kind of command records one.
    #[expect(clippy::wildcard_enum_match_arm, reason = "most commands have no caller")]
    pub fn set_caller(&mut self, name: &str) {
        let caller = match self {
            Self::StartOrchestration(it) => &mut it.caller,
            Self::RaiseEvent(it) => &mut it.caller,
            Self::Suspend(it) => &mut it.caller,
            Self::Resume(it) => &mut it.caller,
            Self::Terminate(it) => &mut it.caller,
            Self::Restart(it) => &mut it.caller,
            Self::Rewind(it) => &mut it.caller,
            Self::SignalEntity(it) => &mut it.caller,
            _ => return,
        };
        *caller = name.replace('\n', " ");
    }
}

/// Records the caller of a command that got this reply, unless it has changed nothing.
#[expect(clippy::wildcard_enum_match_arm, reason = "most commands have no caller")]
pub(super) fn record(state: &mut State, command: &Command, reply: &Reply) -> Loaded<()> {
    let has_started = matches!(reply, Reply::Started { by, .. } if *by == state.id);
    if state.cluster_version < RECORDED_SINCE || !(has_started || *reply == Reply::Done) {
        return Ok(());
    }
    let (id, caller, verb, name) = match command {
        Command::StartOrchestration(it) => (&it.instance, &it.caller, "start", ""),
        Command::RaiseEvent(it) if has_started => {
            (&it.instance, &it.caller, "start and raise", it.name.as_str())
        }
        Command::RaiseEvent(it) => (&it.instance, &it.caller, "raise", it.name.as_str()),
        Command::Suspend(it) => (&it.instance, &it.caller, "suspend", ""),
        Command::Resume(it) => (&it.instance, &it.caller, "resume", ""),
        Command::Terminate(it) => (&it.instance, &it.caller, "terminate", ""),
        Command::Restart(it) => (&it.instance, &it.caller, "restart", ""),
        Command::Rewind(it) => {
            (&it.instance, &it.caller, if it.to.is_some() { "reset" } else { "rewind" }, "")
        }
        Command::SignalEntity(it) => {
            let Some(EventKind::EntityOperationSignaled(signal)) = &it.event.kind else { return Ok(()) };
            (&it.entity, &it.caller, if it.is_call { "call" } else { "signal" }, signal.operation.as_str())
        }
        _ => return Ok(()),
    };
    if caller.is_empty() {
        return Ok(());
    }
    let request =
        Request { at: state.at.into(), caller: caller.clone(), verb: verb.into(), name: name.into() };
    if matches!(command, Command::SignalEntity(_)) {
        let Some(mut entity) = state.entity_named(id)? else { return Ok(()) };
        entity.row.requests.insert(0, request);
        entity.row.requests.truncate(SIGNALS_MAX);
        return state.tx.put(keys::entity(&entity.id), &entity.row);
    }
    let Some(mut instance) = state.instance_named(id)? else { return Ok(()) };
    let mut addition = Addition::default();
    addition.push_hidden(&request.into_event());
    state.append_history(&mut instance, addition)?;
    state.store(&mut instance)
}
