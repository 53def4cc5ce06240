//! The subcommands of `outlast lease` that change a task hub's lease policy.
//!
//! Each changes one part of the policy. A dry run prints the lease as it would be.

use clap::builder::NonEmptyStringValueParser;
use clap::{Args, Subcommand, ValueEnum};

use super::tables::LEASE;
use crate::args::{Global, choice};
use crate::client::Client;
use crate::commands::hint_dry_run;
use crate::failed::{Exit, Failed};
use crate::output;

#[derive(Debug, Subcommand)]
pub(crate) enum Policy {
    /// Set the preferred site of a task hub
    Prefer {
        #[command(flatten)]
        target: Target,
        /// Site name, or "" for no preference
        site: String,
    },
    /// Configure automatic failback to the preferred site. Replaces the previous failback policy
    #[command(alias = "fail-back")]
    Failback {
        #[command(flatten)]
        target: Target,
        #[command(flatten)]
        failback: Failback,
    },
    /// Pause automatic failover: the hub stays at its site even if the site fails
    PauseFailover {
        #[command(flatten)]
        target: Target,
        /// Length of the pause, such as 1h; 0 ends it
        #[arg(long = "for", value_name = "DURATION")]
        duration: String,
    },
    /// Set how long the owner site may be unresponsive, or without workers, before the hub fails over
    #[command(alias = "failure-timeout", alias = "silence")]
    FailoverTimeout {
        #[command(flatten)]
        target: Target,
        /// Timeout, such as 5s; 0 uses each node's setting
        duration: String,
    },
    /// Set whether the hub fails over when the owner site has no workers and another site has one
    FollowWorkers {
        #[command(flatten)]
        target: Target,
        /// Turn it off for workers that scale to zero
        mode: Switch,
    },
    /// Set where an activity runs
    Activity {
        #[command(flatten)]
        target: Target,
        /// Activity name, or * for all activities without a rule of their own
        name: String,
        /// `owner`, `prefer-owner` (the owner site if it has a free worker), `every-site` or `site=NAME`
        place: String,
    },
    /// Allow workers to take activities that may run outside the owner site
    Grant {
        #[command(flatten)]
        target: Target,
        #[command(flatten)]
        workers: Workers,
    },
    /// Revoke a grant
    Revoke {
        #[command(flatten)]
        target: Target,
        #[command(flatten)]
        workers: Workers,
    },
    /// Set what happens to workers of apps that do not own the task hub
    OtherApps {
        #[command(flatten)]
        target: Target,
        /// Refuse them, or let them stand by for a handover
        #[arg(value_parser = choice::<api::HubOtherApps>(&["refused", "stand-by"]))]
        policy: api::HubOtherApps,
    },
    /// Set which workers receive the work of a task hub
    Ownership {
        #[command(flatten)]
        target: Target,
        /// Only those of the owner site and app, or those of all, with no isolation between them
        #[arg(value_parser = choice::<api::HubOwnership>(&["one-site", "every-site"]))]
        mode: api::HubOwnership,
    },
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, ValueEnum)]
pub(crate) enum Switch {
    On,
    Off,
}

impl From<Switch> for bool {
    fn from(switch: Switch) -> Self {
        switch == Switch::On
    }
}

#[derive(Debug, Args)]
pub(crate) struct Target {
    /// Task hub name
    #[arg(id = "task_hub", value_name = "HUB")]
    hub: String,
    /// Show the result without changing anything
    #[arg(long)]
    dry_run: bool,
}

#[derive(Debug, Args)]
pub(crate) struct Failback {
    /// Fail back once the preferred site has been up continuously for this long, such as 10m
    #[arg(long, value_name = "DURATION", value_parser = crate::args::duration::seconds, required_unless_present = "never")]
    after: Option<u32>,
    /// Fail back only in this daily window (UTC), such as 22:00-04:00
    #[arg(long, value_name = "FROM-TO", requires = "after")]
    window: Option<String>,
    /// Maximum number of failbacks per day
    #[arg(long, value_name = "COUNT", default_value_t = 1, value_parser = clap::value_parser!(u32).range(1..=24))]
    per_day: u32,
    /// Fail back only if a POST to this URL reports the site as healthy
    #[arg(long, alias = "ask", value_name = "URL", requires = "after")]
    probe_url: Option<String>,
    /// Wait for `outlast lease approve` before failing back
    #[arg(long, alias = "approved", requires = "after")]
    require_approval: bool,
    /// Turn automatic failback off
    #[arg(long, conflicts_with = "after")]
    never: bool,
}

impl Failback {
    fn body(self) -> api::HubFailBack {
        api::HubFailBack {
            stable_seconds: self.after.unwrap_or(0),
            times_a_day: if self.never { 0 } else { self.per_day },
            window: self.window,
            ask: self.probe_url,
            approved_first: self.require_approval,
        }
    }
}

#[derive(Debug, Args)]
pub(crate) struct Workers {
    /// Workers at this site [default: every site]
    #[arg(long, required_unless_present = "app", value_parser = NonEmptyStringValueParser::new())]
    site: Option<String>,
    /// Workers of this app, as in their credentials [default: every app that may work on the hub]
    #[arg(long, value_parser = NonEmptyStringValueParser::new())]
    app: Option<String>,
}

impl Workers {
    fn body(self) -> api::HubWorkerGrant {
        api::HubWorkerGrant { site: self.site.unwrap_or_default(), app: self.app.unwrap_or_default() }
    }
}

impl Policy {
    pub(super) async fn run(self, global: &Global) -> Result<Exit, Failed> {
        let (Target { hub, dry_run }, change) = self.change();
        let request = api::set_lease_policy(&hub, &api::NewLeasePolicy { dry_run, ..change });
        let lease = Client::of(global).dry_if(dry_run).send(request).await?;
        hint_dry_run(dry_run, global);
        output::show(&lease, LEASE, global)
    }

    fn change(self) -> (Target, api::NewLeasePolicy) {
        use api::NewLeasePolicy as Change;
        let rest = Change::default();
        match self {
            Self::Prefer { target, site } => (target, Change { preferred: Some(site), ..rest }),
            Self::Failback { target, failback } => {
                (target, Change { fail_back: Some(failback.body()), ..rest })
            }
            Self::PauseFailover { target, duration } => {
                (target, Change { failover_paused_for: Some(duration), ..rest })
            }
            Self::FailoverTimeout { target, duration } => {
                (target, Change { failure_timeout: Some(duration), ..rest })
            }
            Self::FollowWorkers { target, mode } => {
                (target, Change { follow_workers: Some(mode.into()), ..rest })
            }
            Self::Activity { target, name, place } => {
                (target, Change { activities: [(name, place)].into(), ..rest })
            }
            Self::Grant { target, workers } => (target, Change { grant: Some(workers.body()), ..rest }),
            Self::Revoke { target, workers } => (target, Change { revoke: Some(workers.body()), ..rest }),
            Self::OtherApps { target, policy } => (target, Change { other_apps: Some(policy), ..rest }),
            Self::Ownership { target, mode } => (target, Change { ownership: Some(mode), ..rest }),
        }
    }
}
