//! The catalog's rules for faults and drills.

use engine::catalog::drills::{
    Drill, DrillState, DrillStep, Drills, Fault, Progress, RECORDS_MAX, StoredReport, UpdateDrill, drills,
};
use engine::catalog::{
    self, ApplyPlan, Audited, Command, CreateHub, DeleteHub, Effect, Entry, Lock, RaiseClusterVersion,
    Refusal, RemoveHub, Reply, SetClusterSettings,
};
use engine::id::LogId;
use engine::rows::{Needs, WorkingSet};
use engine::time::Timestamp;

pub(crate) const SCRATCH: &str = "drill-0123456789ab";

pub(crate) struct Catalog {
    rows: WorkingSet,
    index: u64,
    pub(crate) now: i64,
}

impl Catalog {
    pub(crate) fn at_cluster_version(to: u32) -> Self {
        let mut catalog = Self { rows: WorkingSet::new(), index: 0, now: 0 };
        assert_eq!(
            catalog.apply(Command::RaiseClusterVersion(RaiseClusterVersion { to, nodes: Vec::new() })),
            None
        );
        catalog
    }

    pub(crate) fn load<T>(&mut self, read: impl Fn(&mut WorkingSet) -> Result<T, Needs>) -> T {
        loop {
            let needs = match read(&mut self.rows) {
                Ok(found) => return found,
                Err(needs) => needs,
            };
            needs.keys.into_iter().for_each(|key| self.rows.load(key, None).expect("an absent row"));
            needs
                .ranges
                .iter()
                .for_each(|range| self.rows.load_range(range, Vec::new()).expect("an empty range"));
        }
    }

    pub(crate) fn apply(&mut self, command: impl Into<Command>) -> Option<Refusal> {
        self.index += 1;
        let id = LogId { term: 1, index: self.index };
        let entry = Entry { at: Timestamp::new(self.now, 0).into(), command: Some(command.into()) };
        let reply = self.load(|rows| catalog::try_apply(rows, id, &entry)).pop();
        if let Some(Effect::Reply(Reply::Refused(why))) = reply { Some(why) } else { None }
    }

    pub(crate) fn by_ann(&mut self, command: impl Into<Command>) -> Option<Refusal> {
        self.apply(Command::Audited(Box::new(audited(command.into()))))
    }

    pub(crate) fn read(&mut self, report_of: u64) -> Drills {
        self.load(|rows| drills(rows, report_of))
    }
}

pub(crate) fn audited(command: Command) -> Audited {
    Audited { by: "ann".to_owned(), command: Some(command), request: None }
}

pub(crate) fn begin(hub: &str) -> DrillStep {
    DrillStep::Begin(Drill { hub: hub.to_owned(), timeout_seconds: 30, ..Drill::default() })
}

fn update(id: u64, state: DrillState) -> DrillStep {
    let progress = Progress { state: state.into(), ..Progress::default() };
    DrillStep::Update(UpdateDrill { id, progress, report: Some(StoredReport { json: "{}".to_owned() }) })
}

fn data_loss(id: u64, hub: &str) -> DrillStep {
    DrillStep::StartFault(Fault {
        id,
        hub: hub.to_owned(),
        seconds: 60,
        loses_data: true,
        ..Fault::default()
    })
}

pub(crate) fn create(name: &str) -> Command {
    Command::CreateHub(CreateHub {
        name: name.to_owned(),
        partitions: 1,
        key: vec![1; 32].into(),
        ..CreateHub::default()
    })
}

#[test]
fn of_two_faults_checked_against_the_same_state_one_starts() {
    assert_eq!(Catalog::at_cluster_version(4).by_ann(data_loss(1, "a")), Some(Refusal::NodesOlder));
    let mut catalog = Catalog::at_cluster_version(5);
    assert_eq!(catalog.by_ann(data_loss(1, "a")), None);
    assert_eq!(catalog.by_ann(data_loss(1, "b")), Some(Refusal::PlanOutdated));
    let fault = catalog.read(0).faults.remove(0);
    assert_eq!([59, 60].map(|it| fault.is_active(Timestamp::new(it, 0))), [true, false]);
}

#[test]
fn a_drill_cannot_claim_an_existing_hub() {
    for name in [SCRATCH.to_owned(), format!("{SCRATCH}-copy")] {
        let mut catalog = Catalog::at_cluster_version(5);
        assert_eq!(catalog.by_ann(create(&name)), None);
        assert_eq!(catalog.by_ann(begin(SCRATCH)), Some(Refusal::PlanOutdated));
        assert_eq!(catalog.by_ann(begin("orders")), Some(Refusal::PlanOutdated));
    }
}

#[test]
fn only_the_scratch_hub_is_exempt_from_lock_and_approval_and_only_until_cleanup() {
    let mut catalog = Catalog::at_cluster_version(5);
    let strict =
        Command::SetClusterSettings(SetClusterSettings { lock: Lock::Locked.into(), needs_approval: true });
    let plan = ApplyPlan { token: vec![1; 16].into(), steps: vec![audited(strict)], ..ApplyPlan::default() };
    assert_eq!(catalog.apply(Command::ApplyPlan(plan)), None);
    assert_eq!(catalog.by_ann(begin(SCRATCH)), None);
    assert_eq!(catalog.by_ann(create(&format!("{SCRATCH}c"))), Some(Refusal::Locked));
    assert_eq!(catalog.by_ann(data_loss(1, "orders")), Some(Refusal::NeedsApproval));
    assert_eq!(catalog.by_ann(create(SCRATCH)), None);
    assert_eq!(catalog.by_ann(data_loss(1, SCRATCH)), None);
    assert_eq!(catalog.by_ann(update(1, DrillState::Passed)), None);
    assert_eq!(catalog.by_ann(Command::DeleteHub(DeleteHub { name: SCRATCH.to_owned() })), None);
    assert_eq!(catalog.by_ann(Command::RemoveHub(RemoveHub { name: SCRATCH.to_owned() })), None);
    assert_eq!(catalog.apply(DrillStep::Cleaned(1)), None);
    assert_eq!(catalog.by_ann(create(SCRATCH)), Some(Refusal::Locked));
}

#[test]
fn a_drill_that_is_not_renewed_is_aborted_and_cannot_pass_later() {
    let mut catalog = Catalog::at_cluster_version(5);
    for (now, step, is_accepted) in [
        (0, begin(SCRATCH), true),
        (1, begin("drill-ffffffffffff"), false),
        (20, update(1, DrillState::Running), true),
        (49, DrillStep::Abandon(1), false),
        (49, DrillStep::Cleaned(1), false),
        (50, DrillStep::Abandon(1), true),
        (51, update(1, DrillState::Passed), false),
        (51, DrillStep::StartFault(Fault { id: 1, drill: 1, ..Fault::default() }), false),
    ] {
        catalog.now = now;
        assert_eq!(catalog.apply(step.clone()).is_none(), is_accepted, "{step:?}");
    }
}

#[test]
fn old_drills_are_dropped_except_the_last_pass() {
    let mut catalog = Catalog::at_cluster_version(5);
    for id in 1..=60 {
        let state = if id == 1 { DrillState::Passed } else { DrillState::Failed };
        for step in [begin(&format!("drill-{id:012x}")), update(id, state), DrillStep::Cleaned(id)] {
            assert_eq!(catalog.apply(step), None);
        }
    }
    assert_eq!(catalog.read(0).drills.len(), RECORDS_MAX + 2);
    assert_eq!([1, 2, 60].map(|id| catalog.read(id).report.is_some()), [true, false, true]);
}
