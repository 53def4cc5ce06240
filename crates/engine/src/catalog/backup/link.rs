//! This cluster's side of each link. Field numbers are never reused.
//!
//! The link's records in the store hand a hub over. The catalog reserves the hub's name on a standby, and creates or
//! retires the hub after a record has moved it, or in an [`OfflineFailover`]. The new hub then enters the register.

use bytes::Bytes;

use super::{
    BACKUP_SINCE, Cause, KEEP_DAYS, Origin, Predecessors, RELOCATION_SINCE, RegisterHead, SetBackup,
};
use crate::catalog::rows::{self, HubRow};
use crate::catalog::{AdminOp, AuditText, CreateHub, Effect, Placed, Refusal, Reply, State, is_hub_name};
use crate::id::HubId;
use crate::partition::maintenance::{AdoptLineage, LinkConfig};
use crate::rows::{Key, KeyBuilder, Loaded, Range, Row, Transaction, decode};

/// A link, keyed by its hub's name.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct LinkRow {
    /// The hub's name in both clusters.
    #[prost(string, tag = "1")]
    pub hub: String,
    /// The object store.
    #[prost(string, tag = "2")]
    pub url: String,
    /// The id that the hub gets at promotion, which names the standby's tables; 0 while this cluster has the hub.
    #[prost(uint32, tag = "3")]
    pub reserved: u32,
    /// The nodes that keep the standby's tables. After a promotion, the hub's first voters.
    #[prost(uint64, repeated, tag = "4")]
    pub nodes: Vec<u64>,
    /// The newest ownership record that this cluster has read.
    #[prost(message, required, tag = "5")]
    pub observed: ObservedRecord,
    /// Why the link cannot advance; empty if it can.
    #[prost(string, tag = "6")]
    pub problem: String,
    /// Set while `observed` is a record that no store has.
    #[prost(message, optional, tag = "7")]
    pub offline: Option<OfflineFailover>,
    /// The location to which the owner is to move the hub's backup and the link.
    #[prost(message, optional, tag = "8")]
    pub moving: Option<SetBackup>,
}

impl Row for LinkRow {}

impl LinkRow {
    /// [`OfflineFailover::version`], or 0.
    pub fn offline_version(&self) -> u64 {
        self.offline.as_ref().map_or(0, |it| it.version)
    }
}

/// A failover that rests on an operator's attestation instead of the store.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct OfflineFailover {
    /// Counts its steps from 1, which rejects those of a deposed leader.
    #[prost(uint64, tag = "1")]
    pub version: u64,
    /// The nodes whose tables hold the chosen cut; empty until one is chosen.
    #[prost(uint64, repeated, tag = "2")]
    pub holders: Vec<u64>,
}

/// Starts or advances an [`OfflineFailover`].
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct OfflineStep {
    /// Its next state.
    #[prost(message, required, tag = "1")]
    pub state: OfflineFailover,
    /// Replaces the catalog's record.
    #[prost(message, required, tag = "2")]
    pub observed: ObservedRecord,
}

/// Binds a link, and its hub's backup, to the records in a store.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct Relocation {
    /// Must equal [`LinkRow::url`].
    #[prost(string, tag = "1")]
    pub from: String,
    /// Must equal [`LinkRow::offline_version`].
    #[prost(uint64, tag = "2")]
    pub offline_version: u64,
    /// The store, which may be the same one.
    #[prost(string, tag = "3")]
    pub url: String,
    /// The record from which to read on.
    #[prost(message, required, tag = "4")]
    pub observed: ObservedRecord,
    /// See [`LinkConfig::lease_ms`].
    #[prost(uint64, tag = "5")]
    pub lease_ms: u64,
}

/// A copy of an ownership record.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct ObservedRecord {
    /// Never decreases within one store.
    #[prost(uint64, tag = "1")]
    pub number: u64,
    /// Where a standby sends clients.
    #[prost(string, tag = "2")]
    pub owner_address: String,
    /// The encoded record, which the catalog does not interpret.
    #[prost(bytes = "bytes", tag = "3")]
    pub record: Bytes,
}

