//! Handlers for singletons: named, expiring locks with fencing tokens.

use api::{ReleaseSingleton, SCHEMA, ShowSingleton, Singleton};
use engine::id::InstanceId;
use engine::partition::command::{Command, HoldSingleton};
use engine::partition::singletons;
use operations::admin::convert::time;
use runtime::observe::codes;

use super::App;
use super::adapter::route;
use super::extract::{IdempotencyKey, InstancePath, parse_root_id};
use super::problem::Problem;
use super::route_table::Route;

/// Longest hold without a renewal.
const SECONDS_MAX: u32 = 24 * 60 * 60;
const HOLDER_CHARS_MAX: usize = 256;

pub(super) fn check_seconds(seconds: u32) -> Result<(), Problem> {
    if !(1..=SECONDS_MAX).contains(&seconds) {
        return Err(Problem::new(&codes::BODY_INVALID, "`seconds` must be 1 to 86400"));
    }
    Ok(())
}

pub(super) fn checked(holder: String, code: &'static codes::Code) -> Result<String, Problem> {
    let is_name =
        (1..=HOLDER_CHARS_MAX).contains(&holder.chars().count()) && !holder.chars().any(char::is_control);
    let invalid = || Problem::new(code, "`holder` must be 1 to 256 printable characters");
    is_name.then_some(holder).ok_or_else(invalid)
}

pub(super) fn routes() -> Vec<Route> {
    vec![route(show), route(hold), route(release)]
}

async fn show(app: App, ShowSingleton { hub, id }: ShowSingleton) -> Result<Singleton, Problem> {
    let path = InstancePath::parse(hub, &id)?;
    parse_root_id(path.id.as_str())?;
    let name = path.id.as_str().to_owned();
    let held = holder_of(&app, &path.hub, &path.id).await?;
    let not_held = || Problem::new(&codes::SINGLETON_FREE, format!("singleton {name:?} is not held"));
    held.map(|held| to_api(name.clone(), held)).ok_or_else(not_held)
}

async fn hold(
    app: App,
    api::HoldSingleton { hub, id, body: new }: api::HoldSingleton,
    repeat: IdempotencyKey,
) -> Result<Singleton, Problem> {
    let path = InstancePath::parse(hub, &id)?;
    parse_root_id(path.id.as_str())?;
    check_seconds(new.seconds)?;
    let (name, holder) = (path.id.as_str().to_owned(), checked(new.holder, &codes::BODY_INVALID)?);
    let command = HoldSingleton {
        name: name.clone(),
        request: repeat.request,
        holder: holder.clone(),
        seconds: new.seconds,
    };
    app.api.submit(path.hub.clone(), path.id.clone(), Command::HoldSingleton(command)).await?;
    // Read back the holder, since a concurrent request may have won.
    match holder_of(&app, &path.hub, &path.id).await.map_err(Problem::after_change)? {
        Some(held) if held.holder == holder => Ok(to_api(name, held)),
        Some(held) => {
            let until = time(held.until.into());
            let detail = format!("{:?} holds {name:?} until {until}", held.holder);
            Err(Problem::new(&codes::SINGLETON_HELD, detail))
        }
        None => Err(Problem::new(&codes::SINGLETON_HELD, format!("{name:?} was held a moment ago"))),
    }
}

async fn release(
    app: App,
    ReleaseSingleton { hub, id, query: who }: ReleaseSingleton,
    repeat: IdempotencyKey,
) -> Result<(), Problem> {
    let path = InstancePath::parse(hub, &id)?;
    parse_root_id(path.id.as_str())?;
    let command = HoldSingleton {
        name: path.id.as_str().to_owned(),
        request: repeat.request,
        holder: checked(who.holder, &codes::PARAMETER_INVALID)?,
        seconds: 0,
    };
    app.api.submit(path.hub, path.id, Command::HoldSingleton(command)).await?;
    Ok(())
}

fn to_api(name: String, held: singletons::Singleton) -> Singleton {
    let singletons::Singleton { holder, number, since, until } = held;
    Singleton {
        schema: SCHEMA,
        name,
        holder,
        number,
        number_text: number.to_string(),
        since: time(since.into()),
        until: time(until.into()),
    }
}

async fn holder_of(app: &App, hub: &str, id: &InstanceId) -> Result<Option<singletons::Singleton>, Problem> {
    Ok(app.hub(hub).await?.singleton(id).await?)
}

#[cfg(test)]
mod tests {
    use serde_json::{Value, json};

    use super::super::tests::Api;

    async fn submit(api: &Api, method: &str, path: &str, body: Value) -> (u16, Value) {
        api.call(method, &format!("/api/v1/hubs/orders/singletons/{path}"), body).await
    }

    #[tokio::test(flavor = "multi_thread", worker_threads = 2)]
    async fn holder_gets_the_fencing_token_and_others_get_the_holders_name() {
        let api = Api::start().await;
        let (status, held) = submit(&api, "POST", "cron", json!({ "holder": "a", "seconds": 600 })).await;
        assert_eq!((status, &held["holder"]), (200, &json!("a")));
        assert!(held["number"].as_u64() > Some(0), "{held}");
        let (status, problem) = submit(&api, "POST", "cron", json!({ "holder": "b", "seconds": 9 })).await;
        assert_eq!((status, &problem["code"]), (409, &json!("OL-2067")));
        assert_eq!(
            problem["detail"],
            format!(r#""a" holds "cron" until {}"#, held["until"].as_str().unwrap())
        );
        assert_eq!(submit(&api, "GET", "cron", Value::Null).await.1["holder"], "a");
        assert_eq!(submit(&api, "GET", "free", Value::Null).await.0, 404);
        assert_eq!(submit(&api, "DELETE", "cron?holder=a", Value::Null).await.0, 204);
    }

    #[tokio::test(flavor = "multi_thread", worker_threads = 2)]
    async fn integer_may_have_a_decimal_point() {
        let api = Api::start().await;
        assert_eq!(submit(&api, "POST", "cron", json!({ "holder": "a", "seconds": 30.0 })).await.0, 200);
        assert_eq!(submit(&api, "POST", "cron", json!({ "holder": "a", "seconds": 30.5 })).await.0, 422);
    }

    #[tokio::test(flavor = "multi_thread", worker_threads = 2)]
    async fn hold_requires_a_holder_name_and_a_bounded_duration() {
        let api = Api::start().await;
        for wrong in [json!({ "holder": "", "seconds": 9 }), json!({ "holder": "a", "seconds": 0 })] {
            assert_eq!(submit(&api, "POST", "cron", wrong).await.0, 422);
        }
        assert_eq!(submit(&api, "DELETE", "cron?holder=", Value::Null).await.0, 400);
    }
}
