//! Lifecycle events, webhook subscriptions and dead letters.

use serde::{Deserialize, Serialize};
use utoipa::{IntoParams, ToSchema};

use crate::client::operations;

operations! {
    /// Lists retained lifecycle events.
    fn list_events(hub: &str) -> EventList = GET "/api/v1/hubs/{hub}/events", query: EventQuery;
    /// Lists webhook subscriptions and their progress.
    fn list_subscriptions(hub: &str) -> SubscriptionList = GET "/api/v1/hubs/{hub}/events/subscriptions";
    /// Lists a subscription's dead letters.
    fn list_dead_letters(hub: &str) -> DeadLetterList =
        GET "/api/v1/hubs/{hub}/events/dead", query: DeadLetterQuery;
    /// Resends dead letters.
    fn resend_events(hub: &str) -> Resent = POST "/api/v1/hubs/{hub}/events/resend", body: Resend;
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
    /// Subscription name from the configuration.
    pub name: String,
    /// Events delivered, filtered out or dead-lettered.
    pub settled: u64,
    /// Events awaiting delivery.
    pub waiting: u64,
    /// Stored dead letters.
    pub dead: u64,
    /// Events lost because the subscription fell more than `events.keep` behind.
    pub missed: u64,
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
#[derive(Debug, Clone, Default, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct Resend {
    /// Subscription name.
    #[schema(min_length = 1, max_length = 64)]
    pub subscription: String,
    /// Event IDs. Empty means all.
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
#[derive(Debug, Clone, Default, Serialize, Deserialize, IntoParams)]
#[serde(deny_unknown_fields)]
#[into_params(parameter_in = Query)]
pub struct EventQuery {
    /// The `next` value of the previous page. By default, starts at the oldest retained event.
    pub after: Option<String>,
    /// Page size, from 1 to 1000. Defaults to 100.
    #[param(minimum = 1, maximum = 1000)]
    pub limit: Option<usize>,
}

/// Selects a page of dead letters.
#[derive(Debug, Clone, Default, Serialize, Deserialize, IntoParams)]
#[serde(deny_unknown_fields)]
#[into_params(parameter_in = Query)]
pub struct DeadLetterQuery {
    /// Subscription name.
    pub subscription: String,
    /// The `next` value of the previous page, requested with the same filters.
    pub cursor: Option<String>,
    /// Page size, from 1 to 1000. Defaults to 100.
    #[param(minimum = 1, maximum = 1000)]
    pub limit: Option<usize>,
}
