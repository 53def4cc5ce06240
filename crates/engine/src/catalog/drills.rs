//! The record of injected faults and of drills.
//!
//! Nodes never act on a fault's record, so a restart or a recovered catalog cannot inject it again. A drill's record is
//! a lease on its scratch hubs: once the drill has ended or stopped renewing, the catalog leader removes them.
//!
//! A drill reserves one unused hub name for its caller. A hub created under that name stores the drill's id, and keeps
//! it when a restore or a switchover renames it.

use std::time::Duration;

use crate::catalog::rows::{self, HubRow};
use crate::catalog::{AdminOp, AuditText, Command, HubView, POLICY_SINCE, Refusal, Reply, State};
use crate::rows::{Key, KeyBuilder, Loaded, Needs, Range, Row, Transaction, WorkingSet, decode};
use crate::time::{StoredTimestamp, Timestamp};

/// First cluster version with faults and drills.
pub const DRILLS_SINCE: u32 = 5;
/// Size limit of a stored report.
pub const REPORT_BYTES_MAX: usize = 64 << 10;
/// Faults that may be active at once. This many ended faults, and ended drills, are kept.
pub const RECORDS_MAX: usize = 50;

/// Recent faults and drills, oldest first.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct Drills {
    /// Includes every active fault.
    #[prost(message, repeated, tag = "1")]
    pub faults: Vec<Fault>,
    /// Includes the last pass and the last failure of each kind.
    #[prost(message, repeated, tag = "2")]
    pub drills: Vec<Drill>,
    /// Only in a query result: the report that was asked for.
    #[prost(message, optional, tag = "3")]
    pub report: Option<StoredReport>,
}

impl Row for Drills {}

/// A drill's report, which the catalog does not interpret.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct StoredReport {
    /// As the API returns it.
    #[prost(string, tag = "1")]
    pub json: String,
}

impl Row for StoredReport {}

/// An injected fault.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct Fault {
    /// Must be [`Drills::next_fault`], so that no other fault starts between its safety check and its start.
    #[prost(uint64, tag = "1")]
    pub id: u64,
    /// Its name in the API.
    #[prost(string, tag = "2")]
    pub kind: String,
    /// What it affects, for display.
    #[prost(string, tag = "3")]
    pub target: String,
    /// The only hub that it affects, or empty.
    #[prost(string, tag = "4")]
    pub hub: String,
    /// The nodes whose votes it takes away.
    #[prost(uint64, repeated, tag = "5")]
    pub impaired: Vec<u64>,
    /// The nodes that must be told to end it early.
    #[prost(uint64, repeated, tag = "6")]
    pub enforcers: Vec<u64>,
    /// How long it lasts.
    #[prost(uint32, tag = "7")]
    pub seconds: u32,
    /// The drill that it ends with, or 0.
    #[prost(uint64, tag = "8")]
    pub drill: u64,
    /// Whether it is subject to two-person approval.
    #[prost(bool, tag = "9")]
    pub loses_data: bool,
    /// The caller who started it.
    #[prost(string, tag = "10")]
    pub by: String,
    /// Set by the catalog.
    #[prost(message, required, tag = "11")]
    pub started: StoredTimestamp,
    /// When it was ended early.
    #[prost(message, optional, tag = "12")]
    pub stopped: Option<StoredTimestamp>,
    /// Why it could not be injected, or empty.
    #[prost(string, tag = "13")]
    pub error: String,
}

impl Fault {
    /// When it ends or has ended.
    pub fn ends(&self) -> Timestamp {
        let expires = Timestamp::from(self.started).plus(Duration::from_secs(self.seconds.into()));
        self.stopped.map_or(expires, Timestamp::from)
    }

    /// Whether it has neither expired nor been stopped.
    pub fn is_active(&self, now: Timestamp) -> bool {
        self.stopped.is_none() && self.seconds > 0 && now < self.ends()
    }
}

/// A drill's state. Numbers are never reused.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, prost::Enumeration)]
#[repr(i32)]
pub enum DrillState {
    /// Its client is renewing it.
    Running = 0,
    /// It met every pass mark.
    Passed = 1,
    /// It missed a pass mark.
    Failed = 2,
    /// It ended without a verdict.
    Aborted = 3,
}

