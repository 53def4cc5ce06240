//! `outlast lease drain` and `resume`: a site is to own no task hub for a while.
//!
//! Each hub is told by itself, so that one whose move fails holds up no other; whoever repeats the command goes
//! on where it ended. Not here: whether a hub can go elsewhere; the server says.

use serde_json::{Value, json};

use super::moving::{Moving, WAIT_MAX, is_on_its_way};
use super::tables::{listed, party};
use crate::cli::Global;
use crate::client::{Api, path};
use crate::commands::tell_dry_run;
use crate::failed::{Exit, Failed};
use crate::output::{self, Column, List, Look, cell, column};

const HUBS: &[Column] = &[
    column("HUB", |it, _| cell::plain(&it["hub"])),
    column("OWNER", |it, _| party(&it["owner"], &it["app"])),
    column("NOT TO", |it, _| listed(&it["drained"], cell::plain)),
    column("WENT TO", |it, _| cell::plain(&it["moved"]["to"])),
    column("PAUSE MS", |it, _| cell::plain(&it["moved"]["receipt"]["pause_ms"])),
    column("STAYS BECAUSE", |it, _| because(&it["stays_because"])),
];

/// One reason, or several.
fn because(why: &Value) -> String {
    if why.is_array() { listed(why, cell::plain) } else { cell::plain(why) }
}

/// Closes a site for every hub, and sends away those that it owns.
pub(super) async fn drain(api: &Api, global: &Global, site: &str, moving: Moving) -> Result<Exit, Failed> {
    let api = api.dry_if(moving.dry_run);
    let body = moving.body(json!({ "release": true, "from": site }));
    let (mut told, mut is_unknown) = (Vec::new(), false);
    let hubs = hubs(&api, global).await?;
    for hub in &hubs {
        let at = format!("{}/lease", path::hub(hub));
        let closed = json!({ "drain": site, "dry_run": moving.dry_run });
        let item = api.post(&(at.clone() + "/policy"), Some(&closed)).await;
        let mut item = item.map_err(|failed| stopped(failed, &hubs, told.len(), moving.dry_run))?;
        if item["moving"]["to"] == site {
            item["stays_because"] = "it is on its way there; drain again when it has arrived".into();
        } else if item["owner"] == site {
            let moved = api.post_within(&(at.clone() + "/move"), &body, WAIT_MAX).await;
            is_unknown |= !moving.dry_run && may_have_moved(&moved);
            match moved {
                Ok(moved) if moving.dry_run && moved["go"] == false => {
                    item["stays_because"] = moved["against"].clone()
                }
                Ok(moved) if !moving.dry_run && is_on_its_way(&moved) => {
                    item["stays_because"] = "it is on its way, and may come back".into();
                }
                Ok(moved) => {
                    if !moving.dry_run {
                        item["owner"] = moved["lease"]["owner"].clone();
                    }
                    item["moved"] = moved;
                }
                Err(why) => match api.get(&at).await {
                    // It has left by itself meanwhile, as by a failover.
                    Ok(now) if now["owner"] != site && now["moving"].is_null() => {
                        item["owner"] = now["owner"].clone();
                        item["moving"] = Value::Null;
                    }
                    Ok(_) | Err(_) => item["stays_because"] = why.happened().into(),
                },
            }
        }
        told.push(item);
    }
    show(global, &told)?;
    tell_dry_run(moving.dry_run, global);
    if is_unknown {
        return Ok(Exit::OutcomeUnknown);
    }
    let stays = told.iter().any(|item| !item["stays_because"].is_null());
    Ok(if stays { Exit::NotPassed } else { Exit::Done })
}

/// Whether it is not known how a move ends.
fn may_have_moved(moved: &Result<Value, Failed>) -> bool {
    moved.as_ref().map_or_else(|why| why.exit() == Exit::OutcomeUnknown, is_on_its_way)
}

/// Opens a site for every hub.
pub(super) async fn resume(api: &Api, global: &Global, site: &str, dry_run: bool) -> Result<Exit, Failed> {
    let api = api.dry_if(dry_run);
    let mut told = Vec::new();
    let hubs = hubs(&api, global).await?;
    for hub in &hubs {
        let opened = json!({ "resume": site, "dry_run": dry_run });
        let item = api.post(&format!("{}/lease/policy", path::hub(hub)), Some(&opened)).await;
        let item = item.map_err(|failed| stopped(failed, &hubs, told.len(), dry_run))?;
        told.push(item);
    }
    show(global, &told)?;
    tell_dry_run(dry_run, global);
    Ok(Exit::Done)
}

/// A failure at one of the hubs, after so many were `done`.
fn stopped(failed: Failed, hubs: &[String], done: usize, dry_run: bool) -> Failed {
    if dry_run || done == 0 { failed } else { failed.after(done, hubs.len(), &hubs[done]) }
}

/// The hub of `--hub`, or else all that are not deleted.
async fn hubs(api: &Api, global: &Global) -> Result<Vec<String>, Failed> {
    if global.is_hub_typed {
        return Ok(vec![global.hub.clone()]);
    }
    let document = api.get("/api/v1/hubs").await?;
    let all = document["hubs"].as_array().into_iter().flatten();
    let active = all.filter(|hub| hub["state"] == "active").filter_map(|hub| hub["name"].as_str());
    Ok(active.map(str::to_owned).collect())
}

fn show(global: &Global, items: &[Value]) -> Result<(), Failed> {
    let document = json!({ "schema": 1, "hubs": items });
    output::print(&List { document: &document, items, columns: HUBS, id: "hub" }.text(&Look::of(global)))
}

#[cfg(test)]
mod tests {
    use server::observe::codes;

    use super::*;

    #[test]
    fn a_drain_that_ends_half_way_does_not_say_that_nothing_was_changed() {
        let hubs = ["mails", "orders"].map(str::to_owned);
        let failed = Failed::new(Exit::Unavailable, &codes::UNAVAILABLE, "no");
        assert_eq!(stopped(failed.clone(), &hubs, 1, false).exit(), Exit::OutcomeUnknown);
        assert_eq!(stopped(failed.clone(), &hubs, 0, false), failed);
        assert_eq!(stopped(failed.clone(), &hubs, 1, true), failed);
    }

    #[test]
    fn a_move_that_has_not_ended_or_was_not_answered_is_no_refusal() {
        let failed = |exit| Err(Failed::new(exit, &codes::UNAVAILABLE, "no"));
        assert!(may_have_moved(&failed(Exit::OutcomeUnknown)));
        assert!(may_have_moved(&Ok(json!({ "lease": { "moving": { "to": "east" } } }))));
        assert!(!may_have_moved(&failed(Exit::Failure)));
        assert!(!may_have_moved(&Ok(json!({ "receipt": {}, "lease": {} }))));
    }
}
