//! Webhook bodies: CloudEvents 1.0, or the Event Grid schema of Durable Functions.
//!
//! An event's id is unique and stays the same across redeliveries.

use engine::partition::feed::command::{LeaseCause, LeaseEvent};
use engine::partition::feed::{Lifecycle, LifecycleEvent};
use serde_json::{Value, json};

use crate::observe::rfc3339;

/// The envelope format of a webhook body.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Format {
    /// CloudEvents 1.0: a JSON object, or a JSON array for batches.
    CloudEvents,
    /// The array that Event Grid delivers, with the fields of Durable Functions.
    EventGrid,
    /// The same array as it is published to a topic: without `topic`, which Event Grid sets itself.
    EventGridTopic,
}

/// The source of an event.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Origin {
    /// The task hub.
    pub hub: String,
    /// The hub's id, because names can be reused.
    pub hub_id: u32,
    pub partition: u32,
    /// The partition's lineage.
    pub lineage: u64,
}

impl Origin {
    /// The id of an event. A resize does not change it.
    pub fn id(&self, event: &LifecycleEvent) -> String {
        match event.carried.as_deref() {
            Some(it) => format!("{}.{}.{}.{}", it.hub, it.partition, it.lineage, it.number),
            None => self.position(event),
        }
    }

    /// Where an event is now, in the form of an id.
    pub fn position(&self, event: &LifecycleEvent) -> String {
        format!("{}.{}.{}.{}", self.hub_id, self.partition, self.lineage, event.number)
    }
}

/// The name of an instance or lease event type.
pub fn word(what: Lifecycle) -> &'static str {
    match what {
        Lifecycle::Started => "started",
        Lifecycle::Suspended => "suspended",
        Lifecycle::Resumed => "resumed",
        Lifecycle::Stuck => "stuck",
        Lifecycle::Completed => "completed",
        Lifecycle::Failed => "failed",
        Lifecycle::Terminated => "terminated",
        Lifecycle::Purged => "purged",
        Lifecycle::Rewound => "rewound",
        Lifecycle::HandoverStarted => "handover_started",
        Lifecycle::HandoverCompleted => "handover_completed",
        Lifecycle::HandoverAborted => "handover_aborted",
        Lifecycle::Failover => "failover",
        Lifecycle::Released => "released",
        Lifecycle::Lost => "lost",
        Lifecycle::Acquired => "acquired",
        Lifecycle::Unowned => "unowned",
        Lifecycle::RefusedWorker => "refused_worker",
        Lifecycle::SeveralApps => "several_apps",
        Lifecycle::Restored => "restored",
        Lifecycle::BackupLagging => "backup_lagging",
        Lifecycle::BackupGap => "backup_gap",
        Lifecycle::BackupVerificationFailed => "backup_verification_failed",
        Lifecycle::BackupRecovered => "backup_recovered",
        Lifecycle::LinkSwitchoverStarted => "link_switchover_started",
        Lifecycle::LinkSwitchoverCompleted => "link_switchover_completed",
        Lifecycle::LinkSwitchoverAborted => "link_switchover_aborted",
        Lifecycle::LinkFailover => "link_failover",
        Lifecycle::LinkLossReported => "link_loss_reported",
        Lifecycle::LinkLagging => "link_lagging",
        Lifecycle::LinkRecovered => "link_recovered",
    }
}

/// Parses the name of an event type.
pub fn parse(text: &str) -> Option<Lifecycle> {
    Lifecycle::ALL.into_iter().find(|what| api::is_keyword(text, word(*what)))
}

/// Builds a body and its content type. The shape depends on the configured `batch` limit, not on the number of events,
/// so that it does not change with the first burst.
pub fn body(
    (format, batch): (Format, usize),
    origin: &Origin,
    events: &[LifecycleEvent],
) -> (&'static str, String) {
    match (format, events) {
        (Format::CloudEvents, [event]) if batch <= 1 => {
            ("application/cloudevents+json; charset=utf-8", cloud_event(origin, event).to_string())
        }
        (Format::CloudEvents, events) => {
            let all: Vec<Value> = events.iter().map(|event| cloud_event(origin, event)).collect();
            ("application/cloudevents-batch+json; charset=utf-8", Value::from(all).to_string())
        }
        (Format::EventGrid | Format::EventGridTopic, events) => {
            let all: Vec<Value> = events.iter().map(|event| grid_event(origin, event)).collect();
            grid_body(format, all)
        }
    }
}

