//! The change lock, two-person approval, audited refusals, and the reference page of their rules.

use std::collections::BTreeSet;

use engine::catalog::backup::{CutPoint, Origin, RestoreJob, SetBackup};
use engine::catalog::drills::{Drill, DrillStep};
use engine::catalog::recovery::{DataLossHandler, RecoveryPolicy, SetRecoveryPolicy};
use engine::catalog::{
    self, AdminOp, ApplyPlan, Approve, Audited, Command, CreateHub, DeleteHub, Guard, HubLimits, HubView,
    IdReuse, Outcome, RaiseClusterVersion, RecordAuditEvent, Refusal, RemoveHub, RetentionPeriod, Scratch,
    SetClusterSettings, SetLimits, SetRetention, SetSubscription,
};

use crate::drills::{Catalog, SCRATCH, audited, begin, create};

const LOCK: Command = Command::SetClusterSettings(SetClusterSettings { lock: 1, needs_approval: false });
const APPROVAL: Command = Command::SetClusterSettings(SetClusterSettings { lock: 0, needs_approval: true });
const BOTH: Command = Command::SetClusterSettings(SetClusterSettings { lock: 1, needs_approval: true });

impl Catalog {
    /// A catalog whose hub `orders` has inherited a default backup of 7 days.
    fn guarded(cluster_version: u32, settings: Command) -> Self {
        let mut catalog = Self::at_cluster_version(cluster_version);
        assert_eq!(catalog.plan(&[backup("", "a", 7), create("orders"), settings]), None);
        catalog.now += 1;
        catalog
    }

    fn plan(&mut self, steps: &[Command]) -> Option<Refusal> {
        let version = self.load(|rows| catalog::cluster_settings(rows)).version;
        let (token, steps) = (version.to_string().into(), steps.iter().cloned().map(audited).collect());
        self.apply(Command::ApplyPlan(ApplyPlan { token, version, steps, request: None }))
    }

    fn by_bob(&mut self, command: Command) -> Option<Refusal> {
        self.apply(Command::Audited(Box::new(Audited { by: "bob".to_owned(), ..audited(command) })))
    }

    fn approve(&mut self, number: u64) {
        assert_eq!(self.by_bob(Command::Approve(Approve { number })), None);
    }

    fn last_event(&mut self) -> (String, Outcome) {
        let last =
            self.load(|rows| catalog::audit_events(rows, 0, 100)).audit_events.pop().expect("an event");
        (last.verb, last.outcome)
    }

    fn hub(&mut self, name: &str) -> HubView {
        self.load(|rows| catalog::hub(rows, name)).expect("the hub exists")
    }
}

fn backup(hub: &str, url: &str, keep_days: u32) -> Command {
    Command::SetBackup(SetBackup {
        hub: hub.to_owned(),
        url: url.to_owned(),
        keep_days,
        ..SetBackup::default()
    })
}

fn recovery(quorum_loss_wait: Option<u32>, handler: Option<DataLossHandler>) -> Command {
    let policy = RecoveryPolicy { quorum_loss_wait, handler };
    Command::SetRecoveryPolicy(SetRecoveryPolicy { hub: "orders".to_owned(), policy })
}

fn limits(id_reuse: Option<IdReuse>) -> Command {
    let id_reuse = id_reuse.map(i32::from);
    Command::SetLimits(SetLimits { hub: "orders".to_owned(), id_reuse, ..SetLimits::default() })
}

fn event(verb: &str) -> Command {
    let (verb, on) = (verb.to_owned(), "orders".to_owned());
    Command::RecordAuditEvent(RecordAuditEvent { verb, on, ..RecordAuditEvent::default() })
}

#[test]
fn version_6_extends_the_lock_and_audits_its_refusals() {
    let handler = recovery(None, Some(DataLossHandler::default()));
    for command in [recovery(Some(60), None), handler, limits(Some(IdReuse::Reject)), event("delete-link")] {
        assert_eq!(Catalog::guarded(5, LOCK).by_ann(command.clone()), None, "{command:?}");
        let mut catalog = Catalog::guarded(6, LOCK);
        assert_eq!(catalog.by_ann(command.clone()), Some(Refusal::Locked), "{command:?}");
        assert_eq!(catalog.last_event().1, Outcome::Refused);
        assert_eq!(catalog.plan(&[command]), None);
    }
}

fn retention(hub: &str, period: Option<Option<u64>>) -> Command {
    let period = period.map(|hours| RetentionPeriod { seconds: hours.map(|it| it * 3_600) });
    Command::SetRetention(SetRetention { hub: hub.to_owned(), period })
}

