//! The files of a sealed replica in `DATA_DIR/quarantine`. Each is a BLAKE3 hash followed by one message.
//!
//! `NAME.log` holds its Raft log and `NAME.seal` its evidence. The seal is written last, and a replica that has one
//! never opens again. `NAME.redb`, its table, follows once the new lineage exists.

use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use archive::objects::LogEntry;
use archive::stage::recovery::SealedLog;
use bytes::Bytes;
use engine::id::NodeId;
use engine::recovery::{Condition, Evidence, Position};
use partition::{evidence, mutants};
use platform::{Disk, Mode};
use prost::Message;
use storage::tables::{Options, snapshot};
use storage::{Applied, GroupKey, GroupLog};

use crate::system::files::replace;

/// The quarantine files of one partition and lineage.
#[derive(Debug, Clone)]
pub struct SealFiles {
    /// The node's disk.
    pub disk: Arc<dyn Disk>,
    /// The replica's table file until it is quarantined.
    pub table: PathBuf,
    /// The quarantine directory.
    pub directory: PathBuf,
}

impl SealFiles {
    fn path(&self, extension: &str) -> PathBuf {
        self.directory.join(self.table.file_name().unwrap_or_default()).with_extension(extension)
    }

    /// Whether the replica must stay closed.
    pub fn is_sealed(&self) -> io::Result<bool> {
        self.disk.exists(&self.path("seal"))
    }

    /// What the replica held when it was sealed.
    pub fn evidence(&self) -> io::Result<Evidence> {
        self.read(&self.path("seal"))
    }

    /// Makes an existing seal durable, and returns its evidence. Its writer may have died before syncing the directory.
    pub fn confirm(&self) -> io::Result<Evidence> {
        self.disk.sync_dir(&self.directory)?;
        self.evidence()
    }

    /// Its exported log.
    pub fn log(&self) -> io::Result<SealedLog> {
        self.read(&self.path("log"))
    }

    /// Seals a replica whose table file is closed. `log` is `None` if it is corrupt, and `known` is the damage that
    /// the replica showed while it ran. One that is known as unusable keeps its files and reports none of their contents.
    pub fn seal(
        &self,
        (node, key): (NodeId, GroupKey),
        log: Option<&GroupLog>,
        known: Condition,
    ) -> io::Result<Evidence> {
        let compacted = log.map(replication::Group::compacted).unwrap_or_default();
        let opened = snapshot::open(Arc::clone(&self.disk), &self.table, compacted.index, Options::default());
        let rows = match opened.and_then(|tables| tables.applied()) {
            Err(error) if !error.is_damage() => return Err(io::Error::other(error)),
            rows => rows.ok(),
        };
        let has_rows = rows.is_some() && known != Condition::RowsDamaged;
        let rows =
            rows.unwrap_or(Applied { term: compacted.term, index: compacted.index, meta: Bytes::new() });
        let entries = log.and_then(|log| replication::stored::entries(key, log).ok()).unwrap_or_default();
        let described = log.and_then(|log| evidence::of_log(node, key, log, &rows).ok());
        let has_log = described.is_some() && known != Condition::LogDamaged;
        let mut evidence = Evidence {
            node: node.0,
            replica: key.replica,
            lineage: key.lineage,
            applied: Position { term: rows.term, index: rows.index },
            sealed: true,
            ..described.unwrap_or_default()
        };
        evidence.set_condition(match (has_rows, has_log) {
            (true, true) if known == Condition::Recovering => known,
            (true, true) => evidence.condition(),
            (true, false) => Condition::LogDamaged,
            (false, true) => Condition::RowsDamaged,
            (false, false) => Condition::Unusable,
        });
        if known == Condition::Unusable {
            let Evidence { node, replica, lineage, sealed, .. } = evidence;
            evidence = Evidence { node, replica, lineage, sealed, ..Evidence::default() };
        }
        let entries = entries.into_iter().map(|it| LogEntry { term: it.id.term, data: it.data }).collect();
        self.write("log", &SealedLog { first: log.map_or(0, |log| log.first), entries })?;
        self.write("seal", &evidence).map(|()| evidence)
    }

    /// Records corruption that was found after sealing, so that the next plan selects other rows.
    pub fn mark_rows_damaged(&self, why: &storage::Error) -> io::Result<()> {
        let mut evidence = Evidence { damage: why.to_string(), ..self.evidence()? };
        let has_log = !matches!(evidence.condition(), Condition::LogDamaged | Condition::Unusable);
        evidence.set_condition(if has_log { Condition::RowsDamaged } else { Condition::Unusable });
        self.write("seal", &evidence)
    }

    /// Durably moves the table into the quarantine directory, next to any earlier one of its name.
    pub fn quarantine_table(&self) -> io::Result<()> {
        if mutants::active("sealed-table-deleted") {
            return Ok(());
        }
        let (mut to, mut copies) = (self.path("redb"), 1);
        while self.disk.exists(&to)? {
            copies += 1;
            to = self.path(&format!("{copies}.redb"));
        }
        snapshot::install(&*self.disk, &self.table, &to).map_err(io::Error::other)
    }

    /// Deletes the exported log and the seal of a volatile replica. No operator could read them in memory.
    pub fn discard(&self) -> io::Result<()> {
        ["log", "seal"].into_iter().try_for_each(|extension| self.disk.remove(&self.path(extension)))
    }

    fn write(&self, extension: &str, message: &impl Message) -> io::Result<()> {
        let body = message.encode_to_vec();
        replace(&*self.disk, &self.path(extension), &[&blake3::hash(&body).as_bytes()[..], &body].concat())?;
        self.directory.parent().map_or(Ok(()), |parent| self.disk.sync_dir(parent))
    }

    fn read<M: Message + Default>(&self, path: &Path) -> io::Result<M> {
        let file = self.disk.open(path, Mode::Read)?;
        let mut bytes = vec![0; usize::try_from(file.len()?).map_err(io::Error::other)?];
        file.read_at(&mut bytes, 0)?;
        let intact =
            bytes.split_at_checked(blake3::OUT_LEN).filter(|(hash, body)| blake3::hash(body) == **hash);
        let message = intact.and_then(|(_, body)| M::decode(body).ok());
        message.ok_or_else(|| io::Error::other(format!("{} is corrupt", path.display())))
    }
}