/// Creates, advances or removes a link.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct ChangeLink {
    /// The hub's name.
    #[prost(string, tag = "1")]
    pub hub: String,
    /// Must equal [`LinkRow::reserved`], which rejects a step that was decided before the role changed.
    #[prost(uint32, tag = "2")]
    pub reserved: u32,
    /// Absent if a later version wrote the entry.
    #[prost(oneof = "LinkStep", tags = "3, 4, 5, 6, 7, 8, 9, 10, 11, 12, 13")]
    pub step: Option<LinkStep>,
}

/// The transitions of a [`LinkRow`].
#[derive(Clone, PartialEq, Eq, prost::Oneof)]
pub enum LinkStep {
    /// Creates the row.
    #[prost(message, tag = "3")]
    Join(JoinLink),
    /// Stores a newer record.
    #[prost(message, tag = "4")]
    Observe(ObservedRecord),
    /// Sets or clears the problem.
    #[prost(string, tag = "5")]
    Report(String),
    /// Chooses the nodes that keep the standby's tables.
    #[prost(message, tag = "6")]
    Assign(Placed),
    /// Creates the hub from those tables.
    #[prost(message, tag = "7")]
    Promote(Box<Promotion>),
    /// Soft-deletes the hub with this id under another name, and makes this cluster the standby.
    #[prost(uint32, tag = "8")]
    Retire(u32),
    /// Removes the row. A hub stays, as an ordinary one.
    #[prost(message, tag = "9")]
    Leave(()),
    /// Takes over without the store.
    #[prost(message, tag = "10")]
    Offline(OfflineStep),
    /// Continues in a store.
    #[prost(message, tag = "11")]
    Relocate(Relocation),
    /// Removes the row although the store still has the link. An owner gets a pending fence.
    #[prost(message, tag = "12")]
    Abandon(()),
    /// Removes the pending fence with this id. It needs no row.
    #[prost(uint64, tag = "13")]
    Settle(u64),
}

/// Enters a link on either side.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct JoinLink {
    /// The object store.
    #[prost(string, tag = "1")]
    pub url: String,
    /// Its cluster id becomes the backup id of a cluster that has none.
    #[prost(message, required, tag = "2")]
    pub config: LinkConfig,
    /// The record from which to read on.
    #[prost(message, required, tag = "3")]
    pub observed: ObservedRecord,
    /// The id of the hub on its owner; 0 on the standby.
    #[prost(uint32, tag = "4")]
    pub owned: u32,
}

/// The hub that a standby's tables become.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct Promotion {
    /// Its definition. The placements are ignored.
    #[prost(message, required, tag = "1")]
    pub hub: CreateHub,
    /// The cut in the old owner's archive.
    #[prost(message, required, tag = "2")]
    pub origin: Origin,
    /// The last entry in the tables.
    #[prost(message, required, tag = "3")]
    pub adopted: AdoptLineage,
    /// The first voters. Each holds all tables durably.
    #[prost(uint64, repeated, tag = "4")]
    pub founders: Vec<u64>,
    /// Retention period of the new archive.
    #[prost(uint32, tag = "5")]
    pub keep_days: u32,
    /// See [`LinkConfig::lease_ms`].
    #[prost(uint64, tag = "6")]
    pub lease_ms: u64,
}

impl ChangeLink {
    /// The first cluster version that knows the step.
    pub fn since(&self) -> u32 {
        use LinkStep as Step;
        match &self.step {
            Some(Step::Offline(_) | Step::Relocate(_) | Step::Abandon(()) | Step::Settle(_)) => {
                RELOCATION_SINCE
            }
            Some(Step::Promote(it)) if it.origin.attested || !it.origin.fences.is_empty() => RELOCATION_SINCE,
            Some(_) | None => BACKUP_SINCE,
        }
    }

