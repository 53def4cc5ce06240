//! The file that makes a standby's tables usable without the store. Field numbers are never reused.
//!
//! Tables are checkpointed one by one, so after a crash they are no consistent cut. Entries are therefore synced here
//! before they are applied. The file is a [`Header`] followed by [`Chunk`]s, each as a big-endian length and a frame.

use std::io;
use std::path::PathBuf;
use std::sync::Arc;

use engine::catalog::backup::BACKUP_SINCE;
use engine::time::StoredTimestamp;
use platform::{Disk, Mode};
use prost::Message;

use crate::objects::{Descriptor, LogEntry};
use crate::{Error, frame};

const FRAME_NAME: &str = "standby wal";

/// Identifies one set of a standby's tables.
#[derive(Clone, PartialEq, Message)]
pub struct TableSet {
    /// The archive that they follow, and the hub's definition.
    #[prost(message, required, tag = "1")]
    pub descriptor: Descriptor,
    /// The lineage that they get at a promotion.
    #[prost(uint64, tag = "2")]
    pub lineage: u64,
    /// By partition, in the WAL's directory. Sets of different archives or lineages have different names.
    #[prost(string, repeated, tag = "3")]
    pub files: Vec<String>,
}

#[derive(Clone, PartialEq, Message)]
pub(super) struct Header {
    #[prost(message, required, tag = "1")]
    pub(super) set: TableSet,
    /// The drafts are complete, and must replace the files.
    #[prost(bool, tag = "2")]
    pub(super) has_drafts: bool,
}

/// Consecutive entries of one partition.
#[derive(Clone, PartialEq, Message)]
pub(super) struct Chunk {
    #[prost(uint32, tag = "1")]
    pub(super) partition: u32,
    #[prost(uint64, tag = "2")]
    pub(super) first: u64,
    #[prost(message, repeated, tag = "3")]
    pub(super) entries: Vec<LogEntry>,
    /// The partition had every write up to this time when the chunk was written.
    #[prost(message, required, tag = "4")]
    pub(super) through: StoredTimestamp,
    /// Whether the owner's times were ahead of this node's clock. The last value holds for all partitions.
    #[prost(bool, optional, tag = "5")]
    pub(super) is_ahead: Option<bool>,
}

#[derive(Debug)]
pub(super) struct Wal {
    disk: Arc<dyn Disk>,
    pub(super) path: PathBuf,
    /// The end of the last intact frame.
    end: u64,
    /// The last [`Chunk::is_ahead`] in the file.
    pub(super) is_ahead: bool,
}

fn framed(message: &impl Message) -> Vec<u8> {
    let sealed = frame::seal(FRAME_NAME, BACKUP_SINCE, &message.encode_to_vec());
    [&(sealed.len() as u64).to_be_bytes()[..], &sealed[..]].concat()
}

fn take_frame<M: Message + Default>(bytes: &mut &[u8]) -> Option<M> {
    let (length, rest) = bytes.split_first_chunk::<8>()?;
    let (sealed, rest) = rest.split_at_checked(usize::try_from(u64::from_be_bytes(*length)).ok()?)?;
    let message = frame::open(FRAME_NAME, sealed).ok()?;
    *bytes = rest;
    Some(message)
}

fn last_finding(chunks: &[Chunk]) -> Option<bool> {
    chunks.iter().rev().find_map(|it| it.is_ahead)
}

impl Wal {
    pub(super) fn new(disk: Arc<dyn Disk>, path: PathBuf) -> Self {
        Self { disk, path, end: 0, is_ahead: false }
    }

    fn io<T>(&self, work: impl FnOnce(&dyn Disk) -> io::Result<T>) -> Result<T, Error> {
        work(&*self.disk).map_err(|why| Error::Local(format!("{}: {why}", self.path.display())))
    }

    /// Reads up to the first torn frame. `None` if there is no intact header.
    pub(super) fn read(&mut self) -> Result<Option<(Header, Vec<Chunk>)>, Error> {
        let bytes = self.io(|disk| {
            if !disk.exists(&self.path)? {
                return Ok(Vec::new());
            }
            let file = disk.open(&self.path, Mode::ReadWrite)?;
            // An earlier process may have stopped before its sync.
            file.sync_all()?;
            file.read_all()
        })?;
        let mut rest = &bytes[..];
        let Some(header) = take_frame(&mut rest) else { return Ok(None) };
        let chunks: Vec<_> = std::iter::from_fn(|| take_frame::<Chunk>(&mut rest)).collect();
        self.end = (bytes.len() - rest.len()) as u64;
        self.is_ahead = last_finding(&chunks).unwrap_or(false);
        Ok(Some((header, chunks)))
    }

    /// Appends durably, in place of anything that an interrupted append has left.
    pub(super) fn append(&mut self, chunks: &[Chunk]) -> Result<(), Error> {
        let bytes = Vec::from_iter(chunks.iter().map(framed)).concat();
        self.io(|disk| {
            let file = disk.open(&self.path, Mode::ReadWrite)?;
            file.set_len(self.end)?;
            file.write_at(&bytes, self.end)?;
            file.sync_all()
        })?;
        self.end += bytes.len() as u64;
        self.is_ahead = last_finding(chunks).unwrap_or(self.is_ahead);
        Ok(())
    }

    /// Replaces the file atomically and durably. After a failure it must be read again.
    pub(super) fn replace(&mut self, header: &Header, chunks: &[Chunk]) -> Result<(), Error> {
        let bytes = Vec::from_iter([framed(header)].into_iter().chain(chunks.iter().map(framed))).concat();
        self.io(|disk| {
            let draft = self.path.with_extension("new");
            let file = disk.open(&draft, Mode::CreatePrivate)?;
            file.set_len(0)?;
            file.write_at(&bytes, 0)?;
            file.sync_all()?;
            disk.rename(&draft, &self.path)?;
            disk.sync_dir(self.path.parent().unwrap_or(&self.path))
        })?;
        self.end = bytes.len() as u64;
        self.is_ahead = last_finding(chunks).unwrap_or(false);
        Ok(())
    }
}