pub(super) fn grid_body(format: Format, mut events: Vec<Value>) -> (&'static str, String) {
    if format == Format::EventGridTopic {
        for event in events.iter_mut().filter_map(Value::as_object_mut) {
            event.remove("topic");
        }
    }
    ("application/json; charset=utf-8", Value::from(events).to_string())
}

fn time(event: &LifecycleEvent) -> String {
    rfc3339::format(event.at.seconds(), event.at.nanos())
}

/// Formats an event as a CloudEvent. The feed API returns the same form.
pub fn cloud_event(origin: &Origin, event: &LifecycleEvent) -> Value {
    let (kind, subject, data) = match &event.lease {
        Some(lease) => ("lease", site(event.what, lease), lease_data(("hub", origin), event.what, lease)),
        None if event.what.is_backup() => {
            ("backup", origin.hub.as_str(), json!({"hub": origin.hub, "reason": event.reason}))
        }
        None if event.what.is_link() => {
            ("link", origin.hub.as_str(), json!({"hub": origin.hub, "reason": event.reason}))
        }
        None => ("instance", event.instance.as_str(), instance_data(origin, event)),
    };
    json!({
        "specversion": "1.0",
        "id": origin.id(event),
        "source": format!("/hubs/{}", origin.hub),
        "type": format!("outlast.{kind}.{}", word(event.what).trim_start_matches("backup_").trim_start_matches("link_")),
        // CloudEvents forbids an empty subject, and a node need not have a site.
        "subject": if subject.is_empty() { origin.hub.as_str() } else { subject },
        "time": time(event),
        "datacontenttype": "application/json",
        // Unique within the source, and increasing within each partition. A hub has at most 1,024.
        "sequence": format!("{:016}{:04}", event.number, origin.partition),
        "partitionkey": origin.partition.to_string(),
        "data": data,
    })
}

fn instance_data(origin: &Origin, event: &LifecycleEvent) -> Value {
    json!({
        "hub": origin.hub,
        "instance": event.instance,
        "execution": event.execution,
        "name": event.name,
        "version": event.version,
        "reason": event.reason,
    })
}

/// The site that a lease event concerns.
fn site(what: Lifecycle, lease: &LeaseEvent) -> &str {
    let is_of_the_first = matches!(what, Lifecycle::Released | Lifecycle::Lost | Lifecycle::RefusedWorker);
    if is_of_the_first { &lease.from } else { &lease.to }
}

/// `name` is the JSON key for the hub's name.
fn lease_data((name, origin): (&str, &Origin), what: Lifecycle, lease: &LeaseEvent) -> Value {
    let is_about_apps = matches!(what, Lifecycle::RefusedWorker | Lifecycle::SeveralApps);
    let mut data = json!({
        name: origin.hub,
        "site": site(what, lease),
        "epoch": lease.epoch,
        "from": lease.from,
        "from_app": lease.from_app,
        "to": lease.to,
        "to_app": lease.to_app,
        "cause": if is_about_apps { "another_app" } else { cause(lease.cause) },
        "by": lease.by,
        "operation": lease.operation,
    });
    if what == Lifecycle::SeveralApps {
        data["next"] = format!("outlast lease handover {} --app APP", origin.hub).into();
    }
    data
}

/// The status names of Durable Functions. It has no events for those after `Terminated`, or for leases.
fn grid_status(what: Lifecycle) -> &'static str {
    match what {
        Lifecycle::Started => "Running",
        Lifecycle::Completed => "Completed",
        Lifecycle::Failed => "Failed",
        Lifecycle::Terminated => "Terminated",
        Lifecycle::Suspended => "Suspended",
        Lifecycle::Resumed => "Resumed",
        Lifecycle::Stuck => "Stuck",
        Lifecycle::Purged => "Purged",
        Lifecycle::Rewound => "Rewound",
        Lifecycle::HandoverStarted => "HandoverStarted",
        Lifecycle::HandoverCompleted => "HandoverCompleted",
        Lifecycle::HandoverAborted => "HandoverAborted",
        Lifecycle::Failover | Lifecycle::LinkFailover => "Failover",
        Lifecycle::Released => "Released",
        Lifecycle::Lost => "Lost",
        Lifecycle::Acquired => "Acquired",
        Lifecycle::Unowned => "Unowned",
        Lifecycle::RefusedWorker => "RefusedWorker",
        Lifecycle::SeveralApps => "SeveralApps",
        Lifecycle::Restored => "Restored",
        Lifecycle::BackupLagging | Lifecycle::LinkLagging => "Lagging",
        Lifecycle::BackupGap => "Gap",
        Lifecycle::BackupVerificationFailed => "VerificationFailed",
        Lifecycle::BackupRecovered | Lifecycle::LinkRecovered => "Recovered",
        Lifecycle::LinkSwitchoverStarted => "SwitchoverStarted",
        Lifecycle::LinkSwitchoverCompleted => "SwitchoverCompleted",
        Lifecycle::LinkSwitchoverAborted => "SwitchoverAborted",
        Lifecycle::LinkLossReported => "LossReported",
    }
}