#[test]
fn only_a_retention_that_may_be_shorter_needs_approval() {
    let (mut catalog, mut requests) = (Catalog::guarded(7, APPROVAL), 0);
    for (period, needs_approval) in [
        (None, false),
        (Some(Some(48)), true),
        (Some(Some(72)), false),
        (Some(Some(24)), true),
        (Some(None), false),
        (None, true),
        (Some(None), false),
    ] {
        if needs_approval {
            assert_eq!(
                catalog.by_ann(retention("orders", period)),
                Some(Refusal::NeedsApproval),
                "{period:?}"
            );
            requests += 1;
            catalog.approve(requests);
        }
        assert_eq!(catalog.by_ann(retention("orders", period)), None, "{period:?}");
    }
    assert_eq!(catalog.plan(&[create("new"), retention("new", Some(Some(1)))]), None);
    assert_eq!(catalog.plan(&[retention("orders", Some(Some(1)))]), Some(Refusal::NeedsApproval));
}

#[test]
fn hub_settings_need_version_7_and_obey_the_lock() {
    let (hub, name) = ("orders".to_owned(), "mail".to_owned());
    let unsubscribe = SetSubscription { hub, name, webhook: None };
    let subscribe = SetSubscription { webhook: Some(catalog::Webhook::default()), ..unsubscribe.clone() };
    let changes = [subscribe, unsubscribe].map(Command::SetSubscription);
    for command in changes.into_iter().chain([retention("orders", Some(None))]) {
        assert_eq!(command.policy().since, 7);
        assert_eq!(Catalog::guarded(7, LOCK).by_ann(command), Some(Refusal::Locked));
    }
    let limits = Some(HubLimits { retention: Some(RetentionPeriod::default()), ..HubLimits::default() });
    let job = RestoreJob { hub: CreateHub { limits, ..CreateHub::default() }, ..RestoreJob::default() };
    assert_eq!(Command::BeginRestore(Box::new(job)).policy().since, 7);
}

#[test]
fn emergency_actions_pass_the_lock() {
    let mut catalog = Catalog::guarded(6, LOCK);
    assert_eq!(catalog.plan(&[recovery(Some(60), None)]), None);
    let events = ["freeze-hub", "recover-partitions", "fail-over-link", "force-lease", "force-delete-link"];
    for command in events.map(event).into_iter().chain([recovery(None, None), limits(None)]) {
        assert_eq!(catalog.by_ann(command.clone()), None, "{command:?}");
    }
    assert_eq!(catalog.hub("orders").recovery, None);
}

#[test]
fn version_6_needs_approval_to_destroy_data_or_reduce_a_backup() {
    let backups = ["", "orders"].map(|hub| [backup(hub, "", 0), backup(hub, "a", 6), backup(hub, "b", 7)]);
    let events =
        ["restart", "replace-entity", "drop-parked", "drop-queued", "delete-link", "force-remove-node"];
    let others = events.map(event).into_iter().chain([limits(Some(IdReuse::ReplaceFinished))]);
    for command in backups.into_iter().flatten().chain(others) {
        assert_eq!(Catalog::guarded(5, APPROVAL).by_ann(command.clone()), None, "{command:?}");
        let mut catalog = Catalog::guarded(6, APPROVAL);
        assert_eq!(catalog.by_ann(command.clone()), Some(Refusal::NeedsApproval), "{command:?}");
        catalog.approve(1);
        assert_eq!(catalog.by_ann(command), None);
    }
}

#[test]
fn a_backup_change_that_loses_nothing_needs_no_approval() {
    let mut catalog = Catalog::guarded(6, APPROVAL);
    assert_eq!(catalog.plan(&[create("new"), backup("new", "", 0)]), None);
    for command in
        [backup("orders", "a", 7), backup("orders", "a", 8), backup("new", "", 0), backup("new", "b", 1)]
    {
        assert_eq!(catalog.by_ann(command.clone()), None, "{command:?}");
    }
}

#[test]
fn a_command_that_the_lock_refuses_keeps_its_approval() {
    let (mut catalog, steps) = (Catalog::guarded(6, BOTH), [backup("orders", "", 0)]);
    assert_eq!(catalog.plan(&steps), Some(Refusal::NeedsApproval));
    catalog.approve(1);
    assert_eq!(catalog.by_ann(steps[0].clone()), Some(Refusal::Locked));
    assert_eq!(catalog.plan(&steps), None);
}