/// One run of a drill.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct Drill {
    /// Set by the catalog.
    #[prost(uint64, tag = "1")]
    pub id: u64,
    /// Its name in the API.
    #[prost(string, tag = "2")]
    pub kind: String,
    /// Its scratch hub; see [`is_scratch_name`].
    #[prost(string, tag = "3")]
    pub hub: String,
    /// The scratch hub's backup location, which is emptied afterwards. May be empty.
    #[prost(string, tag = "4")]
    pub store: String,
    /// The caller who started it.
    #[prost(string, tag = "5")]
    pub by: String,
    /// How long a renewal lasts.
    #[prost(uint64, tag = "6")]
    pub timeout_seconds: u64,
    /// Set by the catalog.
    #[prost(message, required, tag = "7")]
    pub started: StoredTimestamp,
    /// The time of its last renewal, or of its end.
    #[prost(message, required, tag = "8")]
    pub updated: StoredTimestamp,
    /// What its client last reported.
    #[prost(message, required, tag = "9")]
    pub progress: Progress,
    /// Whether its faults have ended and its scratch hubs are gone.
    #[prost(bool, tag = "10")]
    pub is_cleaned: bool,
    /// The cluster version in which it began. 0 before cluster version 6, whose hubs store no owner. Set by the catalog.
    #[prost(uint32, tag = "11")]
    pub cluster_version: u32,
}

/// The part of a drill that its client updates.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct Progress {
    /// Any state but `Running` is final.
    #[prost(enumeration = "DrillState", tag = "1")]
    pub state: i32,
    /// The current step, or why it was aborted.
    #[prost(string, tag = "2")]
    pub stage: String,
    /// Measured recovery time.
    #[prost(uint32, optional, tag = "3")]
    pub rto_ms: Option<u32>,
    /// Measured age of the oldest lost write.
    #[prost(uint32, optional, tag = "4")]
    pub rpo_ms: Option<u32>,
}

impl Drill {
    /// Whether it has not ended.
    pub fn is_running(&self) -> bool {
        self.progress.state() == DrillState::Running
    }

    /// Whether its client has stopped renewing it.
    pub fn is_abandoned(&self, now: Timestamp) -> bool {
        self.is_running() && now.since(self.updated.into()).as_secs() >= self.timeout_seconds
    }

    /// Whether its cleanup removes this hub.
    pub fn owns(&self, hub: &HubView) -> bool {
        if self.cluster_version >= POLICY_SINCE {
            return hub.drill == self.id;
        }
        let is_renamed = |rest: &str| {
            hub.deleted.is_some() && ["-replaced-", "-retired-"].iter().any(|it| rest.starts_with(it))
        };
        hub.name.strip_prefix(&self.hub).is_some_and(|rest| rest.is_empty() || is_renamed(rest))
    }

    /// Whether it lifts the guards from a hub name. `owner` is the [`HubView::drill`] of the hub with that name.
    fn exempts(&self, name: &str, owner: Option<u64>) -> bool {
        let is_scratch = if self.cluster_version >= POLICY_SINCE {
            owner.map_or(name == self.hub, |owner| owner == self.id)
        } else {
            name.strip_prefix(&self.hub).is_some_and(|rest| rest.is_empty() || rest.starts_with('-'))
        };
        is_scratch && !self.is_cleaned
    }
}

/// `drill-` and twelve hexadecimal digits.
pub fn is_scratch_name(name: &str) -> bool {
    name.strip_prefix("drill-")
        .is_some_and(|it| it.len() == 12 && it.bytes().all(|it| it.is_ascii_hexdigit()))
}

impl Drills {
    /// The id of the next fault.
    pub fn next_fault(&self) -> u64 {
        self.faults.last().map_or(1, |it| it.id + 1)
    }

    /// Whether a drill owns the hub of this name among `hubs`, or has reserved the name.
    pub fn is_scratch(&self, name: &str, hubs: &[HubView]) -> bool {
        let owner = hubs.iter().find(|it| it.name == name).map(|it| it.drill);
        self.drills.iter().any(|it| it.exempts(name, owner))
    }

    /// The latest drill of a kind that is in this state.
    pub fn last(&self, kind: &str, state: DrillState) -> Option<&Drill> {
        self.drills.iter().rfind(|it| it.kind == kind && it.progress.state() == state)
    }

    fn start_fault(&mut self, fault: &Fault, at: Timestamp) -> Result<(), Refusal> {
        let has_drill =
            fault.drill == 0 || self.drills.iter().any(|it| it.id == fault.drill && it.is_running());
        let active = self.faults.iter().filter(|it| it.is_active(at)).count();
        if fault.id != self.next_fault() || !has_drill || active >= RECORDS_MAX {
            return Err(Refusal::PlanOutdated);
        }
        self.faults.retain(|it| it.is_active(at) || fault.id - it.id < RECORDS_MAX as u64);
        self.faults.push(Fault { started: at.into(), ..fault.clone() });
        Ok(())
    }

