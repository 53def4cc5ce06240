//! One run: a phase with faults, a fault-free phase in which all work must finish, then a power
//! failure on all nodes and a second check.

use std::time::Duration;

use engine::id::PartitionId;
use partition::core::Partition;
use partition::messages::Event;
use partition::replica::{LEADER_PAUSE_TICKS, Pace};
use platform::fault::Restart;
use replication::testing::{Cluster as Groups, Faults as Troubled};
use replication::{Membership, ReplicaId};

use crate::backup;
use crate::checkers;
use crate::cluster::node::Node;
use crate::cluster::process::Setup;
use crate::cluster::queue::{MS, Micros};
use crate::cluster::{TICK, World};
use crate::faults;
use crate::forced_recovery;
use crate::log_alone;
use crate::marks::Marks;
use crate::recovery;
use crate::violation::{self, Violation, require};
use crate::whole;
use crate::witness;

/// The length of the fault phase.
const FAULT_PHASE: Micros = 1_500 * MS;
/// The time allowed for all work to finish after the fault phase.
pub(crate) const PEACE: Micros = 60_000 * MS;
/// How long a partition may be without a leader once its node is gone and the others are reachable.
const MISSED_WITHIN: Micros = 800 * MS;
/// The polling interval while waiting for descendants to end.
const POLL_INTERVAL: Micros = 200 * MS;

/// Steps in the Raft-only simulation.
const GROUP_STEPS: usize = 2_000;

/// The kind of system that a run simulates.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Shape {
    /// Partitions without a control plane, with this many replicas each.
    Voters(u64),
    /// A rolling upgrade.
    Upgrade,
    /// A release of a hosted service.
    Rollout,
    /// An upgrade, retention and certificates under clock faults.
    Clocks,
    /// A lease whose workers come and go.
    Flapping,
    /// Two linked clusters.
    Link,
    /// A whole cluster with its catalog.
    Cluster,
    /// A hub that is backed up and then restored.
    Backup,
    /// A hub whose partitions lose their quorum and are recovered.
    Recovery,
    /// A hub that gets another number of partitions.
    Resize,
}

impl std::fmt::Display for Shape {
    /// As on the command line.
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        match self {
            Self::Voters(voters) => write!(f, "--voters {voters}"),
            Self::Upgrade | Self::Rollout | Self::Clocks => f.write_str("--upgrades"),
            Self::Flapping => f.write_str("--flapping"),
            Self::Link => f.write_str("--links"),
            Self::Cluster => f.write_str("--clusters"),
            Self::Backup => f.write_str("--backups"),
            Self::Recovery => f.write_str("--recoveries"),
            Self::Resize => f.write_str("--resizes"),
        }
    }
}

/// The parameters of a run.
#[derive(Debug, Clone, Copy)]
pub struct Options {
    /// The seed.
    pub seed: u64,
    /// The kind of system to simulate.
    pub shape: Shape,
    /// Keep every line of the trace.
    pub keep_trace: bool,
}

/// The results of a run.
#[derive(Debug, Clone, Default)]
pub struct Report {
    /// The coverage marks reached.
    pub marks: Marks,
    /// A hash of the whole trace.
    pub digest: u64,
    /// Number of trace lines.
    pub lines: u64,
    /// The trace, if it was kept.
    pub text: String,
    /// Simulated microseconds.
    pub time: Micros,
}

/// A run that violated an invariant.
#[derive(Debug, Clone)]
pub struct Failure {
    /// The violated invariant.
    pub violation: Violation,
    /// The simulated time of the violation.
    pub at: Micros,
    /// The results and trace up to the violation.
    pub report: Report,
}

