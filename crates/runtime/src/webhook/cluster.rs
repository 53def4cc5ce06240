//! Webhook bodies of node and quorum events.

use serde_json::{Value, json};

use super::envelope::{Format, grid_body};

/// An event about the cluster rather than about one hub's data.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum ClusterEvent {
    /// A node is unreachable, or its WAL has failed.
    NodeDown,
    /// It is back.
    NodeUp,
    /// The catalog or partitions of a hub have lost their quorum.
    QuorumLost,
    /// All of them have one again.
    QuorumRestored,
}

impl ClusterEvent {
    /// Parses a word of a subscription's `types`.
    pub fn parse(word: &str) -> Option<Self> {
        let names = [
            ("node_down", Self::NodeDown),
            ("node_up", Self::NodeUp),
            ("quorum_lost", Self::QuorumLost),
            ("quorum_restored", Self::QuorumRestored),
        ];
        names.into_iter().find(|(name, _)| api::is_keyword(word, name)).map(|(_, event)| event)
    }
}

/// One occurrence of a [`ClusterEvent`].
#[derive(Debug)]
pub struct Notification {
    pub id: String,
    pub event: ClusterEvent,
    pub subject: String,
    pub time: String,
    pub data: Value,
}

impl Notification {
    /// The content type and the body, shaped like those of [`super::envelope::body`].
    pub fn body(&self, format: Format, batch: usize) -> (&'static str, String) {
        let Self { id, event, subject, time, data } = self;
        let (topic, change) = match event {
            ClusterEvent::NodeDown => ("node", "Down"),
            ClusterEvent::NodeUp => ("node", "Up"),
            ClusterEvent::QuorumLost => ("quorum", "Lost"),
            ClusterEvent::QuorumRestored => ("quorum", "Restored"),
        };
        if format != Format::CloudEvents {
            let event = json!({
                "id": id,
                "topic": "/cluster",
                "subject": format!("durable/{topic}/{change}"),
                "eventType": format!("{topic}Event"),
                "eventTime": time,
                "metadataVersion": "1",
                "dataVersion": "1.0",
                "data": data,
            });
            return grid_body(format, vec![event]);
        }
        let event = json!({
            "specversion": "1.0",
            "id": id,
            "source": "/cluster",
            "type": format!("outlast.{topic}.{}", change.to_lowercase()),
            "subject": subject,
            "time": time,
            "datacontenttype": "application/json",
            "data": data,
        });
        if batch <= 1 {
            ("application/cloudevents+json; charset=utf-8", event.to_string())
        } else {
            ("application/cloudevents-batch+json; charset=utf-8", json!([event]).to_string())
        }
    }
}
