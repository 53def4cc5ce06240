//! `outlast serve`: runs a configured node.
//!
//! With `--join` it first joins a cluster. Joining is idempotent, so a node can be restarted with the same
//! token.

use std::path::PathBuf;
use std::sync::Arc;

use clap::Args;
use node::Platform;
use peers::identity::bootstrap::FIRST;
use peers::identity::files::{Files, NodeRecord};
use peers::identity::joining::{self, JoinProperties};
use peers::identity::rejoin::check_standalone;
use peers::identity::tokens::JoinToken;
use peers::net::Connector;
use runtime::config::{Config, Loader, Profile};

use super::cluster::failed;
use super::{ask, config};
use crate::RunNode;
use crate::args::Global;
use crate::failed::{Exit, Failed};
use crate::output::note;

/// Arguments of `outlast serve`.
#[derive(Debug, Args)]
pub(crate) struct Serve {
    /// Configuration file. Every setting also has an environment variable; see `outlast config show`
    #[arg(long, env = "OUTLAST_CONFIG", value_name = "FILE")]
    config: Option<PathBuf>,
    /// Data directory [default: node.data_dir]
    #[arg(long, value_name = "DIR")]
    data: Option<PathBuf>,
    #[command(flatten)]
    location: Location,
    #[command(flatten)]
    join: Join,
    /// Create a single server in an empty data directory, although it has a location or peer addresses
    #[arg(long, conflicts_with = "join")]
    standalone: bool,
}

/// The node's location. It is stored in the data directory, and only an explicit value changes it.
#[derive(Debug, Args)]
struct Location {
    /// Fault domain, from largest to smallest: `/region/zone/rack` [default: location.fault_domain, or the stored value]
    #[arg(long, value_name = "PATH")]
    fault_domain: Option<String>,
    /// Group of nodes that are upgraded together [default: location.upgrade_domain, or the stored value]
    #[arg(long, value_name = "NAME")]
    upgrade_domain: Option<String>,
    /// Site of the node, such as a region or data centre [default: location.site, or the stored value]
    #[arg(long, value_name = "NAME")]
    site: Option<String>,
    /// Run as a witness, which votes and stores the log but no state, as a tiebreaker for two sites [default:
    /// node.witness]
    #[arg(long)]
    witness: bool,
}

impl Location {
    fn apply_to(&self, loader: Loader) -> Loader {
        let flags = [
            ("--fault-domain", "location.fault_domain", &self.fault_domain),
            ("--upgrade-domain", "location.upgrade_domain", &self.upgrade_domain),
            ("--site", "location.site", &self.site),
        ];
        let loader = if self.witness { loader.flag("--witness", "node.witness", "true") } else { loader };
        let set = flags.into_iter().filter_map(|(flag, key, value)| Some((flag, key, value.as_ref()?)));
        set.fold(loader, |loader, (flag, key, value)| loader.flag(flag, key, value))
    }
}

/// How a node becomes part of a cluster.
#[derive(Debug, Args)]
struct Join {
    /// Join the cluster that issued this token (see `outlast cluster token`)
    #[arg(long, env = "OUTLAST_JOIN", value_name = "TOKEN", hide_env_values = true)]
    join: Option<String>,
    /// Node name, with --join [default: derived from its key]
    #[arg(long, requires = "join", value_name = "NAME")]
    name: Option<String>,
    /// Address at which other nodes reach this node, with --join [default: peers.advertise, or the first of
    /// peers.listen]
    #[arg(long, requires = "join", value_name = "HOST:PORT")]
    address: Option<String>,
    /// Replace the member called --name, which has lost its data. Needs a token from `outlast cluster token --rejoin NAME`
    #[arg(long, requires = "name")]
    rejoin: bool,
}

impl Serve {
    pub(crate) fn run(self, global: &Global, run_node: RunNode) -> Result<Exit, Failed> {
        let loader = config::loader(Profile::Serve, self.config.as_deref())?;
        let loader = self.location.apply_to(with_data(loader, self.data.as_ref()));
        let mut loaded = config::load(loader)?;
        loaded.config.file = self.config;
        if self.join.join.is_none() && !self.standalone {
            let data = &loaded.config.node.data_dir;
            check_standalone(&Files::new(Platform::real().disk, data), &loaded.config)
                .map_err(|refusal| failed(&data.display().to_string(), &refusal))?;
        }
        if self.join.join.is_some() {
            match ask(self.join.run(&loaded.config, global.quiet))? {
                Exit::Done => {}
                other => return Ok(other),
            }
        } else if is_witness_setting_ignored(&loaded.config)? && !global.quiet {
            note("ignoring --witness (node.witness): the first node of a cluster always stores state");
        }
        run_node(loaded, global)
    }
}

/// Whether a first or standalone node, which cannot be a witness, is configured as one.
fn is_witness_setting_ignored(config: &Config) -> Result<bool, Failed> {
    if !config.node.witness {
        return Ok(false);
    }
    let files = Files::new(Platform::real().disk, &config.node.data_dir);
    let kept =
        files.read().map_err(|refusal| failed(&config.node.data_dir.display().to_string(), &refusal))?;
    Ok(kept.is_none_or(|kept| kept.node == FIRST))
}

pub(super) fn with_data(loader: Loader, data: Option<&PathBuf>) -> Loader {
    match data {
        Some(data) => loader.flag("--data", "node.data_dir", &data.display().to_string()),
        None => loader,
    }
}

impl Join {
    async fn run(self, config: &Config, is_quiet: bool) -> Result<Exit, Failed> {
        let data = config.node.data_dir.display().to_string();
        let to_failure = |refusal| failed(&data, &refusal).not_happened("nothing was started");
        let token = JoinToken::parse(self.join.as_deref().unwrap_or_default()).map_err(to_failure)?;
        let Platform { disk, clock, entropy: _, calm: _ } = Platform::real();
        let files = Files::new(Arc::clone(&disk), &config.node.data_dir);
        let is_new = files.read().map_err(to_failure)?.is_none();
        let wanted = JoinProperties {
            name: self.name.unwrap_or_default(),
            address: config.peers.address(self.address.as_deref()),
            fault_domain: config.location.fault_domain.clone(),
            upgrade_domain: config.location.upgrade_domain.clone(),
            site: config.location.site.clone(),
            witness: config.node.witness,
            rejoin: self.rejoin,
        };
        let joined =
            joining::join(&files, &token, wanted, &Connector::new(config.peers.proxy.clone()), clock).await;
        let kept = match self.address {
            // It may have joined earlier with another address.
            Some(address) => joined.and_then(|kept| joining::move_to(&files, &token, kept, &address)),
            None => joined,
        };
        let NodeRecord { cluster, node, name, address, .. } = kept.map_err(to_failure)?;
        if is_new {
            // The first start may fail, and the next may have no flags.
            node::lifecycle::location::store(&*disk, config);
        }
        if !is_quiet {
            note(&format!("node {node} ({name}) of cluster {cluster}, peer address {address}"));
            if is_new && self.rejoin {
                note(&format!(
                    "`outlast node list` shows any previous node of this name as {name}-replaced-ID; remove it with \
                     `outlast node decommission NODE --force`"
                ));
            }
        }
        Ok(Exit::Done)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_data_directory_is_a_setting_with_a_flag() {
        let loaded = |data: Option<PathBuf>| {
            config::load(with_data(Loader::new(Profile::Serve), data.as_ref())).unwrap().config.node.data_dir
        };
        assert_eq!(loaded(Some("/d".into())), PathBuf::from("/d"));
        assert_eq!(loaded(None), PathBuf::from("/var/lib/outlast"));
    }
}
