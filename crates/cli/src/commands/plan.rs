//! `outlast cluster plan`: fault-tolerance analysis and pending replica moves.
//!
//! A single failure is tolerated if it stops no hub. For double failures, only the quorums are checked.

use std::collections::{BTreeMap, BTreeSet};

use crate::args::{Form, Global};
use crate::client::Client;
use crate::failed::{Exit, Failed};
use crate::output::{self, Column, Document, FormatOptions, cell, column, wide};

/// The number of blocked moves that are listed individually.
const BLOCKED_MAX: usize = 5;
/// Column width for lists of domains.
const NAMES_WIDTH: usize = 60;

const LEVELS: &[Column<api::LevelTolerance>] = &[
    column("LEVEL", |it, _| cell::plain(&it.level)),
    column("SINGLE FAILURES", |it, _| {
        format!(
            "{} of {} tolerated",
            it.domains.iter().filter(|it| is_tolerated(it)).count(),
            it.domains.len()
        )
    }),
    column("DOUBLE FAILURES", |it, _| format!("{} of {} keep quorum", it.pairs_survived, it.pairs)),
    column("QUORUM DEPENDS ON", |it, _| domains(it, |domain| domain.stops > 0)),
    column("NO REPLACEMENT FOR", |it, _| domains(it, |domain| !domain.fits_elsewhere)),
    wide("PAIRS THAT LOSE QUORUM", |it, _| {
        cell::short(&cell::list(it.fatal_pairs.iter().map(|pair| pair.join("+"))), NAMES_WIDTH)
    }),
];

const HUBS: &[Column<api::HubTolerance>] = &[
    column("HUB", |it, _| hub_name(it.hub.as_deref())),
    column("SURVIVE", |it, _| cell::plain(&it.survive)),
    column("REPLICAS", |it, _| cell::plain(&it.replicas)),
    column("LOSES QUORUM AFTER", |it, _| match it.losses {
        0 => "already lost".to_owned(),
        1 => "1 node failure".to_owned(),
        losses => format!("{losses} node failures"),
    }),
];

/// The domains of one level whose loss has the same effect on some hubs.
#[derive(serde::Serialize)]
struct Effect {
    level: String,
    domains: BTreeSet<String>,
    hubs: BTreeSet<String>,
    outcome: api::HubOutcome,
    reason: String,
}

const EFFECTS: &[Column<Effect>] = &[
    column("LOSS OF", |it, _| format!("{} {}", it.level, cell::short(&cell::list(&it.domains), NAMES_WIDTH))),
    column("HUB", |it, _| cell::short(&cell::list(&it.hubs), NAMES_WIDTH)),
    column("OUTCOME", |it, _| it.outcome.words()),
    column("REASON", |it, _| cell::plain(&it.reason)),
];

const WHAT_IF: &[Column<api::HubPrediction>] = &[
    column("HUB", |it, _| cell::plain(&it.hub)),
    column("OUTCOME", |it, _| it.outcome.words()),
    column("REASON", |it, _| cell::plain(&it.reason)),
];

const MOVES: &[Column<api::PlannedMove>] = &[
    column("HUB", |it, _| hub_name(it.hub.as_deref())),
    column("PARTITION", |it, _| cell::plain(&it.partition)),
    column("TO NODES", |it, _| cell::list(&it.nodes)),
    column("REASON", |it, _| cell::plain(&it.why)),
];

fn hub_name(hub: Option<&str>) -> String {
    // No hub can have this name.
    cell::plain(&hub.unwrap_or("(catalog)"))
}

fn is_tolerated(loss: &api::DomainLoss) -> bool {
    let mut hubs = loss.impact.iter().flat_map(|it| &it.hubs);
    loss.stops == 0 && hubs.all(|it| it.outcome <= api::HubOutcome::Pauses)
}

/// The effects that the table of levels does not explain, the worst of each level first.
fn effects(plan: &api::ClusterPlan) -> Vec<Document<Effect>> {
    let mut effects = Vec::new();
    for level in &plan.levels {
        let mut of_hubs: BTreeMap<_, BTreeSet<String>> = BTreeMap::new();
        for loss in &level.domains {
            let hubs = loss.impact.iter().filter(|it| !it.stops_cluster).flat_map(|it| &it.hubs);
            for it in hubs.filter(|it| it.outcome != api::HubOutcome::NoWorkers) {
                of_hubs.entry((it.outcome, &it.reason, &it.hub)).or_default().insert(loss.domain.clone());
            }
        }
        let mut alike: BTreeMap<_, BTreeSet<String>> = BTreeMap::new();
        for ((outcome, reason, hub), domains) in of_hubs {
            alike.entry((outcome, reason, domains)).or_default().insert(hub.clone());
        }
        effects.extend(alike.into_iter().rev().map(|((outcome, reason, domains), hubs)| {
            Document::new(Effect {
                level: level.level.clone(),
                domains,
                hubs,
                outcome,
                reason: reason.clone(),
            })
        }));
    }
    effects
}

/// The hubs for which no prediction about work is possible.
fn idle_hubs(plan: &api::ClusterPlan) -> BTreeSet<&str> {
    let hubs =
        plan.levels.iter().flat_map(|it| &it.domains).flat_map(|it| &it.impact).flat_map(|it| &it.hubs);
    hubs.filter(|it| it.outcome == api::HubOutcome::NoWorkers).map(|it| it.hub.as_str()).collect()
}

