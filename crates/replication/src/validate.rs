//! Validates messages before raft-rs sees them.
//!
//! raft-rs panics on input that no correct replica sends: a heartbeat that commits beyond the log, an append
//! that conflicts with committed entries, or a gap. Such messages are rejected here without effect. Plausible
//! but false messages are not detected: peers are authenticated, and a replica whose disk lost synced writes
//! stops itself (`driver::recovery`).

use raft::eraftpb::Message;
use raft::{Raft, StateRole};

use crate::error::Refusal;
use crate::log_store::LogStore;
use crate::wire::{Incoming, Kind};

/// The context with which raft-rs marks a campaign started by a leadership transfer.
const CONTEXT_TRANSFER: &[u8] = b"CampaignTransfer";

/// How far a peer's term may be ahead of ours: more elections than a group will ever hold.
const TERM_LEAP_MAX: u64 = 1 << 32;

/// How to handle a valid message.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Verdict {
    /// Pass it to raft-rs.
    Take,
    /// Drop it as outdated.
    Stale,
}

/// Validates a message against this replica's state. `vote_is_durable` means that no term, vote or entry is waiting for
/// a sync.
pub(crate) fn check(
    raft: &Raft<LogStore>,
    incoming: &Incoming,
    vote_is_durable: bool,
) -> Result<Verdict, Refusal> {
    let message = &incoming.message;
    known_sender(raft, incoming)?;
    if !message.entries.is_empty() && incoming.kind != Kind::Append {
        return Err(Refusal::Field("entries"));
    }
    match incoming.kind {
        Kind::Unknown | Kind::Sum | Kind::AskRead | Kind::ReadReady => {
            Err(Refusal::Kind(incoming.kind.into()))
        }
        Kind::Append => append(raft, message),
        Kind::AppendResponse => append_response(raft, message),
        Kind::Vote | Kind::PreVote => vote(message),
        Kind::VoteResponse => vote_response(raft, message, vote_is_durable),
        Kind::PreVoteResponse => pre_vote_response(raft, message),
        Kind::Heartbeat => heartbeat(raft, message),
        Kind::HeartbeatResponse => heartbeat_response(raft, message),
        Kind::TimeoutNow => timeout_now(raft, message),
    }
}

/// Responses are accepted only from members. A request may come from a member that this replica does not know
/// yet, because replicas apply membership changes at different times.
fn known_sender(raft: &Raft<LogStore>, incoming: &Incoming) -> Result<(), Refusal> {
    let message = &incoming.message;
    let answers = matches!(
        incoming.kind,
        Kind::AppendResponse | Kind::HeartbeatResponse | Kind::VoteResponse | Kind::PreVoteResponse
    );
    if message.from == raft.id || (answers && raft.prs().get(message.from).is_none()) {
        return Err(Refusal::UnknownSender);
    }
    // No correct replica is this far ahead, and adopting the term would leave too few for later elections.
    require(message.term > 0 && message.term <= raft.term + TERM_LEAP_MAX, "term")
}

fn require(holds: bool, field: &'static str) -> Result<(), Refusal> {
    if holds { Ok(()) } else { Err(Refusal::Field(field)) }
}

/// A term has one leader, so leader messages from any other replica are rejected.
fn from_the_leader(raft: &Raft<LogStore>, message: &Message) -> Result<(), Refusal> {
    let contested = message.term == raft.term
        && (raft.state == StateRole::Leader || (raft.leader_id != 0 && raft.leader_id != message.from));
    require(!contested, "term")
}

