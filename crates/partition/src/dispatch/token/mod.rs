//! The completion token, with which a worker identifies the work item that it completed.
//!
//! The token holds everything about a delivery that is not in the log, so dispatch writes nothing. A MAC
//! authenticates it; it is not secret. Only the partition can tell whether the item is still current. See
//! `docs/internals/worker-protocol.md` for the layout and test vector.

use base64_simd::URL_SAFE_NO_PAD;
use engine::id::{EntityId, Epoch, HubId, InstanceId, LeaseEpoch, Lineage, PartitionId};
use engine::partition::command::{ActivityKey, TokenEpoch};
use engine::time::Timestamp;

use super::matcher::DeliveryId;
use super::offer::{Kind, Work, WorkName};

const VERSION: u8 = 1;
const KIND_TURN: u8 = 1;
const KIND_ACTIVITY: u8 = 2;
const KIND_BATCH: u8 = 3;
const KIND_BATCH_AT_INDEX: u8 = 4;
const EXECUTION_HEX: u8 = 1;
const EXECUTION_TEXT: u8 = 0;
const MAC_BYTES: usize = 16;
/// Longer than any token we make: an instance id of 400 bytes and an execution id of 1 KiB.
pub(super) const TEXT_BYTES_MAX: usize = 4_096;

/// The key that signs a hub's tokens, and its number.
#[derive(Clone, Copy, PartialEq, Eq)]
pub struct TokenKey {
    /// The key id. A token with another id is from another hub, or predates a key change.
    pub id: u32,
    /// Random, kept in the catalog.
    pub secret: [u8; 32],
}

impl std::fmt::Debug for TokenKey {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "TokenKey {{ id: {} }}", self.id)
    }
}

/// The contents of a completion token.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Token {
    /// The hub that dispatched the work.
    pub hub: HubId,
    /// The partition it belongs to.
    pub partition: PartitionId,
    /// The epoch of the delivery.
    pub epoch: Epoch,
    pub instance: InstanceId,
    pub execution: String,
    /// The work within the execution.
    pub task: Task,
    /// The attempt number, starting at 1.
    pub attempt: u32,
    pub hand_out: DeliveryId,
}

/// Which work of an execution a token is for.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Task {
    /// An orchestrator turn.
    Turn {
        /// The turn number, starting at 1.
        turn: u64,
        /// How many inbox events it was given.
        delivered: u32,
        /// The timestamp of its `OrchestratorStarted`.
        started_at: Timestamp,
    },
    Activity {
        /// The consensus term and index of the entry that scheduled it.
        scheduled_by: engine::id::LogId,
        /// Position among the activities of that entry.
        ordinal: u32,
        /// The orchestration's own number for it.
        task: i32,
    },
    /// An entity's batch. The token's instance is the entity, and its execution the entity's incarnation.
    Batch {
        /// The turn number, starting at 1.
        turn: u64,
        /// How many operations it had.
        delivered: u32,
        /// The last log index that it reflects; 0 before cluster version 6.
        built_at: u64,
    },
}

/// Why a token is invalid for this hub.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
pub enum Invalid {
    /// The token is missing.
    #[error(
        "the completion token is missing, so the work item cannot be identified; the response was rejected"
    )]
    Missing,
    /// The token is malformed.
    #[error("the completion token is malformed")]
    Malformed,
    /// Signed with a key that this hub does not have.
    #[error("the completion token was signed with key {0}, which this task hub does not have")]
    WrongKey(u32),
    /// The token was altered or forged.
    #[error("the completion token's signature is invalid")]
    WrongSignature,
    /// The token belongs to another task hub.
    #[error("the completion token belongs to another task hub (number {0})")]
    WrongHub(HubId),
}

impl Token {
    /// The work this token is for.
    pub fn work(&self) -> Work {
        match self.task {
            Task::Turn { .. } => Work::Turn { instance: self.instance.clone() },
            Task::Activity { scheduled_by, ordinal, .. } => Work::Activity {
                key: ActivityKey {
                    instance: (&self.instance).into(),
                    term: scheduled_by.term,
                    index: scheduled_by.index,
                    ordinal,
                },
            },
            Task::Batch { .. } => Work::Batch { entity: self.entity() },
        }
    }

