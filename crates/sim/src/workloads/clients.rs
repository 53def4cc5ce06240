//! Simulated clients. Each runs its script one call at a time, retrying with the same request id
//! until it gets a definite reply.
//!
//! An unknown, late or lost reply is neither success nor failure.

use std::collections::{BTreeMap, BTreeSet};

use engine::event::{EntityOperationSignaled, EventKind, HistoryEvent};
use engine::id::{EntityId, InstanceId, PartitionId};
use engine::partition::StatusName;
use engine::partition::command::{
    Command, Purge, RaiseEvent, RequestId, ResetPoint, Restart, Resume, Rewind, SignalEntity,
    StartOrchestration, Suspend, Terminate,
};
use engine::partition::effect::{Refusal, Reply};
use engine::partition::view::{EntityView, InstanceView};
use engine::time::{StoredTimestamp, Timestamp};
use partition::messages::{Outcome, Query, QueryResult, Settled, Unavailable};
use platform::fault::SimEntropy;

use super::scripts::{self, ClientOp, Script};
use crate::cluster::World;
use crate::cluster::process::Setup;
use crate::cluster::queue::{MS, Requester, SimEvent};
use crate::entities::{self, Ledger};
use crate::program;
use crate::violation::{Violation, require};

/// The timeout of a client's call.
const TIMEOUT: u64 = 300 * MS;

/// One client.
#[derive(Debug)]
struct Client {
    script: Script,
    partition: PartitionId,
    at: usize,
    /// The pending call's number and operation.
    call: Option<(u64, ClientOp)>,
    tries: u32,
    ended: bool,
    ids: RequestIds,
}

/// How a client's requests are identified.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum RequestIds {
    Gateway,
    IdempotencyKeys,
}

/// The state of all simulated clients.
#[derive(Debug)]
pub struct Clients {
    random: SimEntropy,
    clients: Vec<Client>,
    calls: BTreeMap<u64, usize>,
    next_call: u64,
    /// Whether every second client purges its finished instance.
    purging: bool,
    /// Instances whose cause of failure has been fixed.
    fixed: BTreeSet<String>,
}

impl Clients {
    /// The clients of a run.
    pub fn new(seed: u64, setup: &Setup) -> Self {
        let partitions = setup.partitions;
        let client = |script: Script| {
            let (partition, ids) = (partition_of(&script, partitions), RequestIds::Gateway);
            Client { script, partition, at: 0, call: None, tries: 0, ended: false, ids }
        };
        let clients = scripts::draw(seed, setup).into_iter().map(client).collect();
        Self {
            random: SimEntropy::new(seed ^ 1),
            clients,
            calls: BTreeMap::new(),
            next_call: 0,
            purging: false,
            fixed: BTreeSet::new(),
        }
    }

    /// Number of clients.
    pub fn len(&self) -> usize {
        self.clients.len()
    }

    /// Whether there are no clients.
    pub fn is_empty(&self) -> bool {
        self.clients.is_empty()
    }

    fn is_ledger(&self, at: usize) -> bool {
        self.clients.get(at).is_some_and(|client| EntityId::is_meant(&client.script.instance))
    }

    /// Whether every client has seen its orchestration end.
    pub fn all_ended(&self) -> bool {
        self.clients.iter().all(|client| client.ended)
    }

    /// An instance's scheduled start time, if any.
    pub fn scheduled(&self, instance: &str) -> Option<Timestamp> {
        self.clients.iter().find(|client| client.script.instance == instance)?.script.scheduled
    }

    /// Whether this instance's failure is fixed, because it or its root orchestration was rewound.
    pub fn is_fixed(&self, instance: &str) -> bool {
        let top = instance.split('/').next().unwrap_or(instance);
        self.fixed.contains(top)
    }

    /// The orchestrations that were purged recursively, once all clients have finished.
    pub fn removed(&self) -> impl Iterator<Item = &str> {
        // Children started before a restart no longer belong to the instance.
        let keeps_all = |client: &&Client| {
            client.script.client_ops.iter().all(|(_, client_op)| *client_op != ClientOp::Restart)
        };
        let removed = self.clients.iter().step_by(2).filter(|_| self.purging).filter(keeps_all);
        let names = removed.map(|client| client.script.instance.as_str());
        names.filter(|name| !EntityId::is_meant(name))
    }

