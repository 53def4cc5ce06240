//! Validates stored rows against format version 1, once, on load.
//!
//! Decoding cannot fail afterwards, which makes `apply` a total function.

use bytes::Bytes;
use prost::Message as _;

use crate::catalog::encoding::WireReply;
use crate::catalog::{Lease, LeaseChange, rows as catalog};
use crate::partition::collections::rows as collections;
use crate::partition::command::Message;
use crate::partition::erasure;
use crate::partition::feed::backup::{BACKUP_PROBLEMS, BackupProblemsRow};
use crate::partition::feed::rows as feed;
use crate::partition::maintenance;
use crate::partition::purges;
use crate::partition::schedules::rows as schedules;
use crate::partition::singletons;
use crate::partition::state::activities::ActivityRow;
use crate::partition::state::children::ChildRow;
use crate::partition::state::dedup::{OrphanRow, ReceivedRow};
use crate::partition::state::entities::EntityRow;
use crate::partition::state::entities::locks::{LockRequestRow, LockedRow};
use crate::partition::state::entities::mailbox::MailKind;
use crate::partition::state::entities::scheduled::{ScheduledRow, StoppedRow};
use crate::partition::state::finished::FinishedRow;
use crate::partition::state::history::read_chunk;
use crate::partition::state::inbox::InboxItem;
use crate::partition::state::instances::InstanceRow;
use crate::partition::state::keys;
use crate::partition::state::listed::ListedRow;
use crate::partition::state::meta::MetaRow;
use crate::partition::state::outbox::OutboxCursor;
use crate::partition::state::past::loaded_chunk;
use crate::partition::state::payloads::{IdleRow, PayloadRow};
use crate::partition::state::queue::QueueChunk;
use crate::partition::state::requests::{RequestAgeRow, RequestRow};
use crate::partition::state::sweeps::SweepRow;
use crate::partition::state::terminations::TerminationRow;
use crate::partition::state::timers::{DueRow, TimerRow};
use crate::partition::state::values::ValueRow;
use crate::rows::{Corrupt, Key, Range, Row, Value, WorkingSet};

impl WorkingSet {
    /// Loads a row from the store, or `None` if the store lacks it. A row already in memory is newer and is kept.
    pub fn load(&mut self, key: Key, value: Option<Bytes>) -> Result<(), Corrupt> {
        self.load_with(key, value, checked)
    }

    /// Loads the store's rows of `range`, in order. Fewer rows than the limit means that the store has no more. The
    /// range counts as complete until the next change.
    pub fn load_range(&mut self, range: &Range, rows: Vec<(Key, Bytes)>) -> Result<(), Corrupt> {
        self.load_range_with(range, rows, check)
    }
}

/// [`check`] for a row loaded by key. An instance row stays decoded, because it is about to be read, usually several
/// times.
fn checked(key: &Key, value: Bytes) -> Result<Value, String> {
    match key.table() {
        keys::INSTANCE => InstanceRow::checked(&value).map(|row| Value::read_as(value, row)),
        keys::HISTORY => check(key, &value).map(|()| loaded_chunk(value)),
        _ => check(key, &value).map(|()| value.into()),
    }
}

