//! Decisions of quorum recovery, from hand-written evidence.

use engine::id::{Lineage, LogId, NodeId, WITNESSES_FROM};
use engine::partition::maintenance::{ChannelRepair, Cursors, Sequences};
use engine::recovery::{
    Condition, Decision, Evidence, Loss, Membership, Position, Refusal, Source, Span, Survivors, Verdict,
};

const WITNESS: u64 = WITNESSES_FROM + 3;
const THREE: &[u64] = &[1, 2, 3];
const FOUR: &[u64] = &[1, 2, 3, 4];
const FIVE: &[u64] = &[1, 2, 3, 4, 5];

/// An intact replica without a checkpoint, whose entries have these terms.
fn replica(id: u64, voters: &[u64], log: &[u64], commit: u64) -> Evidence {
    let mut terms: Vec<_> = (1..).zip(log).map(|(index, term)| Position { term: *term, index }).collect();
    let last = terms.last().copied().unwrap_or_default();
    terms.dedup_by_key(|it| it.term);
    Evidence {
        node: id % WITNESSES_FROM,
        replica: id,
        lineage: 1,
        term: last.term,
        last,
        commit,
        terms,
        memberships: vec![Membership { voters: voters.to_vec(), ..Membership::default() }],
        condition: Condition::Intact.into(),
        ..Evidence::default()
    }
}

fn plan(replicas: &[Evidence]) -> Result<Decision, Refusal> {
    Survivors::new(Lineage(1), replicas, None).plan()
}

/// The chosen rows, the last kept index and the loss.
fn outcome(replicas: &[Evidence]) -> Result<(Source, u64, Loss), Refusal> {
    plan(replicas).map(|it| (it.choice.base, it.choice.last.index, it.verdict.loss()))
}

/// The cases that expose the seeded bugs.
pub(crate) fn basic_rules() {
    let alone = [replica(1, THREE, &[1, 1, 1], 2)];
    assert_eq!(outcome(&alone), Ok((alone[0].source(), 3, Loss::Possible)));
    let half = [replica(1, FOUR, &[1], 1), replica(2, FOUR, &[1, 1, 1], 2)];
    assert_eq!(outcome(&half), Ok((half[1].source(), 3, Loss::Impossible)));
    let peer = Cursors { sent: 4, acknowledged: 3, ..Cursors::default() };
    let repair = ChannelRepair::between(Cursors::default(), peer, Loss::Possible);
    assert_eq!(repair.and_then(|it| it.lost), Some(Sequences { first: 1, last: 3 }));
}

#[test]
fn the_longest_log_is_kept_and_loss_is_reported() {
    basic_rules();
}

#[test]
fn a_known_commit_outranks_a_later_term() {
    let survivors = [replica(1, FIVE, &[1, 3], 1), replica(2, FIVE, &[1, 2], 2)];
    assert_eq!(outcome(&survivors), Ok((survivors[1].source(), 2, Loss::Possible)));
}

#[test]
fn only_sealed_and_intact_voters_prove_that_nothing_is_lost() {
    let mut half = [replica(1, FOUR, &[1], 1), replica(2, FOUR, &[1], 1)];
    assert_eq!(Survivors::new(Lineage(1), &half, None).decide().unwrap().verdict.loss(), Loss::Possible);
    half[1].set_condition(Condition::Recovering);
    assert_eq!(plan(&half).unwrap().verdict, Verdict::QuorumNotCovered { intact: 1, voters: 4 });
    half[0].may_be_old_copy = true;
    assert_eq!(plan(&half).unwrap().verdict, Verdict::QuorumNotCovered { intact: 0, voters: 4 });
}

#[test]
fn an_uncommitted_membership_change_counts() {
    let mut survivor = replica(1, &[1], &[1, 1], 1);
    survivor.memberships.push(Membership {
        index: 2,
        voters: THREE.to_vec(),
        outgoing: vec![1],
        learners: vec![],
    });
    assert_eq!(plan(&[survivor]).unwrap().verdict, Verdict::QuorumNotCovered { intact: 1, voters: 3 });
}

#[test]
fn a_witness_extends_rows_unless_there_is_a_gap() {
    let mut witness = replica(WITNESS, &[1, 2, WITNESS], &[1, 1, 1, 2], 3);
    witness.compacted = Position { term: 1, index: 2 };
    let survivors = [witness];
    assert_eq!(plan(&survivors), Err(Refusal::OnlyWitness));
    let archived =
        |index| Survivors::new(Lineage(1), &survivors, Some(LogId { term: 1, index })).plan().unwrap();
    let joined = archived(2).choice;
    assert_eq!((joined.base, joined.base_through), (Source::Archive, 2));
    assert_eq!((joined.tail, joined.last.index), (Some(survivors[0].source()), 4));
    assert_eq!((archived(1).choice.last.index, archived(1).verdict.loss()), (1, Loss::Certain));
}

#[test]
fn damaged_replicas_supply_what_is_intact() {
    let mut survivors = [replica(1, THREE, &[1, 1], 2), replica(2, THREE, &[1, 1, 1], 3)];
    survivors[0].applied = Position { term: 1, index: 1 };
    survivors[0].set_condition(Condition::LogDamaged);
    survivors[1].set_condition(Condition::RowsDamaged);
    assert_eq!(outcome(&survivors), Ok((survivors[0].source(), 3, Loss::Possible)));
    assert_eq!(outcome(&survivors[..1]), Ok((survivors[0].source(), 1, Loss::Certain)));
    assert_eq!(outcome(&survivors[1..]), Err(Refusal::NoData));
}

#[test]
fn a_quorum_a_fork_and_a_later_lineage_are_refused() {
    assert_eq!(
        plan(&[replica(1, THREE, &[1], 1), replica(2, THREE, &[1, 1], 1)]),
        Err(Refusal::QuorumExists)
    );
    let forked = [replica(1, FIVE, &[1, 2], 2), replica(2, FIVE, &[1, 3, 3], 3)];
    assert!(matches!(plan(&forked), Err(Refusal::Forked(..))));
    let same_term = [1, 2].map(|id| {
        let mut survivor = replica(id, FIVE, &[1], 1);
        survivor.timeline.spans.push(Span { term: 1, first: 1, last: 1, digest: id });
        survivor
    });
    assert!(matches!(plan(&same_term), Err(Refusal::Forked(..))));
    let later = Evidence { lineage: 2, ..replica(1, THREE, &[1], 1) };
    assert_eq!(plan(&[later]), Err(Refusal::Superseded(NodeId(1), Lineage(2))));
}