    pub(super) fn work_name(&self) -> WorkName<'_> {
        match self.task {
            Task::Turn { .. } => WorkName::turn(&self.instance),
            Task::Activity { scheduled_by, ordinal, .. } => WorkName {
                kind: Kind::Activity,
                position: (scheduled_by.term, scheduled_by.index, ordinal),
                instance: self.instance.as_str(),
            },
            Task::Batch { .. } => WorkName::batch(&self.instance),
        }
    }

    /// The entity of a batch's token.
    fn entity(&self) -> EntityId {
        EntityId::parse(self.instance.as_str()).expect("a batch's token names an entity, or is not read")
    }

    /// The epoch as commands carry it.
    pub fn token_epoch(&self) -> TokenEpoch {
        TokenEpoch { lineage: self.epoch.lineage.0, lease: self.epoch.lease.0, term: self.epoch.term }
    }

    /// The token as text, signed.
    pub fn sign(&self, key: &TokenKey) -> String {
        let Self { hub, partition, epoch, task, attempt, hand_out, .. } = *self;
        let (instance, execution) = (self.instance.as_str(), self.execution.as_str());
        TokenRef { hub, partition, epoch, instance, execution, task, attempt, hand_out }.sign(key)
    }

    /// Parses a token that a worker sent back to `hub`. Only the canonical encoding is accepted.
    pub fn parse(text: &str, hub: HubId, key: &TokenKey) -> Result<Self, Invalid> {
        if text.is_empty() {
            return Err(Invalid::Missing);
        }
        if text.len() > TEXT_BYTES_MAX {
            return Err(Invalid::Malformed);
        }
        let bytes = URL_SAFE_NO_PAD.decode_to_vec(text).map_err(|_| Invalid::Malformed)?;
        let (signed, signature) = bytes.split_last_chunk::<MAC_BYTES>().ok_or(Invalid::Malformed)?;
        let mut reader = Reader(signed);
        if reader.byte() != Some(VERSION) {
            return Err(Invalid::Malformed);
        }
        let key_id = reader.array().map(u32::from_be_bytes).ok_or(Invalid::Malformed)?;
        if key_id != key.id {
            return Err(Invalid::WrongKey(key_id));
        }
        if !same(&mac(key, signed), signature) {
            // The hub that had this name before a resize had another key.
            let other = Self::read(&mut reader).map(|it| it.hub).filter(|it| *it != hub);
            return Err(other.map_or(Invalid::WrongSignature, Invalid::WrongHub));
        }
        let token = Self::read(&mut reader).ok_or(Invalid::Malformed)?;
        if !reader.0.is_empty() {
            return Err(Invalid::Malformed);
        }
        if token.hub != hub {
            return Err(Invalid::WrongHub(token.hub));
        }
        Ok(token)
    }

    fn read(from: &mut Reader<'_>) -> Option<Self> {
        let token = Self::read_fields(from)?;
        let is_entity = EntityId::parse(token.instance.as_str()).is_ok();
        (is_entity == matches!(token.task, Task::Batch { .. })).then_some(token)
    }

    fn read_fields(from: &mut Reader<'_>) -> Option<Self> {
        Some(Self {
            hub: HubId(from.number_u32()?),
            partition: PartitionId(from.number_u32()?),
            epoch: Epoch {
                lineage: Lineage(from.number()?),
                lease: LeaseEpoch(from.number()?),
                term: from.number()?,
            },
            instance: InstanceId::parse(from.text()?).ok()?,
            execution: from.execution()?,
            task: match from.byte()? {
                KIND_TURN => Task::Turn {
                    turn: from.number()?,
                    delivered: from.number_u32()?,
                    started_at: Timestamp::new(
                        i64::from_be_bytes(from.array()?),
                        i32::from_be_bytes(from.array()?),
                    ),
                },
                KIND_ACTIVITY => Task::Activity {
                    scheduled_by: engine::id::LogId { term: from.number()?, index: from.number()? },
                    ordinal: from.number_u32()?,
                    task: i32::from_be_bytes(from.array()?),
                },
                KIND_BATCH => {
                    Task::Batch { turn: from.number()?, delivered: from.number_u32()?, built_at: 0 }
                }
                KIND_BATCH_AT_INDEX => Task::Batch {
                    turn: from.number()?,
                    delivered: from.number_u32()?,
                    built_at: from.number().filter(|index| *index > 0)?,
                },
                _ => return None,
            },
            attempt: from.number_u32()?,
            hand_out: DeliveryId(from.number()?),
        })
    }
}