#[test]
fn a_plan_is_judged_by_the_approval_rule_before_it() {
    let mut catalog = Catalog::guarded(6, LOCK);
    assert_eq!(catalog.plan(&[BOTH, backup("orders", "a", 3)]), None);
    let steps = [LOCK, backup("orders", "a", 1)];
    for (number, verb) in [(1, "set-charter"), (2, "enable-backup")] {
        assert_eq!(catalog.plan(&steps), Some(Refusal::NeedsApproval));
        assert_eq!(catalog.last_event(), (verb.to_owned(), Outcome::Asked));
        assert_eq!(catalog.hub("orders").backup.keep_days, 3);
        catalog.approve(number);
    }
    assert_eq!(catalog.plan(&steps), None);
}

#[test]
fn a_refused_plan_is_audited_from_version_6() {
    for (cluster_version, verb, outcome) in
        [(5, "set-charter", Outcome::Done), (6, "create-hub", Outcome::Refused)]
    {
        let mut catalog = Catalog::guarded(cluster_version, LOCK);
        assert_eq!(catalog.plan(&[event("apply-plan"), create("orders")]), Some(Refusal::Exists));
        assert_eq!(catalog.last_event(), (verb.to_owned(), outcome));
    }
}

#[test]
fn a_hub_that_is_only_named_like_a_scratch_hub_is_guarded_and_backed_up() {
    let mut catalog = Catalog::guarded(6, BOTH);
    let drill = Drill { hub: SCRATCH.to_owned(), by: "ann".to_owned(), ..Drill::default() };
    assert_eq!(catalog.by_ann(DrillStep::Begin(drill)), None);
    assert_eq!(catalog.by_bob(create(SCRATCH)), Some(Refusal::Exists));
    assert_eq!(catalog.by_ann(create(SCRATCH)), None);
    let (drill, scratch) = (catalog.read(0).drills.remove(0), catalog.hub(SCRATCH));
    assert!(drill.owns(&scratch) && !scratch.backup.is_enabled());
    for name in [format!("{SCRATCH}-copy"), format!("{SCRATCH}-replaced-9"), "drill-ffffffffffff".to_owned()]
    {
        assert_eq!(catalog.by_ann(create(&name)), Some(Refusal::Locked));
        assert_eq!(
            catalog.plan(&[create(&name), Command::DeleteHub(DeleteHub { name: name.clone() })]),
            None
        );
        let hub = catalog.hub(&name);
        assert!(!drill.owns(&hub) && hub.backup.is_enabled(), "{name}");
        assert_eq!(catalog.by_ann(Command::RemoveHub(RemoveHub { name })), Some(Refusal::NeedsApproval));
    }
}

#[test]
fn version_6_exempts_the_lease_policy_of_a_scratch_hub_from_the_lock() {
    for (cluster_version, name, is_locked) in [(5, SCRATCH, true), (6, SCRATCH, false), (6, "orders", true)] {
        let mut catalog = Catalog::guarded(cluster_version, LOCK);
        let drill = Drill { hub: SCRATCH.to_owned(), by: "ann".to_owned(), ..Drill::default() };
        assert_eq!(catalog.by_ann(DrillStep::Begin(drill)), None);
        assert_eq!(catalog.by_ann(create(SCRATCH)), None);
        let change = catalog::SetLeasePolicy { hub: catalog.hub(name).id.0, ..Default::default() };
        assert_eq!(catalog.by_ann(Command::SetLeasePolicy(change)) == Some(Refusal::Locked), is_locked);
    }
}

#[test]
fn a_drill_cannot_reserve_the_target_of_a_running_restore() {
    let mut catalog = Catalog::at_cluster_version(6);
    let job = RestoreJob {
        hub: CreateHub { name: SCRATCH.to_owned(), partitions: 1, ..CreateHub::default() },
        origin: Origin { lineage: 2, cut: vec![CutPoint::default()], ..Origin::default() },
        ..RestoreJob::default()
    };
    assert_eq!(catalog.by_ann(Command::BeginRestore(Box::new(job))), None);
    assert_eq!(catalog.by_ann(begin(SCRATCH)), Some(Refusal::PlanOutdated));
}

#[test]
fn a_drill_of_version_5_still_owns_only_its_hub_after_the_upgrade() {
    let (mut catalog, copy) = (Catalog::at_cluster_version(5), format!("{SCRATCH}-copy"));
    assert_eq!(catalog.plan(&[begin(SCRATCH).into(), create(SCRATCH), create(&copy), BOTH]), None);
    assert_eq!(
        catalog.apply(Command::RaiseClusterVersion(RaiseClusterVersion { to: 6, nodes: Vec::new() })),
        None
    );
    let drill = catalog.read(0).drills.remove(0);
    assert_eq!([SCRATCH, &copy].map(|name| drill.owns(&catalog.hub(name))), [true, false]);
    assert_eq!(catalog.by_ann(Command::DeleteHub(DeleteHub { name: SCRATCH.to_owned() })), None);
}