    /// Operation, target and detail of the audit event, if the step has one. The words never change.
    pub fn audit_text(&self) -> Option<AuditText> {
        let (operation, detail) = match self.step.as_ref()? {
            LinkStep::Join(join) if join.owned == 0 => (AdminOp::CreateLink, join.url.clone()),
            LinkStep::Join(join) => (AdminOp::AcceptLink, join.url.clone()),
            LinkStep::Promote(it) => (AdminOp::PromoteStandby, format!("lineage {}", it.origin.lineage)),
            LinkStep::Retire(_) => (AdminOp::RetireOwner, String::new()),
            LinkStep::Leave(()) => (AdminOp::LeaveLink, String::new()),
            LinkStep::Abandon(()) => (AdminOp::LeaveLink, "without the store".to_owned()),
            LinkStep::Relocate(it) => (AdminOp::RelocateLink, it.url.clone()),
            LinkStep::Observe(_)
            | LinkStep::Report(_)
            | LinkStep::Assign(_)
            | LinkStep::Offline(_)
            | LinkStep::Settle(_) => return None,
        };
        Some((operation, self.hub.clone(), detail))
    }
}

fn key(hub: &str) -> Key {
    KeyBuilder::table(rows::LINK).text(hub).key()
}

pub(super) fn links(tx: &Transaction<'_>) -> Loaded<Vec<LinkRow>> {
    let page = tx.range(&Range::all(KeyBuilder::table(rows::LINK), usize::MAX))?;
    Ok(page.iter().map(|(_, bytes)| decode(bytes)).collect())
}

/// Whether a step was decided before the link went offline, came back or moved.
fn is_outdated(link: &LinkRow, step: &LinkStep) -> bool {
    let version = link.offline_version();
    match step {
        LinkStep::Offline(it) => it.state.version != version + 1 || (version == 0 && link.reserved == 0),
        LinkStep::Relocate(it) => it.from != link.url || it.offline_version != version,
        LinkStep::Promote(it) => match &link.offline {
            Some(offline) => {
                !it.origin.attested || it.founders.iter().any(|id| !offline.holders.contains(id))
            }
            None => it.origin.attested,
        },
        LinkStep::Observe(_) | LinkStep::Assign(_) | LinkStep::Retire(_) | LinkStep::Leave(()) => version > 0,
        LinkStep::Join(_) | LinkStep::Report(_) | LinkStep::Abandon(()) | LinkStep::Settle(_) => false,
    }
}

