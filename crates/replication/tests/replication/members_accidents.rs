//! Two voters are replaced, one after the other, by replicas that get the state since the log is compacted; meanwhile
//! any two accidents happen soon after one another, at every tick and to every replica.
//!
//! Whoever leads is asked for what is missing, as a cluster's catalog does. Not here: more accidents in a row, in
//! random runs (`three_voters`).

use replication::testing::{Cluster, Faults, Violation};
use replication::{Input, MemberChange, Membership, ReplicaId};

/// Both replicas have taken their places within these, where nothing is in the way.
const TICKS: usize = 12;
/// What happens later finds what a single accident would.
const TICKS_BETWEEN: usize = 1;
const NEW: [ReplicaId; 2] = [ReplicaId(4), ReplicaId(5)];

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Accident {
    /// It loses power, with some of what it has written and not made durable.
    Crash,
    /// Nobody hears it, nor it anybody, in this tick.
    Alone,
}

/// When, to whom, and what.
type At = (usize, u64, Accident);

/// What a leader is asked for next; `None`: all is as it should be.
fn wish(leader: u64, members: &Membership) -> Option<Vec<MemberChange>> {
    let new = NEW.into_iter().find(|new| !members.voters.contains(new))?;
    if !members.learners.contains(&new) {
        return Some(vec![MemberChange::Learner(new)]);
    }
    let goes = members.voters.iter().find(|voter| voter.0 != leader && !NEW.contains(voter))?;
    Some(vec![MemberChange::Voter(new), MemberChange::Remove(*goes)])
}

fn ask(cluster: &mut Cluster) -> Result<bool, Violation> {
    let Some(leader) = cluster.leader() else { return Ok(false) };
    let members = cluster.group(leader).map(|group| group.members().clone()).unwrap_or_default();
    let Some(changes) = wish(leader, &members) else { return Ok(!members.is_joint()) };
    // It refuses while it changes already.
    cluster.input(leader, Input::ChangeMembers(changes))?;
    Ok(false)
}

fn run(accidents: &[At]) -> Result<(), Violation> {
    let mut cluster = Cluster::new(1, 3, Faults { members: 1, ..Faults::NONE })?;
    cluster.converge()?;
    let leader = cluster.leader().unwrap_or_default();
    for _ in 0..10 {
        cluster.propose_at(leader, "something that the log has no more")?;
        cluster.rest(1)?;
    }
    (1..=3).try_for_each(|id| cluster.checkpoint(id))?;
    for tick in 0..TICKS {
        cluster.mend();
        cluster.start_only(&[1, 2, 3, 4, 5])?;
        ask(&mut cluster)?;
        cluster.tick_with(|cluster, id| {
            let mut now = accidents.iter().filter(|(at, to, _)| (*at, *to) == (tick, id));
            now.try_for_each(|(_, _, accident)| match accident {
                Accident::Crash => cluster.crash(id),
                Accident::Alone => {
                    cluster.isolate(id);
                    Ok(())
                }
            })
        })?;
    }
    for _ in 0..20 {
        cluster.converge()?;
        if ask(&mut cluster)? {
            return Ok(());
        }
    }
    Err(Violation { invariant: "MembersAsWanted", detail: format!("{:?}", cluster.checks().members()) })
}

#[test]
fn two_accidents_while_members_get_the_state_and_others_go_do_no_harm() {
    assert_eq!(run(&[]), Ok(()));
    let kinds = [Accident::Crash, Accident::Alone];
    let all: Vec<At> =
        (0..TICKS).flat_map(|tick| (1..=5).flat_map(move |id| kinds.map(|kind| (tick, id, kind)))).collect();
    for (number, first) in all.iter().enumerate() {
        let soon = |(tick, ..): &&At| *tick <= first.0 + TICKS_BETWEEN;
        for second in all.iter().skip(number).take_while(soon) {
            let accidents = [*first, *second];
            assert_eq!(run(&accidents), Ok(()), "{accidents:?}");
        }
    }
}