    fn stop_fault(&mut self, stop: &StopFault, at: Timestamp) -> Result<(), Refusal> {
        let fault = self.faults.iter_mut().find(|it| it.id == stop.id).ok_or(Refusal::NotFound)?;
        if fault.is_active(at) || !stop.error.is_empty() {
            fault.stopped = Some(at.into());
            fault.error.clone_from(&stop.error);
        }
        Ok(())
    }

    /// The drill with this id, if `is_due` holds for it.
    fn edit(&mut self, id: u64, is_due: impl Fn(&Drill) -> bool) -> Result<&mut Drill, Refusal> {
        self.drills.iter_mut().find(|it| it.id == id && is_due(it)).ok_or(Refusal::PlanOutdated)
    }
}

/// Changes the record of faults and drills.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct ChangeDrills {
    /// Absent only in a malformed entry.
    #[prost(oneof = "DrillStep", tags = "1, 2, 3, 4, 5, 6")]
    pub step: Option<DrillStep>,
}

/// The change that a [`ChangeDrills`] makes.
#[derive(Clone, PartialEq, Eq, prost::Oneof)]
pub enum DrillStep {
    /// Records a fault before it is injected.
    #[prost(message, tag = "1")]
    StartFault(Fault),
    /// Records its early end.
    #[prost(message, tag = "2")]
    StopFault(StopFault),
    /// Starts a drill, unless one is running or a hub has its scratch name.
    #[prost(message, tag = "3")]
    Begin(Drill),
    /// Renews or ends a running drill.
    #[prost(message, tag = "4")]
    Update(UpdateDrill),
    /// Aborts this drill if it was not renewed in time.
    #[prost(uint64, tag = "5")]
    Abandon(u64),
    /// Nothing is left of this ended drill.
    #[prost(uint64, tag = "6")]
    Cleaned(u64),
}

/// Ends a fault early.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct StopFault {
    /// The fault's id.
    #[prost(uint64, tag = "1")]
    pub id: u64,
    /// See [`Fault::error`].
    #[prost(string, tag = "2")]
    pub error: String,
}

/// Renews or ends a drill.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct UpdateDrill {
    /// The drill's id.
    #[prost(uint64, tag = "1")]
    pub id: u64,
    /// Replaces the drill's.
    #[prost(message, required, tag = "2")]
    pub progress: Progress,
    /// At most [`REPORT_BYTES_MAX`].
    #[prost(message, optional, tag = "3")]
    pub report: Option<StoredReport>,
}

impl From<DrillStep> for Command {
    fn from(step: DrillStep) -> Self {
        Self::ChangeDrills(Box::new(ChangeDrills { step: Some(step) }))
    }
}

impl DrillStep {
    /// Operation, target and detail of the audit event, if it has one. They are hashed into the audit chain.
    pub fn audit_text(&self) -> Option<AuditText> {
        let (operation, on, detail) = match self {
            Self::StartFault(Fault { kind, target, hub, seconds, loses_data, .. }) => {
                let operation = if *loses_data { AdminOp::StartDataLoss } else { AdminOp::StartFault };
                let on = if hub.is_empty() { "cluster".to_owned() } else { hub.clone() };
                (operation, on, format!("{kind} of {target} for {seconds}s"))
            }
            Self::StopFault(stop) => (AdminOp::StopFault, stop.id.to_string(), stop.error.clone()),
            Self::Begin(drill) => (AdminOp::BeginDrill, drill.hub.clone(), drill.kind.clone()),
            Self::Update(update) => {
                let verdict = match update.progress.state() {
                    DrillState::Running => return None,
                    DrillState::Passed => "passed",
                    DrillState::Failed => "failed",
                    DrillState::Aborted => "aborted",
                };
                (AdminOp::EndDrill, update.id.to_string(), verdict.to_owned())
            }
            Self::Abandon(id) => (AdminOp::EndDrill, id.to_string(), "abandoned".to_owned()),
            Self::Cleaned(_) => return None,
        };
        Some((operation, on, detail))
    }
}

fn drills_key() -> Key {
    KeyBuilder::table(rows::DRILLS).key()
}

fn report_key(id: u64) -> Key {
    KeyBuilder::table(rows::DRILL_REPORT).number(id).key()
}