impl State<'_> {
    /// Whether a link holds this hub name. It reads no row in a cluster that has never used backup.
    pub(in crate::catalog) fn is_linked(&self, hub: &str) -> Loaded<bool> {
        Ok(!self.meta.backup_cluster.is_empty() && links(&self.tx)?.iter().any(|link| link.hub == hub))
    }

    pub(in crate::catalog) fn change_link(&mut self, command: &ChangeLink) -> Loaded<Reply> {
        let refusal = match (self.tx.get::<LinkRow>(&key(&command.hub))?, &command.step) {
            (None, Some(LinkStep::Join(join))) => self.join_link(&command.hub, join)?,
            (_, Some(LinkStep::Settle(id))) => self.remove_pending_fence(*id).map(|()| None)?,
            (None, _) | (_, None) => Some(Refusal::NotFound),
            (Some(link), _) if link.reserved != command.reserved => Some(Refusal::PlanOutdated),
            (Some(link), Some(step)) => self.advance_link(link, step)?,
        };
        Ok(refusal.map_or(Reply::Noted, Reply::Refused))
    }

    fn join_link(&mut self, name: &str, join: &JoinLink) -> Loaded<Option<Refusal>> {
        if !is_hub_name(name) || join.config.cluster.is_empty() {
            return Ok(Some(Refusal::Invalid));
        }
        let cluster = &self.meta.backup_cluster;
        if self.is_restoring(name)? || !(cluster.is_empty() || *cluster == join.config.cluster) {
            return Ok(Some(Refusal::PlanOutdated));
        }
        let (hub, url, observed) = (name.to_owned(), join.url.clone(), join.observed.clone());
        let mut link = LinkRow { hub, url, observed, ..LinkRow::default() };
        match self.row(name)? {
            Some(row) if row.deleted.is_some() => return Ok(Some(Refusal::Deleted)),
            Some(row) if row.number != join.owned => return Ok(Some(Refusal::Exists)),
            Some(row) if row.backup.as_ref().is_none_or(|it| it.url != join.url) => {
                return Ok(Some(Refusal::PlanOutdated));
            }
            Some(mut row) => self.store_with_link(&mut row, Some(join.config.clone()))?,
            None if join.owned != 0 => return Ok(Some(Refusal::NotFound)),
            None => self.reserve_hub_id(&mut link),
        }
        self.meta.backup_cluster.clone_from(&join.config.cluster);
        self.tx.put(key(name), &link)?;
        Ok(None)
    }

    fn advance_link(&mut self, mut link: LinkRow, step: &LinkStep) -> Loaded<Option<Refusal>> {
        if is_outdated(&link, step) {
            return Ok(Some(Refusal::PlanOutdated));
        }
        match step {
            LinkStep::Join(_) | LinkStep::Settle(_) => return Ok(Some(Refusal::Linked)),
            LinkStep::Observe(observed) if observed.number < link.observed.number => return Ok(None),
            LinkStep::Observe(observed) => link.observed = observed.clone(),
            LinkStep::Report(problem) => link.problem.clone_from(problem),
            LinkStep::Assign(placed) => link.nodes.clone_from(&placed.nodes),
            LinkStep::Promote(promotion) => {
                if let Some(refusal) = self.promote_standby(&link, promotion)? {
                    return Ok(Some(refusal));
                }
                link.reserved = 0;
                link.nodes.clone_from(&promotion.founders);
            }
            LinkStep::Retire(id) => {
                match self.row(&link.hub)? {
                    Some(row) if row.number != *id => return Ok(Some(Refusal::PlanOutdated)),
                    Some(row) => self.retire_hub(row)?,
                    // A catalog recovery kept the retirement of the hub, but not that of this row.
                    None => {}
                }
                self.reserve_hub_id(&mut link);
            }
            LinkStep::Offline(OfflineStep { state, observed }) => {
                (link.offline, link.observed) = (Some(state.clone()), observed.clone());
                link.problem.clear();
                self.next_backup_generation();
            }
            LinkStep::Relocate(relocation) => self.relocate(&mut link, relocation)?,
            LinkStep::Leave(()) | LinkStep::Abandon(()) => {
                if let Some(mut row) = self.row(&link.hub)? {
                    if *step == LinkStep::Abandon(()) && link.offline.is_none() {
                        self.add_pending_fence(&link)?;
                    }
                    self.store_with_link(&mut row, None)?;
                }
                self.tx.remove(key(&link.hub))?;
                return Ok(None);
            }
        }
        self.tx.put(key(&link.hub), &link)?;
        Ok(None)
    }

    /// Handles a change of a linked hub's location, which takes effect only with [`LinkStep::Relocate`].
    pub(super) fn request_relocation(&mut self, row: &HubRow, command: &SetBackup) -> Loaded<Option<Reply>> {
        if !self.has_cluster_version(RELOCATION_SINCE) {
            return Ok(None);
        }
        let Some(mut link) = self.tx.get::<LinkRow>(&key(&row.name))? else { return Ok(None) };
        if command.url.is_empty() {
            return Ok(Some(Reply::Refused(Refusal::Linked)));
        }
        let moving = Some(command.clone()).filter(|it| it.url != link.url);
        if moving != link.moving {
            link.moving = moving;
            self.tx.put(key(&row.name), &link)?;
        }
        Ok(link.moving.map(|_| Reply::Done(row.view())))
    }

    fn relocate(&mut self, link: &mut LinkRow, to: &Relocation) -> Loaded<()> {
        (link.url, link.observed, link.offline) = (to.url.clone(), to.observed.clone(), None);
        link.problem.clear();
        self.next_backup_generation();
        let Some(mut row) = self.row(&link.hub)? else { return Ok(()) };
        let keep_days = row.backup.as_ref().map_or(KEEP_DAYS, |it| it.keep_days);
        let unchanged = SetBackup { url: to.url.clone(), keep_days, ..SetBackup::default() };
        self.change_backup(&mut row, &link.moving.take_if(|it| it.url == to.url).unwrap_or(unchanged))?;
        let config = LinkConfig { cluster: self.meta.backup_cluster.clone(), lease_ms: to.lease_ms };
        self.store_with_link(&mut row, Some(config))
    }

    fn reserve_hub_id(&mut self, link: &mut LinkRow) {
        self.meta.hubs += 1;
        self.next_backup_generation();
        (link.reserved, link.moving) = (self.meta.hubs, None);
        link.nodes.clear();
    }

    fn store_with_link(&mut self, row: &mut HubRow, config: Option<LinkConfig>) -> Loaded<()> {
        if let Some(backup) = &mut row.backup {
            (backup.generation, backup.link) = (self.next_backup_generation(), config.map(Box::new));
        }
        self.store(row)
    }

    fn promote_standby(&mut self, link: &LinkRow, promotion: &Promotion) -> Loaded<Option<Refusal>> {
        let Promotion { hub, origin, adopted, founders, keep_days, lease_ms } = promotion;
        if link.reserved == 0 || self.row(&link.hub)?.is_some() {
            return Ok(Some(Refusal::Exists));
        }
        if u32::try_from(origin.cut.len()) != Ok(hub.partitions) || origin.lineage < 2 {
            return Ok(Some(Refusal::Invalid));
        }
        // A standalone node is not registered, and its placements are implied.
        let placed = if self.meta.nodes == 0 { 0 } else { origin.cut.len() };
        let placements = vec![Placed { nodes: founders.clone() }; placed];
        let command = CreateHub { name: link.hub.clone(), placements, ..hub.clone() };
        if let Some(refusal) = self.check_definition(&command)?.or(self.cannot_place(&command)?) {
            return Ok(Some(refusal));
        }
        let id = HubId(link.reserved);
        let mut row = self.new_hub_row(id, &command)?;
        row.origin = Some(self.inherit_fences(origin)?);
        let backup = SetBackup { url: link.url.clone(), keep_days: *keep_days, ..SetBackup::default() };
        self.configure_backup(&mut row, &backup);
        self.restored_lease(id, &command, adopted, None)?;
        let config = LinkConfig { cluster: self.meta.backup_cluster.clone(), lease_ms: *lease_ms };
        self.store_with_link(&mut row, (!origin.attested).then_some(config))?;
        let taken = vec![RegisterHead::writing(&link.url, origin.taken_archive())];
        let record = self.founding_record(&row, Cause::Promoted, None)?;
        self.record_start(&row, record, Predecessors { taken, ..Predecessors::default() })?;
        if origin.attested {
            self.add_pending_fence(link)?;
        }
        self.meta.cluster_settings.get_or_insert_default().version += 1;
        self.effects.push(Effect::Open(row.view()));
        Ok(None)
    }

    fn retire_hub(&mut self, mut row: HubRow) -> Loaded<()> {
        let (mut suffix, name) = (u64::from(row.number), row.name.clone());
        while self.row(&row.name)?.is_some() || self.is_linked(&row.name)? {
            row.name = format!("{name:.44}-retired-{suffix}");
            suffix += 1;
        }
        self.tx.remove(rows::hub_key(&name))?;
        row.deleted = Some(self.at.into());
        self.meta.cluster_settings.get_or_insert_default().version += 1;
        self.effects.push(Effect::Close(HubId(row.number)));
        self.store_with_link(&mut row, None)
    }
}
