//! Singletons: named, expiring locks with fencing tokens, independent of the app lease.
//!
//! ```text
//! free --(acquire)--> held, higher token --(acquire by the holder)--> extended
//!                     held --(release or expiry)--> free
//! ```
//!
//! Expiry uses log time. A paused program may act after its lock has expired; the token fences its
//! external writes, provided that the target rejects lower tokens.

use std::time::Duration;

use crate::mutants;
use crate::partition::collections::ACTIVE_PROCESS;
use crate::partition::command::RequestId;
use crate::partition::effect::Reply;
use crate::partition::state::meta::{FENCE_LINEAGE_SHIFT, MetaRow};
use crate::partition::state::{State, keys};
use crate::rows::{Cached, Key, KeyBuilder, Loaded, Needs, Row, Transaction, WorkingSet};
use crate::time::{StoredTimestamp, Timestamp};

pub(crate) const SINGLETON: u8 = 0x58;

/// Acquires, extends or releases a singleton.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct HoldSingleton {
    /// The singleton's name.
    #[prost(string, tag = "1")]
    pub name: String,
    /// If set, deduplicates retries.
    #[prost(message, optional, tag = "2")]
    pub request: Option<RequestId>,
    /// A name unique to the requesting program.
    #[prost(string, tag = "3")]
    pub holder: String,
    /// How long to hold it; 0 releases it.
    #[prost(uint32, tag = "4")]
    pub seconds: u32,
}

/// A singleton's holder, as stored and sent to other nodes.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct Singleton {
    /// The holder's name.
    #[prost(string, tag = "1")]
    pub holder: String,
    /// The fencing token, higher than that of every earlier holder.
    #[prost(uint64, tag = "2")]
    pub number: u64,
    /// When it was acquired.
    #[prost(message, required, tag = "3")]
    pub since: StoredTimestamp,
    /// When it expires, unless extended.
    #[prost(message, required, tag = "4")]
    pub until: StoredTimestamp,
}

impl Row for Singleton {}

impl Singleton {
    /// The lineage in which it was acquired.
    pub fn lineage(&self) -> u64 {
        self.number >> FENCE_LINEAGE_SHIFT
    }

    /// A restore or recovery ends an active process's role, because the process may have cached lost writes.
    fn is_revoked(&self, name: &str, lineage: u64) -> bool {
        name == ACTIVE_PROCESS && self.lineage() != lineage
    }
}

pub(super) fn key(name: &str) -> Key {
    KeyBuilder::table(SINGLETON).text(name).key()
}

pub(crate) fn hold(state: &mut State, command: &HoldSingleton) -> Loaded<Reply> {
    let (key, at) = (key(&command.name), state.at);
    let known: Option<Singleton> = state.tx.get(&key)?;
    let is_over = |held: &Singleton| {
        Timestamp::from(held.until) <= at || mutants::active(mutants::SINGLETON_TAKEN_EARLY)
    };
    let held =
        known.as_ref().filter(|held| !is_over(held) && !held.is_revoked(&command.name, state.meta.lineage));
    let until = at.plus(Duration::from_secs(command.seconds.into()));
    let next = match held {
        Some(held) if held.holder != command.holder => return Ok(Reply::Unchanged),
        _ if command.seconds == 0 => {
            if known.is_some() {
                state.tx.remove(key)?;
            }
            return Ok(if held.is_some() { Reply::Done } else { Reply::Unchanged });
        }
        Some(held) => Singleton { until: until.max(held.until.into()).into(), ..held.clone() },
        None => Singleton {
            holder: command.holder.clone(),
            number: state.meta.take_fence(),
            since: at.into(),
            until: until.into(),
        },
    };
    state.tx.put(key, &next)?;
    Ok(Reply::Done)
}

/// A singleton's holder, or `None` if it has expired at log time `now`.
pub fn singleton(rows: &WorkingSet, name: &str, now: Timestamp) -> Result<Option<Singleton>, Needs> {
    let tx = Transaction::new(rows);
    let meta: Cached<MetaRow> = tx.kept(&keys::meta())?.unwrap_or_default();
    let held: Option<Singleton> = tx.get(&key(name))?;
    Ok(held.filter(|held| {
        Timestamp::from(held.until) > meta.last_at().max(now) && !held.is_revoked(name, meta.lineage)
    }))
}
