//! The simulated world: nodes with production logs, tables, Raft groups and cores, plus a network,
//! clients, workers and faults. Events run one at a time.
//!
//! - [`queue`]: future events; [`network`]: links; [`node`], [`process`]: machines
//! - `feeding`: core inputs and outputs; `disks`: WAL and checkpoint threads; `effects`: dispatch
//! - `fault_injection`: faults; `requests`: requests and replies; [`payloads`]: large payloads
//! - `leases`: ownership changes; `snapshots`: snapshot transfer; `node_loss`: lost disks and lost
//!   writes

mod disks;
mod effects;
mod fault_injection;
mod feeding;
pub(crate) mod leases;
pub mod network;
pub mod node;
mod node_loss;
pub mod payloads;
pub mod process;
pub mod queue;
mod requests;
mod snapshots;
mod tickers;
mod webhooks;

use std::collections::{BTreeMap, BTreeSet};

use engine::id::{LeaseEpoch, PartitionId};
use partition::dispatch::Owner;
use partition::messages::Settled;
use platform::fault::SimEntropy;

pub(crate) use self::feeding::group_on;
use self::network::Network;
use self::node::Node;
use self::process::{Process, Setup};
use self::queue::{MS, Micros, ProcessId, Queue, SimEvent};
use crate::checkers::Checkers;
use crate::control::lineages::Ending;
use crate::faults::Fault;
use crate::marks::Marks;
use crate::trace::Trace;
use crate::violation::Violation;
use crate::workers::Workers;
use crate::workloads::{AuxiliaryWorkloads, Clients};

/// The Raft tick interval.
pub(crate) const TICK: Micros = 10 * MS;
/// An idle group gets one tick in this many.
const SLOWLY: u64 = 10;

/// A wall clock that shows the wrong time.
#[derive(Debug)]
pub struct WrongClock {
    /// The node's index.
    pub node: usize,
    /// Entries were stamped with its time, because the error was undetectable.
    pub has_stamped: bool,
}

/// All state of a simulation run.
#[derive(Debug)]
#[expect(clippy::struct_excessive_bools, reason = "independent facts")]
pub struct World {
    /// Settings shared by all processes.
    pub setup: Setup,
    /// Microseconds since the beginning.
    pub now: Micros,
    /// Future events.
    pub queue: Queue,
    /// The world's own random stream.
    pub random: SimEntropy,
    /// The machines.
    pub nodes: Vec<Node>,
    /// The links between them.
    pub network: Network,
    /// The simulated clients.
    pub clients: Clients,
    /// The auxiliary workloads.
    pub auxiliary: AuxiliaryWorkloads,
    /// The simulated workers.
    pub workers: Workers,
    /// Each partition's desired members.
    pub wanted: BTreeMap<PartitionId, BTreeSet<u64>>,
    /// The hub's owner according to the modelled catalog.
    pub lease: Owner,
    /// The fault schedule.
    pub plan: Vec<(Micros, Fault)>,
    /// The one node, if any, that lost an acknowledged write to corruption.
    pub corrupted: Option<usize>,
    /// When corruption of the next vote was armed.
    pub vote_corruption_at: Option<Micros>,
    /// Machines that are gone permanently.
    pub lost: BTreeSet<usize>,
    /// The machine whose disk has ignored syncs.
    pub lying_disk: Option<usize>,
    /// Machines with injected disk faults, which may detect corruption.
    pub faulty_disks: BTreeSet<usize>,
    /// The machine whose log fails with its next sync.
    pub log_fails: Option<usize>,
    /// The process that keeps running with a failed WAL and reports that to its peers.
    pub failed: Option<ProcessId>,
    /// The operator's last reply.
    pub operator: Option<Settled>,
    /// Responses that the tasks of a backup run have not collected yet, by call.
    pub responses: BTreeMap<u64, Settled>,
    /// The operator's last handover request.
    pub hand_over: Option<engine::catalog::Command>,
    /// Since when the operator has been waiting to exclude the target node of the next replica
    /// move.
    pub bars_next: Option<Micros>,
    /// The catalog's Raft messages are dropped until this time.
    pub catalog_mute_until: Micros,
    /// The lineage change in progress.
    pub ending: Option<Ending>,
    /// The one clock, if any, that is an hour off.
    pub wrong_clock: Option<WrongClock>,
    /// The fault phase is over, and all work must now finish.
    pub healed: bool,
    /// A resize fills this hub, so its leaders create no schedules of their own.
    pub is_incoming: bool,
    /// The invariant checkers.
    pub checkers: Checkers,
    /// The event trace.
    pub trace: Trace,
    /// The coverage marks reached.
    pub marks: Marks,
}