/// Runs a seed. A panic out of the simulated code is a violation like any other.
pub fn run(options: Options) -> Result<Report, Box<Failure>> {
    match std::panic::catch_unwind(|| run_or_panic(options)) {
        Ok(outcome) => outcome,
        Err(panic) => {
            let text = panic.downcast_ref::<String>().cloned();
            let text = text.or_else(|| panic.downcast_ref::<&str>().map(|text| (*text).to_owned()));
            let detail = text.unwrap_or_else(|| "a panic without words".to_owned());
            let violation = Violation { invariant: "NoPanic", detail };
            Err(Box::new(Failure { violation, at: 0, report: Report::default() }))
        }
    }
}

fn run_or_panic(options: Options) -> Result<Report, Box<Failure>> {
    let play_in = |mut world: World, play: fn(&mut World) -> Result<(), Violation>| (play(&mut world), world);
    let (result, mut world) = match options.shape {
        Shape::Voters(voters) => play_in(partitions(options, voters), play),
        Shape::Rollout => return crate::service_rollout::run(options),
        Shape::Clocks => return crate::clock_faults::run(options),
        Shape::Upgrade => return crate::rolling_upgrade::run(options),
        Shape::Flapping => return crate::flapping::run(options),
        Shape::Link => return crate::link::run(options),
        Shape::Cluster => play_in(whole::world(options.seed, options.keep_trace), whole::play),
        Shape::Backup => backup::play(options),
        Shape::Recovery => recovery::play(options),
        Shape::Resize => crate::resize::play(options),
    };
    match result {
        Ok(()) => Ok(report(&world)),
        // The replica's rows are ahead of its remaining log, so it stays down until it is replaced.
        Err(violation) if violation.invariant == violation::NOTICED => {
            world.marks.reach("rotted replica refused to open");
            Ok(report(&world))
        }
        Err(violation) => Err(Box::new(Failure { violation, at: world.now, report: report(&world) })),
    }
}

/// A world without a control plane.
fn partitions(options: Options, voters: u64) -> World {
    let setup = Setup {
        seed: options.seed,
        voters,
        nodes: voters + u64::from(voters > 1 && options.seed % 4 == 1),
        partitions: 2 + u32::from(options.seed.is_multiple_of(3)),
        sites: 0,
        witness: voters == 3 && options.seed % 8 == 7,
        backup: None,
    };
    let nodes = usize::try_from(setup.nodes).unwrap_or(1);
    let plan = faults::plan(options.seed, nodes, setup.partitions, FAULT_PHASE);
    let mut world = World::new(setup, plan, options.keep_trace);
    if nodes > 1 {
        (world.network.lost, world.network.doubled, world.network.late) = (20, 20, 50);
    }
    world
}

fn report(world: &World) -> Report {
    Report {
        marks: world.marks.clone(),
        digest: world.trace.digest(),
        lines: world.trace.count(),
        text: world.trace.text().to_owned(),
        time: world.now,
    }
}

/// First simulates Raft without tables or disks, which covers many more elections in the same time.
fn play_groups(setup: &Setup) -> Result<(), Violation> {
    let run = || {
        let mut groups = match setup.witness {
            true => Groups::with_witness(setup.seed, Troubled::SOME)?,
            false => Groups::new(setup.seed, setup.voters, Troubled::SOME)?,
        };
        groups.run(GROUP_STEPS)?;
        groups.converge()
    };
    run().map_err(|violation| Violation { invariant: violation.invariant, detail: violation.detail })
}

fn play(world: &mut World) -> Result<(), Violation> {
    play_groups(&world.setup)?;
    world.run(FAULT_PHASE, |_| false)?;
    world.heal();
    everything_ends(world)?;
    replicas_agree(world)?;
    let lost = world.checkers.ahead.take_lost(&world.checkers.committed);
    world.marks.reach_times("activity ran whose turn was lost", lost);
    (0..world.nodes.len()).for_each(|node| world.kill(node, Restart::PowerCut));
    world.recheck(false);
    everything_ends(world)?;
    replicas_agree(world)?;
    world.recheck(true);
    everything_ends(world)?;
    removals_reach_all(world)?;
    replicas_agree(world)?;
    timer_is_due_in_a_hand_over(world)?;
    lost_leader_is_missed(world)?;
    stalled_leader_gives_way(world)?;
    leader_steps_aside(world)?;
    forced_recovery::play(world)?;
    witness::outlast_a_voter(world)?;
    damage(world)?;
    // Once for each seed.
    if world.setup.voters == 1 { log_alone::play(world.setup.seed, &mut world.marks) } else { Ok(()) }
}

