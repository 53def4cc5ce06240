//! Merges the event feeds of a hub's partitions.
//!
//! A position holds one sequence number per partition. Across partitions, a page is ordered only by time.

use std::collections::BTreeMap;

use api::{DeadLetter, Resend, SubscriptionStatus};
use engine::id::PartitionId;
use engine::limits::CASCADE_ROWS_MAX;
use engine::partition::command::Command;
use engine::partition::effect::Reply;
use engine::partition::feed::command::ResendEvents;
use engine::partition::feed::{FeedStatus, LifecycleEvent};
use engine::time::Timestamp;
use node::Hub;
use node::lists;
use operations::admin::convert::time;
use partition::messages::Unavailable;
use peers::bulk;
use runtime::observe::codes;
use runtime::webhook::envelope::cloud_event;
use serde_json::Value;

use crate::cursor;
use crate::problem::Problem;
use crate::server_errors::unavailable;

async fn of_each<T, A, Asked: Future<Output = Result<A, Unavailable>>>(
    hub: &Hub,
    items: impl Iterator<Item = T>,
    submit: impl Fn(T) -> Asked,
) -> Result<Vec<A>, Problem> {
    hub.bulk().run(bulk::each(items, submit)).await.and_then(|answers| answers).map_err(unavailable)
}

async fn standings(hub: &Hub) -> Result<Vec<FeedStatus>, Problem> {
    let standings = of_each(hub, hub.partition_ids(), |partition| hub.feed(partition)).await?;
    if standings.iter().all(|standing| standing.keep == 0) {
        let detail = format!("lifecycle events are disabled for task hub {:?}", hub.name());
        return Err(Problem::new(&codes::EVENTS_OFF, detail));
    }
    Ok(standings)
}

/// Returns a page of lifecycle events and the position after it.
pub(super) async fn page(
    hub: &Hub,
    after: Option<String>,
    limit: usize,
) -> Result<(Vec<Value>, String), Problem> {
    let standings = standings(hub).await?;
    // Sequence numbers restart in a recreated hub and in a new lineage.
    let of = standings.iter().fold(hub.id().0.to_string(), |of, it| format!("{of}.{}", it.lineage));
    let mut places = match &after {
        Some(text) => read_places(text, &of, standings.len())?,
        None => standings.iter().map(|standing| standing.first.saturating_sub(1)).collect(),
    };
    let mut found: Vec<(Timestamp, PartitionId, LifecycleEvent)> = Vec::new();
    let read = |(partition, place)| hub.feed_events(partition, place, limit);
    let pages = of_each(hub, hub.partition_ids().zip(places.clone()), read).await?;
    for ((partition, events), (standing, place)) in
        hub.partition_ids().zip(pages).zip(standings.iter().zip(&places))
    {
        // Events may have expired since the feed status was read.
        let first = events.first().filter(|_| after.is_some()).map_or(standing.first, |event| event.number);
        if place.saturating_add(1) < first {
            let detail =
                format!("events up to {} of partition {partition} are no longer retained", first - 1);
            return Err(Problem::new(&codes::EVENTS_GONE, detail));
        }
        // Lease events carry the catalog's time. A running maximum preserves the partition's order when
        // sorting.
        let mut latest = Timestamp::ZERO;
        found.extend(events.into_iter().map(|event| {
            latest = latest.max(event.at);
            (latest, partition, event)
        }));
    }
    found.sort_by_key(|(at, partition, event)| (*at, *partition, event.number));
    found.truncate(limit);
    let mut events = Vec::with_capacity(found.len());
    for (_, partition, event) in found {
        let at = usize::try_from(partition.0).unwrap_or(usize::MAX);
        let lineage = standings.get(at).map_or(0, |standing| standing.lineage);
        if let Some(place) = places.get_mut(at) {
            *place = event.number;
        }
        events.push(cloud_event(&hub.event_origin(partition, lineage), &event));
    }
    let next: Vec<String> = places.iter().map(ToString::to_string).collect();
    Ok((events, format!("{of} {}", next.join(" "))))
}

fn read_places(text: &str, of: &str, count: usize) -> Result<Vec<u64>, Problem> {
    let mut words = text.split(' ');
    if words.next().is_some_and(|its| its.contains('.') && its != of) {
        return Err(Problem::new(&codes::EVENTS_GONE, "the feed was reset after this cursor was issued"));
    }
    let places: Option<Vec<u64>> = words.map(|place| place.parse().ok()).collect();
    places
        .filter(|places| places.len() == count)
        .ok_or_else(|| Problem::new(&codes::CURSOR_INVALID, "the cursor does not belong to this feed"))
}

