//! Collects the external events of the descendants that a reset discards.
//!
//! They are in other partitions, so the caller reads them with [`received`] and passes them in the command. The reset
//! instance then holds them, whatever happens to the old descendants and their ids.

use std::collections::{BTreeMap, BTreeSet};

use prost::Message as _;

use super::final_timers::FinalTimers;
use super::redelivery::{Arrivals, child_of, event_key, fingerprint};
use super::retained_history::{History, read};
use crate::event::EventKind;
use crate::id::LogId;
use crate::limits::{REDELIVERY_BYTES_MAX, RESET_DEPTH_MAX, RESET_DESCENDANTS_MAX, REWIND_BYTES_MAX};
use crate::partition::command::{RESET_SINCE, Redelivery, ResetPoint, Unread};
use crate::partition::family::Child;
use crate::partition::state::State;
use crate::partition::state::children::ChildStatus;
use crate::partition::state::history::Audience;
use crate::partition::state::instances::Instance;
use crate::partition::state::payloads::put_in_place;
use crate::partition::state::status::Status;
use crate::partition::view::bare;
use crate::payload::whole_bytes;
use crate::rows::{Loaded, Needs, WorkingSet};
use crate::time::Timestamp;

const READS_PER_ROUND: usize = 16;

/// One instance's share of a reset. Also its encoding between nodes.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct Received {
    /// With large payloads in place.
    #[prost(message, required, tag = "1")]
    record: Redelivery,
    /// The children to read next, by their index in `record`.
    #[prost(btree_map = "uint32, message", tag = "2")]
    unread: BTreeMap<u32, Child>,
    /// Keys of the events that its discarded steps sent, and will send again.
    #[prost(fixed64, repeated, tag = "3")]
    sent: Vec<u64>,
    #[prost(string, repeated, tag = "4")]
    gaps: Vec<String>,
    /// The child does not exist, normally because its start is in flight.
    #[prost(bool, tag = "5")]
    pub is_missing: bool,
}

impl Received {
    fn gap(cause: String) -> Self {
        Self { gaps: vec![cause], ..Self::default() }
    }
}

fn too_large(id: &str) -> String {
    format!("{id:?} exceeds the size limits of a reset")
}

/// Reads a discarded child.
pub fn received(rows: &WorkingSet, child: &Child) -> Result<Received, Needs> {
    let (state, id) = (State::begin(rows, LogId::default(), Timestamp::ZERO)?, &child.instance);
    let Some(instance) = child_of(&state, id, &child.step)? else {
        return Ok(Received {
            is_missing: true,
            ..Received::gap(format!("{id:?} is missing or still starting"))
        });
    };
    let fits = instance.row.history.unwrap_or_default().bytes() <= REWIND_BYTES_MAX;
    let Some(inbox) = state.whole_inbox(&instance)?.filter(|_| fits) else {
        return Ok(Received::gap(too_large(id)));
    };
    let mut history = state.whole_history(&instance)?;
    history.extend(inbox.into_iter().map(|event| (Audience::All, event)));
    if bare(&instance).has_continued(history.iter().map(|(_, event)| event)) {
        return Ok(Received::gap(format!("{id:?} has continued as new")));
    }
    let reading = read(&history, &[], FinalTimers::default(), RESET_SINCE);
    let mut record = state.redelivery(&instance)?;
    record.events = Arrivals::find(&history, &reading, 0, &BTreeSet::new()).followed_by(record.events);
    let mut unread = Unread { step: child.step.clone(), since: state.at.into(), skip: 0 };
    for event in &mut record.events {
        event.key = event_key(id, &event.name, event.input.as_deref());
        unread.skip += u32::from(Timestamp::from(event.at) >= state.at);
    }
    let accepts_events = !matches!(instance.status(), Status::Completed(_) | Status::Terminated(_));
    record.unread = accepts_events.then_some(unread);
    discarded(&state, &instance, &history, 0, record)
}