/// On some seeds a timer becomes due during a failing leadership transfer, with no later event to trigger it.
fn timer_is_due_in_a_hand_over(world: &mut World) -> Result<(), Violation> {
    let partition = PartitionId(0);
    let Some(leader) = world.leader(partition).filter(|_| world.nodes.len() > 1 && world.setup.seed % 8 == 2)
    else {
        return Ok(());
    };
    world.start_once(partition, "t80");
    world.run(world.now + 40 * MS, |_| false)?;
    let lasts = world.inject_failed_transfer(partition, (leader + 1) % world.nodes.len(), 150)?;
    world.run(world.now + lasts, |_| false)?;
    world.network.heal_links();
    everything_ends(world)?;
    replicas_agree(world)
}

/// LostLeaderIsMissed: an idle partition detects a lost leader as quickly as a busy one.
fn lost_leader_is_missed(world: &mut World) -> Result<(), Violation> {
    let partition = PartitionId(0);
    let is_in_idle_mode = |world: &World| {
        let leader = world.leader(partition).and_then(|node| world.nodes.get(node));
        let core = leader.and_then(|node| Some(&node.process.as_ref()?.replicas.get(&partition)?.core));
        core.is_some_and(|core| core.pace() == Pace::Slow)
    };
    let was_in_idle_mode = world.run(world.now + 2_000 * MS, is_in_idle_mode)?;
    let is_spare = has_a_spare_voter(world, partition);
    let Some(lost) = world.leader(partition).filter(|_| was_in_idle_mode && is_spare) else { return Ok(()) };
    world.marks.reach("leader of an unused group lost");
    world.kill_for(lost, Restart::ProcessKilled, 2 * MISSED_WITHIN);
    let is_replaced = |world: &World| world.leader(partition).is_some();
    let replaced = world.run(world.now + MISSED_WITHIN, is_replaced)?;
    require(replaced, "LostLeaderIsMissed", || {
        format!("nobody leads since node {lost} is gone: {}", positions(world))
    })?;
    // Wait until all replicas are back.
    replicas_agree(world)
}

/// StalledLeaderGivesWay: a partition whose leader's disk hangs continues without it, though its node
/// is reachable.
fn stalled_leader_gives_way(world: &mut World) -> Result<(), Violation> {
    let partition = PartitionId(0);
    let is_selected = world.setup.seed % 5 == 1 && has_a_spare_voter(world, partition);
    let Some(stalled) = world.leader(partition).filter(|_| is_selected) else { return Ok(()) };
    world.marks.reach("disk of a leader hung");
    world.on_disk(stalled, |disk| disk.slow_syncs(1_000, Duration::from_micros(2 * MISSED_WITHIN)));
    world.start_once(partition, "a1");
    let is_replaced = |world: &World| world.leader(partition).is_some_and(|leader| leader != stalled);
    let replaced = world.run(world.now + MISSED_WITHIN, is_replaced)?;
    require(replaced, "StalledLeaderGivesWay", || format!("node {stalled} hangs: {}", positions(world)))?;
    world.on_disk(stalled, |disk| disk.slow_syncs(0, Duration::ZERO));
    world.run(world.now + 2 * MISSED_WITHIN, |_| false)?;
    everything_ends(world)?;
    replicas_agree(world)
}

