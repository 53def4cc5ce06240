//! Merges the survivors' caches into a catalog replica that may be older than they are.
//!
//! A cache holds only committed state. It is *ahead* if it names an audit event or a settings version that the replica
//! lacks, and then it overrides the replica. Otherwise it contributes only ids and versions that the replica never issued.

use super::{StoredReplicas, edit};
use crate::catalog::replicas::find_hub;
use crate::catalog::rows::{
    self, CredentialRow, HubRow, NodeRow, NumberRow, PlacementRow, ReplicaPart, audit_event_key,
    credential_key, hub_key, node_key, node_name_key, placed_key, placement_key,
};
use crate::catalog::{
    AuditCheckpoint, AuditEventRecord, CATALOG, ClusterSettings, CredentialView, HubView, NodeView,
    PlacementView, State,
};
use crate::rows::{Loaded, Needs, WorkingSet};
use crate::time::Timestamp;

/// The catalog as one node last read it.
#[derive(Debug, Clone, Copy)]
pub struct CachedLayout<'a> {
    /// Includes the last node id and audit event.
    pub settings: ClusterSettings,
    /// Every node.
    pub nodes: &'a [NodeView],
    /// Every hub, deleted ones too.
    pub hubs: &'a [HubView],
    /// Of every partition, and of the catalog.
    pub placements: &'a [PlacementView],
}

/// Merges caches in any order, and describes what they changed. A hub with `stored` replicas is never dropped.
pub fn merge(
    rows: &mut WorkingSet,
    caches: &[CachedLayout<'_>],
    stored: &StoredReplicas,
) -> Result<Vec<String>, Needs> {
    let mut caches = caches.to_vec();
    caches.sort_by_key(|it| (it.settings.audit_head.map(|last| last.number), it.settings.version));
    edit(rows, |state| {
        let mut changes = Vec::new();
        for cache in &caches {
            let is_ahead = state.is_behind(cache.settings)?;
            if is_ahead {
                changes.push("cluster settings; the latest audit events are lost".to_owned());
                state.adopt_settings(cache.settings);
            }
            state.merge_nodes(cache, is_ahead, &mut changes)?;
            state.merge_hubs(cache.hubs, is_ahead, stored, &mut changes)?;
            state.merge_placements(cache, &mut changes)?;
        }
        state.count_placements()?;
        changes.sort();
        changes.dedup();
        Ok(changes)
    })
}

/// Merges the credentials that a node read at `received_at`. Only log time can add one, so a wrong clock never undoes a
/// revocation.
pub fn merge_credentials(
    rows: &mut WorkingSet,
    cached: &[CredentialView],
    received_at: Timestamp,
) -> Result<Vec<String>, Needs> {
    edit(rows, |state| {
        let (mut changes, at) = (Vec::new(), state.at);
        let newer = || cached.iter().filter(|it| it.created > at);
        if received_at <= at && newer().next().is_none() {
            return Ok(changes);
        }
        for row in state.all_rows::<CredentialRow>(rows::CREDENTIAL)? {
            if !cached.iter().any(|it| it.name == row.name && it.created <= at) {
                state.remove_credential(&row.name)?;
                changes.push(format!("revocation of credential {:?}", row.name));
            }
        }
        for CredentialView { name, secret_hash, roles, hubs, created, expires, app, .. } in newer().cloned() {
            changes.push(format!("credential {name:?}"));
            let (roles, expires) = (roles.into_iter().map(Into::into).collect(), expires.map(Into::into));
            let row = CredentialRow { name, secret_hash, roles, hubs, created: created.into(), expires, app };
            state.tx.put(credential_key(&row.name), &row)?;
            state.meta.credentials += 1;
        }
        Ok(changes)
    })
}

impl State<'_> {
    fn is_behind(&self, cached: ClusterSettings) -> Loaded<bool> {
        let lacks_event = match cached.audit_head.filter(|last| last.number > 0) {
            Some(last) => {
                let own = self.tx.get::<AuditEventRecord>(&audit_event_key(last.number))?;
                own.is_none_or(|own| AuditCheckpoint::new(own.number, &own.hash) != last)
            }
            None => false,
        };
        Ok(lacks_event || cached.version > self.cluster_settings().version)
    }

    fn adopt_settings(&mut self, cached: ClusterSettings) {
        self.meta.cluster_settings = Some(ClusterSettings { last_node: 0, audit_head: None, ..cached });
    }

    fn merge_nodes(
        &mut self,
        cache: &CachedLayout<'_>,
        is_ahead: bool,
        changes: &mut Vec<String>,
    ) -> Loaded<()> {
        let highest = cache.nodes.iter().map(|it| it.id.0).fold(cache.settings.last_node, u64::max);
        if !is_ahead && highest <= self.meta.nodes {
            return Ok(());
        }
        let before = self.retain_nodes(|_| false)?;
        for view in cache.nodes {
            let old = before.iter().find(|row| row.id == view.id.0);
            changes.extend(old.is_none().then(|| format!("node {:?}", view.name)));
            let row =
                NodeRow { join: old.map(|it| it.join.clone()).unwrap_or_default(), ..node_row(view.clone()) };
            self.tx.put(node_name_key(&row.name), &NumberRow { id: row.id })?;
            self.tx.put(node_key(row.id), &row)?;
            self.meta.nodes_now += 1;
        }
        self.meta.nodes = self.meta.nodes.max(highest);
        Ok(())
    }

    fn merge_hubs(
        &mut self,
        cached: &[HubView],
        is_ahead: bool,
        stored: &StoredReplicas,
        changes: &mut Vec<String>,
    ) -> Loaded<()> {
        let (before, issued) = (self.all_rows::<HubRow>(rows::HUB)?, self.meta.hubs);
        let newer = Vec::from_iter(cached.iter().filter(|it| is_ahead || it.id.0 > issued));
        // Names can move between hubs, so all of them are released before any is taken.
        for row in &before {
            let is_stored = || stored.keys().any(|(hub, _)| hub.0 == row.number);
            match newer.iter().find(|it| it.id.0 == row.number) {
                Some(same) if same.key == row.key => self.tx.remove(hub_key(&row.name))?,
                // The replica's uncommitted tail created it, and a later leader reused the id.
                Some(_) => self.erase_hub(row)?,
                None if is_ahead && !is_stored() => {
                    changes.push(format!("removal of task hub {:?}", row.name));
                    self.erase_hub(row)?;
                }
                None => {}
            }
        }
        for view in newer {
            if let Some(old) = self.row(&view.name)? {
                let name = format!("{:.44}-replaced-{}", old.name, view.id.0);
                changes
                    .push(format!("replacement of task hub {:?}, which stays deleted as {name:?}", old.name));
                self.store(&HubRow { name, deleted: Some(view.created.into()), ..old })?;
            }
            let unchanged = before.iter().find(|row| row.view() == *view);
            changes.extend(unchanged.is_none().then(|| format!("task hub {:?}", view.name)));
            self.store(&unchanged.cloned().unwrap_or_else(|| hub_row(view.clone())))?;
            self.meta.hubs = self.meta.hubs.max(view.id.0);
        }
        Ok(())
    }

    fn merge_placements(&mut self, cache: &CachedLayout<'_>, changes: &mut Vec<String>) -> Loaded<()> {
        self.tx.want(cache.placements.iter().flat_map(|view| {
            let index = view.replicas.iter().map(|it| placed_key(it.node.0, view.hub, view.partition));
            index.chain([placement_key(view.hub, view.partition)])
        }))?;
        for view in cache.placements {
            let own: PlacementRow =
                self.tx.get(&placement_key(view.hub, view.partition))?.unwrap_or_default();
            let rank = |row: &PlacementRow| (row.founded.map(|it| it.lineage), row.version);
            let row = placement_row(view.clone());
            if rank(&row) <= rank(&own) {
                continue;
            }
            let hub =
                find_hub(&self.tx, view.hub)?.filter(|hub| cache.hubs.iter().any(|it| it.key == hub.key));
            if hub.is_some() || view.hub == CATALOG {
                changes.extend(hub.map(|hub| format!("placements of task hub {:?}", hub.name)));
                self.meta.replicas =
                    row.replicas.iter().map(ReplicaPart::given).fold(self.meta.replicas, u64::max);
                self.store_placement(view.hub, view.partition, &own.replicas, &row)?;
            }
        }
        Ok(())
    }
}

