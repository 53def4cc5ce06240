//! Replaces two voters in turn with replicas that need a snapshot, while injecting every pair of closely spaced faults,
//! at every tick and replica.
//!
//! Like the catalog, the test asks the current leader for the remaining changes. `three_voters` covers longer fault
//! sequences in random runs.

use replication::testing::{Cluster, Faults, Violation};
use replication::{Input, MemberChange, Membership, ReplicaId};

/// Enough ticks for both replacements without faults.
const TICKS: usize = 12;
/// Faults further apart behave like single faults.
const TICKS_BETWEEN: usize = 1;
const NEW: [ReplicaId; 2] = [ReplicaId(4), ReplicaId(5)];

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum InjectedFault {
    /// The replica loses power and some of its unsynced writes.
    Crash,
    /// The replica is isolated for this tick.
    Alone,
}

/// Tick, replica and fault.
type At = (usize, u64, InjectedFault);

/// The next change to request; `None` when both replacements are done.
fn next_change(leader: u64, members: &Membership) -> Option<Vec<MemberChange>> {
    let new = NEW.into_iter().find(|new| !members.voters.contains(new))?;
    if !members.learners.contains(&new) {
        return Some(vec![MemberChange::Learner(new)]);
    }
    let removed = members.voters.iter().find(|voter| voter.0 != leader && !NEW.contains(voter))?;
    Some(vec![MemberChange::Voter(new), MemberChange::Remove(*removed)])
}

fn submit(cluster: &mut Cluster) -> Result<bool, Violation> {
    let Some(leader) = cluster.leader() else { return Ok(false) };
    let members = cluster.group(leader).map(|group| group.members().clone()).unwrap_or_default();
    let Some(changes) = next_change(leader, &members) else { return Ok(!members.is_joint()) };
    // The leader rejects this while another change is in progress.
    cluster.input(leader, Input::ChangeMembers(changes))?;
    Ok(false)
}

fn run(faults: &[At]) -> Result<(), Violation> {
    let mut cluster = Cluster::new(1, 3, Faults { members: 1, ..Faults::NONE })?;
    cluster.converge()?;
    let leader = cluster.leader().unwrap_or_default();
    for _ in 0..10 {
        cluster.propose_at(leader, "something that the log has no more")?;
        cluster.rest(1)?;
    }
    (1..=3).try_for_each(|id| cluster.checkpoint(id))?;
    for tick in 0..TICKS {
        cluster.heal_links();
        cluster.start_only(&[1, 2, 3, 4, 5])?;
        submit(&mut cluster)?;
        cluster.tick_with(|cluster, id| {
            let mut now = faults.iter().filter(|(at, to, _)| (*at, *to) == (tick, id));
            now.try_for_each(|(_, _, fault)| match fault {
                InjectedFault::Crash => cluster.crash(id),
                InjectedFault::Alone => {
                    cluster.isolate(id);
                    Ok(())
                }
            })
        })?;
    }
    for _ in 0..20 {
        cluster.converge()?;
        if submit(&mut cluster)? {
            return Ok(());
        }
    }
    Err(Violation { invariant: "MembersAsWanted", detail: format!("{:?}", cluster.checks().members()) })
}

#[test]
fn voter_replacement_by_snapshot_survives_any_two_faults() {
    assert_eq!(run(&[]), Ok(()));
    let kinds = [InjectedFault::Crash, InjectedFault::Alone];
    let all: Vec<At> =
        (0..TICKS).flat_map(|tick| (1..=5).flat_map(move |id| kinds.map(|kind| (tick, id, kind)))).collect();
    for (number, first) in all.iter().enumerate() {
        let soon = |(tick, ..): &&At| *tick <= first.0 + TICKS_BETWEEN;
        for second in all.iter().skip(number).take_while(soon) {
            let faults = [*first, *second];
            assert_eq!(run(&faults), Ok(()), "{faults:?}");
        }
    }
}