/// A [`Token`] that borrows its ids from the work item.
#[derive(Debug, Clone, Copy)]
pub(super) struct TokenRef<'a> {
    pub(super) hub: HubId,
    pub(super) partition: PartitionId,
    pub(super) epoch: Epoch,
    pub(super) instance: &'a str,
    pub(super) execution: &'a str,
    pub(super) task: Task,
    pub(super) attempt: u32,
    pub(super) hand_out: DeliveryId,
}

impl TokenRef<'_> {
    pub(super) fn to_token(self) -> Token {
        let Self { hub, partition, epoch, instance, execution, task, attempt, hand_out } = self;
        let instance = InstanceId::parse(instance).expect("an instance id was parsed before it was stored");
        Token { hub, partition, epoch, instance, execution: execution.to_owned(), task, attempt, hand_out }
    }

    pub(super) fn sign(&self, key: &TokenKey) -> String {
        let mut out = Vec::with_capacity(160);
        out.push(VERSION);
        out.extend_from_slice(&key.id.to_be_bytes());
        put(&mut out, u64::from(self.hub.0));
        put(&mut out, u64::from(self.partition.0));
        put(&mut out, self.epoch.lineage.0);
        put(&mut out, self.epoch.lease.0);
        put(&mut out, self.epoch.term);
        put_bytes(&mut out, self.instance.as_bytes());
        put_execution(&mut out, self.execution);
        match self.task {
            Task::Turn { turn, delivered, started_at } => {
                out.push(KIND_TURN);
                put(&mut out, turn);
                put(&mut out, u64::from(delivered));
                out.extend_from_slice(&started_at.seconds().to_be_bytes());
                out.extend_from_slice(&started_at.nanos().to_be_bytes());
            }
            Task::Activity { scheduled_by, ordinal, task } => {
                out.push(KIND_ACTIVITY);
                put(&mut out, scheduled_by.term);
                put(&mut out, scheduled_by.index);
                put(&mut out, u64::from(ordinal));
                out.extend_from_slice(&task.to_be_bytes());
            }
            Task::Batch { turn, delivered, built_at } => {
                out.push(if built_at == 0 { KIND_BATCH } else { KIND_BATCH_AT_INDEX });
                put(&mut out, turn);
                put(&mut out, u64::from(delivered));
                if built_at > 0 {
                    put(&mut out, built_at);
                }
            }
        }
        put(&mut out, u64::from(self.attempt));
        put(&mut out, self.hand_out.0);
        let mac = mac(key, &out);
        out.extend_from_slice(&mac);
        URL_SAFE_NO_PAD.encode_to_string(&out)
    }
}

fn mac(key: &TokenKey, signed: &[u8]) -> [u8; MAC_BYTES] {
    let hash = blake3::keyed_hash(&key.secret, signed);
    *hash.as_bytes().first_chunk().expect("a hash of 32 bytes has 16")
}

/// Compares two signatures in constant time.
fn same(left: &[u8; MAC_BYTES], right: &[u8; MAC_BYTES]) -> bool {
    let differing = u128::from_ne_bytes(*left) ^ u128::from_ne_bytes(*right);
    std::hint::black_box(differing) == 0
}

/// A number in base 128, least significant group first.
#[inline]
fn put(out: &mut Vec<u8>, mut number: u64) {
    while number >= 0x80 {
        out.push(low_bits(number) | 0x80);
        number >>= 7;
    }
    out.push(low_bits(number));
}