fn domains(level: &api::LevelTolerance, filter: fn(&api::DomainLoss) -> bool) -> String {
    let names = level.domains.iter().filter(|it| filter(it)).map(|it| it.domain.as_str());
    cell::short(&cell::list(names.map(|name| if name.is_empty() { "(unnamed)" } else { name })), NAMES_WIDTH)
}

pub(crate) async fn run(request: api::Request<api::ClusterPlan>, global: &Global) -> Result<Exit, Failed> {
    let plan = Client::of(global).send(request).await?;
    if let Some(impact) = &plan.what_if {
        let impact = plan.field("what_if", impact);
        output::show_list(&impact, "hubs", &impact.hubs, WHAT_IF, global)?;
        global.hint(if impact.stops_cluster {
            "the whole cluster stops"
        } else {
            "task hubs that are not listed keep running"
        });
        return Ok(Exit::Done);
    }
    output::print(&text(&plan, &FormatOptions::of(global)))?;
    super::node::hint_cached(plan.cached_at.as_deref(), global);
    let idle = idle_hubs(&plan);
    if !idle.is_empty() {
        global.hint(&format!(
            "only the quorums were checked of hubs without a worker: {}",
            cell::short(&cell::list(idle), NAMES_WIDTH)
        ));
    }
    plan.warnings.iter().for_each(|warning| global.hint(&cell::plain(warning)));
    for api::StuckReplica { hub, partition, node, why } in plan.blocked.iter().take(BLOCKED_MAX) {
        let (hub, why) = (hub_name(hub.as_deref()), cell::plain(why));
        global.hint(&format!("partition {partition} of {hub} cannot leave node {node}: {why}"));
    }
    if plan.blocked.len() > BLOCKED_MAX {
        global.hint(&format!("{} more moves are blocked; see -o json", plan.blocked.len() - BLOCKED_MAX));
    }
    Ok(Exit::Done)
}

/// Tables of levels, effects, hubs and moves. `-o jsonl` and `-o ids` list only the levels.
fn text(plan: &Document<api::ClusterPlan>, style: &FormatOptions) -> String {
    let mut parts = vec![output::format_list(&plan.json, &plan.items("levels", &plan.levels), LEVELS, style)];
    if matches!(style.form, Form::Table | Form::Wide) {
        let effects = effects(plan);
        if !effects.is_empty() {
            parts.push(output::format_list(&plan.json, &effects, EFFECTS, style));
        }
        parts.push(output::format_list(&plan.json, &plan.items("hubs", &plan.hubs), HUBS, style));
        if !plan.moves.is_empty() {
            parts.push(output::format_list(&plan.json, &plan.items("moves", &plan.moves), MOVES, style));
        }
    }
    parts.join("\n")
}

#[cfg(test)]
mod tests {
    use serde_json::{Value, json};

    use super::*;

    #[test]
    fn a_loss_that_stops_work_is_not_tolerated() {
        let json = json!({
            "schema": 1, "nodes": 3, "warnings": [], "blocked": [],
            "levels": [
                { "level": "node", "survived": 2, "pairs": 3, "pairs_survived": 0, "fatal_pairs": [["b", "c"]],
                  "domains": [
                      { "domain": "a", "nodes": 1, "replicas": 2, "stops": 1, "fits_elsewhere": false },
                      { "domain": "b", "nodes": 1, "replicas": 1, "stops": 0, "fits_elsewhere": true,
                        "impact": { "nodes": [2], "stops_cluster": false, "stopped_hubs": [], "destroyed_hubs": [],
                                    "hubs": [{ "hub": "h", "outcome": "stops", "reason": "no worker" }] } },
                      { "domain": "", "nodes": 1, "replicas": 1, "stops": 0, "fits_elsewhere": true },
                  ] },
            ],
            "hubs": [{ "replicas": 1, "losses": 1 }, { "hub": "h", "survive": "zone", "replicas": 3, "losses": 2 }],
            "moves": [{ "partition": 0, "nodes": [1, 2], "why": "missing" }],
        });
        let style = |form| FormatOptions { form, is_utc: true, now: Some(jiff::Timestamp::UNIX_EPOCH) };
        let plan = Document { value: serde_json::from_value(json.clone()).unwrap(), json };
        let expected = "LEVEL  SINGLE FAILURES   DOUBLE FAILURES     QUORUM DEPENDS ON  NO REPLACEMENT FOR\n\
                        node   1 of 3 tolerated  0 of 3 keep quorum  a                  a\n\n\
                        LOSS OF  HUB  OUTCOME  REASON\n\
                        node b   h    stops    no worker\n\n\
                        HUB        SURVIVE  REPLICAS  LOSES QUORUM AFTER\n\
                        (catalog)  -        1         1 node failure\n\
                        h          zone     3         2 node failures\n\n\
                        HUB        PARTITION  TO NODES  REASON\n\
                        (catalog)  0          1, 2      missing\n";
        assert_eq!(text(&plan, &style(Form::Table)), expected);
        assert_eq!(serde_json::from_str::<Value>(&text(&plan, &style(Form::Json))).unwrap(), plan.json);
    }
}
