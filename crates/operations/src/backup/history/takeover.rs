//! Decides whether a restore is a takeover, and from which owner.

use archive::history::Cause;
use engine::catalog::backup::{RegisterHead, Takeover};
use engine::catalog::{HubView, drills};
use engine::partition::maintenance::forked_archive;
use procedures::OperationError;

use super::Takeovers;
use super::owner::Owner;
use super::register::RegisterState;
use crate::backup::caveats::moved_warning;
use crate::backup::restore::{LINEAGE_LEAP, PreparedRestore};
use crate::backup::status;

impl Takeovers {
    /// Makes a restore a takeover if it continues a register whose head is not this cluster's. A copy continues none.
    pub(in crate::backup) async fn plan_takeover(
        &self,
        plan: &mut PreparedRestore,
        replaced: Option<&HubView>,
        of_cluster: bool,
    ) -> Result<(), OperationError> {
        let (name, source) = (plan.job.hub.name.clone(), plan.point.url.clone());
        if drills::is_scratch_name(&name) {
            return Ok(());
        }
        let register = self.registers.state(&name).await?;
        let restored = RegisterHead::writing(&source, &plan.point.archive.id);
        let mut owners = Vec::new();
        for start in
            [Some(&restored), register.lost.as_ref().or(register.head.as_ref())].into_iter().flatten()
        {
            owners.extend(Box::pin(self.registers.find_owner(&name, start, &register.cluster)).await);
        }
        // The catalog may not show yet that this copy has lost.
        let is_forked = replaced.is_some()
            && status(&self.node, &name).await?.freezes.iter().any(|it| forked_archive(it).is_some());
        let (origin, mut foreign) = (&mut plan.job.origin, None);
        for owner in owners {
            let is_own = !is_forked && (owner.is_own(&register) || is_own_deletion(&owner, &register));
            origin.lineage =
                origin.lineage.max(owner.lineage.saturating_add(if is_own { 1 } else { LINEAGE_LEAP }));
            if is_own && owner.record.cause() == Cause::Deleted {
                origin.takeover = Some(Box::new(predecessor(&owner, false)));
            }
            foreign = foreign.or((!is_own).then_some(owner));
        }
        if let Some(owner) = foreign {
            let awaited = replaced.and_then(|it| it.origin.as_ref()).filter(|_| register.row.awaits_takeover);
            let of_cluster = of_cluster || awaited.is_some_and(|it| it.is_cluster_restore());
            (origin.supersedes, origin.takeover) = (true, Some(Box::new(predecessor(&owner, of_cluster))));
            // A restore that has not taken over yet had its location only from its source.
            if let Some(backup) =
                plan.job.backup.as_mut().filter(|it| awaited.is_some_and(|old| old.url == it.url))
            {
                backup.url.clone_from(&source);
            }
            let moved = moved_warning(&owner.head.url);
            if owner.head.url != source && !plan.point.caveats.warnings().contains(&moved) {
                plan.warnings.push(moved);
            }
            plan.warnings.push(format!(
                "The thaw takes the hub over from cluster {}, which then freezes it. To test the backup, pass \
                 --rehearsal.",
                owner.record.cluster
            ));
        }
        Ok(())
    }
}

fn is_own_deletion(owner: &Owner, register: &RegisterState) -> bool {
    owner.record.cause() == Cause::Deleted
        && owner.record.cluster == register.cluster
        && !owner.head.token.is_revoked
}

fn predecessor(Owner { head, seen, .. }: &Owner, of_cluster: bool) -> Takeover {
    let (url, archive) = (head.url.clone(), head.token.archive.clone());
    Takeover { url, archive, seen: seen.clone(), of_cluster, has_survived: true }
}
