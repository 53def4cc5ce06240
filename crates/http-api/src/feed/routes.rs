//! Handlers for lifecycle events and dead letters.

use api::{DeadLetterList, DeadLetterQuery, EventList, EventQuery, Resend, Resent, SCHEMA, SubscriptionList};
use axum::Json as JsonBody;
use axum::extract::State;
use runtime::auth::{Action, Resource};
use runtime::observe::codes;

use super::partitions;
use crate::extract::{HubPath, Json, Params, page_size};
use crate::permits::Need;
use crate::problem::Problem;
use crate::route_table::{Route, declare_routes, route};
use crate::{App, cursor};

/// Maximum number of event IDs in a resend request.
const IDS_MAX: usize = 1_000;

pub(crate) fn routes() -> Vec<Route> {
    declare_routes! {
        list => Need::Hub(Action::Read),
        subscriptions => Need::Hub(Action::Read),
        dead => Need::Hub(Action::Read),
        resend => Need::Hub(Action::Administer),
    }
}

/// Lists retained lifecycle events.
///
/// `next` is always present, so the feed can be polled.
#[route(
    get, path = "/api/v1/hubs/{hub}/events",
    tag = "events", operation_id = "listEvents",
    params(("hub" = String, Path), EventQuery),
    responses((status = 200, body = EventList))
)]
async fn list(
    State(app): State<App>,
    HubPath(hub): HubPath,
    Params(query): Params<EventQuery>,
) -> Result<JsonBody<EventList>, Problem> {
    app.allow(Action::Read, Resource::Hub(&hub))?;
    let limit = page_size(query.limit)?;
    let name = format!("events of {hub}");
    let after = query.after.as_deref().map(|text| cursor::read(&name, text)).transpose()?;
    let (events, next) = partitions::page(&*app.hub(&hub).await?, after, limit).await?;
    Ok(JsonBody(EventList { schema: SCHEMA, events, next: cursor::write(&name, &next) }))
}

/// Lists webhook subscriptions and their progress.
#[route(
    get, path = "/api/v1/hubs/{hub}/events/subscriptions",
    tag = "events", operation_id = "listSubscriptions",
    params(("hub" = String, Path)),
    responses((status = 200, body = SubscriptionList))
)]
async fn subscriptions(
    State(app): State<App>,
    HubPath(hub): HubPath,
) -> Result<JsonBody<SubscriptionList>, Problem> {
    app.allow(Action::Read, Resource::Hub(&hub))?;
    let subscriptions = partitions::standing(&*app.hub(&hub).await?).await?;
    Ok(JsonBody(SubscriptionList { schema: SCHEMA, subscriptions }))
}

/// Lists a subscription's dead letters.
#[route(
    get, path = "/api/v1/hubs/{hub}/events/dead",
    tag = "events", operation_id = "listDeadEvents",
    params(("hub" = String, Path), DeadLetterQuery),
    responses((status = 200, body = DeadLetterList))
)]
async fn dead(
    State(app): State<App>,
    HubPath(hub): HubPath,
    Params(asked): Params<DeadLetterQuery>,
) -> Result<JsonBody<DeadLetterList>, Problem> {
    app.allow(Action::Read, Resource::Hub(&hub))?;
    let limit = page_size(asked.limit)?;
    let name = format!("dead events of {hub} for {}", asked.subscription);
    let after = asked.cursor.as_deref().map(|text| cursor::read(&name, text)).transpose()?;
    let (letters, next) =
        partitions::letters(&*app.hub(&hub).await?, &asked.subscription, after, limit).await?;
    let next = next.map(|place| cursor::write(&name, &place));
    Ok(JsonBody(DeadLetterList { schema: SCHEMA, letters, next }))
}

/// Resends dead letters.
#[route(
    post, path = "/api/v1/hubs/{hub}/events/resend",
    tag = "events", operation_id = "resendEvents",
    params(("hub" = String, Path)),
    request_body = Resend,
    responses((status = 200, body = Resent))
)]
async fn resend(
    State(app): State<App>,
    HubPath(hub): HubPath,
    Json(resend): Json<Resend>,
) -> Result<JsonBody<Resent>, Problem> {
    app.allow(Action::Administer, Resource::Hub(&hub))?;
    if resend.ids.len() > IDS_MAX {
        let detail = format!("the request has {} ids; the limit is {IDS_MAX}", resend.ids.len());
        return Err(Problem::new(&codes::BODY_INVALID, detail));
    }
    let changed = partitions::resend(&*app.hub(&hub).await?, resend).await?;
    Ok(JsonBody(Resent { schema: SCHEMA, changed }))
}
