//! The arguments of `outlast demo`.
//!
//! The demo itself is in `crate::demo`.

use clap::Args;

use crate::args::Global;
use crate::demo;
use crate::failed::{Exit, Failed};

/// Arguments of `outlast demo`.
#[derive(Debug, Args)]
pub(crate) struct Demo {
    /// Run without interaction: kill the owner's workers, a node, a fault domain and the owner region in turn,
    /// fail back, then restore a destroyed hub and recover a lost quorum. Exits with 8 if a check fails
    #[arg(long)]
    once: bool,
    /// Number of nodes: 9 or 3 across three regions, or 1
    #[arg(long, default_value_t = 9, value_name = "COUNT", value_parser = nodes)]
    nodes: usize,
    /// Minimum number of orders, with --once
    #[arg(long, default_value_t = 100, value_name = "COUNT", value_parser = clap::value_parser!(u32).range(1..=100_000))]
    orders: u32,
    /// Keep the data directory even if the demo passes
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
    allowed.ok_or_else(|| "expected 1, 3 or 9".to_owned())
}