/// Returns an error message if `value` is not a valid row of `key`'s table.
#[expect(clippy::too_many_lines, reason = "one arm for each table")]
fn check(key: &Key, value: &Bytes) -> Result<(), String> {
    match key.table() {
        keys::META => is::<MetaRow>(value),
        keys::INSTANCE => InstanceRow::checked(value).map(drop),
        keys::VALUE | keys::ACTIVITY_INPUT => is::<ValueRow>(value),
        keys::HISTORY => read_chunk(value).map(|_| ()),
        keys::INBOX => inbox(value),
        keys::ACTIVITY => is::<ActivityRow>(value),
        keys::CHILD | keys::EARLIER_CHILD => is::<ChildRow>(value),
        keys::TIMER_DUE => is::<DueRow>(value),
        keys::TIMER => is::<TimerRow>(value),
        keys::OUTBOX => is::<Message>(value),
        keys::OUTBOX_CURSOR => is::<OutboxCursor>(value),
        keys::RECEIVED => is::<ReceivedRow>(value),
        keys::ORPHAN => is::<OrphanRow>(value),
        keys::REQUEST => is::<RequestRow>(value),
        keys::REQUEST_AGE => is::<RequestAgeRow>(value),
        keys::SWEEP => is::<SweepRow>(value),
        keys::TERMINATION => is::<TerminationRow>(value),
        keys::FINISHED => is::<FinishedRow>(value),
        keys::LISTED | keys::BY_STATE | keys::BY_NAME | keys::BY_TAG => is::<ListedRow>(value),
        feed::EVENT => is::<feed::EventRow>(value),
        feed::CURSOR => is::<feed::CursorRow>(value),
        feed::LETTER => is::<feed::DeadLetterRow>(value),
        keys::ENTITY => is::<EntityRow>(value),
        keys::ENTITY_STATE => is::<ValueRow>(value),
        keys::MAILBOX => mailbox(value),
        keys::SCHEDULED => is::<ScheduledRow>(value),
        keys::STOPPED => is::<StoppedRow>(value),
        keys::UNCONFIRMED => is::<crate::partition::recheck::UnconfirmedRow>(value),
        keys::LOCK_REQUEST => is::<LockRequestRow>(value),
        keys::LOCKED => is::<LockedRow>(value),
        schedules::SCHEDULE => is::<schedules::ScheduleRow>(value),
        schedules::DUE => is::<schedules::DueRow>(value),
        singletons::SINGLETON => is::<singletons::Singleton>(value),
        collections::COLLECTION => is::<collections::Collection>(value),
        collections::ITEM => is::<collections::Item>(value),
        purges::PURGE => is::<purges::PurgeRecord>(value),
        erasure::ERASING => is::<erasure::Erase>(value),
        erasure::ERASE_CURSOR => is::<erasure::CursorRow>(value),
        BACKUP_PROBLEMS => is::<BackupProblemsRow>(value),
        maintenance::MAINTENANCE => is::<maintenance::Maintenance>(value),
        maintenance::PARKED => is::<maintenance::ParkedRow>(value),
        keys::PAYLOAD => is::<PayloadRow>(value),
        // Raw payload bytes.
        keys::PAYLOAD_PART => Ok(()),
        keys::PAYLOAD_IDLE => is::<IdleRow>(value),
        catalog::META => is::<catalog::CatalogRow>(value),
        catalog::HUB => is::<catalog::HubRow>(value),
        catalog::NODE => is::<catalog::NodeRow>(value),
        catalog::NODE_NAME | catalog::NODE_JOIN => is::<catalog::NumberRow>(value),
        catalog::PLACEMENT => is::<catalog::PlacementRow>(value),
        catalog::PLACED => is::<catalog::PlacedRow>(value),
        catalog::LEASE => is::<Lease>(value),
        catalog::LEASE_CHANGE => is::<LeaseChange>(value),
        catalog::CREDENTIAL => is::<catalog::CredentialRow>(value),
        catalog::AUDIT_EVENT => is::<crate::catalog::AuditEventRecord>(value),
        catalog::SERVICE => is::<crate::catalog::services::Service>(value),
        catalog::DRILLS => is::<crate::catalog::drills::Drills>(value),
        catalog::DRILL_REPORT => is::<crate::catalog::drills::StoredReport>(value),
        catalog::REPORT => is::<crate::catalog::health::Report>(value),
        catalog::APPROVAL => is::<crate::catalog::Approval>(value),
        catalog::LINK => is::<crate::catalog::backup::LinkRow>(value),
        catalog::REGISTER => is::<crate::catalog::backup::RegisterRow>(value),
        catalog::PENDING_FENCE => is::<crate::catalog::backup::PendingFence>(value),
        catalog::RESTORE => is::<crate::catalog::backup::RestoreJob>(value),
        catalog::TRANSFER => is::<crate::catalog::backup::Transfer>(value),
        catalog::ERASURE => is::<crate::catalog::backup::Erasure>(value),
        catalog::UPGRADE => is::<crate::catalog::upgrade::Upgrade>(value),
        catalog::RECOVERY => is::<crate::catalog::recovery::RecoveryJob>(value),
        catalog::REQUEST => reply(value),
        catalog::REQUEST_AGE => is::<catalog::RequestAgeRow>(value),
        tag => Err(format!("unknown table tag {tag:#04x}")),
    }
}

fn is<R: Row>(value: &Bytes) -> Result<(), String> {
    R::read(value).map(drop).map_err(|error| error.to_string())
}

fn reply(value: &Bytes) -> Result<(), String> {
    let kept = WireReply::decode(value.clone()).map_err(|error| error.to_string())?;
    kept.read().map(|_| ()).map_err(str::to_owned)
}

