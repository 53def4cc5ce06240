//! Creates, deletes, undeletes and permanently removes task hubs.

use crate::catalog::rows::{HubRow, hub_key};
use crate::catalog::{
    CreateHub, Effect, HUB_KEY_BYTES, Mode, PARTITIONS_MAX, Refusal, Reply, State, UndeleteHub, is_hub_name,
    nodes, replicas,
};
use crate::id::HubId;
use crate::rows::Loaded;

impl State<'_> {
    pub(super) fn create(&mut self, command: &CreateHub) -> Loaded<Reply> {
        if let Some(refusal) = self.check_definition(command)? {
            return Ok(Reply::Refused(refusal));
        }
        if let Some(row) = self.row(&command.name)? {
            let refusal = if row.deleted.is_some() { Refusal::Deleted } else { Refusal::Exists };
            return Ok(Reply::Refused(refusal));
        }
        if self.is_linked(&command.name)? {
            return Ok(Reply::Refused(Refusal::Exists));
        }
        if let Some(refusal) = self.cannot_place(command)? {
            return Ok(Reply::Refused(refusal));
        }
        self.meta.hubs += 1;
        let hub = HubId(self.meta.hubs);
        let mut row = self.new_hub_row(hub, command)?;
        self.inherit_backup(&mut row)?;
        self.store(&row)?;
        self.first_lease(hub, command)?;
        self.effects.push(Effect::Open(row.view()));
        Ok(Reply::Done(row.view()))
    }

    /// Why a hub cannot have this definition, apart from its placements.
    pub(super) fn check_definition(&self, command: &CreateHub) -> Loaded<Option<Refusal>> {
        let allowed = is_hub_name(&command.name)
            && (1..=PARTITIONS_MAX).contains(&command.partitions)
            && command.key_partitions <= command.partitions
            && command.key.len() == HUB_KEY_BYTES
            && Mode::try_from(command.mode).is_ok()
            && command.owner.as_deref().is_none_or(nodes::is_site)
            && super::lease::is_app(&command.app)
            && replicas::are_valid_requirements(
                command.survive,
                command.replicas_target,
                command.replicas_min,
            );
        if !allowed {
            return Ok(Some(Refusal::Invalid));
        }
        command.policy.as_ref().map_or(Ok(None), |policy| self.complaint_about(policy, None))
    }

    /// Stores a new hub's placements and returns its row.
    pub(super) fn new_hub_row(&mut self, hub: HubId, command: &CreateHub) -> Loaded<HubRow> {
        Ok(HubRow {
            number: hub.0,
            name: command.name.clone(),
            partitions: command.partitions,
            key: command.key.clone(),
            created: self.at.into(),
            deleted: None,
            mode: command.mode,
            survive: command.survive,
            replicas_target: command.replicas_target,
            replicas_min: command.replicas_min,
            placement: command.placement.clone(),
            limits: command.limits.clone(),
            recovery: command.recovery.clone(),
            volatile: command.volatile,
            drill: self.drill_reserving(&command.name)?.map_or(0, |it| it.id),
            placed: self.place_first(hub, &command.placements)?,
            backup: None,
            former_locations: Vec::new(),
            origin: None,
            key_partitions: command.key_partitions,
        })
    }

    pub(super) fn delete(&mut self, name: &str) -> Loaded<Reply> {
        let Some(mut row) = self.row(name)? else { return Ok(Reply::Refused(Refusal::NotFound)) };
        if row.deleted.is_some() {
            return Ok(Reply::Unchanged(row.view()));
        }
        if self.is_linked(name)? {
            return Ok(Reply::Refused(Refusal::Linked));
        }
        let head = self.register_head(&row)?;
        row.deleted = Some(self.at.into());
        self.record_deletion(&row, head)?;
        self.store(&row)?;
        self.effects.push(Effect::Close(HubId(row.number)));
        Ok(Reply::Done(row.view()))
    }

    pub(super) fn undelete(&mut self, command: &UndeleteHub) -> Loaded<Reply> {
        let Some(mut row) = self.row(&command.name)? else { return Ok(Reply::Refused(Refusal::NotFound)) };
        if row.deleted.take().is_none() {
            return Ok(Reply::Unchanged(row.view()));
        }
        if let Some(refusal) = self.drain_sites(&row, &command.drained)? {
            return Ok(Reply::Refused(refusal));
        }
        self.record_undeletion(&row)?;
        self.store(&row)?;
        self.effects.push(Effect::Open(row.view()));
        Ok(Reply::Done(row.view()))
    }

    pub(super) fn remove(&mut self, name: &str) -> Loaded<Reply> {
        let Some(row) = self.row(name)? else { return Ok(Reply::Refused(Refusal::NotFound)) };
        if row.deleted.is_none() {
            return Ok(Reply::Refused(Refusal::NotDeleted));
        }
        self.drop_hub(&row)?;
        Ok(Reply::Removed(HubId(row.number)))
    }

    /// Removes a hub permanently.
    pub(super) fn drop_hub(&mut self, row: &HubRow) -> Loaded<()> {
        self.tx.remove(hub_key(&row.name))?;
        self.forget_placements(HubId(row.number))?;
        self.forget_lease(HubId(row.number))?;
        self.effects.push(Effect::Remove(HubId(row.number)));
        Ok(())
    }

    pub(super) fn row(&self, name: &str) -> Loaded<Option<HubRow>> {
        self.tx.get(&hub_key(name))
    }

    pub(super) fn store(&mut self, row: &HubRow) -> Loaded<()> {
        self.tx.put(hub_key(&row.name), row)
    }
}