    /// Describes the unfinished orchestrations.
    pub fn waiting(&self) -> Vec<String> {
        let waiting = self.clients.iter().filter(|client| !client.ended);
        waiting.map(|client| format!("{} ({})", client.script.instance, client.script.program)).collect()
    }

    /// The instances and the partitions they are in.
    pub fn instances(&self) -> Vec<(String, PartitionId)> {
        self.clients.iter().map(|client| (client.script.instance.clone(), client.partition)).collect()
    }

    /// Every client repeats its script with the same request ids, as after a restore.
    pub fn start_over(&mut self) {
        self.recheck(false);
        self.clients.iter_mut().for_each(|client| (client.at, client.tries) = (0, 0));
    }

    /// A gateway's own request ids do not outlive a hub, because it does not retry in another.
    pub(crate) fn use_idempotency_keys(&mut self) {
        self.clients.iter_mut().for_each(|client| client.ids = RequestIds::IdempotencyKeys);
    }

    /// Every client sends its current call again, to a hub with this many partitions.
    pub(crate) fn move_to(&mut self, partitions: u32) {
        self.recheck(false);
        self.clients
            .iter_mut()
            .for_each(|client| client.partition = partition_of(&client.script, partitions));
    }

    /// Makes clients read all orchestrations again. With `purging`, every second one is purged.
    pub fn recheck(&mut self, purging: bool) {
        self.purging = purging;
        self.clients.iter_mut().for_each(|client| {
            client.ended = false;
            client.call = None;
        });
        self.calls.clear();
    }
}

impl Client {
    /// How many signals it sends.
    fn signals(&self) -> u64 {
        let signals =
            self.script.client_ops.iter().filter(|(_, client_op)| matches!(client_op, ClientOp::Signal(_)));
        u64::try_from(signals.count()).unwrap_or(0)
    }

    /// Its next operation: the script, then polling until the instance ends.
    fn client_op(&self, purges: bool) -> ClientOp {
        match self.script.client_ops.get(self.at) {
            Some((_, client_op)) => client_op.clone(),
            None if purges => ClientOp::Purge,
            None => ClientOp::ReadStatus,
        }
    }

    fn request(&self, client_op: &ClientOp) -> Option<RequestId> {
        if !client_op.is_named() {
            return None;
        }
        // As in gateways, the execution id identifies a start, and the request id only marks a retry.
        if *client_op == ClientOp::Start && self.script.known_by_execution {
            return (self.tries > 1).then(|| RequestId::of_start(&execution(&self.script.instance)));
        }
        let counter = u64::try_from(self.at).unwrap_or(0) + 1;
        Some(match self.ids {
            RequestIds::Gateway => RequestId { source: self.script.instance.clone(), counter },
            RequestIds::IdempotencyKeys => {
                RequestId { source: format!("{}/{counter}", self.script.instance), counter: 0 }
            }
        })
    }

    fn command(&self, client_op: &ClientOp) -> Option<Command> {
        let (instance, request) = (self.script.instance.clone(), self.request(client_op));
        Some(match client_op {
            ClientOp::Start => Command::StartOrchestration(StartOrchestration {
                execution: execution(&self.script.instance),
                name: "program".to_owned(),
                input: Some(program::input(&self.script.program)),
                scheduled_start: self.script.scheduled.map(StoredTimestamp::from),
                instance,
                request,
                ..StartOrchestration::default()
            }),
            ClientOp::Raise { name, payload } => Command::RaiseEvent(RaiseEvent {
                instance,
                request,
                name: name.clone(),
                input: Some(payload.clone()),
                or_start: None,
                caller: String::new(),
            }),
            ClientOp::Suspend => {
                Command::Suspend(Suspend { instance, request, reason: None, caller: String::new() })
            }
            ClientOp::Resume => {
                Command::Resume(Resume { instance, request, reason: None, caller: String::new() })
            }
            ClientOp::Terminate => Command::Terminate(Terminate {
                instance,
                request,
                output: None,
                recursive: true,
                caller: String::new(),
            }),
            ClientOp::Purge => Command::Purge(Purge { instance, recursive: true, ..Purge::default() }),
            ClientOp::Signal(number) => {
                let signaled = EntityOperationSignaled {
                    operation: "add".to_owned(),
                    input: Some(entities::addition("client", *number, &instance)),
                    target_instance_id: Some(instance.clone()),
                    ..EntityOperationSignaled::default()
                };
                let kind = Some(EventKind::EntityOperationSignaled(signaled));
                let event = Box::new(HistoryEvent { event_id: -1, timestamp: None, kind });
                Command::SignalEntity(SignalEntity {
                    entity: instance,
                    request,
                    event,
                    is_call: false,
                    caller: String::new(),
                })
            }
            // No request id, so that a late retry does not get the first attempt's reply.
            ClientOp::Rewind => Command::Rewind(Rewind { instance, ..Rewind::default() }),
            ClientOp::Reset(event) => {
                let to = Some(ResetPoint { event: *event, ..ResetPoint::default() });
                Command::Rewind(Rewind { instance, request, to, ..Rewind::default() })
            }
            ClientOp::Restart => Command::Restart(Restart {
                recursive: false,
                execution: execution(&format!("{instance} anew")),
                instance,
                request,
                caller: String::new(),
            }),
            ClientOp::ReadStatus | ClientOp::AwaitFailure | ClientOp::AwaitEnd | ClientOp::Await(_) => {
                return None;
            }
        })
    }
}

