//! Reads and writes schedules. A schedule's name selects its partition, as an instance ID does.
//!
//! This node's clock determines the first tick.

use std::time::Duration;

use api::Schedule;
use engine::id::{InstanceId, PartitionId};
use engine::partition::command::Command;
use engine::partition::effect::{Refusal, Reply};
use engine::partition::schedules::ScheduleView;
use engine::partition::schedules::command::{Change, ChangeSchedule, PutSchedule, ResumeSchedule, Spec};
use engine::time::Timestamp;
use node::Hub;
use node::lists;
use node::schedules::plan;
use runtime::observe::codes;

use super::parse;
use super::routes::not_found;
use crate::cursor;
use crate::problem::Problem;
use crate::routes::actions::refused;
use crate::server_errors::unavailable;

/// A first tick later than this is taken for a mistake.
const HORIZON: Duration = Duration::from_secs(3_653 * 24 * 3_600);

fn home(hub: &Hub, name: &str) -> Result<PartitionId, Problem> {
    Ok(id(name)?.partition(hub.partitions()))
}

fn id(name: &str) -> Result<InstanceId, Problem> {
    InstanceId::parse(name).map_err(|invalid| Problem::new(&codes::SCHEDULE_INVALID, invalid.to_string()))
}

pub(super) async fn show(hub: &Hub, name: &str) -> Result<Option<Schedule>, Problem> {
    let found = hub.schedule(home(hub, name)?, name.to_owned()).await.map_err(unavailable)?;
    Ok(found.map(parse::shown))
}

/// Returns a page of schedules and the next position.
pub(super) async fn list(
    hub: &Hub,
    after: Option<String>,
    limit: usize,
) -> Result<(Vec<Schedule>, Option<String>), Problem> {
    let from = cursor::list_place(after, str::parse)?;
    let page = lists::schedules(hub, from, limit).await.map_err(unavailable)?;
    let schedules = page.items.into_iter().map(|(_, view)| parse::shown(view)).collect();
    Ok((schedules, page.next.map(cursor::list_text)))
}

/// Creates or changes a schedule.
pub(super) async fn put(hub: &Hub, now: Timestamp, command: PutSchedule) -> Result<(), Problem> {
    let invalid = |why: &str| Problem::new(&codes::SCHEDULE_INVALID, why);
    let name = command.name.clone();
    let next = match command.spec.as_ref().and_then(|spec| plan::next_after(spec, now)) {
        Some(next) if next > now.plus(HORIZON) => {
            return Err(invalid("start_at: the first tick would be more than ten years from now"));
        }
        Some(next) => Some(next),
        None => {
            let found = hub.schedule(home(hub, &name)?, name.clone()).await.map_err(unavailable)?;
            match found {
                None if !command.create => return Err(not_found(&name)),
                Some(found) if counts_after_its_end(&command, &found) => found.next,
                Some(_) | None => {
                    return Err(invalid("end_at: the schedule would have no tick before it ends"));
                }
            }
        }
    };
    let fingerprint = command.request.as_ref().and(command.spec.as_deref()).map(Spec::fingerprint);
    let command = PutSchedule { next: next.map(Into::into), fingerprint, ..command };
    asked(hub, &name, Command::PutSchedule(command)).await
}

/// Whether a write after the end time is valid: it updates a pending tick, or may be a retry.
fn counts_after_its_end(command: &PutSchedule, found: &ScheduleView) -> bool {
    let Some(spec) = command.spec.as_deref() else { return false };
    let changes_what_waits = !command.create && found.next.is_some() && spec.has_same_ticks(&found.spec);
    changes_what_waits || (command.request.is_some() && *spec == found.spec)
}