fn inbox(value: &Bytes) -> Result<(), String> {
    let chunk = QueueChunk::decode(value.clone()).map_err(|error| error.to_string())?;
    InboxItem::check(&chunk)
}

fn mailbox(value: &Bytes) -> Result<(), String> {
    let chunk = QueueChunk::decode(value.clone()).map_err(|error| error.to_string())?;
    MailKind::check(&chunk)
}

/// Golden rows must decode without losing a field, which detects changed field numbers.
#[cfg(test)]
mod tests {
    use super::*;

    fn unhex(text: &str) -> Bytes {
        let digits: Vec<u32> = text.chars().map(|c| c.to_digit(16).unwrap()).collect();
        let (pairs, _) = digits.as_chunks::<2>();
        pairs.iter().map(|[high, low]| u8::try_from(high * 16 + low).unwrap()).collect()
    }

    fn rewrite<R: Row>(value: &Bytes) -> Vec<u8> {
        R::decode(value.clone()).unwrap().encode_to_vec()
    }

    #[test]
    fn version_1_rows_decode_without_loss() {
        let first = include_str!("../tests/formats/v1/rows.txt").lines();
        let later = include_str!("../tests/formats/v1/rows-entities.txt").lines();
        let payloads = include_str!("../tests/formats/v1/rows-payloads.txt").lines();
        for line in first.chain(later).chain(payloads) {
            let (key, value) = line.split_once(' ').unwrap();
            let (key, value) = (Key::from_bytes(unhex(key)), unhex(value));
            check(&key, &value).unwrap();
            let again = match key.table() {
                keys::META => rewrite::<MetaRow>(&value),
                keys::INSTANCE => rewrite::<InstanceRow>(&value),
                keys::VALUE | keys::ACTIVITY_INPUT => rewrite::<ValueRow>(&value),
                keys::INBOX => rewrite::<QueueChunk>(&value),
                keys::ACTIVITY => rewrite::<ActivityRow>(&value),
                keys::CHILD | keys::EARLIER_CHILD => rewrite::<ChildRow>(&value),
                keys::TIMER_DUE => rewrite::<DueRow>(&value),
                keys::TIMER => rewrite::<TimerRow>(&value),
                keys::OUTBOX => rewrite::<Message>(&value),
                keys::OUTBOX_CURSOR => rewrite::<OutboxCursor>(&value),
                keys::RECEIVED => rewrite::<ReceivedRow>(&value),
                keys::ORPHAN => rewrite::<OrphanRow>(&value),
                keys::REQUEST => rewrite::<RequestRow>(&value),
                keys::REQUEST_AGE => rewrite::<RequestAgeRow>(&value),
                keys::SWEEP => rewrite::<SweepRow>(&value),
                keys::TERMINATION => rewrite::<TerminationRow>(&value),
                keys::FINISHED => rewrite::<FinishedRow>(&value),
                keys::LISTED => rewrite::<ListedRow>(&value),
                keys::ENTITY => rewrite::<EntityRow>(&value),
                keys::ENTITY_STATE => rewrite::<ValueRow>(&value),
                keys::MAILBOX => rewrite::<QueueChunk>(&value),
                keys::SCHEDULED => rewrite::<ScheduledRow>(&value),
                keys::LOCK_REQUEST => rewrite::<LockRequestRow>(&value),
                keys::LOCKED => rewrite::<LockedRow>(&value),
                keys::PAYLOAD => rewrite::<PayloadRow>(&value),
                keys::PAYLOAD_IDLE => rewrite::<IdleRow>(&value),
                _ => value.to_vec(),
            };
            assert!(again.len() == value.len(), "{key:?} changes when it is written again");
        }
    }

    #[test]
    fn invalid_rows_are_rejected_with_a_reason() {
        let key = Key::from_bytes(Bytes::from_static(&[keys::INSTANCE, b'a']));
        assert!(check(&key, &Bytes::new()).unwrap_err().contains("no status"));
        let key = Key::from_bytes(Bytes::from_static(&[0x7f]));
        assert!(check(&key, &Bytes::new()).unwrap_err().contains("0x7f"));
        let key = Key::from_bytes(Bytes::from_static(&[keys::HISTORY]));
        assert!(check(&key, &Bytes::from_static(&[0x1a, 9, 1])).unwrap_err().contains("inside an event"));
    }
}