/// SteppingAsideEnds: after a leader steps aside, the others elect a new one. If they lack a quorum, it leads again.
fn leader_steps_aside(world: &mut World) -> Result<(), Violation> {
    let partition = PartitionId(0);
    let is_selected = world.setup.seed % 16 == 8 && has_a_spare_voter(world, partition);
    let leader = world.leader(partition).filter(|_| is_selected);
    let Some(process_id) = leader.and_then(|node| world.process_id(node)) else { return Ok(()) };
    world.marks.reach("leader stepped aside");
    world.start_once(partition, "a1");
    world.run(world.now + 2 * TICK, |_| false)?;
    let is_needed = world.random.chance(500);
    if is_needed {
        world.inject_failed_transfer(partition, (process_id.node + 1) % world.nodes.len(), 0)?;
    }
    world.feed(process_id, partition, Event::PauseLeader)?;
    world.run(world.now + 2 * TICK, |_| false)?;
    let grace = if is_needed { u64::from(LEADER_PAUSE_TICKS) * TICK } else { 0 };
    let is_led =
        |world: &World| world.leader(partition).is_some_and(|node| is_needed || node != process_id.node);
    let led = world.run(world.now + grace + MISSED_WITHIN, is_led)?;
    require(led, "SteppingAsideEnds", || {
        format!("node {} keeps still: {}", process_id.node, positions(world))
    })?;
    world.network.heal_links();
    everything_ends(world)?;
    replicas_agree(world)
}

/// A group of two voters needs both.
fn has_a_spare_voter(world: &World, partition: PartitionId) -> bool {
    world.wanted.get(&partition).is_some_and(|wanted| wanted.len() > 2)
}

/// Flips a bit on a stopped node's disk. It must be detected or harmless.
fn damage(world: &mut World) -> Result<(), Violation> {
    // Wait for the idle WAL's durability marker. Before that, a corrupt last append looks like a torn write.
    world.run(world.now + 700 * MS, |_| false)?;
    if !world.is_marked_durable(0) {
        return Ok(());
    }
    let known: Vec<_> = world.committed_on(0);
    world.kill(0, Restart::ProcessKilled);
    world.run(world.now + MS, |_| false)?;
    if let Some(node) = world.nodes.first_mut() {
        node.bring_up_disk();
        let salvaged = checkers::corruption::try_on(&node.disk, world.setup.seed)?;
        world.marks.reach_times("damaged log salvaged", salvaged);
    }
    let Some(flipped) = world.flip_bit(0) else { return Ok(()) };
    let until = world.now + 2_000 * MS;
    let noticed = match world.run(until, agreed).and_then(|_| world.check_all_replicas()) {
        Ok(()) => false,
        Err(violation) if NOTICED.contains(&violation.invariant) => true,
        Err(violation) => return Err(violation),
    };
    if noticed {
        world.marks.reach("flipped bit noticed");
        return Ok(());
    }
    let kept = world.committed_on(0);
    require(kept.iter().zip(&known).all(|(kept, known)| kept >= known), "DamageIsNeverSilent", || {
        format!("{flipped}: committed was {known:?} and is {kept:?}")
    })
}

/// The only violations that a corrupt node may cause.
const NOTICED: &[&str] = &["NodeOpens", "NothingHalts"];

pub(crate) fn everything_ends(world: &mut World) -> Result<(), Violation> {
    world.finish_auxiliary()?;
    let until = world.now + PEACE;
    let ended = world.run(until, |world| world.clients.all_ended())?;
    require(ended, "EverythingEnds", || format!("still open: {}", world.clients.waiting().join(", ")))?;
    // Descendants of a terminated instance end slightly later.
    while world.open_instances() > 0 {
        require(world.now < until + PEACE, "EverythingEnds", || {
            format!("{} descendants are still open", world.open_instances())
        })?;
        world.run(world.now + POLL_INTERVAL, |_| false)?;
    }
    Ok(())
}