/// Pauses, resumes, triggers or deletes a schedule.
pub(super) async fn change(hub: &Hub, now: Timestamp, command: ChangeSchedule) -> Result<(), Problem> {
    let name = command.name.clone();
    let change = match command.change {
        Some(Change::Resume(_)) => {
            let found = hub.schedule(home(hub, &name)?, name.clone()).await.map_err(unavailable)?;
            let found = found.ok_or_else(|| not_found(&name))?;
            let next = plan::next_after(&found.spec, now).map(Into::into);
            Some(Change::Resume(ResumeSchedule { next, generation: Some(found.generation) }))
        }
        Some(Change::Trigger(mut run)) => {
            run.tick = now.into();
            Some(Change::Trigger(run))
        }
        other @ (Some(Change::Pause(_) | Change::Delete(_)) | None) => other,
    };
    asked(hub, &name, Command::ChangeSchedule(ChangeSchedule { change, ..command })).await
}

async fn asked(hub: &Hub, name: &str, command: Command) -> Result<(), Problem> {
    let id = id(name)?;
    let home = id.partition(hub.partitions());
    match hub.submit_to_partition(home, command).await.map_err(unavailable)? {
        Reply::Refused(Refusal::InstanceExists) => {
            Err(Problem::new(&codes::SCHEDULE_EXISTS, format!("schedule {name:?} already exists")))
        }
        Reply::Refused(Refusal::InstanceNotFound) => Err(not_found(name)),
        Reply::Refused(refusal) => Err(refused(refusal, &id)),
        _ => Ok(()),
    }
}

#[cfg(test)]
mod tests {
    use node::testing::cluster::{Net, start, until};

    use super::*;

    #[tokio::test(flavor = "multi_thread", worker_threads = 2)]
    async fn schedule_with_pending_ticks_can_be_updated_after_its_end() {
        let net = Net::new();
        let member = start(&net, 1, platform::fault::SimDisk::new(1)).await;
        let (hub, at) = (member.hub().await, |seconds| Timestamp::new(seconds, 0));
        let put_at = async |now, orchestration: &str, every| {
            let (orchestration, end_at) = (orchestration.to_owned(), Some(at(10).into()));
            let spec = Some(Box::new(Spec { orchestration, every: Some(every), end_at, ..Spec::default() }));
            let command =
                PutSchedule { name: "beat".to_owned(), spec, create: now == 0, ..Default::default() };
            put(&hub, at(now), command).await.is_ok()
        };
        assert!(put_at(0, "old", 1).await && put_at(20, "new", 1).await);
        assert!(!put_at(20, "new", 2).await, "other ticks would go on from now");
        let view = hub.schedule(home(&hub, "beat").unwrap(), "beat".to_owned()).await.unwrap().unwrap();
        assert_eq!((view.spec.orchestration.as_str(), view.next), ("new", Some(at(1))));
    }

    #[tokio::test(flavor = "multi_thread", worker_threads = 2)]
    async fn retry_after_the_end_time_succeeds_but_key_reuse_for_another_schedule_fails() {
        let net = Net::new();
        let member = start(&net, 1, platform::fault::SimDisk::new(1)).await;
        // A new cluster stores no fingerprints until it has raised its cluster version.
        until(async || {
            member.node.gateway().cluster_version().get() == engine::cluster_version::CLUSTER_VERSION
        })
        .await;
        let (hub, at) = (member.hub().await, |seconds| Timestamp::new(seconds, 0));
        let put_at = async |now, key: &str, every| {
            let spec =
                Some(Box::new(Spec { every: Some(every), end_at: Some(at(10).into()), ..Spec::default() }));
            let (name, request) = ("beat".to_owned(), Some(ingress::request_id("", key)));
            let command = PutSchedule { name, request, spec, create: key != "update", ..Default::default() };
            put(&hub, at(now), command).await.map_err(|problem| problem.detail().to_owned())
        };
        assert_eq!((put_at(0, "create", 1).await, put_at(20, "create", 1).await), (Ok(()), Ok(())));
        assert!(put_at(20, "another", 1).await.unwrap_err().contains("already"));
        assert_eq!((put_at(0, "update", 2).await, put_at(3, "update", 2).await), (Ok(()), Ok(())));
        for key in ["create", "update"] {
            assert!(put_at(0, key, 3).await.unwrap_err().contains("this key was used"));
        }
    }
}
