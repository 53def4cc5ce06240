//! Lifecycle events, webhook subscriptions and dead letters.

use std::collections::BTreeMap;

use clap::Args;
use serde::{Deserialize, Serialize};
use utoipa::{IntoParams, ToSchema};

use crate::json::whole_number;
use crate::operation::operations;

operations! {
    tag = "events";

    /// Lists retained lifecycle events.
    ///
    /// `next` is always present, so the feed can be polled.
    ListEvents = GET "/api/v1/hubs/{hub}/events" {
        fn list_events(hub: String) -> EventList, query: EventQuery;
        need: Need::Hub(Action::Read),
    }

    /// Lists webhook subscriptions and their progress.
    ListSubscriptions = GET "/api/v1/hubs/{hub}/events/subscriptions" {
        fn list_subscriptions(hub: String) -> SubscriptionList;
        need: Need::Hub(Action::Read),
    }

    /// Adds or replaces a webhook subscription of a task hub.
    ///
    /// It overrides a node's `[events.NAME]` table of the same name, and keeps the progress of one that it replaces.
    /// Nodes call the URL from inside their network, so the permission must be cluster-wide.
    Subscribe = PUT "/api/v1/hubs/{hub}/events/subscriptions/{name}" {
        fn subscribe(hub: String, name: String) -> Subscribed, body: SubscriptionSpec;
        need: Need::Node(Action::Administer),
        policy: Policy::IfChanged(AdminOp::SetSubscription),
        wait: Duration::from_secs(10),
    }

    /// Removes a webhook subscription of a task hub, with its backlog and dead letters.
    Unsubscribe = DELETE "/api/v1/hubs/{hub}/events/subscriptions/{name}" {
        fn unsubscribe(hub: String, name: String) -> ();
        need: Need::Hub(Action::Administer),
        policy: Policy::Always(AdminOp::RemoveSubscription),
        statuses: &[(204, "Removed")],
    }

    /// Lists a subscription's dead letters.
    ListDeadLetters = GET "/api/v1/hubs/{hub}/events/dead" {
        fn list_dead_letters(hub: String) -> DeadLetterList, query: DeadLetterQuery;
        need: Need::Hub(Action::Read),
        id: Some("listDeadEvents"),
    }

    /// Resends dead letters.
    ResendEvents = POST "/api/v1/hubs/{hub}/events/resend" {
        fn resend_events(hub: String) -> Resent, body: Resend;
        need: Need::Hub(Action::Administer),
    }
}

/// A page of lifecycle events.
#[derive(Debug, Clone, Default, Serialize, Deserialize, ToSchema)]
pub struct EventList {
    /// Version of the response format.
    pub schema: u32,
    /// CloudEvents 1.0, ordered within each partition and therefore for each instance.
    #[schema(value_type = Vec<serde_json::Value>)]
    pub events: Vec<serde_json::Value>,
    /// Pass as `after`, now or later, to continue.
    pub next: String,
}

/// The webhook subscriptions of a task hub.
#[derive(Debug, Clone, Default, Serialize, Deserialize, ToSchema)]
pub struct SubscriptionList {
    /// Version of the response format.
    pub schema: u32,
    /// Sorted by name.
    pub subscriptions: Vec<SubscriptionStatus>,
}

/// Delivery progress of a subscription, summed over all partitions.
#[derive(Debug, Clone, Default, Serialize, Deserialize, ToSchema)]
pub struct SubscriptionStatus {
    /// Subscription name.
    pub name: String,
    /// Events delivered, filtered out or dead-lettered.
    pub settled: u64,
    /// Events awaiting delivery.
    pub waiting: u64,
    /// Stored dead letters.
    pub dead: u64,
    /// Events lost because the subscription fell more than `events.keep` behind.
    pub missed: u64,
    /// Absent for a subscription in the node settings.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub definition: Option<SubscriptionSpec>,
}

