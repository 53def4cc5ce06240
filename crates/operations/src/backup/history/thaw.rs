//! The thaw that takes a register over: what the operator must confirm, and how long the previous owner gets to stop.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use api::shell_word;
use archive::history::Cause;
use archive::show_time;
use engine::catalog::backup::{Origin, REGISTER_SINCE, RegisterHead, TakeOver};
use engine::catalog::{Command, HubView, Refusal};
use engine::partition::maintenance::{
    FROZEN_RESTORED, FROZEN_SUPERSEDED, FROZEN_TAKING_OVER, Operation, forked_archive,
};
use engine::time::Timestamp;
use node::{Hub, HubError, Node};
use procedures::OperationError;
use runtime::observe::codes;

use super::Registers;
use super::owner::Owner;
use super::register::RegisterState;
use super::watcher::CHECK_INTERVALS;
use crate::backup::link::pending_fences;
use crate::backup::publish::Publisher;
use crate::backup::{LOCATION_WAIT, ObjectStores, without_advice};

/// Upload intervals within which even an idle owner reads the register and writes a head.
const SILENT_INTERVALS: u32 = CHECK_INTERVALS + 3;
/// Upload intervals within which an owner writes a pending move to a store that has returned.
const MOVE_INTERVALS: u32 = 2;

const RESTORE_AGAIN: &str = "Stop the source, run that command, and thaw again. To give up its later writes, run `outlast hub thaw HUB --force`.";
const STOP_AND_FORCE: &str = "Stop that cluster, and run `outlast hub thaw HUB --force`. This hub lacks the writes that it has not backed up.";
const WAIT_FOR_STORE: &str = "Thaw again once the store responds. If the source cannot run, `outlast hub thaw HUB --force` proceeds without the store.";
const WAIT_FOR_OWNER: &str =
    "The takeover is recorded. Run `outlast hub thaw HUB` again, which waits for that time.";

/// Why a takeover needs more than the operator's attestation.
#[derive(Debug, Clone)]
pub struct Blocker {
    /// What was observed.
    pub why: String,
    /// What the operator can do.
    pub next: &'static str,
    /// Set if waiting this long suffices, unless the source uploads again.
    pub ends_in: Option<Duration>,
    /// Whether the operator may override it.
    pub may_force: bool,
}

impl Blocker {
    fn forceable(why: String, next: &'static str) -> Self {
        Self { why, next, ends_in: None, may_force: true }
    }
}

/// A thaw that makes a hub the successor of another owner.
#[derive(Debug, Clone, Default)]
pub struct Takeover {
    /// That owner's archive.
    pub archive: String,
    /// Why that owner may be running.
    pub blocker: Option<Blocker>,
    /// What the hub takes on with the register.
    pub warnings: Vec<String>,
    /// `None` if an earlier thaw has committed it.
    command: Option<TakeOver>,
}

/// Whether only a takeover clears a freeze with this reason.
pub(in crate::backup) fn needs_takeover(reason: &str) -> bool {
    reason == FROZEN_SUPERSEDED || forked_archive(reason).is_some()
}

/// What a thaw has observed of one previous owner.
struct Observation<'a> {
    view: &'a HubView,
    owner: &'a Owner,
    /// Set if the hub has not run since its restore.
    origin: Option<&'a Origin>,
    now: Timestamp,
    interval: Duration,
}