fn grid_event(origin: &Origin, event: &LifecycleEvent) -> Value {
    let status = grid_status(event.what);
    let (about, kind, data) = match &event.lease {
        Some(lease) => ("lease", "leaseEvent", lease_data(("hubName", origin), event.what, lease)),
        None if event.what.is_backup() => {
            ("backup", "backupEvent", json!({"hubName": origin.hub, "reason": event.reason}))
        }
        None if event.what.is_link() => {
            ("link", "linkEvent", json!({"hubName": origin.hub, "reason": event.reason}))
        }
        None => {
            let data = json!({
                "hubName": origin.hub,
                "functionName": event.name,
                "instanceId": event.instance,
                "reason": event.reason,
                "runtimeStatus": status,
            });
            ("orchestrator", "orchestratorEvent", data)
        }
    };
    json!({
        "id": origin.id(event),
        "topic": format!("/hubs/{}", origin.hub),
        "subject": format!("durable/{about}/{status}"),
        "eventType": kind,
        "eventTime": time(event),
        "metadataVersion": "1",
        "dataVersion": "1.0",
        "data": data,
    })
}

/// The name of a lease move's cause.
pub fn cause(cause: i32) -> &'static str {
    match LeaseCause::try_from(cause) {
        Ok(LeaseCause::Created) => "created",
        Ok(LeaseCause::HandOver) => "hand_over",
        Ok(LeaseCause::TakeOver) => "take_over",
        Ok(LeaseCause::Release) => "release",
        Ok(LeaseCause::Failover) => "failover",
        Ok(LeaseCause::FailBack) => "fail_back",
        Ok(LeaseCause::GivenUp) => "given_up",
        Ok(LeaseCause::Expired) => "expired",
        Ok(LeaseCause::Renewed) => "renewed",
        // A node of a later version wrote it.
        Err(_) => "unknown",
    }
}

#[cfg(test)]
mod tests {
    use engine::partition::feed::command::LeaseCause;
    use engine::time::Timestamp;

    use super::*;

    #[test]
    fn lease_event_names_the_affected_site() {
        let origin = Origin { hub: "orders".to_owned(), hub_id: 2, partition: 0, lineage: 1 };
        let lease = LeaseEvent {
            epoch: 5,
            from: "west".to_owned(),
            to: "east".to_owned(),
            cause: LeaseCause::Failover.into(),
            ..LeaseEvent::default()
        };
        let event = |what| LifecycleEvent {
            number: 9,
            what,
            at: Timestamp::ZERO,
            instance: String::new(),
            execution: String::new(),
            name: String::new(),
            version: None,
            reason: String::new(),
            lease: Some(lease.clone()),
            carried: None,
        };
        for (what, site) in [(Lifecycle::Lost, "west"), (Lifecycle::Acquired, "east")] {
            let envelope = cloud_event(&origin, &event(what));
            assert_eq!(envelope["type"], format!("outlast.lease.{}", word(what)));
            assert_eq!((&envelope["subject"], &envelope["data"]["site"]), (&site.into(), &site.into()));
            assert_eq!(
                (&envelope["data"]["cause"], &envelope["data"]["epoch"]),
                (&"failover".into(), &5.into())
            );
        }
        let kind = |batch| body((Format::CloudEvents, batch), &origin, &[event(Lifecycle::Lost)]).0;
        assert!(!kind(1).contains("-batch") && kind(10).contains("-batch"), "whatever the load is");
        let (_, body) = body((Format::EventGrid, 1), &origin, &[event(Lifecycle::Lost)]);
        let envelope: Value = serde_json::from_str(&body).expect("it is JSON");
        assert_eq!(
            (&envelope[0]["subject"], &envelope[0]["eventType"]),
            (&"durable/lease/Lost".into(), &"leaseEvent".into())
        );
        assert_eq!(
            (&envelope[0]["data"]["hubName"], &envelope[0]["data"]["hub"]),
            (&"orders".into(), &Value::Null)
        );
    }

    #[test]
    fn every_event_type_has_a_unique_name() {
        assert!(Lifecycle::ALL.into_iter().all(|what| parse(word(what)) == Some(what)));
    }
}
