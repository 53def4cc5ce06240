//! `outlast lease drain` and `resume`: a site is to own no task hub for a while.
//!
//! Each hub is told by itself, so that one whose move fails holds up no other; whoever repeats the command goes
//! on where it ended. Not here: whether a hub can go elsewhere; the server says.

use serde_json::{Value, json};

use super::moving::{Moving, WAIT_MAX, is_on_its_way};
use super::tables::{listed, party};
use crate::api::{Api, path};
use crate::cli::Global;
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
pub(super) async fn drain(global: &Global, site: &str, moving: Moving) -> Result<Exit, Failed> {
    let api = Api::of(global);
    let body = moving.body(json!({ "release": true }));
    let mut told = Vec::new();
    for hub in hubs(&api).await? {
        let at = format!("{}/lease", path::hub(&hub));
        let closed = json!({ "drain": site, "dry_run": moving.dry_run });
        let mut item = api.post(&(at.clone() + "/policy"), Some(&closed)).await?;
        if item["moving"]["to"] == site {
            item["stays_because"] = "it is on its way there; drain again when it has arrived".into();
        } else if item["owner"] == site {
            match api.post_within(&(at + "/move"), &body, WAIT_MAX).await {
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
                Err(why) => item["stays_because"] = why.happened().into(),
            }
        }
        told.push(item);
    }
    show(global, &told)?;
    let stays = told.iter().any(|item| !item["stays_because"].is_null());
    Ok(if stays { Exit::NotPassed } else { Exit::Done })
}

/// Opens a site for every hub.
pub(super) async fn resume(global: &Global, site: &str, dry_run: bool) -> Result<Exit, Failed> {
    let api = Api::of(global);
    let mut told = Vec::new();
    for hub in hubs(&api).await? {
        let opened = json!({ "resume": site, "dry_run": dry_run });
        told.push(api.post(&format!("{}/lease/policy", path::hub(&hub)), Some(&opened)).await?);
    }
    show(global, &told)?;
    Ok(Exit::Done)
}

/// Hubs that are not deleted.
async fn hubs(api: &Api) -> Result<Vec<String>, Failed> {
    let document = api.get("/api/v1/hubs").await?;
    let all = document["hubs"].as_array().into_iter().flatten();
    let active = all.filter(|hub| hub["state"] == "active").filter_map(|hub| hub["name"].as_str());
    Ok(active.map(str::to_owned).collect())
}

fn show(global: &Global, items: &[Value]) -> Result<(), Failed> {
    let document = json!({ "schema": 1, "hubs": items });
    output::print(&List { document: &document, items, columns: HUBS, id: "hub" }.text(&Look::of(global)))
}
