//! `outlast demo`: orders, a cluster that things happen to, and a verdict.
//!
//! Here: its arguments. What happens is in `crate::demo`.

use clap::Args;

use crate::cli::Global;
use crate::demo;
use crate::failed::{Exit, Failed};

/// Arguments of `outlast demo`.
#[derive(Debug, Args)]
pub(crate) struct Demo {
    /// Kill a node, a fault domain and the region that owns the hub in turn, and hand the hub back, without
    /// keys: exit 0 if nothing was lost or done twice, else 8
    #[arg(long)]
    once: bool,
    /// How many nodes: nine or three in three regions, or one alone
    #[arg(long, default_value_t = 9, value_name = "COUNT", value_parser = nodes)]
    nodes: usize,
    /// With --once: at least so many orders
    #[arg(long, default_value_t = 100, value_name = "COUNT", value_parser = clap::value_parser!(u32).range(1..=100_000))]
    orders: u32,
    /// Keep the data directory also when all went well
    #[arg(long)]
    keep: bool,
}

impl Demo {
    pub(crate) fn run(self, global: &Global) -> Result<Exit, Failed> {
        let plan =
            demo::Plan { nodes: self.nodes, orders: self.orders, is_once: self.once, keeps_data: self.keep };
        demo::run(plan, global)
    }
}

fn nodes(text: &str) -> Result<usize, String> {
    let allowed = text.parse().ok().filter(|count| [1, 3, 9].contains(count));
    allowed.ok_or_else(|| "1, 3 or 9".to_owned())
}