impl Observation<'_> {
    fn silence(&self) -> Duration {
        self.interval * SILENT_INTERVALS
    }

    fn last_upload(&self) -> Timestamp {
        Timestamp::from(self.owner.seen.at).max(self.owner.record.time())
    }

    /// Whether the owner has uploaded since the restore was planned.
    fn has_uploaded(&self) -> bool {
        let Some(origin) = self.origin else { return false };
        let has_changed = origin
            .takeover
            .as_ref()
            .map_or(self.last_upload() > self.view.created, |it| it.seen != self.owner.seen);
        origin.taken_archive() != self.owner.head.token.archive
            || (has_changed && !archive::mutants::active("takeover-ignores-uploads"))
    }

    /// How long until the owner's silence shows that it has stopped. A restored hub's clock bounds that.
    fn until_silent(&self) -> Duration {
        let last = self.origin.map_or(self.last_upload(), |_| self.last_upload().min(self.view.created));
        self.silence().saturating_sub(self.now.since(last))
    }

    /// How long until it is also certain that the owner has no move left to record.
    fn unproven(&self) -> Duration {
        let for_move = (self.interval * MOVE_INTERVALS).saturating_sub(self.now.since(self.view.created));
        self.until_silent().max(for_move)
    }

    /// How long the hub stays frozen once the store has accepted its record.
    fn wait(&self) -> Duration {
        let cause = self.owner.record.cause();
        let is_unobserved = cause == Cause::Detached || self.owner.unread.is_some();
        if cause == Cause::Deleted {
            Duration::ZERO
        } else if is_unobserved || self.has_uploaded() || !self.until_silent().is_zero() {
            self.silence()
        } else {
            self.unproven()
        }
    }

    fn blocker(&self) -> Option<Blocker> {
        let (Owner { head, record, stored, unread, .. }, name) = (self.owner, &self.view.name);
        let (source, url) = (format!("its source, cluster {},", record.cluster), shell_word(&head.url));
        Some(if self.origin.is_some_and(|it| it.url != head.url) {
            let archive =
                if unread.is_some() { String::new() } else { format!(" --archive {}", shell_word(stored)) };
            let why = format!(
                "its backup has moved to {url}, and this restore lacks the writes since then. To restore that state \
                 instead, run `outlast hub restore {name} --from {url}{archive} --replace`"
            );
            Blocker::forceable(why, RESTORE_AGAIN)
        } else if let Some(cause) = unread {
            Blocker::forceable(
                format!("its source cannot be checked or fenced in {url}: {cause}"),
                WAIT_FOR_STORE,
            )
        } else if head.token.is_revoked {
            let why = "another takeover has begun and has not finished, or the owner's archive has expired";
            Blocker::forceable(why.to_owned(), STOP_AND_FORCE)
        } else if record.cause() == Cause::Detached {
            let why = format!("{source} has disabled its backup, so the store cannot show whether it runs");
            Blocker::forceable(why, STOP_AND_FORCE)
        } else if self.has_uploaded() {
            let why = format!("{source} has uploaded to archive {} since the restore", record.archive);
            Blocker::forceable(why, codes::SOURCE_MAY_RUN.next)
        } else if record.cause() == Cause::Deleted || self.unproven().is_zero() {
            return None;
        } else {
            let why = format!(
                "{source} may still be running; it last uploaded at {}",
                show_time(self.last_upload())
            );
            Blocker { ends_in: Some(self.unproven()), ..Blocker::forceable(why, codes::SOURCE_MAY_RUN.next) }
        })
    }
}

/// Plans and records the takeover of another owner's register.
#[derive(Debug, Clone)]
pub(in crate::backup) struct Takeovers {
    pub(in crate::backup) node: Arc<Node>,
    pub(in crate::backup) stores: Arc<ObjectStores>,
    pub(in crate::backup) registers: Registers,
    pub(in crate::backup) publisher: Publisher,
}