fn append(raft: &Raft<LogStore>, message: &Message) -> Result<Verdict, Refusal> {
    require((message.index == 0) == (message.log_term == 0), "log_term")?;
    let mut term = message.log_term;
    for entry in message.entries.iter() {
        require(entry.term >= term, "entries")?;
        term = entry.term;
    }
    require(term <= message.term, "entries")?;
    if message.term < raft.term {
        return Ok(Verdict::Take);
    }
    from_the_leader(raft, message)?;
    let committed = raft.raft_log.committed;
    // A leader has all committed entries, and terms never decrease along a log. raft-rs compares nothing below the
    // commit index, and would acknowledge entries that this replica lacks.
    let committed_term = raft.raft_log.term(committed).unwrap_or(0);
    let contradicts = |(index, term): (u64, u64)| {
        (index >= committed && term < committed_term) || (index <= committed && term > committed_term)
    };
    let entries = message.entries.iter().map(|entry| (entry.index, entry.term));
    if entries.chain([(message.index, message.log_term)]).any(contradicts) {
        return Err(Refusal::Forked);
    }
    Ok(Verdict::Take)
}

fn append_response(raft: &Raft<LogStore>, message: &Message) -> Result<Verdict, Refusal> {
    if raft.state != StateRole::Leader || message.term != raft.term {
        return Ok(Verdict::Take);
    }
    let last = raft.raft_log.last_index();
    require(message.index <= last, "index")?;
    require(message.commit <= last, "commit")?;
    if !message.reject {
        return Ok(Verdict::Take);
    }
    require(message.reject_hint <= last, "reject_hint")?;
    // The rejection is stale if the follower has acknowledged more in this term. Accepting it would rewind the leader
    // to entries that it may have compacted.
    let matched = raft.prs().get(message.from).map_or(0, |progress| progress.matched);
    Ok(if message.reject_hint < matched { Verdict::Stale } else { Verdict::Take })
}

fn vote(message: &Message) -> Result<Verdict, Refusal> {
    require((message.index == 0) == (message.log_term == 0), "log_term")?;
    require(message.log_term < message.term, "log_term")?;
    commit_within(message, message.index, message.log_term)?;
    require(message.context.is_empty() || message.context == CONTEXT_TRANSFER, "context")?;
    Ok(Verdict::Take)
}

fn commit_within(message: &Message, index: u64, term: u64) -> Result<(), Refusal> {
    require((message.commit == 0) == (message.commit_term == 0), "commit_term")?;
    require(message.commit <= index, "commit")?;
    require(message.commit_term <= term, "commit_term")
}

fn vote_response(
    raft: &Raft<LogStore>,
    message: &Message,
    vote_is_durable: bool,
) -> Result<Verdict, Refusal> {
    require(message.commit_term <= message.term, "commit_term")?;
    require(message.reject || message.term <= raft.term, "term")?;
    // Vote requests are sent only once our own vote is durable, so an earlier response is invalid.
    let ours = raft.state == StateRole::Candidate && message.term == raft.term;
    require(!ours || vote_is_durable, "term")?;
    Ok(Verdict::Take)
}

fn pre_vote_response(raft: &Raft<LogStore>, message: &Message) -> Result<Verdict, Refusal> {
    require(message.commit_term <= message.term, "commit_term")?;
    require(message.reject || message.term <= raft.term + 1, "term")?;
    Ok(Verdict::Take)
}

fn heartbeat(raft: &Raft<LogStore>, message: &Message) -> Result<Verdict, Refusal> {
    if message.term < raft.term {
        return Ok(Verdict::Take);
    }
    from_the_leader(raft, message)?;
    // Older versions send no term, nor does a leader that has compacted the entry.
    let has_another = message.commit > raft.raft_log.committed
        && message.commit_term > 0
        && !raft.raft_log.match_term(message.commit, message.commit_term);
    if message.commit > raft.raft_log.last_index() || has_another {
        return Err(Refusal::BeyondTheLog);
    }
    Ok(Verdict::Take)
}

fn heartbeat_response(raft: &Raft<LogStore>, message: &Message) -> Result<Verdict, Refusal> {
    if raft.state == StateRole::Leader
        && message.term == raft.term
        && message.commit > raft.raft_log.last_index()
    {
        return Err(Refusal::Forked);
    }
    Ok(Verdict::Take)
}

fn timeout_now(raft: &Raft<LogStore>, message: &Message) -> Result<Verdict, Refusal> {
    let from_our_leader = message.term == raft.term && raft.leader_id == message.from;
    Ok(if from_our_leader { Verdict::Take } else { Verdict::Stale })
}
