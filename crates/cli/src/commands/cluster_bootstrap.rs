//! `outlast cluster bootstrap`: creates a cluster once, on empty nodes that may not do so by themselves.

use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use clap::Args;
use node::Platform;
use peers::identity::discovery::{Creation, request_creation};
use runtime::config::Profile;
use serde_json::json;

use crate::args::Global;
use crate::commands::cluster::failed;
use crate::commands::config::{load, loader};
use crate::failed::{Exit, Failed};
use crate::output::{self, note};

const INTERVAL: Duration = Duration::from_millis(500);

/// Arguments of `outlast cluster bootstrap`.
#[derive(Debug, Args)]
pub(crate) struct Bootstrap {
    /// Configuration file of any of the nodes
    #[arg(long, env = "OUTLAST_CONFIG", value_name = "FILE")]
    config: Option<PathBuf>,
}

impl Bootstrap {
    /// Like the nodes, it waits for all peers without a time limit.
    pub(super) async fn run(self, global: &Global) -> Result<Exit, Failed> {
        let config = load(loader(Profile::Serve, self.config.as_deref())?)?.config;
        let Platform { disk, clock, .. } = Platform::real();
        let (mut created, mut reported) = (false, String::new());
        let cluster = loop {
            let attempt = Box::pin(request_creation(&config, &disk, Arc::clone(&clock))).await;
            let progress = match attempt.map_err(|why| failed("bootstrap", &why))? {
                Creation::Exists(cluster) => break cluster,
                Creation::Blocked(why) => format!("waiting for every peer: {}", why.text),
                Creation::Permitted => {
                    created = true;
                    format!(
                        "every peer is empty; waiting for {} to create the cluster",
                        config.bootstrap.peers[0].name
                    )
                }
            };
            if progress != reported && !global.quiet {
                note(&progress);
            }
            reported = progress;
            tokio::time::sleep(INTERVAL).await;
        };
        output::print_done(&json!({ "schema": 1, "cluster": cluster, "changed": created }), global)?;
        if !global.quiet {
            note(&if created {
                format!("created the empty cluster {cluster}")
            } else {
                format!("cluster {cluster} already exists; nothing was changed")
            });
        }
        Ok(Exit::Done)
    }
}
