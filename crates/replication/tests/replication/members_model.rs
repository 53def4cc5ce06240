//! Model-checks replacing one of three voters with a replica that needs a snapshot, over every order of elections,
//! appends, snapshot transfers and membership changes.
//!
//! The model has the rules of raft-rs and this crate: changes take effect on commit, are joint and run one at a time,
//! and a snapshot carries the membership at its position. It shows that these rules suffice, and that each one that can
//! be disabled is necessary. `members_accidents` and the simulator test the real code.

use stateright::{Checker as _, HasDiscoveries, Model, Property};

/// Replicas 0, 1 and 2 are the initial voters; learner 3 replaces 2.
const NODES: usize = 4;
const GOES: u8 = 1 << 2;
const COMES: u8 = 1 << 3;
const TERM_MAX: u8 = 3;
const LOG_MAX: usize = 7;

/// Members, a bit each. `outgoing` votes too, while a change is joint.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
struct Members {
    voters: u8,
    outgoing: u8,
    learners: u8,
}

const FIRST: Members = Members { voters: 0b0111, outgoing: 0, learners: COMES };

impl Members {
    fn all(self) -> u8 {
        self.voters | self.outgoing | self.learners
    }

    /// Whether `those` form a quorum.
    fn decide(self, those: u8) -> bool {
        let most = |of: u8| of == 0 || (of & those).count_ones() * 2 > of.count_ones();
        most(self.voters) && most(self.outgoing)
    }

    /// The next membership that a leader proposes.
    fn next(self, rules: Rules) -> Option<Self> {
        let wanted = Self { voters: FIRST.voters & !GOES | COMES, outgoing: 0, learners: 0 };
        match self {
            FIRST if rules != Rules::WithoutJoint => Some(Self { outgoing: self.voters, ..wanted }),
            _ => (self != wanted).then_some(wanted),
        }
    }
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
struct Entry {
    term: u8,
    /// For a membership change, the membership once it commits.
    members: Option<Members>,
}

/// A snapshot.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
struct State {
    index: usize,
    term: u8,
    members: Members,
}

#[derive(Debug, Clone, PartialEq, Eq, Hash)]
struct Replica {
    term: u8,
    /// It was elected in its term and has seen no later one.
    leads: bool,
    /// The snapshot that `log` follows.
    state: State,
    log: Vec<Entry>,
    committed: usize,
}

impl Replica {
    fn last(&self) -> (u8, usize) {
        (self.log.last().map_or(self.state.term, |entry| entry.term), self.state.index + self.log.len())
    }

    fn term_at(&self, index: usize) -> Option<u8> {
        let at = index.checked_sub(self.state.index)?;
        if at == 0 { Some(self.state.term) } else { self.log.get(at - 1).map(|entry| entry.term) }
    }

    /// Its snapshot and membership at the commit index.
    fn known(&self) -> State {
        let committed = &self.log[..self.committed - self.state.index];
        let members = committed.iter().rev().find_map(|entry| entry.members).unwrap_or(self.state.members);
        State { index: self.committed, term: self.term_at(self.committed).unwrap_or(0), members }
    }