fn node_row(view: NodeView) -> NodeRow {
    NodeRow {
        id: view.id.0,
        name: view.name,
        address: view.address,
        incarnation: view.incarnation,
        fault_domain: view.fault_domain,
        upgrade_domain: view.upgrade_domain,
        site: view.site,
        labels: view.labels,
        state: view.state.into(),
        joined: view.joined.into(),
        join: bytes::Bytes::new(),
        witness: view.witness,
        capacity: view.capacity,
        reserve: view.reserve,
    }
}

fn hub_row(view: HubView) -> HubRow {
    HubRow {
        number: view.id.0,
        name: view.name,
        partitions: view.partitions,
        key: view.key,
        created: view.created.into(),
        deleted: view.deleted.map(Into::into),
        mode: view.mode.into(),
        survive: view.survive.into(),
        replicas_target: view.replicas_target,
        replicas_min: view.replicas_min,
        placed: 0,
        placement: Some(view.placement),
        backup: Some(view.backup).filter(|it| it.generation > 0),
        former_locations: view.former_locations,
        origin: view.origin,
        key_partitions: view.key_partitions,
        limits: Some(view.limits),
        recovery: view.recovery,
        volatile: view.volatile,
        drill: view.drill,
    }
}

fn placement_row(view: PlacementView) -> PlacementRow {
    PlacementRow {
        first: view.first,
        replicas: view
            .replicas
            .iter()
            .map(|it| ReplicaPart { replica: it.replica, node: it.node.0 })
            .collect(),
        version: view.version,
        left: view.left.iter().map(|node| node.0).collect(),
        founded: view.founded,
        fencing: view.fencing,
    }
}