/// The progress of each subscription, summed over all partitions.
pub(super) async fn standing(hub: &Hub) -> Result<BTreeMap<String, SubscriptionStatus>, Problem> {
    let mut sums: BTreeMap<String, SubscriptionStatus> = BTreeMap::new();
    for standing in standings(hub).await? {
        for known in standing.subscriptions {
            let sum = sums.entry(known.name.clone()).or_default();
            sum.name = known.name;
            sum.settled += known.upto;
            sum.waiting += standing.last - known.upto;
            sum.dead += known.letters;
            sum.missed += known.missed;
        }
    }
    Ok(sums)
}

/// Returns a page of dead letters and the next position.
pub(super) async fn letters(
    hub: &Hub,
    subscription: &str,
    after: Option<String>,
    limit: usize,
) -> Result<(Vec<DeadLetter>, Option<String>), Problem> {
    let standings = standings(hub).await?;
    must_be_known(&standings, subscription)?;
    let from = cursor::list_place(after, str::parse)?;
    let page = lists::letters(hub, subscription, from, limit).await.map_err(unavailable)?;
    let letters = page.items.into_iter().map(|(partition, letter)| {
        let lineage = usize::try_from(partition.0).ok().and_then(|at| standings.get(at));
        let origin = hub.event_origin(partition, lineage.map_or(0, |standing| standing.lineage));
        DeadLetter {
            id: origin.position(&letter.event),
            event: cloud_event(&origin, &letter.event),
            why: letter.why,
            attempts: letter.attempts,
            at: time(letter.at),
            again: letter.again,
        }
    });
    Ok((letters.collect(), page.next.map(cursor::list_text)))
}

fn must_be_known(standings: &[FeedStatus], subscription: &str) -> Result<(), Problem> {
    let mut known = standings.iter().flat_map(|standing| &standing.subscriptions);
    if known.any(|known| known.name == subscription) {
        return Ok(());
    }
    let detail = format!("there is no subscription {subscription:?} to this task hub's events");
    Err(Problem::new(&codes::SUBSCRIPTION_NOT_FOUND, detail))
}

/// Schedules dead letters for delivery. Returns whether any was newly scheduled.
pub(super) async fn resend(hub: &Hub, resend: Resend) -> Result<bool, Problem> {
    must_be_known(&standings(hub).await?, &resend.subscription)?;
    let mut by_partition: BTreeMap<u32, Vec<u64>> = BTreeMap::new();
    for id in &resend.ids {
        let (partition, number) = read_id(hub, id)?;
        by_partition.entry(partition).or_default().push(number);
    }
    let again = async |partition, numbers| {
        let command = ResendEvents { subscription: resend.subscription.clone(), request: None, numbers };
        let asked = hub.submit_to_partition(partition, Command::ResendEvents(command)).await;
        Ok::<_, Problem>(asked.map_err(unavailable)? == Reply::Done)
    };
    let mut changed = false;
    for (partition, numbers) in by_partition {
        changed |= again(PartitionId(partition), numbers).await?;
    }
    for partition in hub.partition_ids().filter(|_| resend.ids.is_empty()) {
        let mut after = 0;
        loop {
            let page =
                hub.feed_letters(partition, resend.subscription.clone(), after, CASCADE_ROWS_MAX).await;
            let numbers: Vec<u64> = page.map_err(unavailable)?.iter().map(|it| it.event.number).collect();
            let Some(last) = numbers.last() else { break };
            after = *last;
            changed |= again(partition, numbers).await?;
        }
    }
    Ok(changed)
}

/// Partition and number in the id of one of the hub's events.
fn read_id(hub: &Hub, id: &str) -> Result<(u32, u64), Problem> {
    let mut parts = id.split('.');
    let is_ours = parts.next().and_then(|text| text.parse().ok()) == Some(hub.id().0);
    let partition = parts.next().and_then(|text| text.parse().ok());
    let partition = partition.filter(|partition| is_ours && *partition < hub.partitions());
    let number = parts.nth(1).and_then(|text| text.parse().ok());
    let shown: String = id.chars().take(64).collect();
    partition.zip(number).filter(|_| parts.next().is_none()).ok_or_else(|| {
        Problem::new(&codes::BODY_INVALID, format!("{shown:?} is not an event ID of this task hub"))
    })
}