impl Takeovers {
    /// The takeover that clearing these freezes needs, if any. The register must have been checked before they were read.
    pub(in crate::backup) async fn plan_thaw_takeover(
        &self,
        view: &HubView,
        reasons: &BTreeSet<String>,
    ) -> Result<Option<Takeover>, OperationError> {
        let register = self.registers.state(&view.name).await?;
        let origin = view.origin.as_ref().filter(|it| it.supersedes && reasons.contains(FROZEN_RESTORED));
        let awaited = origin.filter(|_| !register.has_taken_over());
        if awaited.is_none() && register.lost.is_none() && !reasons.iter().any(|it| needs_takeover(it)) {
            let (archive, blocker) = (register.row.superseded.clone(), self.remaining_wait(&register));
            let is_unfinished = origin.is_some() || reasons.contains(FROZEN_TAKING_OVER);
            return Ok(is_unfinished.then(|| Takeover { archive, blocker, ..Takeover::default() }));
        }
        if !self.node.catalog().has_cluster_version(REGISTER_SINCE).await? {
            return Err(HubError::Barred(Refusal::NodesOlder).into());
        }
        let planned = awaited.map(|it| RegisterHead::writing(it.taken_url(), it.taken_archive()));
        let own = register.lost.as_ref().or(register.head.as_ref().filter(|_| awaited.is_none()));
        let command = TakeOver {
            hub: view.id.0,
            archive: view.backup.archive.clone(),
            nonce: self.stores.nonce(),
            is_restored: awaited.is_some(),
            ..TakeOver::default()
        };
        let (mut command, mut blockers) = (command, Vec::new());
        for (start, origin) in planned.iter().map(|it| (it, awaited)).chain(own.map(|it| (it, None))) {
            let owner = Box::pin(self.registers.find_owner(&view.name, start, &register.cluster)).await;
            let unread = Some(format!("it has no history with archive {}", start.token.archive));
            let owner = owner.unwrap_or(Owner { head: start.clone(), unread, ..Owner::default() });
            if command.heads.contains(&owner.head) {
                continue;
            }
            Box::pin(self.check_lineage(view, &owner, &register)).await?;
            let interval = owner.interval.unwrap_or(self.node.config().backup.interval);
            let observation =
                Observation { view, owner: &owner, origin, now: self.node.time().time_of_day(), interval };
            command.wait_ms =
                command.wait_ms.max(observation.wait().as_millis().try_into().unwrap_or(u64::MAX));
            blockers.extend(observation.blocker());
            command.heads.push(owner.head);
            command.fences.extend(owner.fences);
        }
        Ok(Some(Takeover {
            archive: command.heads.first().map(|it| it.token.archive.clone()).unwrap_or_default(),
            blocker: blockers.into_iter().max_by_key(|it| it.ends_in.unwrap_or(Duration::MAX)),
            warnings: pending_fences::announce(&command.fences),
            command: Some(command),
        }))
    }

    /// Refuses a takeover that would repeat or lower the fencing numbers of singletons, which start with the lineage.
    async fn check_lineage(
        &self,
        view: &HubView,
        owner: &Owner,
        register: &RegisterState,
    ) -> Result<(), OperationError> {
        let placements = self.node.catalog().placements(view.id).await?;
        let own = placements.iter().map(|it| it.lineage(view.lineage()).0).fold(view.lineage().0, u64::max);
        let (record, name) = (&owner.record, &view.name);
        let is_behind = own < record.lineage || (own == record.lineage && record.cluster != register.cluster);
        if !is_behind || record.cause() == Cause::Deleted {
            return Ok(());
        }
        let remedy = if register.row.awaits_takeover {
            let (url, archive) = (shell_word(&owner.head.url), shell_word(&owner.stored));
            format!("--from {url} --archive {archive} --replace`")
        } else {
            format!("--replace`. To keep the data here instead, add `--archive {}`", view.backup.archive)
        };
        let why = format!(
            "task hub {name:?} has been restored or promoted elsewhere since this copy was made, in cluster {}; to take it \
             back with that cluster's data, run `outlast hub restore {name} {remedy}",
            record.cluster
        );
        Err(OperationError::Coded(&codes::HUB_SUPERSEDED, why))
    }

    /// Why a hub whose takeover is committed cannot run yet.
    fn remaining_wait(&self, register: &RegisterState) -> Option<Blocker> {
        let is_own =
            |it: &archive::history::Record| it.cause().is_takeover() && it.hub_id == register.row.hub;
        if let Some(fence) =
            register.fences.iter().find(|it| it.register.as_ref().is_some_and(|it| is_own(&it.record)))
        {
            return Some(Blocker::forceable(
                format!("{} has not recorded the takeover yet", fence.url),
                WAIT_FOR_STORE,
            ));
        }
        let left = Timestamp::from(register.row.thaw_after?).since(self.node.time().now());
        let why = format!(
            "its previous owner may be running, and has {}s more to read the takeover",
            left.as_secs() + 1
        );
        (!left.is_zero()).then_some(Blocker {
            why,
            next: WAIT_FOR_OWNER,
            ends_in: Some(left),
            may_force: false,
        })
    }

