//! The subcommands of `outlast lease` that change a task hub's lease policy.
//!
//! Each changes one part of the policy. A dry run prints the lease as it would be.

use api::args::choice;
use clap::builder::NonEmptyStringValueParser;
use clap::{Args, Subcommand};

use super::tables::LEASE;
use crate::args::Global;
use crate::client::Client;
use crate::driver;
use crate::failed::{Exit, Failed};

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
    #[command(group = clap::ArgGroup::new("when").args(["stable_seconds", "never"]).required(true))]
    Failback {
        #[command(flatten)]
        target: Target,
        #[command(flatten)]
        failback: api::HubFailBack,
        /// Turn automatic failback off
        #[arg(long, conflicts_with_all = ["times_a_day", "window", "ask", "approved_first"])]
        never: bool,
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
        #[arg(action = clap::ArgAction::Set, value_parser = api::args::switch())]
        mode: bool,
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
        /// Those at the owner site, or those at every site (active-active). The hub's app applies to both
        #[arg(value_parser = choice::<api::HubOwnership>(&["one-site", "every-site"]))]
        mode: api::HubOwnership,
    },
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
        let is_rule = change.activities.values().any(|place| !api::is_keyword(place, "owner"));
        let request = api::set_lease_policy(&hub, &api::NewLeasePolicy { dry_run, ..change });
        let exit = driver::send(request).show(LEASE, global).await?;
        if is_rule {
            let lease = Client::of(global).send(api::show_lease(&hub)).await?;
            if lease.grants.is_empty() && lease.ownership == api::HubOwnership::OneSite {
                global.hint(&format!("other sites also need a grant: outlast lease grant {hub} --site SITE"));
            }
        }
        Ok(exit)
    }

    fn change(self) -> (Target, api::NewLeasePolicy) {
        use api::NewLeasePolicy as Change;
        let rest = Change::default();
        match self {
            Self::Prefer { target, site } => (target, Change { preferred: Some(site), ..rest }),
            Self::Failback { target, failback, never } => {
                let times_a_day = if never { 0 } else { failback.times_a_day };
                (target, Change { fail_back: Some(api::HubFailBack { times_a_day, ..failback }), ..rest })
            }
            Self::PauseFailover { target, duration } => {
                (target, Change { failover_paused_for: Some(duration), ..rest })
            }
            Self::FailoverTimeout { target, duration } => {
                (target, Change { failure_timeout: Some(duration), ..rest })
            }
            Self::FollowWorkers { target, mode } => (target, Change { follow_workers: Some(mode), ..rest }),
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
