//! Writes the catalog's pending records to a hub's register, and freezes the hub if the head is not its own.

use std::sync::Arc;
use std::time::Duration;

use api::shell_word;
use archive::Error;
use archive::history::{Cause, Check, Histories, History, Record, claim_of};
use engine::catalog::backup::{
    Backups, ChangeLink, LinkStep, PendingFence, PendingRecord, RegisterHead, RegisterRow, SupersededName,
};
use engine::catalog::{Command, HubView};
use engine::partition::maintenance::{FROZEN_DELETING, FROZEN_SUPERSEDED, Operation};
use futures_util::future::BoxFuture;
use node::Node;
use procedures::OperationError;

use crate::backup::{ObjectStores, without_advice};

/// An append is repeated only if another node has written a record first.
const ROUNDS_MAX: usize = 8;
/// How long a move waits for the former store, which may be gone.
const DEPARTURE_WAIT: Duration = Duration::from_secs(5);

/// What the catalog holds about the register of one hub name.
#[derive(Debug, Clone)]
pub(in crate::backup) struct RegisterState {
    /// The hub that has the name, unless it is deleted.
    pub(super) hub: Option<HubView>,
    /// That hub's row.
    pub(super) row: RegisterRow,
    /// The head that its last record makes.
    pub(super) head: Option<RegisterHead>,
    /// A register that it has lost.
    pub(super) lost: Option<RegisterHead>,
    /// Oldest first.
    pub(in crate::backup) fences: Vec<PendingFence>,
    /// The cluster's backup id.
    pub(super) cluster: String,
}

impl RegisterState {
    pub(super) fn new(name: &str, hubs: &[HubView], backups: &Backups) -> Self {
        let hub = hubs.iter().find(|it| it.name == name && it.deleted.is_none());
        let id = hub.map(|it| it.id.0);
        let row = backups.registers.iter().find(|it| Some(it.hub) == id);
        let lost = backups.superseded.iter().find(|it| Some(it.hub) == id);
        Self {
            hub: hub.cloned(),
            row: row.cloned().unwrap_or_default(),
            head: hub.and_then(|it| RegisterHead::of(it, row)),
            lost: lost.map(|it| RegisterHead::writing(&it.url, &it.archive)),
            fences: backups.fences.iter().filter(|it| it.hub == name).cloned().collect(),
            cluster: backups.cluster.clone(),
        }
    }

    /// The register's records that a store lacks, each with the id of its fence.
    pub(in crate::backup) fn pending<'a>(
        &'a self,
        url: &'a str,
    ) -> impl Iterator<Item = (u64, &'a PendingRecord)> {
        self.fences
            .iter()
            .filter(move |it| it.url == url)
            .filter_map(|it| Some((it.id, it.register.as_deref()?)))
    }

    /// Whether the hub has not been deleted since the record of this fence.
    fn exists_since(&self, id: u64) -> bool {
        let mut later = self.fences.iter().filter(|it| it.id > id).filter_map(|it| it.register.as_deref());
        self.hub.is_some() && later.all(|it| it.record.cause() != Cause::Deleted)
    }

    /// Whether the hub has committed a takeover.
    pub(in crate::backup) fn has_taken_over(&self) -> bool {
        !self.row.superseded.is_empty()
    }

    /// Whether this is still the hub's archive, and the store has its first record.
    pub(in crate::backup) fn has_recorded(&self, view: &HubView) -> bool {
        self.hub.as_ref().is_some_and(|it| (it.id, &it.backup.archive) == (view.id, &view.backup.archive))
            && !self.row.awaits_takeover
            && self.pending(&view.backup.url).all(|(_, it)| it.record.archive != view.backup.archive)
    }

    /// Whether a head is the hub's own, perhaps before records that are still pending.
    pub(super) fn holds(&self, head: &RegisterHead) -> bool {
        let precedes = |(_, it): (u64, &PendingRecord)| it.after.as_ref() == Some(&head.token);
        self.lost.is_none() && (self.head.as_ref() == Some(head) || self.pending(&head.url).any(precedes))
    }
}

/// Keeps the hubs' registers in step with the catalog, and finds their owners.
#[derive(Debug, Clone)]
pub struct Registers {
    pub(in crate::backup) node: Arc<Node>,
    pub(in crate::backup) stores: Arc<ObjectStores>,
}