fn low_bits(number: u64) -> u8 {
    u8::try_from(number & 0x7f).expect("seven bits fit eight")
}

fn put_bytes(out: &mut Vec<u8>, bytes: &[u8]) {
    put(out, u64::try_from(bytes.len()).unwrap_or(u64::MAX));
    out.extend_from_slice(bytes);
}

/// Execution ids that we mint are 32 hex digits and take 16 bytes.
fn put_execution(out: &mut Vec<u8>, execution: &str) {
    match pack_hex(execution) {
        Some(packed) => {
            out.push(EXECUTION_HEX);
            out.extend_from_slice(&packed);
        }
        None => {
            out.push(EXECUTION_TEXT);
            put_bytes(out, execution.as_bytes());
        }
    }
}

fn pack_hex(text: &str) -> Option<[u8; 16]> {
    let digits: &[u8; 32] = text.as_bytes().try_into().ok()?;
    // Neither loop branches on a digit: random digits defeat branch prediction, and both can be vectorised.
    let is_digit = |byte: u8| (byte.wrapping_sub(b'0') < 10) | (byte.wrapping_sub(b'a') < 6);
    let is_hex = digits.iter().fold(true, |all, byte| all & is_digit(*byte));
    let value = |byte: u8| (byte & 0xf).wrapping_add((byte >> 6).wrapping_mul(9));
    let mut packed = [0; 16];
    for (packed, pair) in packed.iter_mut().zip(digits.as_chunks::<2>().0) {
        *packed = value(pair[0]) << 4 | value(pair[1]);
    }
    is_hex.then_some(packed)
}

fn unpack_hex(packed: [u8; 16]) -> Option<String> {
    let mut digits = [0u8; 32];
    for (pair, byte) in digits.as_chunks_mut::<2>().0.iter_mut().zip(packed) {
        (pair[0], pair[1]) = (byte >> 4, byte & 0xf);
    }
    for digit in &mut digits {
        *digit = digit.wrapping_add(if *digit < 10 { b'0' } else { b'a' - 10 });
    }
    String::from_utf8(digits.to_vec()).ok()
}

struct Reader<'a>(&'a [u8]);

impl<'a> Reader<'a> {
    fn byte(&mut self) -> Option<u8> {
        let (byte, rest) = self.0.split_first()?;
        self.0 = rest;
        Some(*byte)
    }

    fn array<const N: usize>(&mut self) -> Option<[u8; N]> {
        let (array, rest) = self.0.split_first_chunk::<N>()?;
        self.0 = rest;
        Some(*array)
    }

    /// Reads a varint, accepting only its shortest form.
    #[inline]
    fn number(&mut self) -> Option<u64> {
        let first = self.byte()?;
        if first < 0x80 { Some(first.into()) } else { self.long_number(first) }
    }

    fn long_number(&mut self, first: u8) -> Option<u64> {
        let mut number = u64::from(first & 0x7f);
        for shift in (1..10u32).map(|group| 7 * group) {
            let byte = self.byte()?;
            let group = u64::from(byte & 0x7f);
            if (group << shift) >> shift != group || byte == 0 {
                return None;
            }
            number |= group << shift;
            if byte & 0x80 == 0 {
                return Some(number);
            }
        }
        None
    }

    fn number_u32(&mut self) -> Option<u32> {
        self.number()?.try_into().ok()
    }

    fn text(&mut self) -> Option<&'a str> {
        let length = usize::try_from(self.number()?).ok()?;
        let (text, rest) = self.0.split_at_checked(length)?;
        self.0 = rest;
        std::str::from_utf8(text).ok()
    }

    fn execution(&mut self) -> Option<String> {
        match self.byte()? {
            EXECUTION_HEX => unpack_hex(self.array()?),
            EXECUTION_TEXT => self.text().filter(|text| pack_hex(text).is_none()).map(str::to_owned),
            _ => None,
        }
    }
}

#[cfg(test)]
mod tests;