fn partition_of(script: &Script, partitions: u32) -> PartitionId {
    InstanceId::parse(&script.instance).map_or(PartitionId(0), |instance| instance.partition(partitions))
}

/// The status query for an instance or entity.
fn status_query(id: &str) -> Option<Query> {
    match EntityId::parse(id) {
        Ok(entity) => Some(Query::Entity { entity, with_state: true }),
        Err(_) => {
            let instance = InstanceId::parse(id).ok()?;
            Some(Query::Instance { instance, with_values: true })
        }
    }
}

/// 32 hex digits, as ingress mints them; the same for every repetition of a start.
fn execution(instance: &str) -> String {
    let hash = |start: u64| {
        instance
            .bytes()
            .fold(start, |hash, byte| (hash ^ u64::from(byte)).wrapping_mul(0x0000_0100_0000_01b3))
    };
    format!("{:016x}{:016x}", hash(1), hash(2))
}

impl World {
    /// Runs a client's next step.
    pub(crate) fn client(&mut self, at: usize) -> Result<(), Violation> {
        let ledger = self.clients.is_ledger(at);
        let purging = self.clients.purging && at.is_multiple_of(2) && !ledger;
        let Some(client) = self.clients.clients.get_mut(at).filter(|client| !client.ended) else {
            return Ok(());
        };
        if client.call.is_some() {
            return Ok(());
        }
        if let ClientOp::Await(other) = client.client_op(purging) {
            client.at += usize::from(self.checkers.outcomes.has_started(&other));
            self.queue.push(self.now + 5 * MS, SimEvent::Client(at));
            return Ok(());
        }
        self.clients.next_call += 1;
        let call = self.clients.next_call;
        client.call = Some((call, client.client_op(purging)));
        self.clients.calls.insert(call, at);
        self.call(at)
    }

