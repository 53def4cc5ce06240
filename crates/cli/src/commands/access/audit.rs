//! `outlast audit`: lists and verifies the audit log.
//!
//! `verify` recomputes the hash chain locally and does not trust the server. A checkpoint saved from an
//! earlier run reveals a log that was rewritten since.

use clap::Subcommand;
use operations::admin::audit::Verifier;
use runtime::observe::codes;
use serde::Serialize;

use crate::args::Global;
use crate::client::Client;
use crate::commands::instance::local::{Local, hint_age};
use crate::failed::{Exit, Failed};
use crate::output::{self, Column, Document, cell, column, id_column, wide};

const EVENTS_DEFAULT: u16 = 100;

/// Subcommands of `outlast audit`.
#[derive(Debug, Subcommand)]
pub(crate) enum Audit {
    /// List audit events
    List {
        /// Start after this event number
        #[arg(long, default_value_t = 0, value_name = "NUMBER")]
        after: u64,
        /// Maximum number of events [default: 100; all with -o csv, ids or jsonl]
        #[arg(long, value_name = "COUNT", value_parser = clap::value_parser!(u16).range(1..=1_000))]
        limit: Option<u16>,
        #[command(flatten)]
        local: Local,
    },
    /// Verify that no event was modified, removed or reordered. Exits with 8 if one was
    Verify {
        /// Checkpoint from an earlier run, which the log must still contain
        #[arg(long, value_name = "NUMBER:HASH")]
        checkpoint: Option<String>,
        #[command(flatten)]
        local: Local,
    },
}

const COLUMNS: &[Column<api::AuditEvent>] = &[
    column("NUMBER", |it, _| cell::plain(&it.number)),
    column("TIME", |it, look| cell::time(&it.at, look)),
    column("ACTOR", |it, _| cell::plain(&it.by)),
    column("OPERATION", |it, _| cell::plain(&it.verb)),
    column("TARGET", |it, _| cell::plain(it.on_name.as_ref().unwrap_or(&it.on))),
    column("OUTCOME", |it, _| cell::plain(&it.outcome)),
    wide("DETAIL", |it, _| super::detail(&it.verb, &it.detail)),
    wide("HASH", |it, _| cell::plain(&it.hash)),
];

/// The output of `verify`.
#[derive(Serialize)]
struct Verified {
    schema: u32,
    number: u64,
    hash: String,
    #[serde(rename = "mark")]
    checkpoint: String,
}

const VERIFIED: &[Column<Verified>] = &[
    column("EVENTS", |it, _| cell::plain(&it.number)),
    column("CHECKPOINT", |it, _| cell::plain(&it.checkpoint)),
    id_column(|it, _| cell::plain(&it.checkpoint)),
];

impl Audit {
    pub(crate) async fn run(self, global: &Global) -> Result<Exit, Failed> {
        let client = Client::of(global);
        match self {
            Self::List { mut after, limit, local } => loop {
                let list = client.send(local.apply(page(after, limit.unwrap_or(EVENTS_DEFAULT)))).await?;
                hint_age(list.as_of.as_ref(), global);
                output::show_list(&list, "deeds", &list.events, COLUMNS, global)?;
                let Some(event) = list.events.last().filter(|event| event.number != list.last.number) else {
                    return Ok(Exit::Done);
                };
                after = event.number;
                if !crate::commands::pages::lists_all(limit, global) {
                    global.hint(&format!("there are more; continue with --after {after}"));
                    return Ok(Exit::Done);
                }
            },
            Self::Verify { checkpoint, local } => {
                let expected = checkpoint.as_deref().map(parse_checkpoint).transpose()?;
                let api::AuditCheckpoint { number, hash } = verify(&client, expected, local, global).await?;
                let verified = Verified { schema: 1, checkpoint: format!("{number}:{hash}"), number, hash };
                output::show(&Document::new(verified), VERIFIED, global)
            }
        }
    }
}

fn page(after: u64, limit: u16) -> api::Request<api::AuditEventList> {
    api::list_audit_events(&api::AuditQuery { after: Some(after), limit: Some(limit.into()) })
}

/// Recomputes the hash chain up to the end that the server reports.
async fn verify(
    client: &Client,
    mut expected: Option<api::AuditCheckpoint>,
    local: Local,
    global: &Global,
) -> Result<api::AuditCheckpoint, Failed> {
    let mut verifier = Verifier::default();
    // Every log contains the empty checkpoint.
    expected.take_if(|it| verifier.is_at(it));
    loop {
        let after = verifier.reached().number;
        let list = client.send(local.apply(page(after, 1_000))).await?;
        hint_age(list.as_of.as_ref().filter(|_| after == 0), global);
        for event in &list.events {
            verifier.follow(event).map_err(|broken| tampered(&broken.to_string()))?;
            expected.take_if(|it| verifier.is_at(it));
        }
        let reached = verifier.reached();
        if reached != list.last && !list.events.is_empty() {
            continue;
        }
        return match expected {
            None if reached == list.last => Ok(reached),
            Some(it) if it.number <= reached.number => {
                Err(tampered(&format!("event {} does not match the checkpoint", it.number)))
            }
            _ => Err(tampered(&format!("the log ends early, at event {}", reached.number))),
        };
    }
}

fn parse_checkpoint(text: &str) -> Result<api::AuditCheckpoint, Failed> {
    let parsed = text.split_once(':').and_then(|(number, hash)| Some((number.parse().ok()?, hash)));
    let (number, hash) =
        parsed.ok_or_else(|| Failed::usage(format!("--checkpoint {text:?} is not NUMBER:HASH")))?;
    Ok(api::AuditCheckpoint { number, hash: hash.to_owned() })
}

fn tampered(why: &str) -> Failed {
    Failed::new(Exit::NotPassed, &codes::AUDIT_CHANGED, format!("audit log verification failed: {why}"))
}