impl World {
    /// A world in which nothing has started yet.
    pub fn new(setup: Setup, plan: Vec<(Micros, Fault)>, keep_trace: bool) -> Self {
        let mut world = Self::idle(setup, plan, keep_trace);
        // A run with a catalog bootstraps its cluster first.
        if world.setup.sites == 0 {
            world.begin(MS);
        }
        world
    }

    /// A world in which only the nodes will start.
    pub(crate) fn idle(setup: Setup, plan: Vec<(Micros, Fault)>, keep_trace: bool) -> Self {
        let random = SimEntropy::new(setup.seed ^ 0x776f_726c_6400_0000);
        let fork = |salt: u64| setup.seed.wrapping_mul(0x9e37_79b9_7f4a_7c15) ^ salt;
        let count = usize::try_from(setup.nodes).unwrap_or(1);
        let nodes = (0..count).map(|node| Node::new(fork(node as u64))).collect();
        let mut world = Self {
            now: 0,
            queue: Queue::default(),
            random,
            nodes,
            network: Network::new(fork(0x100)),
            clients: Clients::new(fork(0x200), &setup),
            auxiliary: AuxiliaryWorkloads::new(&setup),
            workers: Workers::new(fork(0x300)),
            wanted: (0..setup.partitions)
                .map(|partition| (PartitionId(partition), setup.first_voters().collect()))
                .collect(),
            lease: Owner { epoch: LeaseEpoch(1), site: "site-0".to_owned(), app: String::new() },
            plan,
            corrupted: None,
            vote_corruption_at: None,
            lost: BTreeSet::new(),
            lying_disk: None,
            faulty_disks: BTreeSet::new(),
            log_fails: None,
            failed: None,
            operator: None,
            responses: BTreeMap::new(),
            hand_over: None,
            bars_next: None,
            catalog_mute_until: 0,
            ending: None,
            wrong_clock: None,
            healed: false,
            is_incoming: false,
            checkers: Checkers::default(),
            trace: Trace::new(keep_trace),
            marks: Marks::default(),
            setup,
        };
        for node in 0..count {
            world.queue.push(0, SimEvent::Start(node));
        }
        world
    }

    /// Starts the clients, `pace` apart, and schedules the faults.
    pub fn begin(&mut self, pace: Micros) {
        self.start_clients(pace);
        self.schedule_faults();
    }

    pub(crate) fn start_clients(&mut self, pace: Micros) {
        for client in 0..self.clients.len() {
            self.queue.push(self.now + pace * (1 + client as u64), SimEvent::Client(client));
        }
        self.start_background_traffic();
        self.start_auxiliary();
    }

    pub(crate) fn schedule_faults(&mut self) {
        for (number, (at, _)) in self.plan.iter().enumerate() {
            self.queue.push(self.now + *at, SimEvent::Fault(number));
        }
    }

    /// Runs events until the time `until` or until `done` holds. Returns whether it held.
    pub fn run(&mut self, until: Micros, done: impl Fn(&Self) -> bool) -> Result<bool, Violation> {
        while !done(self) {
            match self.queue.pop() {
                Some((at, event)) if at <= until => {
                    self.now = at;
                    match self.paused_until(&event) {
                        Some(later) => self.queue.push(later, event),
                        None => self.happen(event)?,
                    }
                }
                later => {
                    if let Some((at, event)) = later {
                        self.queue.push(at, event);
                    }
                    self.now = until;
                    return Ok(done(self));
                }
            }
        }
        Ok(true)
    }