    fn call(&mut self, at: usize) -> Result<(), Violation> {
        let Some(client) = self.clients.clients.get_mut(at) else { return Ok(()) };
        let Some((call, client_op)) = &client.call.clone() else { return Ok(()) };
        let call = *call;
        client.tries += 1;
        let (tries, partition) = (client.tries, client.partition);
        let (command, instance) = (client.command(client_op), client.script.instance.clone());
        let client_is_frail =
            client.script.client_ops.iter().any(|(_, client_op)| *client_op == ClientOp::AwaitFailure);
        match client_op {
            ClientOp::Terminate => self.checkers.outcomes.on_termination(&instance),
            ClientOp::Purge => self.checkers.outcomes.on_purge(&instance),
            ClientOp::Start if client_is_frail => self.checkers.outcomes.on_frail(&instance),
            ClientOp::Restart | ClientOp::Reset(_) => self.checkers.outcomes.on_restart(&instance),
            ClientOp::Rewind => drop(self.clients.fixed.insert(instance.clone())),
            ClientOp::Signal(_)
            | ClientOp::Start
            | ClientOp::Raise { .. }
            | ClientOp::Suspend
            | ClientOp::Resume
            | ClientOp::ReadStatus
            | ClientOp::AwaitFailure
            | ClientOp::AwaitEnd
            | ClientOp::Await(_) => {}
        }
        if tries > 1 {
            self.marks.reach("client call repeated");
        }
        let any_node = usize::try_from(self.clients.random.below(self.nodes.len() as u64)).unwrap_or(0);
        // Stale leaders are tried too, and must not answer.
        let leaders = self.leaders(partition);
        let chosen = usize::try_from(self.clients.random.below(leaders.len() as u64)).unwrap_or(0);
        if leaders.len() > 1 {
            self.marks.reach("client call while two believe to lead");
        }
        let led = leaders.get(chosen).map(|(_, node)| *node);
        let to = led.filter(|_| !self.clients.random.chance(100)).unwrap_or(any_node);
        self.trace.line(format_args!("{} call {call} to {to}: {instance} {client_op:?}", self.now));
        self.queue.push(self.now + TIMEOUT, SimEvent::Impatient { call, tries });
        let caller = Requester::Client(call);
        match command {
            Some(command) => {
                let delay = 50 + self.clients.random.below(MS);
                let twice = !self.healed && self.clients.random.chance(50);
                if twice {
                    self.marks.reach("client call delivered twice");
                }
                if let ClientOp::Raise { payload, .. } = client_op
                    && !client_op.is_named()
                {
                    self.marks.reach("call that cannot be told from its repetition");
                    self.checkers.histories.on_raised(payload, 1 + u64::from(twice));
                }
                for copy in 0..=u64::from(twice) {
                    let at = self.now + delay + copy * self.clients.random.below(20 * MS);
                    self.upload_and_send(at, (to, partition), command.clone(), caller);
                }
                Ok(())
            }
            None => {
                let Some(query) = status_query(&instance) else { return Ok(()) };
                let query = Box::new(query);
                let delay = 50 + self.clients.random.below(MS);
                let committed = self.checkers.committed.highest(partition);
                let event = SimEvent::Query { to, partition, query, committed, requester: caller };
                self.queue.push(self.now + delay, event);
                Ok(())
            }
        }
    }

    /// Retries a call that has timed out.
    pub(crate) fn impatient(&mut self, call: u64, tries: u32) -> Result<(), Violation> {
        let Some(at) = self.clients.calls.get(&call).copied() else { return Ok(()) };
        let Some(client) = self.clients.clients.get(at) else { return Ok(()) };
        let waits = client.call.as_ref().is_some_and(|(waited, _)| *waited == call);
        if waits && client.tries == tries { self.call(at) } else { Ok(()) }
    }

    /// Delivers a call's outcome to its client.
    pub(crate) fn answered(&mut self, call: u64, settled: Settled) -> Result<(), Violation> {
        let Some(at) = self.clients.calls.get(&call).copied() else { return Ok(()) };
        let Some(client) = self.clients.clients.get(at) else { return Ok(()) };
        let Some((_, client_op)) = client.call.clone().filter(|(waited, _)| *waited == call) else {
            return Ok(());
        };
        if !self.healed && self.clients.random.chance(50) {
            // This also models a gateway that crashes, after which another one retries.
            self.marks.reach("answer lost on its way to the client");
            return Ok(());
        }
        let (instance, expected) = (client.script.instance.clone(), client.script.expected.clone());
        let done = match settled {
            Settled::Reply(Ok(Outcome::Partition(reply))) => self.replied(&instance, &client_op, &reply)?,
            Settled::Answer(Ok(QueryResult::Instance(view))) => {
                self.shown(&instance, view.as_deref(), &expected)?
            }
            Settled::Answer(Ok(QueryResult::Entity(view))) => {
                self.ledger_shown(&instance, view.as_deref())?
            }
            Settled::Reply(Err(why)) | Settled::Answer(Err(why)) => self.unavailable(&instance, &why)?,
            Settled::Reply(Ok(Outcome::Catalog(_))) | Settled::Answer(Ok(_)) => None,
        };
        let pause = self.pause_after(at);
        if let (Some(ended), Some(client)) = (done, self.clients.clients.get_mut(at)) {
            self.clients.calls.remove(&call);
            client.call = None;
            client.tries = 0;
            client.ended = ended && client.at >= client.script.client_ops.len();
            let stays = matches!(client_op, ClientOp::AwaitFailure | ClientOp::AwaitEnd) && !ended;
            client.at = (client.at + usize::from(!stays)).min(client.script.client_ops.len());
            self.queue.push(self.now + pause, SimEvent::Client(at));
        }
        Ok(())
    }

    fn pause_after(&self, at: usize) -> u64 {
        let Some(client) = self.clients.clients.get(at) else { return MS };
        let next = client.script.client_ops.get(client.at + 1);
        next.map_or(20 * MS, |(pause, _)| *pause)
    }