impl Registers {
    pub(in crate::backup) async fn state(&self, name: &str) -> Result<RegisterState, OperationError> {
        let catalog = self.node.catalog();
        // The hub is read first, so that the records of its archive are among the fences unless they are written.
        let hubs = catalog.hubs().await?;
        Ok(RegisterState::new(name, &hubs, &catalog.backups().await?))
    }

    /// Writes the records that the hub's register lacks, and compares the head with the hub's. Freezes it if they differ.
    pub(in crate::backup) fn check_register<'a>(
        &'a self,
        name: &'a str,
    ) -> BoxFuture<'a, Result<RegisterState, OperationError>> {
        Box::pin(async move {
            let before = self.state(name).await?;
            self.freeze_if_lost(&before).await?;
            let Some(head) = &before.head else { return Ok(before) };
            self.write_pending(name, &head.url, &before).await?;
            let is_own = before.lost.is_some() || self.has_head(name, head).await?;
            let after = self.state(name).await?;
            // Otherwise this cluster may have caused the other head.
            if is_own || after.head != before.head || after.pending(&head.url).next().is_some() {
                return Ok(after);
            }
            self.give_up(&after, head).await?;
            self.state(name).await
        })
    }

    /// Also true of an archive that the store does not know yet, or any more. Its descriptor then stands for its record.
    async fn has_head(&self, name: &str, head: &RegisterHead) -> Result<bool, OperationError> {
        let (bucket, archive) = (self.stores.bucket(&head.url)?, &head.token.archive);
        let stored = Histories::load_records(&bucket, name).await?;
        if stored.of_archive(archive).is_some_and(|it| it.token(None) == head.token) {
            return Ok(true);
        }
        let Some(mut history) = self.stores.histories(&head.url, name).await?.of_archive(archive).cloned()
        else {
            return Ok(true);
        };
        if history.token(None) != head.token {
            return Ok(false);
        }
        // Stores the derived records, which makes the next check cheap.
        history.save(&bucket).await?;
        Ok(true)
    }

    /// Writes the name's pending records to one store, in order. `register` must have been read before the call.
    pub(in crate::backup) async fn write_pending(
        &self,
        name: &str,
        url: &str,
        register: &RegisterState,
    ) -> Result<(), OperationError> {
        for (id, pending) in register.pending(url) {
            let is_current = register.hub.as_ref().is_some_and(|it| it.backup.url == url);
            if Box::pin(self.append((name, url), pending, is_current)).await? == Check::Lost {
                Box::pin(self.abandon((name, url), id, pending)).await?;
            } else if pending.record.cause() == Cause::Resumed && register.exists_since(id) {
                let (_, hub) = self.node.hubs().current(name).await?;
                hub.maintain_all(&Operation::Thaw(FROZEN_DELETING.to_owned())).await?;
            }
            self.settle_fence(name, id).await?;
        }
        Ok(())
    }

    /// Removes a pending fence from the catalog.
    pub(in crate::backup) async fn settle_fence(&self, name: &str, id: u64) -> Result<(), OperationError> {
        let settle = ChangeLink { hub: name.to_owned(), reserved: 0, step: Some(LinkStep::Settle(id)) };
        self.node.catalog().commit_step(Command::ChangeLink(settle), None).await?;
        Ok(())
    }

    /// Returns [`Check::Written`] or [`Check::Lost`]. Only the hub's current store may get a new register in place of one.
    async fn append(
        &self,
        (name, url): (&str, &str),
        pending: &PendingRecord,
        is_current: bool,
    ) -> Result<Check, OperationError> {
        let (bucket, record) = (self.stores.bucket(url)?, &pending.record);
        for _ in 0..ROUNDS_MAX {
            let histories = self.stores.histories(url, name).await?;
            let mut history = match histories.register_of(pending) {
                Some(history) if history.check(pending) != Check::Append => return Ok(history.check(pending)),
                Some(history) => {
                    if let (Some(claim), None, Some((archive, _))) =
                        (claim_of(record), &history.claim, histories.archives.get(&history.head().archive))
                        && archive.supersede(&claim).await?.by != claim.by
                    {
                        continue;
                    }
                    let mut history = history.clone();
                    history.push(record.clone());
                    history
                }
                None if record.cause() == Cause::Deleted => return Ok(Check::Written),
                None if pending.after.is_none() || is_current => {
                    // Another store may be mounted in this one's place.
                    Box::pin(self.stores.check_store(url)).await?;
                    History::new(name, record.clone())
                }
                None => return Err(Error::Unavailable(format!("it lacks the history of {name:?}")).into()),
            };
            if history.save(&bucket).await? {
                return Ok(Check::Written);
            }
        }
        Err(Error::Unavailable(format!("histories/{name} does not accept a new record")).into())
    }

    /// Freezes the hub of a record that has lost. The record's archive stays restorable.
    async fn abandon(
        &self,
        (name, url): (&str, &str),
        id: u64,
        lost: &PendingRecord,
    ) -> Result<(), OperationError> {
        let (register, PendingRecord { after, record, .. }) = (self.state(name).await?, lost);
        let known = after.as_ref().map_or(&record.archive, |it| &it.archive);
        // A hub that has the name after a deletion is another hub. A takeover may have followed a settled record.
        if record.cause() != Cause::Deleted && register.pending(url).any(|it| it.0 == id) {
            self.give_up(&register, &RegisterHead::writing(url, known)).await?;
        }
        if *known != record.archive {
            let record = Record { cause: Cause::Abandoned.into(), ..record.clone() };
            self.append((name, url), &PendingRecord { record, ..lost.clone() }, false).await?;
        }
        Ok(())
    }

    /// Notes in the catalog that the hub has lost the register with this head, and freezes the hub.
    pub(in crate::backup) async fn give_up(
        &self,
        register: &RegisterState,
        head: &RegisterHead,
    ) -> Result<(), OperationError> {
        let Some(view) = register.hub.as_ref().filter(|_| !archive::mutants::active("only-claims-fence"))
        else {
            return Ok(());
        };
        if register.lost.is_none() {
            let (url, archive) = (head.url.clone(), head.token.archive.clone());
            let entry = SupersededName { name: view.name.clone(), hub: view.id.0, url, archive };
            self.node.catalog().commit_step(Command::SetSuperseded(entry), None).await?;
        }
        self.freeze_if_lost(&RegisterState { lost: Some(head.clone()), ..register.clone() }).await
    }

    async fn freeze_if_lost(&self, register: &RegisterState) -> Result<(), OperationError> {
        let Some(view) =
            register.hub.as_ref().filter(|_| register.lost.is_some() && !register.row.awaits_takeover)
        else {
            return Ok(());
        };
        let (current, hub) = self.node.hubs().current(&view.name).await?;
        // A partition without a quorum must not keep the others running.
        let statuses = hub.maintenance_of_all().await;
        let is_frozen = statuses
            .is_ok_and(|all| all.iter().all(|it| it.state.freezes.iter().any(|it| it == FROZEN_SUPERSEDED)));
        if !is_frozen && (current.id, &current.backup.archive) == (view.id, &view.backup.archive) {
            hub.maintain_all(&Operation::Freeze(FROZEN_SUPERSEDED.to_owned())).await?;
        }
        Ok(())
    }

    /// Writes to `url` that a hub has left it. Returns a warning if that store does not take the record now.
    pub fn record_departure<'a>(&'a self, hub: &'a str, url: &'a str) -> BoxFuture<'a, Option<String>> {
        Box::pin(async move {
            let write = async { self.write_pending(hub, url, &self.state(hub).await?).await };
            let why = match tokio::time::timeout(DEPARTURE_WAIT, Box::pin(write)).await {
                Ok(written) => without_advice(&written.err()?),
                Err(_) => format!("no response within {DEPARTURE_WAIT:?}"),
            };
            Some(format!(
                "{url} has not recorded yet that the hub has left it: {why}. The cluster keeps trying, and freezes the \
                 hub if another has taken it over there. If that store is lost, run \
                 `outlast link delete {hub} --forget-store {}`",
                shell_word(url)
            ))
        })
    }

    /// Says where a superseded hub's owner is recorded, which may be a store that the hub has left.
    pub(in crate::backup) async fn locate_owner(&self, view: &HubView) -> String {
        let head = self.state(&view.name).await.ok().and_then(|it| it.lost.or(it.head));
        let (name, url) = (&view.name, shell_word(head.as_ref().map_or("URL", |it| &it.url)));
        format!(
            "the history of task hub {name:?} names another owner; see `outlast backup list {name} --from {url}`"
        )
    }
}