    /// Whether it has an uncommitted membership change or entry of an earlier term.
    fn is_busy(&self) -> bool {
        let open = &self.log[self.committed - self.state.index..];
        open.iter().any(|entry| entry.term < self.term || entry.members.is_some())
    }
}

#[derive(Debug, Clone, PartialEq, Eq, Hash)]
struct World {
    replicas: [Replica; NODES],
    /// The last snapshot sent. It may arrive late or repeatedly.
    sent: Option<State>,
    /// A leader's log contradicts what a replica knows to be committed.
    is_lost: bool,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Action {
    /// `who` is elected by itself and `by`.
    Elect { who: usize, by: u8 },
    /// A leader replicates its log to a replica and processes the response.
    Send { from: usize, to: usize },
    /// A leader proposes the next membership.
    Change { leader: usize },
    /// A leader sends its snapshot to the joining replica.
    Offer { leader: usize },
    /// A snapshot arrives.
    Install(State),
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Rules {
    All,
    /// Voters change without joint consensus.
    WithoutJoint,
    /// A replica may install a snapshot without following a leader or having seen the snapshot's term.
    WithoutLeader,
}

impl Model for Rules {
    type State = World;
    type Action = Action;

    fn init_states(&self) -> Vec<World> {
        // The voters have compacted their first entry.
        let begun = |number: u8| Replica {
            term: number,
            leads: false,
            state: State { index: number.into(), term: number, members: FIRST },
            log: Vec::new(),
            committed: number.into(),
        };
        let mut replicas = [1, 1, 1, 0].map(begun);
        replicas[0].leads = true;
        vec![World { replicas, sent: None, is_lost: false }]
    }

    fn actions(&self, world: &World, actions: &mut Vec<Action>) {
        if world.is_lost {
            return;
        }
        for (who, replica) in world.replicas.iter().enumerate() {
            let others = (0..1 << NODES).filter(|by: &u8| by & (1 << who) == 0);
            // Only minimal quorums need exploring.
            let members = replica.known().members;
            let is_least = |by: &u8| {
                let least = |one: u8| by & one == 0 || !members.decide(by & !one | 1 << who);
                members.decide(by | 1 << who) && (0..NODES).all(|one| least(1 << one))
            };
            if members.voters & (1 << who) != 0 && replica.term < TERM_MAX {
                actions.extend(others.filter(is_least).map(|by| Action::Elect { who, by }));
            }
            if replica.leads {
                let leader = who;
                let to = (0..NODES).filter(|to| *to != who && members.all() & (1 << to) != 0);
                actions.extend(to.map(|to| Action::Send { from: who, to }));
                actions.extend([Action::Change { leader }, Action::Offer { leader }]);
            }
        }
        actions.extend(world.sent.map(Action::Install));
    }

    fn next_state(&self, world: &World, action: Action) -> Option<World> {
        let mut next = world.clone();
        match action {
            Action::Elect { who, by } => next.elect(who, by)?,
            Action::Send { from, to } => next.send(from, to)?,
            Action::Change { leader } => {
                let replica = &mut next.replicas[leader];
                let members = replica.known().members.next(*self).filter(|_| !replica.is_busy())?;
                replica.log.push(Entry { term: replica.term, members: Some(members) });
            }
            Action::Offer { leader } => {
                next.sent = Some(next.replicas[leader].known());
            }
            Action::Install(state) => {
                let replica = &mut next.replicas[NODES - 1];
                let is_led = !replica.leads && state.term <= replica.term;
                if state.index <= replica.committed || (*self != Self::WithoutLeader && !is_led) {
                    return None;
                }
                let kept = replica.term_at(state.index) == Some(state.term);
                let dropped = if kept { state.index - replica.state.index } else { replica.log.len() };
                replica.log.drain(..dropped);
                (replica.state, replica.committed) = (state, state.index);
            }
        }
        (next != *world).then_some(next)
    }

    fn within_boundary(&self, world: &World) -> bool {
        world.replicas.iter().all(|replica| replica.last().1 <= LOG_MAX)
    }

    fn properties(&self) -> Vec<Property<Self>> {
        vec![
            Property::always("a term has one leader", |_, world: &World| {
                let leaders = || world.replicas.iter().filter(|replica| replica.leads);
                leaders().all(|one| leaders().filter(|other| other.term == one.term).count() == 1)
            }),
            Property::always("what is committed is the same everywhere", |_, world: &World| {
                !world.is_lost
                    && world.replicas.iter().all(|one| {
                        let known = one.known();
                        let is_same = |other: &Replica| {
                            other.committed < known.index
                                || other.term_at(known.index).is_none_or(|term| term == known.term)
                        };
                        world.replicas.iter().all(is_same)
                    })
            }),
            Property::sometimes("a voter is replaced by one that got the state", |_, world: &World| {
                let comes = &world.replicas[NODES - 1];
                comes.state.index > 0 && comes.known().members.voters & (COMES | GOES) == COMES
            }),
        ]
    }
}

impl World {
    fn elect(&mut self, who: usize, by: u8) -> Option<()> {
        let those = self.replicas.iter().enumerate().filter(|(one, _)| (by | 1 << who) & (1 << one) != 0);
        let term = 1 + those.map(|(_, replica)| replica.term).max().unwrap_or(0);
        let last = self.replicas[who].last();
        for (_, replica) in self.replicas.iter_mut().enumerate().filter(|(other, _)| by & (1 << other) != 0) {
            if term > TERM_MAX || replica.last() > last {
                return None;
            }
            (replica.term, replica.leads) = (term, false);
        }
        let replica = &mut self.replicas[who];
        (replica.term, replica.leads) = (term, true);
        replica.log.push(Entry { term, members: None });
        Some(())
    }

    fn send(&mut self, from: usize, to: usize) -> Option<()> {
        let leader = self.replicas[from].clone();
        let replica = &mut self.replicas[to];
        if replica.term > leader.term {
            return None;
        }
        let is_same =
            |index: &usize| leader.term_at(*index).is_some_and(|term| replica.term_at(*index) == Some(term));
        let same = (leader.state.index..=leader.last().1).rev().find(is_same)?;
        if same < replica.committed {
            self.is_lost = true;
            return Some(());
        }
        replica.log.truncate(same - replica.state.index);
        replica.log.extend(&leader.log[same - leader.state.index..]);
        replica.committed = replica.committed.max(leader.committed);
        (replica.term, replica.leads) = (leader.term, false);
        self.count(from);
        Some(())
    }

    fn count(&mut self, leader: usize) {
        let replica = &self.replicas[leader];
        let (term, members) = (replica.term, replica.known().members);
        let has = |index: usize| {
            let those =
                self.replicas.iter().enumerate().filter(|(_, other)| other.term_at(index) == Some(term));
            those.fold(0_u8, |those, (other, _)| those | 1 << other)
        };
        let open = replica.committed + 1..=replica.last().1;
        // Uses the old membership, even if an uncommitted entry changes it.
        let mut open = open.rev().filter(|index| replica.term_at(*index) == Some(term));
        if let Some(committed) = open.find(|index| members.decide(has(*index))) {
            self.replicas[leader].committed = committed;
        }
    }
}

#[test]
fn voter_replacement_loses_no_committed_entry_in_any_order() {
    let checked = Rules::All.checker().spawn_bfs().join();
    checked.assert_properties();
    let worlds = checked.unique_state_count();
    assert!(worlds > 100_000, "only {worlds} worlds");
}

/// Whether the property is violated under these rules.
fn is_found(rules: Rules, what: &'static str) -> bool {
    let checker = rules.checker().finish_when(HasDiscoveries::AnyOf([what].into()));
    checker.spawn_bfs().join().discovery(what).is_some()
}

#[test]
fn changing_voters_without_joint_consensus_loses_committed_entries() {
    assert!(is_found(Rules::WithoutJoint, "what is committed is the same everywhere"));
}

#[test]
fn installing_a_snapshot_without_a_known_leader_allows_two_leaders_in_a_term() {
    assert!(is_found(Rules::WithoutLeader, "a term has one leader"));
}
