//! Handlers for lifecycle events and dead letters.

use api::{DeadLetterList, EventList, ListDeadLetters, ListEvents, ResendEvents, Resent, SCHEMA};
use runtime::observe::codes;

use super::{partitions, subscriptions};
use crate::adapter::route;
use crate::extract::page_size;
use crate::problem::Problem;
use crate::route_table::Route;
use crate::{App, cursor};

/// Maximum number of event IDs in a resend request.
const IDS_MAX: usize = 1_000;

pub(crate) fn routes() -> Vec<Route> {
    vec![
        route(list),
        route(subscriptions::list),
        route(subscriptions::subscribe),
        route(subscriptions::unsubscribe),
        route(dead),
        route(resend),
    ]
}

async fn list(app: App, ListEvents { hub, query }: ListEvents) -> Result<EventList, Problem> {
    let limit = page_size(query.limit)?;
    let name = format!("events of {hub}");
    let after = query.after.as_deref().map(|text| cursor::read(&name, text)).transpose()?;
    let (events, next) = partitions::page(&*app.hub(&hub).await?, after, limit).await?;
    Ok(EventList { schema: SCHEMA, events, next: cursor::write(&name, &next) })
}

async fn dead(
    app: App,
    ListDeadLetters { hub, query: asked }: ListDeadLetters,
) -> Result<DeadLetterList, Problem> {
    let limit = page_size(asked.limit)?;
    let name = cursor::list(&app, &hub, format!("dead events of {hub} for {}", asked.subscription)).await;
    let after = asked.cursor.as_deref().map(|text| cursor::read(&name, text)).transpose()?;
    let (letters, next) =
        partitions::letters(&*app.hub(&hub).await?, &asked.subscription, after, limit).await?;
    let next = next.map(|place| cursor::write(&name, &place));
    Ok(DeadLetterList { schema: SCHEMA, letters, next })
}

async fn resend(app: App, ResendEvents { hub, body: resend }: ResendEvents) -> Result<Resent, Problem> {
    if resend.ids.len() > IDS_MAX {
        let detail = format!("the request has {} ids; the limit is {IDS_MAX}", resend.ids.len());
        return Err(Problem::new(&codes::BODY_INVALID, detail));
    }
    let changed = partitions::resend(&*app.hub(&hub).await?, resend).await?;
    Ok(Resent { schema: SCHEMA, changed })
}
