//! `outlast lease`: who owns a task hub, and handing it over.
//!
//! A move is answered when it has ended, with its receipt (`moving`). Not here: whether it can be made; the
//! server says.

mod drain;
mod moving;
mod policy;
pub(crate) mod singleton;
mod tables;

use clap::builder::NonEmptyStringValueParser;
use clap::{Args, Subcommand};
use serde_json::{Value, json};

use crate::cli::Global;
use crate::client::{Api, path};
use crate::failed::{Exit, Failed};
use crate::output::{self, List, Look, Single};

pub(crate) use tables::party;

use moving::Moving;
use tables::{LEASE, RECEIPT};

/// The verbs of `outlast lease`.
#[derive(Debug, Subcommand)]
pub(crate) enum Lease {
    /// Which site owns a task hub
    Show {
        /// The hub [default: that of --hub]
        hub: Option<String>,
    },
    /// Hand a task hub over to another site, or to another app
    Handover {
        /// The hub
        hub: String,
        /// The site, as `location.site` of its nodes says [default: where it is]
        #[arg(long, value_name = "SITE", required_unless_present = "app")]
        to: Option<String>,
        /// The app, as its workers' credentials say; "" for every app [default: the one that has it]
        #[arg(long)]
        app: Option<String>,
        #[command(flatten)]
        moving: Moving,
    },
    /// Pull a task hub to the site of the node that is asked
    TakeOver {
        /// The hub
        hub: String,
        #[command(flatten)]
        moving: Moving,
    },
    /// Let another site have a task hub, whichever can
    Release {
        /// The hub
        hub: String,
        #[command(flatten)]
        moving: Moving,
    },
    /// Give up a move that is under way: the hub goes back to its owner
    GiveUp {
        /// The hub
        hub: String,
        /// Change nothing, only say whether a move is under way
        #[arg(long)]
        dry_run: bool,
    },
    /// Let a task hub stay at its site for a while, even if that is gone
    PauseFailover {
        /// The hub
        hub: String,
        /// How long, such as 1h; 0: no longer
        #[arg(long = "for", value_name = "TIME")]
        span: String,
        /// Change nothing, only say what would be
        #[arg(long)]
        dry_run: bool,
    },
    /// Say where a task hub should be if there is a choice
    Prefer {
        /// The hub
        hub: String,
        /// The site; "" for none
        site: String,
        /// Change nothing, only say what would be
        #[arg(long)]
        dry_run: bool,
    },
    /// Let a task hub go back by itself to the site that it prefers, or not any more. Of what was said before nothing stays
    FailBack {
        /// The hub
        hub: String,
        /// Once the site has been there for so many seconds without a gap
        #[arg(long, value_name = "SECONDS", required_unless_present = "never")]
        after: Option<u32>,
        /// Only in this part of a day, UTC, such as 22:00-04:00
        #[arg(long, value_name = "FROM-TO", requires = "after")]
        window: Option<String>,
        /// So often a day at most
        #[arg(long, value_name = "TIMES", default_value_t = 1, value_parser = clap::value_parser!(u32).range(1..=24))]
        per_day: u32,
        /// Only if this address, asked by POST, answers that the site is fine
        #[arg(long, value_name = "URL", requires = "after")]
        ask: Option<String>,
        /// Only once somebody has approved it: `outlast lease approve`
        #[arg(long, requires = "after")]
        approved: bool,
        /// Not any more
        #[arg(long, conflicts_with = "after")]
        never: bool,
        /// Change nothing, only say what would be
        #[arg(long)]
        dry_run: bool,
    },
    /// Approve that a task hub goes back to the site that it prefers
    Approve {
        /// The hub
        hub: String,
        /// Change nothing, only say whether anything waits for approval
        #[arg(long)]
        dry_run: bool,
    },
    /// Keep task hubs away from a site, for maintenance: those that it owns go to others. All, or that of --hub
    Drain {
        /// The site
        site: String,
        #[command(flatten)]
        moving: Moving,
    },
    /// Let task hubs go to a site again that was drained; none does by that. All, or that of --hub
    Resume {
        /// The site
        site: String,
        /// Change nothing, only say what would be
        #[arg(long)]
        dry_run: bool,
    },
    /// Say after how long without a word the owner's site counts as gone
    Silence {
        /// The hub
        hub: String,
        /// How long, such as 5s; 0: as each node's settings say
        span: String,
        /// Change nothing, only say what would be
        #[arg(long)]
        dry_run: bool,
    },
    /// Trust workers with activities that may run away from the owner's site
    Grant {
        /// The hub
        hub: String,
        #[command(flatten)]
        workers: Workers,
    },
    /// Trust them no more
    Revoke {
        /// The hub
        hub: String,
        #[command(flatten)]
        workers: Workers,
    },
    /// Say where activities of a name run
    Activity {
        /// The hub
        hub: String,
        /// The name; * for every one that is not named
        name: String,
        /// `owner`, `prefer-owner`: there if a worker is free, `every-site`, or `site=NAME`
        place: String,
        /// Change nothing, only say what would be
        #[arg(long)]
        dry_run: bool,
    },
    /// Say what becomes of workers of other apps than the one that owns a task hub
    OtherApps {
        /// The hub
        hub: String,
        /// They are refused, or wait until it is handed over to them
        #[arg(value_parser = ["refused", "stand-by"])]
        are: String,
        /// Change nothing, only say what would be
        #[arg(long)]
        dry_run: bool,
    },
    /// Say whose workers are given a task hub's work
    Ownership {
        /// The hub
        hub: String,
        /// Those of the site and app that own it, or those of every one, with nothing to keep them apart
        #[arg(value_parser = ["one-site", "every-site"])]
        of: String,
        /// Change nothing, only say what would be
        #[arg(long)]
        dry_run: bool,
    },
    /// The receipts of a task hub's changes of owner
    History {
        /// The hub [default: that of --hub]
        hub: Option<String>,
    },
}

