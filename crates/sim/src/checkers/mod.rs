//! Invariant checkers, and where each invariant is checked.
//!
//! | invariant                | file           |
//! |--------------------------|----------------|
//! | ElectionSafety           | `elections`    |
//! | TermNeverFalls           | `elections`    |
//! | CommittedImmutable       | `committed`    |
//! | ReadsAreFresh            | `committed`    |
//! | AgesAreHonest            | `committed`    |
//! | MembersAreOfTheLog       | `members`      |
//! | SettledIsKept            | `members`      |
//! | WitnessHasWhatIsLacked   | `members`      |
//! | InstalledIsDurable       | `members`      |
//! | OneChangeAhead           | `records`      |
//! | WitnessKeepsItsLimit     | `records`      |
//! | LogReachesCarriedRows    | `records`      |
//! | TablesSetThePace         | `unstored`     |
//! | LeaderDozesLast          | `idle`       |
//! | StateIsFunctionOfLog     | `digests`      |
//! | CatalogIsSound           | `catalog`      |
//! | ActivitiesAreCommitted   | `ahead`        |
//! | OneResultPerTask         | `results`      |
//! | OneOwner                 | `results`      |
//! | OneSite                  | `owners`       |
//! | LeaseFollowsItsModel     | `steps`        |
//! | NoNeedlessFailover       | `following`    |
//! | LeaseFollowsWorkers      | `following`    |
//! | UpgradeKeepsQuorum       | `rolling_upgrade` |
//! | RollbackUntilFinalized   | `rolling_upgrade` |
//! | NothingHappensEarly      | `clock_faults` |
//! | TimeBecomesKnown         | `clock_faults` |
//! | UpgradeEnds              | `rolling_upgrade` |
//! | ServiceStaysAvailable    | `service_rollout` |
//! | OneDomainDown            | `service_rollout` |
//! | BadReleaseIsContained    | `service_rollout` |
//! | GrantedWhenRaised        | `grants`       |
//! | VotersStay               | `grants`       |
//! | ServesWhileGranted       | `serving`      |
//! | HistoryAppendOnly        | `histories`    |
//! | TimersNeverEarly         | `histories`    |
//! | DeliveredOnce            | `histories`    |
//! | OneTerminalState         | `outcomes`     |
//! | NothingAcknowledgedLost  | `outcomes`     |
//! | EverythingEnds           | `outcomes`     |
//! | ReadsNeverGoBack         | `outcomes`     |
//! | EverythingIsTold         | `deliveries`   |
//! | OperationsOnceAndInOrder | `entities`, by the ledgers themselves |
//! | OneHolder                | `entities`, by the ledgers themselves |
//! | SignalsCountOnce         | `workloads::clients` |
//! | RepliesWereAskedFor      | `workers`      |
//! | TicksFireOnce            | `cluster::tickers` |
//! | SingletonsHaveOneHolder  | `workloads::auxiliary::singletons` |
//! | OnlyTheOldGo             | `workloads::auxiliary::retention` |
//! | ReportsNeverGoBack       | `workloads::auxiliary::reports` |
//! | MovesAreToldOnce         | `workloads::auxiliary::lease_events` |
//! | AnswersAreCommitted      | `cluster::requests`, where answers pass |
//! | NothingIsDisputed        | `cluster::feeding` |
//! | FullDisksLeadNothing     | `cluster::disks` |
//! | PayloadsAreNamed         | `scenario`     |
//! | PayloadsAreWhole         | `cluster::payloads` |
//! | RowsAreSound             | `engine::partition::invariants`, over all rows |
//! | RotChangesNoLog          | `corruption`          |
//! | QuarantineHasItsDamage   | `corruption`          |
//! | DamageIsNeverSilent      | `scenario`     |
//! | LostLeaderIsMissed       | `scenario`     |
//! | StalledLeaderGivesWay    | `scenario`     |
//! | SteppingAsideEnds        | `scenario`     |
//! | DoubtCanBeEnded          | `forced_recovery`        |
//! | WorkNeedsNoCatalog       | `whole`        |
//! | FullWitnessComesBack     | `witness`      |
//! | FullWitnessLetsVotersGo  | `witness`      |
//! | ClusterComesUp           | `control::operator` |
//! | ChangesCountOnce         | `control::operator` |
//! | AuditEventsAreChained          | `control::operator` |
//! | HistoriesEnd             | `control::lineages` |
//! | MovesAreHeard            | `control::placer` |
//! | BarredStaysFree          | `control::placer` |
//! | DisastersWaitForPeople   | `control::placer` |
//! | ReplicasAreSpread        | `control::settled` |
//! | SeedsAreSpread           | `control::settled` |
//! | NoSiteIsNeededOnTheWay   | `control::sites` |
//! | ClusterSettles           | `control::settled` |
//!
//! The invariants of backup and resize runs are in [`backup::Violation`], and those of recovery runs in [`recovery::Violation`].
//!
//! A checker observes events and reports violations. It never affects the run.

pub mod ahead;
pub mod backup;
pub mod catalog;
pub mod committed;
pub mod corruption;
pub mod deliveries;
pub mod digests;
pub mod elections;
pub(crate) mod following;
pub mod grants;
pub mod histories;
pub mod idle;
pub mod members;
pub mod outcomes;
pub mod owners;
pub mod records;
pub mod recovery;
pub mod reference;
pub mod results;
pub mod serving;
pub mod steps;
pub(crate) mod unstored;

/// All checkers of a run.
#[derive(Debug, Default)]
pub struct Checkers {
    /// Terms and their leaders.
    pub elections: elections::Elections,
    /// Activities dispatched before their turn was durable.
    pub ahead: ahead::Ahead,
    /// Committed positions.
    pub committed: committed::Committed,
    /// Lifecycle events at the receiver.
    pub deliveries: deliveries::Deliveries,
    /// Group memberships.
    pub members: members::Members,
    /// The replicas that have entered idle mode.
    pub idle_mode: idle::IdleGroups,
    /// State at each position.
    pub digests: digests::Digests,
    /// The catalog's rows after each entry.
    pub catalog: catalog::Catalog,
    /// Results of tasks.
    pub results: results::Results,
    /// Which site owns a partition.
    pub owners: owners::Owners,
    /// Transitions of the hub's lease.
    pub steps: steps::Steps,
    /// Leases that the catalog grants.
    pub grants: grants::Grants,
    /// Which nodes may act for their partitions.
    pub serving: serving::Serving,
    /// Histories sent to workers.
    pub histories: histories::Histories,
    /// How orchestrations end.
    pub outcomes: outcomes::Outcomes,
    /// Each partition's committed log and its states. Empty except in backup, recovery and resize runs.
    pub references: Vec<reference::Reference>,
}