#[test]
fn a_verb_identifies_an_operation_outside_the_catalog() {
    let verbs: BTreeSet<_> = AdminOp::OUTSIDE_CATALOG.iter().map(|it| it.rules().verb).collect();
    assert_eq!(verbs.len(), AdminOp::OUTSIDE_CATALOG.len());
}

const PAGE_HEAD: &str = "# Operation policies

<!-- Generated from `crates/engine/src/catalog/policy/table.rs`; do not edit. `UPDATE_DOCS=1 cargo test -p outlast-engine fresh` regenerates it. -->

How the [change lock](../operations/change-control.md) and [two-person approval](../operations/change-control.md#two-person-approval) treat each admin operation. Numbers are [cluster versions](../internals/cluster-version.md). The lock does not apply to the steps of a plan. Requests for single instances, entities, schedules and collection items need only their [role](roles.md).

| Operation | Audit verb | Catalog command since | Under the lock | Approval | A drill's scratch hub |
|---|---|---|---|---|---|
";

fn reference_row(operation: &AdminOp) -> String {
    let cell = |guard, never: &str, always: &str| match guard {
        Guard::Never => never.to_owned(),
        Guard::Always => format!("**{always}**"),
        Guard::Since(cluster_version) => format!("**{always}** (since {cluster_version})"),
    };
    let rules = operation.rules();
    let has_command = !AdminOp::OUTSIDE_CATALOG.contains(operation);
    let cells = [
        rules.summary.trim().to_owned(),
        if rules.verb.is_empty() { "not audited".to_owned() } else { format!("`{}`", rules.verb) },
        if has_command { rules.since.to_string() } else { "-".to_owned() },
        cell(rules.lock, "allowed", "refused"),
        cell(rules.approval, "no", "required"),
        if rules.scratch == Scratch::Exempt { "exempt" } else { "-" }.to_owned(),
    ];
    format!("| {} |\n", cells.join(" | "))
}

#[test]
#[expect(clippy::disallowed_methods, reason = "the page is a file of the source tree")]
fn reference_page_is_fresh() {
    let all = [AdminOp::IN_CATALOG, AdminOp::CHECKED_BY_NODE, AdminOp::OUTSIDE_CATALOG].concat();
    let page = PAGE_HEAD.to_owned() + &all.iter().map(reference_row).collect::<String>();
    let path = concat!(env!("CARGO_MANIFEST_DIR"), "/../../docs/reference/operations.md");
    if std::env::var_os("UPDATE_DOCS").is_some() {
        std::fs::write(path, &page).unwrap();
    }
    let is_fresh = std::fs::read_to_string(path).is_ok_and(|found| found == page);
    assert!(is_fresh, "{path} is stale: run `UPDATE_DOCS=1 cargo test -p outlast-engine fresh`");
}

#[test]
fn an_approval_ends_with_its_hub() {
    let mut catalog = Catalog::guarded(6, APPROVAL);
    let delete = || Command::DeleteHub(DeleteHub { name: "orders".to_owned() });
    let remove = || Command::RemoveHub(RemoveHub { name: "orders".to_owned() });
    assert_eq!(catalog.by_ann(delete()), None);
    assert_eq!(catalog.by_ann(remove()), Some(Refusal::NeedsApproval));
    assert_eq!(catalog.by_bob(remove()), Some(Refusal::NeedsApproval));
    catalog.approve(1);
    assert_eq!(catalog.by_ann(Command::Approve(Approve { number: 2 })), None);
    assert_eq!(catalog.by_bob(remove()), None);
    assert_eq!(catalog.plan(&[create("orders"), delete()]), None);
    assert_eq!(catalog.by_ann(remove()), Some(Refusal::NeedsApproval));
}

#[test]
fn an_eleventh_approval_request_replaces_its_authors_oldest() {
    for (cluster_version, pending) in [(5, 1..11), (6, 3..13)] {
        let mut catalog = Catalog::guarded(cluster_version, APPROVAL);
        for number in 1..13 {
            let remove = Command::RemoveHub(RemoveHub { name: format!("hub{number}") });
            assert_eq!(catalog.by_ann(remove), Some(Refusal::NeedsApproval));
        }
        let numbers: Vec<_> =
            catalog.load(|rows| catalog::approvals(rows)).iter().map(|it| it.number).collect();
        assert_eq!(numbers, Vec::from_iter(pending));
    }
}