    /// Returns `Some(ended)` if the reply is definite.
    fn replied(
        &mut self,
        instance: &str,
        client_op: &ClientOp,
        reply: &Reply,
    ) -> Result<Option<bool>, Violation> {
        self.trace.line(format_args!("{} {instance} {client_op:?}: {reply:?}", self.now));
        match (client_op, reply) {
            (_, Reply::Refused(Refusal::PayloadMissing)) => {
                self.marks.reach("payload missing where it is named");
                // The client soon times out and uploads everything again.
                return Ok(None);
            }
            (ClientOp::Start, Reply::Started { .. }) => {
                self.checkers.outcomes.on_started(instance);
            }
            (ClientOp::Start, other) => {
                require(false, "StartsOnce", || format!("start of {instance}: {other:?}"))?;
            }
            (ClientOp::Suspend, Reply::Done) => self.marks.reach("instance suspended and resumed"),
            (ClientOp::Terminate, Reply::Done) => self.marks.reach("instance terminated"),
            (ClientOp::Rewind, reply) => {
                self.checkers.outcomes.on_fixed(instance);
                if *reply == Reply::Done {
                    self.marks.reach("instance rewound");
                }
            }
            (ClientOp::Restart, Reply::Started { .. }) => self.marks.reach("instance restarted"),
            (ClientOp::Reset(_), Reply::Done) => self.marks.reach("instance reset"),
            (ClientOp::Purge, Reply::Purged { .. }) => {
                self.marks.reach("instance purged");
                return Ok(Some(true));
            }
            (_, Reply::Refused(Refusal::InstanceNotFound)) => {
                let purged = matches!(client_op, ClientOp::Purge);
                require(purged, "NothingAcknowledgedLost", || format!("{client_op:?}: {instance} is gone"))?;
            }
            (_, _) => {}
        }
        Ok(Some(false))
    }

    fn shown(
        &mut self,
        instance: &str,
        view: Option<&InstanceView>,
        expected: &str,
    ) -> Result<Option<bool>, Violation> {
        let status = view.map(|view| view.status);
        self.trace.line(format_args!("{} {instance} is {status:?}", self.now));
        self.checkers.outcomes.on_view(instance, view, expected).map(Some)
    }

    /// Checks an entity's state. It has ended once all its operations have arrived and it is unlocked.
    fn ledger_shown(&mut self, id: &str, view: Option<&EntityView>) -> Result<Option<bool>, Violation> {
        let state = view.and_then(|view| view.state.as_deref()).unwrap_or_default();
        let ledger = Ledger::parse(state);
        ledger.check()?;
        let number = id.rsplit('@').next().and_then(|number| number.parse().ok()).unwrap_or(0);
        let mut ended = view.is_some_and(|view| view.lock.is_none() && view.backlog == 0);
        for client in &self.clients.clients {
            let instance = &client.script.instance;
            let own = instance == id;
            if !own && EntityId::is_meant(instance) {
                continue;
            }
            let most =
                if own { client.signals() } else { program::additions(&client.script.program, number) };
            let total = ledger.total(instance);
            require(total <= most, "SignalsCountOnce", || {
                format!("{id} counts {total} for {instance}, which sends {most}")
            })?;
            ended &= match self.checkers.outcomes.ended(instance) {
                _ if own => total == most,
                Some(StatusName::Completed) => total == most,
                Some(_) => true,
                None => false,
            };
        }
        self.trace.line(format_args!("{} {id} is {state:?}, ended {ended}", self.now));
        Ok(Some(ended))
    }

    fn unavailable(&mut self, instance: &str, why: &Unavailable) -> Result<Option<bool>, Violation> {
        self.trace.line(format_args!("{} {instance}: {why}", self.now));
        match why {
            Unavailable::Unknown => self.marks.reach("answer unknown to the client"),
            Unavailable::TooLarge { .. } => {
                return Err(Violation { invariant: "ReasonableSizes", detail: why.to_string() });
            }
            Unavailable::NotLeading
            | Unavailable::Overloaded
            | Unavailable::Halted(_)
            | Unavailable::NotServing
            | Unavailable::Frozen
            | Unavailable::Undeliverable { .. }
            | Unavailable::DiskFull => {}
        }
        // The client soon times out and retries.
        Ok(None)
    }
}
