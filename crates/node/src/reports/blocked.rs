//! Counts a hub's held and stuck work, and finds an example of each kind.

use std::time::Duration;

use engine::id::InstanceId;
use engine::partition::search::Search;
use engine::partition::view::{EntitiesFilter, EntitiesKind, InstanceView, Waiting};
use futures_util::future::{BoxFuture, join_all};
use partition::exception_text::without_message;
use tokio::time::timeout;

use crate::Hub;
use crate::lists::{self, Detail, Place, States};

/// Instances or entities that are blocked in the same way.
#[derive(Debug, Default)]
pub struct Blocked {
    /// How many there are.
    pub count: u64,
    /// The id and reason of one of them, if a bounded search found it. The reason has no exception message.
    pub example: Option<(String, String)>,
}

/// A hub's work that cannot continue with the connected workers.
#[derive(Debug, Default)]
pub struct BlockedWork {
    /// Instances whose code does not match their history.
    pub held: Blocked,
    /// Instances that wait to be resumed.
    pub stuck: Blocked,
    /// Entities that wait to be resumed.
    pub entities: Blocked,
    /// Some partitions did not answer, so the counts are lower bounds.
    pub is_partial: bool,
}

impl Hub {
    /// The counts of the partitions that answer in time.
    pub fn count_blocked(&self, within: Duration) -> BoxFuture<'_, BlockedWork> {
        Box::pin(async move {
            let asked = self.partitions_shown().into_iter().map(|it| timeout(within, self.counts(it)));
            let mut work = BlockedWork::default();
            for counts in join_all(asked).await {
                let Ok(Ok(counts)) = counts else {
                    work.is_partial = true;
                    continue;
                };
                work.held.count += counts.held;
                work.stuck.count += counts.stuck;
                work.entities.count += counts.stuck_entities;
            }
            work
        })
    }

    /// Adds examples to the counts. `hint` is the id of an instance that is probably held.
    pub fn find_examples<'a>(
        &'a self,
        work: &'a mut BlockedWork,
        hint: Option<&'a str>,
    ) -> BoxFuture<'a, ()> {
        Box::pin(async move {
            let blocked = || Search::by_status(|_, is_blocked| is_blocked);
            if let Some(id) = hint.and_then(|id| InstanceId::parse(id).ok()) {
                work.held.example = self.instance(&id, false).await.ok().flatten().and_then(example);
            }
            let held = Search { stuck_statuses: Vec::new(), ..blocked() };
            let stuck = Search { held_statuses: Vec::new(), ..blocked() };
            for (kind, search) in [(&mut work.held, held), (&mut work.stuck, stuck)] {
                if kind.count > 0 && kind.example.is_none() {
                    let page = lists::search(self, &search, Detail::Bare, Place::default(), 1).await;
                    kind.example = page.ok().and_then(|mut it| example(it.items.pop()?.1));
                }
            }
            if work.entities.count > 0 {
                let filter = EntitiesFilter { kind: EntitiesKind::Stuck, ..EntitiesFilter::default() };
                let page = lists::entities(self, &filter, Place::default(), 1, States::Left).await;
                let found = page.ok().and_then(|mut it| it.items.pop());
                work.entities.example =
                    found.and_then(|(_, it)| Some((it.entity.as_str().to_owned(), it.stuck?)));
            }
        })
    }
}

fn example(view: InstanceView) -> Option<(String, String)> {
    let is_held = matches!(view.waiting, Waiting::Held { .. });
    let (Waiting::Held { reason } | Waiting::Stuck { reason }) = view.waiting else { return None };
    // The server writes the reason of a stuck instance, and quotes no exception in it.
    let reason = if is_held { without_message(&reason) } else { reason };
    Some((view.instance.as_str().to_owned(), reason))
}