/// Workers away from the owner's site.
#[derive(Debug, Args)]
pub(crate) struct Workers {
    /// Those at this site [default: at every site]
    #[arg(long, required_unless_present = "app", value_parser = NonEmptyStringValueParser::new())]
    site: Option<String>,
    /// Those of this app, as their credentials say [default: of every app that may have the hub's work]
    #[arg(long, value_parser = NonEmptyStringValueParser::new())]
    app: Option<String>,
    /// Change nothing, only say what would be
    #[arg(long)]
    dry_run: bool,
}

impl Workers {
    fn as_body(&self, verb: &str) -> Value {
        let who =
            json!({ "site": self.site.as_deref().unwrap_or(""), "app": self.app.as_deref().unwrap_or("") });
        json!({ verb: who, "dry_run": self.dry_run })
    }
}

impl Lease {
    pub(crate) async fn run(self, global: &Global) -> Result<Exit, Failed> {
        let (api, look) = (Api::of(global), Look::of(global));
        let at = |hub: &str| format!("{}/lease", path::hub(hub));
        let wants = async |hub: &str, body: Value| policy::want(&api, hub, &body, global).await;
        let lease = match self {
            Self::Show { hub } => api.get(&at(hub.as_ref().unwrap_or(&global.hub))).await?,
            Self::Handover { hub, to, app, moving } => {
                return moving.run(&api, global, &at(&hub), json!({ "to": to, "app": app })).await;
            }
            Self::TakeOver { hub, moving } => return moving.run(&api, global, &at(&hub), json!({})).await,
            Self::Release { hub, moving } => {
                return moving.run(&api, global, &at(&hub), json!({ "release": true })).await;
            }
            Self::GiveUp { hub, dry_run: true } => {
                return would(&api.get(&at(&hub)).await?, |lease| lease["moving"].is_object(), &look);
            }
            Self::GiveUp { hub, dry_run: false } => api.delete(&(at(&hub) + "/move")).await?,
            Self::Approve { hub, dry_run: true } => {
                return would(&api.get(&at(&hub)).await?, |lease| lease["returning"].is_object(), &look);
            }
            Self::Approve { hub, dry_run: false } => api.post(&(at(&hub) + "/approve"), None).await?,
            Self::Drain { site, moving } => return drain::drain(&api, global, &site, moving).await,
            Self::Resume { site, dry_run } => return drain::resume(&api, global, &site, dry_run).await,
            Self::Silence { hub, span, dry_run } => {
                wants(&hub, json!({ "silence_max": span, "dry_run": dry_run })).await?
            }
            Self::Grant { hub, workers } => wants(&hub, workers.as_body("grant")).await?,
            Self::Revoke { hub, workers } => wants(&hub, workers.as_body("revoke")).await?,
            Self::PauseFailover { hub, span, dry_run } => {
                wants(&hub, json!({ "failover_paused_for": span, "dry_run": dry_run })).await?
            }
            Self::Prefer { hub, site, dry_run } => {
                wants(&hub, json!({ "preferred": site, "dry_run": dry_run })).await?
            }
            Self::FailBack { hub, after, window, per_day, ask, approved, never, dry_run } => {
                let times = if never { 0 } else { per_day };
                let wanted = json!({
                    "stable_seconds": after.unwrap_or(0),
                    "times_a_day": times,
                    "window": window,
                    "ask": ask,
                    "approved_first": approved,
                });
                let body = json!({ "fail_back": wanted, "dry_run": dry_run });
                wants(&hub, body).await?
            }
            Self::Activity { hub, name, place, dry_run } => {
                wants(&hub, json!({ "activities": { name: place }, "dry_run": dry_run })).await?
            }
            Self::OtherApps { hub, are, dry_run } => {
                wants(&hub, json!({ "other_apps": are.replace('-', "_"), "dry_run": dry_run })).await?
            }
            Self::Ownership { hub, of, dry_run } => {
                wants(&hub, json!({ "ownership": of.replace('-', "_"), "dry_run": dry_run })).await?
            }
            Self::History { hub } => {
                let document = api.get(&(at(hub.as_ref().unwrap_or(&global.hub)) + "/changes")).await?;
                let items = document["changes"].as_array().map_or(&[][..], Vec::as_slice);
                output::print(
                    &List { document: &document, items, columns: RECEIPT, id: "epoch" }.text(&look),
                )?;
                return Ok(Exit::Done);
            }
        };
        output::print(&Single { item: &lease, columns: LEASE, id: "owner" }.text(&look))?;
        Ok(Exit::Done)
    }
}

/// Shows a lease to whoever only wants to know whether something could be done.
fn would(lease: &Value, is: impl Fn(&Value) -> bool, look: &Look) -> Result<Exit, Failed> {
    output::print(&Single { item: lease, columns: LEASE, id: "owner" }.text(look))?;
    Ok(if is(lease) { Exit::Done } else { Exit::NotPassed })
}