/// Adds the children and sent events from position `cut` on to the instance's record.
pub(super) fn discarded(
    state: &State,
    instance: &Instance,
    history: &History,
    cut: usize,
    mut record: Redelivery,
) -> Loaded<Received> {
    let rows: Vec<_> = state.children(instance)?.into_iter().map(|(_, row)| row).collect();
    let reading = read(history, &rows, FinalTimers::default(), RESET_SINCE);
    let started = reading.steps.iter().filter(|it| it.asked >= cut).filter_map(|step| {
        let Some(EventKind::SubOrchestrationInstanceCreated(it)) = &history.get(step.asked)?.1.kind else {
            return None;
        };
        Some((it, rows.get(step.child?)?))
    });
    let started: Vec<_> = started.collect();
    let ids: BTreeSet<_> =
        rows.iter().filter(|it| it.standing() != ChildStatus::Removed).map(|it| &it.child).collect();
    if started.len() > RESET_DESCENDANTS_MAX || whole_bytes(&record.encode_to_vec()) > REDELIVERY_BYTES_MAX {
        return Ok(Received::gap(too_large(instance.id.as_str())));
    }
    let unclaimed = std::mem::take(&mut record.children);
    let mut names = BTreeMap::new();
    for name in started.iter().map(|(it, _)| &it.name).chain(unclaimed.iter().map(|it| &it.name)) {
        *names.entry(name).or_insert(0_usize) += 1;
    }
    let mut found = Received::default();
    for (created, row) in &started {
        if row.standing() == ChildStatus::Removed {
            found.gaps.push(format!("{:?} was purged, or replaced by a retry", row.child));
            // The first new attempt takes the events of the last old one.
            if ids.contains(&row.child) {
                continue;
            }
        } else {
            let place = u32::try_from(record.children.len()).unwrap_or(u32::MAX);
            found.unread.insert(place, Child { instance: row.child.clone(), step: row.parent.clone() });
        }
        record.children.push(Redelivery {
            instance: row.child.clone(),
            name: created.name.clone(),
            input: fingerprint(&[created.input.as_deref().unwrap_or_default()]),
            has_unique_name: names.get(&created.name) == Some(&1),
            ..Redelivery::default()
        });
    }
    record.children.extend(unclaimed);
    for (_, event) in history.iter().skip(cut) {
        if let Some(EventKind::EventSent(it)) = &event.kind {
            found.sent.push(event_key(&it.instance_id, &it.name, it.input.as_deref()));
        }
    }
    record.payloads().into_iter().try_for_each(|text| put_in_place(&state.tx, text))?;
    Ok(Received { record, ..found })
}

/// Assembles the tree: pass the results of [`Self::unread`] to [`Self::add`] until there are none.
#[derive(Debug, Default)]
pub struct Collector {
    root: Redelivery,
    /// Each with its path of indexes from the root.
    unread: Vec<(Vec<u32>, Child)>,
    /// Keys of sent events, the root's own first.
    sent: Vec<u64>,
    sent_by_root: usize,
    gaps: Vec<String>,
    descendants: usize,
    bytes: usize,
}

impl Collector {
    /// Starts with the share of the reset instance, from its preview.
    pub fn new(root: Received) -> Self {
        let mut collector = Self { sent_by_root: root.sent.len(), ..Self::default() };
        collector.insert(&[], root);
        collector
    }

    /// The descendants to read next.
    pub fn unread(&self) -> Vec<Child> {
        self.unread.iter().take(READS_PER_ROUND).map(|(_, child)| child.clone()).collect()
    }

    /// Takes the results in the order of [`Self::unread`].
    pub fn add(&mut self, results: Vec<Received>) {
        let read: Vec<_> = self.unread.drain(..results.len()).collect();
        for ((path, child), result) in read.into_iter().zip(results) {
            let fits = self.bytes + result.record.encoded_len() <= REDELIVERY_BYTES_MAX
                && self.descendants + result.unread.len() <= RESET_DESCENDANTS_MAX
                && path.len() + depth(&result.record) <= RESET_DEPTH_MAX;
            self.insert(&path, if fits { result } else { Received::gap(too_large(&child.instance)) });
        }
    }

    fn insert(&mut self, path: &[u32], Received { record, unread, sent, gaps, .. }: Received) {
        self.bytes += record.encoded_len();
        self.descendants += unread.len();
        self.unread.extend(unread.into_iter().map(|(place, child)| ([path, &[place]].concat(), child)));
        self.sent.extend(sent);
        self.gaps.extend(gaps);
        if let Some(node) =
            path.iter().try_fold(&mut self.root, |it, place| it.children.get_mut(*place as usize))
        {
            (node.events, node.children, node.unread) = (record.events, record.children, record.unread);
        }
    }

    /// Completes the command. Returns a cause for each descendant whose events are unknown.
    pub fn finish(mut self, point: &mut ResetPoint) -> Vec<String> {
        let mut sent = BTreeMap::new();
        for key in &self.sent {
            *sent.entry(*key).or_insert(0_usize) += 1;
        }
        prune(&mut self.root, &mut sent);
        point.resent = self.sent.split_off(self.sent_by_root);
        point.descendants = Some(Box::new(self.root));
        self.gaps
    }
}

fn depth(record: &Redelivery) -> usize {
    record.children.iter().map(|it| 1 + depth(it)).max().unwrap_or(0)
}

/// Removes the events that the tree will send again, and branches with nothing to deliver.
fn prune(record: &mut Redelivery, sent: &mut BTreeMap<u64, usize>) {
    let mut steps = Vec::new();
    record.events.retain_mut(|event| {
        steps.append(&mut event.after);
        if let Some(count) = sent.get_mut(&std::mem::take(&mut event.key)).filter(|count| **count > 0) {
            *count -= 1;
            return false;
        }
        event.after = std::mem::take(&mut steps);
        true
    });
    record.children.iter_mut().for_each(|child| prune(child, sent));
    // An empty record stays beside others, so that its successor does not take a sibling's events.
    if record.children.iter().all(|it| it.is_empty() && it.unread.is_none()) {
        record.children.clear();
    }
}