    /// Records a takeover and starts the hub's backup. Returns why the hub must stay frozen, if it must.
    ///
    /// With `force`, a record that its store does not take stays a pending fence.
    pub(in crate::backup) async fn take_over(
        &self,
        (name, hub): (&str, &Hub),
        (takeover, reasons): (&Takeover, &BTreeSet<String>),
        force: bool,
    ) -> Result<Option<Blocker>, OperationError> {
        let catalog = self.node.catalog();
        if let Some(command) = &takeover.command {
            for head in command.heads.iter().filter(|_| !force) {
                self.stores.bucket(&head.url)?.probe(self.node.platform().entropy.next_u64()).await?;
            }
            if catalog.commit_step(Command::TakeOver(command.clone()), None).await?.is_some() {
                let why = format!("task hub {name:?} was changed meanwhile; repeat the command");
                return Err(OperationError::RestoreRefused(why));
            }
            catalog.announce_change();
        }
        let (view, _) = self.node.hubs().current(name).await?;
        let mut started = Box::pin(self.start_as_owner(&view)).await;
        // Before the first write, so that the hub never runs without its backup.
        hub.maintain_all(&Operation::Configure(view.backup.clone())).await?;
        if started.is_ok() {
            started = Box::pin(self.publisher.publish_catalog(Some(&view.backup.url))).await;
        }
        if reasons.iter().any(|it| needs_takeover(it)) {
            hub.maintain_all(&Operation::Freeze(FROZEN_TAKING_OVER.to_owned())).await?;
            for reason in reasons.iter().filter(|it| needs_takeover(it)) {
                hub.maintain_all(&Operation::Thaw(reason.clone())).await?;
            }
        }
        let register = self.registers.state(name).await?;
        if let Some(head) = &register.lost {
            self.registers.give_up(&register, head).await?;
            return Err(OperationError::Superseded(name.to_owned()));
        }
        match started {
            Err(OperationError::Archive(why)) if force => {
                tracing::warn!(code = codes::SOURCE_MAY_RUN.id, hub = name, %why, "a takeover may not be recorded yet");
            }
            // The takeover is committed, so the error must not say that nothing was changed.
            Err(OperationError::Archive(why)) => {
                let why = without_advice(&why.into());
                let why = format!("{} has not recorded the takeover yet: {why}", view.backup.url);
                return Ok(Some(Blocker::forceable(why, WAIT_FOR_STORE)));
            }
            started => started?,
        }
        Ok(self.remaining_wait(&register).filter(|it| !(force && it.may_force)))
    }

    /// Writes the records of a takeover, and then what a restore of the new archive needs.
    async fn start_as_owner(&self, view: &HubView) -> Result<(), OperationError> {
        let (catalog, url) = (self.node.catalog(), &view.backup.url);
        let register = self.registers.state(&view.name).await?;
        for other in BTreeSet::from_iter(register.fences.iter().map(|it| &it.url).filter(|it| *it != url)) {
            // It may be gone permanently. Its records stay pending.
            drop(
                tokio::time::timeout(
                    LOCATION_WAIT,
                    Box::pin(self.registers.write_pending(&view.name, other, &register)),
                )
                .await,
            );
        }
        if !view.backup.is_enabled() {
            return Ok(());
        }
        self.publisher.describe(view).await?;
        // The previous owner may be a copy of this cluster with a longer audit log.
        let since = (catalog.audit_events(0, 1).await?.last.number, self.node.time().time_of_day());
        self.stores.bucket(url)?.set_catalogs_aside(&register.cluster, since, &view.backup.archive).await?;
        Ok(())
    }
}
