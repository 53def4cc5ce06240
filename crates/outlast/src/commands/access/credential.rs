//! `outlast credential`: who may come in from outside, for what.
//!
//! A token is printed once, when it is made: servers keep a hash alone.

use std::time::Duration;

use clap::{Subcommand, ValueEnum};
use serde_json::json;
use server::config::{Kind, Value as Setting};

use crate::cli::Global;
use crate::client::{Api, note, path};
use crate::commands::consent::Consent;
use crate::failed::{Exit, Failed};
use crate::output::{self, Column, List, Look, Single, cell, column};

const HOUR: u64 = 3_600_000;
const DAY: u64 = 24 * HOUR;

/// The verbs of `outlast credential`.
#[derive(Debug, Subcommand)]
pub(crate) enum Credential {
    /// Everybody who may come in
    List,
    /// Let somebody in, and print his token
    Create {
        /// What he is called, also in the audit log
        name: String,
        /// What it is for; more than one if need be
        #[arg(long = "role", required = true, value_enum)]
        roles: Vec<Role>,
        /// For this task hub only; more than one if need be
        #[arg(long = "for-hub", value_name = "HUB")]
        hubs: Vec<String>,
        /// The app that his workers are of: a task hub may be owned by one [default: one called like him]
        #[arg(long)]
        app: Option<String>,
        /// How long it is good: `12h`, `90d`
        #[arg(long, default_value = "90d", value_name = "TIME")]
        valid: String,
        /// Proved by a certificate of `tls.client_authority` with the name in it, not by a token
        #[arg(long)]
        certificate: bool,
    },
    /// Let somebody in no more, within seconds, on every node
    Revoke {
        /// Whom
        name: String,
        #[command(flatten)]
        consent: Consent,
    },
}

/// What somebody is let in for.
#[derive(Debug, Clone, Copy, PartialEq, Eq, ValueEnum)]
pub(crate) enum Role {
    /// Looks, and changes nothing
    Viewer,
    /// Takes work and answers it
    Worker,
    /// Starts instances and acts on them
    Client,
    /// Runs the installation: hubs, nodes, clearing away
    Operator,
    /// Does what cannot be undone
    RecoveryAdmin,
    /// Says who may come in, and sees who did what
    SecurityAdmin,
}

const COLUMNS: &[Column] = &[
    column("NAME", |it, _| cell::plain(&it["name"])),
    column("PROOF", |it, _| cell::plain(&it["proof"])),
    column("ROLES", |it, _| listed(&it["roles"])),
    column("HUBS", |it, _| listed(&it["hubs"])),
    column("APP", |it, _| cell::plain(&it["app"])),
    column("CREATED", |it, look| cell::time(&it["created_at"], look)),
    column("EXPIRES", |it, look| cell::time(&it["expires_at"], look)),
];

fn listed(list: &serde_json::Value) -> String {
    let items = list.as_array().into_iter().flatten().filter_map(serde_json::Value::as_str);
    let text = items.collect::<Vec<_>>().join(", ");
    if text.is_empty() { "all".to_owned() } else { text }
}

impl Credential {
    pub(crate) async fn run(self, global: &Global) -> Result<Exit, Failed> {
        let (api, look) = (Api::of(global), Look::of(global));
        match self {
            Self::List => {
                let document = api.get("/api/v1/credentials").await?;
                let items = document["credentials"].as_array().cloned().unwrap_or_default();
                let list = List { document: &document, items: &items, columns: COLUMNS, id: "name" };
                output::print(&list.text(&look))?;
            }
            Self::Create { name, roles, hubs, app, valid, certificate } => {
                let scope = scope(&hubs, global)?;
                let roles: Vec<String> = roles.iter().map(|role| word(*role)).collect();
                let expires = jiff::Timestamp::now() + parse_valid(&valid)?;
                let proof = if certificate { "certificate" } else { "token" };
                let body = json!({
                    "name": name, "roles": roles, "hubs": hubs, "app": app, "proof": proof,
                    "expires_at": expires.to_string(),
                });
                let created = api.post("/api/v1/credentials", Some(&body)).await?;
                // A table of one cell would only be in the way of `OUTLAST_TOKEN=$(outlast credential create …)`.
                let token = created["token"].as_str().map(|token| format!("{token}\n")).unwrap_or_default();
                let text = Single { item: &created, columns: &[], id: "token" }.text(&look);
                output::print(&if text.trim().is_empty() { token } else { text })?;
                if !global.quiet && !certificate {
                    note(&format!(
                        "it is for {scope}, and shown this once; keep it where only its holder can read it"
                    ));
                }
            }
            Self::Revoke { name, consent } => {
                consent.check(&format!("revoke credential {name:?} for good"))?;
                api.delete(&format!("/api/v1/credentials/{}", path::encoded(&name))).await?;
                output::print_done(&json!({ "schema": 1, "name": name }), global)?;
                if !global.quiet {
                    note(&format!("{name} is let in no more"));
                }
            }
        }
        Ok(Exit::Done)
    }
}

/// For which task hubs a credential will be, in words. `--hub` looks as if it said so, and would limit nothing.
fn scope(hubs: &[String], global: &Global) -> Result<String, Failed> {
    match hubs {
        [] if !global.is_hub_typed && global.hub == "default" => Ok("all task hubs".to_owned()),
        [] => {
            let hub = &global.hub;
            let next =
                format!("say `--for-hub {hub}`; one for all task hubs is made without --hub and OUTLAST_HUB");
            let failed = Failed::usage(format!("--hub {hub} does not keep a credential to that task hub"));
            Err(failed.not_happened("none was created").next(&next))
        }
        hubs => Ok(hubs.join(", ")),
    }
}

fn word(role: Role) -> String {
    role.to_possible_value().map(|value| value.get_name().to_owned()).unwrap_or_default()
}

fn parse_valid(text: &str) -> Result<Duration, Failed> {
    match Setting::parse(Kind::Duration { min: HOUR, max: 3_650 * DAY }, text) {
        Ok(Setting::Duration(valid)) => Ok(valid),
        Ok(_) => Err(Failed::usage("--valid is a time")),
        Err(why) => Err(Failed::usage(format!("--valid {text:?}: {why}"))),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn roles_are_written_as_the_server_reads_them() {
        let words: Vec<String> = Role::value_variants().iter().map(|role| word(*role)).collect();
        let known = server::auth::ROLES.map(server::auth::role_name);
        assert_eq!(words, known);
    }
}