impl State<'_> {
    pub(super) fn change_drills(&mut self, command: &ChangeDrills) -> Loaded<Reply> {
        let Some(step) = &command.step else { return Ok(Reply::Refused(Refusal::Invalid)) };
        let (mut all, at) = (self.tx.get::<Drills>(&drills_key())?.unwrap_or_default(), self.at);
        let outcome = match step {
            DrillStep::StartFault(fault) => all.start_fault(fault, at),
            DrillStep::StopFault(stop) => all.stop_fault(stop, at),
            DrillStep::Begin(drill) => self.begin_drill(&mut all, drill)?,
            DrillStep::Update(update) => all.edit(update.id, Drill::is_running).map(|drill| {
                (drill.progress, drill.updated) = (update.progress.clone(), at.into());
            }),
            DrillStep::Abandon(id) => all.edit(*id, |it| it.is_abandoned(at)).map(|drill| {
                drill.progress.set_state(DrillState::Aborted);
                "its client stopped responding".clone_into(&mut drill.progress.stage);
            }),
            DrillStep::Cleaned(id) => {
                all.edit(*id, |it| !it.is_running()).map(|drill| drill.is_cleaned = true)
            }
        };
        if let Err(refusal) = outcome {
            return Ok(Reply::Refused(refusal));
        }
        if let DrillStep::Update(UpdateDrill { id, report: Some(report), .. }) = step {
            self.tx.put(report_key(*id), report)?;
        }
        self.tx.put(drills_key(), &all)?;
        self.meta.cluster_settings.get_or_insert_default().drills_version +=
            u64::from(step.audit_text().is_some());
        Ok(Reply::Noted)
    }

    fn begin_drill(&mut self, all: &mut Drills, drill: &Drill) -> Loaded<Result<(), Refusal>> {
        // Otherwise a drill could claim an existing hub, and have it removed without approval.
        let (cluster_version, is_taken) = if self.has_cluster_version(POLICY_SINCE) {
            let name = &drill.hub;
            (
                self.cluster_settings().cluster_version(),
                self.row(name)?.is_some() || self.is_linked(name)? || self.is_restoring(name)?,
            )
        } else {
            let hubs = self.tx.range(&Range::all(KeyBuilder::table(rows::HUB), usize::MAX))?;
            (0, hubs.iter().any(|(_, bytes)| drill.exempts(&decode::<HubRow>(bytes).name, None)))
        };
        if is_taken
            || !is_scratch_name(&drill.hub)
            || all.drills.iter().any(|it| it.is_running() || it.hub == drill.hub)
        {
            return Ok(Err(Refusal::PlanOutdated));
        }
        let is_obsolete = |it: &&Drill| it.is_cleaned && all.last(&it.kind, it.progress.state()) != Some(*it);
        let obsolete: Vec<u64> =
            all.drills.iter().rev().skip(RECORDS_MAX).filter(is_obsolete).map(|it| it.id).collect();
        for id in &obsolete {
            if self.tx.bytes(&report_key(*id))?.is_some() {
                self.tx.remove(report_key(*id))?;
            }
        }
        all.drills.retain(|it| !obsolete.contains(&it.id));
        let id = all.drills.last().map_or(1, |it| it.id + 1);
        all.drills.push(Drill {
            id,
            cluster_version,
            started: self.at.into(),
            updated: self.at.into(),
            ..drill.clone()
        });
        Ok(Ok(()))
    }

    /// The drills that are not cleaned up. It reads no row in a cluster that has never run one.
    fn open_drills(&self) -> Loaded<Vec<Drill>> {
        if self.cluster_settings().drills_version == 0 {
            return Ok(Vec::new());
        }
        let all: Drills = self.tx.get(&drills_key())?.unwrap_or_default();
        Ok(all.drills.into_iter().filter(|it| !it.is_cleaned).collect())
    }

    /// The drill that becomes the stored owner of a new hub with this name.
    pub(super) fn drill_reserving(&self, name: &str) -> Loaded<Option<Drill>> {
        Ok(self
            .open_drills()?
            .into_iter()
            .find(|it| it.hub == name && self.has_cluster_version(POLICY_SINCE)))
    }

    /// Whether a drill owns the hub with this decimal id. Never before cluster version 6, whose hubs store no owner.
    pub(super) fn is_scratch_id(&self, id: &str) -> Loaded<bool> {
        for drill in self.open_drills()? {
            if self.row(&drill.hub)?.is_some_and(|it| it.drill == drill.id && it.number.to_string() == id) {
                return Ok(true);
            }
        }
        Ok(false)
    }

    /// See [`Drills::is_scratch`].
    pub(super) fn is_scratch(&self, name: &str) -> Loaded<bool> {
        let drills = self.open_drills()?;
        if drills.is_empty() {
            return Ok(false);
        }
        let owner = self.row(name)?.map(|it| it.drill);
        Ok(drills.iter().any(|it| it.exempts(name, owner)))
    }
}

/// All records, and the report of the drill with the id `report_of`, if it has one.
pub fn drills(rows: &WorkingSet, report_of: u64) -> Result<Drills, Needs> {
    let tx = Transaction::new(rows);
    let all: Drills = tx.get(&drills_key())?.unwrap_or_default();
    Ok(Drills { report: tx.get(&report_key(report_of))?, ..all })
}
