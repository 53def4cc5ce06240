//! The real catalog state machine, unreplicated, behind a link that delays commands and loses replies.

use std::cell::RefCell;
use std::collections::BTreeMap;

use engine::catalog::backup::{RestoreJob, RestoreStage, Transfer, backups};
use engine::catalog::{
    self, Command, CreateHub, Effect, Entry, HubView, Placed, RaiseClusterVersion, Refusal, RegisterNode,
    Reply,
};
use engine::id::{HubId, LogId};
use engine::rows::{Needs, WorkingSet};
use partition::messages::Unavailable;

use super::tasks::{Run, until};
use crate::checkers::backup::Violation::{FencesRise, RestoreEndsInOneLineage};
use crate::checkers::reference::{all_rows, in_memory};
use crate::cluster::process::HUB;
use crate::cluster::queue::{MS, Micros};
use crate::violation::Violation;

pub(crate) const SOURCE: &str = "source";
/// The caller in audit events.
pub(crate) const OPERATOR: &str = "operator";
/// The ids of the nodes that can stage a restore.
pub(crate) const FOUNDERS: [u64; 2] = [1, 2];

pub(crate) struct Catalog<'a> {
    run: &'a Run,
    rows: RefCell<WorkingSet>,
    /// Commands whose senders have given up, by arrival time and number.
    late: RefCell<BTreeMap<(Micros, u64), Command>>,
}

pub(crate) fn definition(name: &str, partitions: u32) -> CreateHub {
    let placements = vec![Placed { nodes: FOUNDERS.to_vec() }; partitions as usize];
    let key = vec![7; catalog::HUB_KEY_BYTES].into();
    CreateHub { name: name.to_owned(), partitions, key, placements, ..CreateHub::default() }
}

pub(crate) fn registration(id: u64) -> RegisterNode {
    RegisterNode {
        name: format!("node-{id}"),
        address: format!("node-{id}:7000"),
        fault_domain: format!("/site-0/rack-{id}"),
        site: "site-0".to_owned(),
        join: format!("node-{id} joins a cluster").into(),
        ..RegisterNode::default()
    }
}

impl<'a> Catalog<'a> {
    pub(crate) fn empty(run: &'a Run) -> Self {
        Self { run, rows: RefCell::default(), late: RefCell::default() }
    }

    /// A catalog with the founders and the source hub.
    pub(crate) fn new(run: &'a Run) -> Result<Self, Violation> {
        let (catalog, nodes) = (Self::empty(run), FOUNDERS.map(registration).map(Command::RegisterNode));
        let raise = Command::RaiseClusterVersion(RaiseClusterVersion {
            to: engine::cluster_version::CLUSTER_VERSION,
            nodes: FOUNDERS.to_vec(),
        });
        for command in
            nodes.into_iter().chain([raise, Command::CreateHub(definition(SOURCE, run.archive.partitions))])
        {
            catalog.must_apply(command)?;
        }
        Ok(catalog)
    }

    pub(crate) fn view<T>(&self, view: impl Fn(&WorkingSet) -> Result<T, Needs>) -> T {
        in_memory(&mut self.rows.borrow_mut(), |rows| view(rows))
    }

    pub(crate) fn hubs(&self) -> Vec<HubView> {
        self.view(|rows| catalog::list(rows, None, usize::MAX))
    }

    /// The newest restore.
    pub(crate) fn job(&self) -> Option<RestoreJob> {
        self.view(backups).restores.pop()
    }

    /// The newest import or resize.
    pub(crate) fn transfer(&self) -> Option<Transfer> {
        self.view(backups).transfers.pop()
    }

    pub(crate) fn must_apply(&self, command: Command) -> Result<(), Violation> {
        RestoreEndsInOneLineage
            .require(self.apply(command)?.is_none(), || "the catalog refused a valid command".to_owned())
    }

    /// Sometimes the sender times out, and the command arrives later.
    pub(crate) async fn send(&self, command: Command) -> Result<Reply, Unavailable> {
        let run = self.run;
        run.pause(3 * MS).await;
        if run.random.chance(200) {
            self.late
                .borrow_mut()
                .insert((run.now() + run.random.below(80 * MS), run.next_number()), command);
            return Err(Unavailable::Unknown);
        }
        match self.apply(command) {
            Ok(refusal) => Ok(refusal.map_or(Reply::Noted, Reply::Refused)),
            Err(violation) => run.fail(violation).await,
        }
    }

    pub(crate) async fn deliver_late_commands(&self) -> Result<(), Violation> {
        let due =
            || Some(self.late.borrow_mut().first_entry().filter(|it| it.key().0 <= self.run.now())?.remove());
        loop {
            let is_accepted = self.apply(until(due).await)?.is_none();
            self.run.reach_if("late restore step accepted", is_accepted);
            self.run.reach_if("late restore step refused", !is_accepted);
        }
    }

    /// Returns the refusal, if any.
    pub(crate) fn apply(&self, command: Command) -> Result<Option<Refusal>, Violation> {
        let id = LogId { term: 1, index: self.run.next_number() + 1 };
        let entry = Entry { at: self.run.time().into(), command: Some(command) };
        let effects = in_memory(&mut self.rows.borrow_mut(), |rows| catalog::try_apply(rows, id, &entry));
        let refusal = effects.into_iter().find_map(|effect| match effect {
            Effect::Reply(Reply::Refused(refusal)) => Some(refusal),
            _ => None,
        });
        self.run.trace(format_args!("catalog {:?}: refusal {refusal:?}", entry.command));
        // These checks include that replica ids never repeat.
        let copy =
            all_rows(self.rows.borrow().iter().map(|(key, value)| (key.clone(), value.clone())).collect());
        self.run.world().checkers.catalog.on_applied(id, copy)?;
        self.restore_ends_in_one_lineage()?;
        Ok(refusal)
    }

    /// The target name leads to the new hub exactly when the job is done, and a replaced hub is kept and frozen.
    pub(crate) fn restore_ends_in_one_lineage(&self) -> Result<(), Violation> {
        let Some(job) = self.job() else { return Ok(()) };
        let id_of = |name: &str| self.view(|rows| catalog::hub(rows, name)).map_or(0, |hub| hub.id.0);
        let (is_done, named) = (job.stage() == RestoreStage::Done, id_of(&job.hub.name));
        RestoreEndsInOneLineage.require(named == if is_done { job.id } else { job.replaces }, || {
            format!("hub {named} has the name of {job:?}")
        })?;
        if !is_done || job.replaces == 0 {
            return RestoreEndsInOneLineage
                .require(id_of(SOURCE) == HUB.0, || "the source is gone".to_owned());
        }
        let references = &self.run.world().checkers.references;
        let is_frozen =
            references.iter().all(|it| it.last().1.maintenance.freezes.contains(&job.freeze_reason()));
        RestoreEndsInOneLineage.require(is_frozen && id_of(&job.replaced_name()) == HUB.0, || {
            format!("the replaced hub is running or gone: {job:?}")
        })?;
        let [old, new] =
            [HUB, HubId(job.id)].map(|hub| self.view(|rows| catalog::lease(rows, hub)).map(|it| it.epoch));
        FencesRise.require(new > old, || format!("lease epoch {new:?} replaces {old:?}"))
    }
}