/// Checks that a recursive purge removes the descendants of every execution.
pub(crate) fn removals_reach_all(world: &mut World) -> Result<(), Violation> {
    let until = world.now + PEACE;
    while let Some(left) = world.left_below_removed() {
        require(world.now < until, "RemovalsReachAll", || format!("{left} is still there"))?;
        world.run(world.now + POLL_INTERVAL, |_| false)?;
    }
    Ok(())
}

pub(crate) fn replicas_agree(world: &mut World) -> Result<(), Violation> {
    let (until, idle) = (world.now + PEACE, world.idle_payloads()?);
    let agreed = world.run(until, agreed)?;
    require(agreed, "ReplicasAgree", || format!("some replica does not catch up: {}", positions(world)))?;
    world.check_all_replicas()?;
    every_tick_fires(world)?;
    payloads_are_named(world)?;
    world.marks.reach_times("payload that nothing names removed", idle.unwrap_or(0));
    all_events_are_delivered(world)
}

fn every_tick_fires(world: &mut World) -> Result<(), Violation> {
    let until = world.now + PEACE;
    let rested = world.run(until, World::tickers_rest)?;
    require(rested, "TicksFireOnce", || "some schedule has no end".to_owned())?;
    // The last run may still be in flight to another partition.
    world.run(world.now + 500 * MS, |_| false)?;
    world.check_ticks()
}

/// Checks that unreferenced payloads are deleted when they expire.
fn payloads_are_named(world: &mut World) -> Result<(), Violation> {
    let until = world.now + PEACE;
    while world.idle_payloads()? != Some(0) {
        require(world.now < until, "PayloadsAreNamed", || {
            "some payload that nothing names stays".to_owned()
        })?;
        world.run(world.now + POLL_INTERVAL, |_| false)?;
    }
    Ok(())
}

fn all_events_are_delivered(world: &mut World) -> Result<(), Violation> {
    let until = world.now + PEACE;
    loop {
        let rested = world.run(until, World::senders_are_idle)?;
        require(rested, "EverythingIsTold", || "some courier has no end".to_owned())?;
        if !world.resend_letters() {
            return world.check_deliveries();
        }
        // Wait until redelivery is requested and has started.
        world.run(world.now + POLL_INTERVAL, |_| false)?;
        require(world.now < until, "EverythingIsTold", || "some letter stays".to_owned())?;
    }
}

/// Describes each replica's position, to diagnose lag.
pub(crate) fn positions(world: &World) -> String {
    let of_node = |(node, state): (usize, &Node)| {
        let replicas = state.process.iter().flat_map(|process| &process.replicas);
        let groups = replicas.map(move |(partition, hosted)| {
            format!(
                "node {node} {partition:?} {:?} of {:?}",
                hosted.core.group(),
                hosted.core.group().members()
            )
        });
        groups.collect::<Vec<_>>()
    };
    world.nodes.iter().enumerate().flat_map(of_node).collect::<Vec<_>>().join("; ")
}

/// Whether every partition has a leader and its desired members, all running and at the same commit index.
pub(crate) fn agreed(world: &World) -> bool {
    world.wanted.iter().all(|(partition, wanted)| {
        let core = |node: usize| {
            let process = world.nodes.get(node)?.process.as_ref()?;
            process.replicas.get(partition).map(|hosted| &hosted.core)
        };
        let Some(leader) = world.leader(*partition).and_then(core) else { return false };
        let members = Membership::of_voters(wanted.iter().copied().map(ReplicaId));
        let node = |replica: &u64| usize::try_from(*replica % ReplicaId::WITNESSES_FROM).unwrap_or(1) - 1;
        // A full witness accepts no more entries until the next write.
        let agrees =
            |core: &Partition| core.committed() == leader.committed() || !core.group().takes_commands();
        let all_agree = wanted.iter().all(|replica| core(node(replica)).is_some_and(agrees));
        leader.group().members() == &members && all_agree
    })
}