    /// When the event's node resumes, if it is paused.
    fn paused_until(&self, event: &SimEvent) -> Option<Micros> {
        let node = self.nodes.get(event.node()?)?;
        (node.paused_until > self.now).then_some(node.paused_until)
    }

    fn happen(&mut self, sim_event: SimEvent) -> Result<(), Violation> {
        match sim_event {
            SimEvent::Start(node) => self.start(node),
            SimEvent::Tick(process_id) => self.tick(process_id),
            SimEvent::Settle(process_id, partition) => self.settle(process_id, partition),
            SimEvent::Feed(process_id, partition, event) => self.feed(process_id, partition, *event),
            SimEvent::LogWrite(process_id) => self.log_write(process_id),
            SimEvent::LogDone(process_id, owners) => self.log_done(process_id, owners),
            SimEvent::Stalled(process_id, is_stalled) => self.stalled(process_id, is_stalled),
            SimEvent::LogIdle(process_id, appends) => self.log_idle(process_id, appends),
            SimEvent::Store(process_id, partition, store) => self.store(process_id, partition, *store),
            SimEvent::Rows { to, partition, carried } => self.deliver_snapshot(to, partition, &carried),
            SimEvent::Message { to, partition, from, bytes } => self.message(to, partition, from, bytes),
            SimEvent::Ask { to, partition, request, requester } => {
                self.submit(to, partition, *request, requester)
            }
            SimEvent::Query { to, partition, query, committed, requester } => {
                self.submit_query(to, partition, (*query, committed), requester)
            }
            SimEvent::Ticker(process_id, partition) => self.ticker(process_id, partition),
            SimEvent::WebhookSender(process_id, partition, since) => {
                self.webhook_sender(process_id, partition, since)
            }
            SimEvent::SendDesiredMembers(process_id, partition) => {
                self.send_desired_members(process_id, partition)
            }
            SimEvent::Posted(posted) => {
                self.posted(posted);
                Ok(())
            }
            SimEvent::Follow(process_id) => self.follow(process_id),
            SimEvent::PollLeases(process_id) => self.poll_leases(process_id),
            SimEvent::AskForLease(process_id) => self.request_node_lease(process_id),
            SimEvent::LeaseAsked { seed, by, asked, mark } => {
                self.lease_asked(seed, by, (asked, mark));
                Ok(())
            }
            SimEvent::LeaseGranted { to, seed, asked, grant, wall } => {
                self.lease_granted(to, seed, (asked, wall), &grant);
                Ok(())
            }
            SimEvent::CallReply(process_id, call, settled) => self.on_call_reply(process_id, call, *settled),
            SimEvent::DeliverWork(hand_out) => self.hand_out(&hand_out),
            SimEvent::Overdue(hand_out) => self.overdue(hand_out),
            SimEvent::Client(client) => self.client(client),
            SimEvent::BackgroundTraffic => {
                self.run_background_traffic();
                Ok(())
            }
            SimEvent::AuxiliaryRound => {
                self.run_auxiliary_round();
                Ok(())
            }
            SimEvent::Impatient { call, tries } => self.impatient(call, tries),
            SimEvent::Fault(number) => self.fault(number),
            SimEvent::FaultEnds(number) => self.fault_ends(number),
        }
    }

    /// The running process of a node.
    pub fn process_id(&self, node: usize) -> Option<ProcessId> {
        self.nodes.get(node)?.process.as_ref().map(|process| process.process_id)
    }

    /// The process with this id, if it is still running.
    pub(crate) fn process(&mut self, process_id: ProcessId) -> Option<&mut Process> {
        self.nodes.get_mut(process_id.node)?.process(process_id)
    }

    /// A random time between `least` and `least + spread` from now.
    pub(crate) fn soon(&self, least: Micros, spread: Micros) -> Micros {
        self.now + least + self.random.below(spread)
    }
}
