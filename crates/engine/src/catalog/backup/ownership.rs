//! What the catalog remembers of the other writers of its hubs. It outlives those hubs. Needs cluster version 6.

use bytes::Bytes;

use crate::catalog::replicas::find_hub;
use crate::catalog::{Refusal, Reply, State};
use crate::id::HubId;
use crate::rows::Loaded;

/// Moves a hub to a new archive, because a copy of this cluster writes its current one.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct BranchArchive {
    /// The hub's id.
    #[prost(uint32, tag = "1")]
    pub hub: u32,
    /// The command is refused unless this is the hub's archive.
    #[prost(string, tag = "2")]
    pub archive: String,
    /// Random, so that the new archive's id tells the copies apart.
    #[prost(bytes = "bytes", tag = "3")]
    pub nonce: Bytes,
}

/// A hub name that another cluster has taken over from this one.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct SupersededName {
    /// The hub's name.
    #[prost(string, tag = "1")]
    pub name: String,
    /// The id of the hub that was frozen here.
    #[prost(uint32, tag = "2")]
    pub hub: u32,
    /// The location of its history.
    #[prost(string, tag = "3")]
    pub url: String,
    /// The owner's archive when it was last read. In a command, an empty one removes the entry.
    #[prost(string, tag = "4")]
    pub archive: String,
}

impl State<'_> {
    pub(in crate::catalog) fn branch_archive(&mut self, command: &BranchArchive) -> Loaded<Reply> {
        let Some(mut row) = find_hub(&self.tx, HubId(command.hub))? else {
            return Ok(Reply::Refused(Refusal::NotFound));
        };
        let Some(old) = row.backup.take_if(|it| it.is_enabled() && it.archive == command.archive) else {
            return Ok(Reply::Refused(Refusal::PlanOutdated));
        };
        self.continue_backup(&mut row, old, command.nonce.clone());
        row.backup.get_or_insert_default().parent.clone_from(&command.archive);
        self.store(&row)?;
        self.meta.backup_branches.extend(row.backup.map(|it| it.archive));
        Ok(Reply::Noted)
    }

    pub(in crate::catalog) fn set_superseded(&mut self, entry: &SupersededName) -> Reply {
        self.meta.superseded.retain(|it| it.name != entry.name);
        self.meta.superseded.extend((!entry.archive.is_empty()).then(|| entry.clone()));
        Reply::Noted
    }
}