/// A webhook subscription of a task hub. It holds no secret: it names files in each node's `events.secrets_dir`.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema, Args)]
#[serde(deny_unknown_fields, default)]
pub struct SubscriptionSpec {
    /// Where events are posted. Viewers can read it, so it must hold no credential.
    #[arg(long)]
    pub url: String,
    /// Name of the file with the signing secret, within each node's `events.secrets_dir`. Required without a header.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[arg(long, value_name = "NAME")]
    pub secret_file: Option<String>,
    /// Further headers, each with the name of the file in `events.secrets_dir` that holds its value.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    #[arg(skip)]
    pub header_files: BTreeMap<String, String>,
    /// Event types, such as `completed`. By default, all except node and quorum events.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    #[arg(long, value_name = "TYPE", value_delimiter = ',')]
    pub types: Vec<String>,
    /// `cloudevents`, `event-grid` or `event-grid-topic`. Defaults to `cloudevents`.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[arg(long)]
    pub format: Option<String>,
    /// Maximum events per request, from 1 to 100. Defaults to 1.
    #[serde(deserialize_with = "whole_number", skip_serializing_if = "Option::is_none")]
    #[schema(minimum = 1, maximum = 100)]
    #[arg(long, value_name = "COUNT")]
    pub batch: Option<u32>,
}

/// The result of subscribing.
#[derive(Debug, Clone, Default, Serialize, Deserialize, ToSchema)]
#[expect(clippy::struct_excessive_bools, reason = "independent JSON fields")]
pub struct Subscribed {
    /// Version of the response format.
    pub schema: u32,
    /// Whether the subscription is new or different.
    pub changed: bool,
    /// Whether every partition records events for it. A frozen or unavailable one starts once it runs again.
    pub active: bool,
}

/// A page of dead letters.
#[derive(Debug, Clone, Default, Serialize, Deserialize, ToSchema)]
#[schema(as = LetterList)]
pub struct DeadLetterList {
    /// Version of the response format.
    pub schema: u32,
    /// Ordered within each partition.
    pub letters: Vec<DeadLetter>,
    /// Pass as `cursor` to get the next page. Absent on the last page.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub next: Option<String>,
}

/// An event that could not be delivered.
#[derive(Debug, Clone, Default, Serialize, Deserialize, ToSchema)]
#[schema(as = Letter)]
pub struct DeadLetter {
    /// Event ID.
    pub id: String,
    /// The event, in CloudEvents 1.0 format.
    pub event: serde_json::Value,
    /// Error of the last attempt.
    pub why: String,
    /// Number of delivery attempts.
    pub attempts: u32,
    /// Time of the last failed attempt.
    pub at: String,
    /// Whether a resend is pending.
    pub again: bool,
}

/// Selects dead letters to resend.
#[derive(Debug, Clone, Default, Serialize, Deserialize, ToSchema, Args)]
#[serde(deny_unknown_fields)]
pub struct Resend {
    /// Subscription name.
    #[schema(min_length = 1, max_length = 64)]
    pub subscription: String,
    /// Event IDs. By default, all.
    #[serde(default)]
    #[schema(max_items = 1000)]
    pub ids: Vec<String>,
}

/// The result of a resend request.
#[derive(Debug, Clone, Default, Serialize, Deserialize, ToSchema)]
pub struct Resent {
    /// Version of the response format.
    pub schema: u32,
    /// Whether any event was newly scheduled for delivery.
    pub changed: bool,
}

/// Selects a page of lifecycle events.
#[derive(Debug, Clone, Default, Serialize, Deserialize, IntoParams, Args)]
#[serde(deny_unknown_fields)]
#[into_params(parameter_in = Query)]
pub struct EventQuery {
    /// The `next` value of the previous page. By default, starts at the oldest retained event.
    #[arg(long)]
    pub after: Option<String>,
    /// Page size, from 1 to 1000. Defaults to 100.
    #[param(minimum = 1, maximum = 1000)]
    #[arg(long, help = "Maximum number of events [default: 100; all with -o ids or -o jsonl]")]
    pub limit: Option<usize>,
}

/// Selects a page of dead letters.
#[derive(Debug, Clone, Default, Serialize, Deserialize, IntoParams, Args)]
#[serde(deny_unknown_fields)]
#[into_params(parameter_in = Query)]
pub struct DeadLetterQuery {
    /// Subscription name.
    pub subscription: String,
    /// The `next` value of the previous page, requested with the same filters.
    #[arg(long)]
    pub cursor: Option<String>,
    /// Page size, from 1 to 1000. Defaults to 100.
    #[param(minimum = 1, maximum = 1000)]
    #[arg(long, help = "Maximum number of events [default: 100; all with -o ids or -o jsonl]")]
    pub limit: Option<usize>,
}
