//! The request of the drain form, and its safety check.

use api::{ClusterNode, DrainQuery};
use maud::Markup;

use crate::context::Context;
use crate::params::Params;
use crate::view::{self, Tone};

pub(super) const VERB: &str = "node drain";

pub(super) fn request(form: &Params, dry_run: bool) -> api::Request<ClusterNode> {
    api::drain_node(form.get("id"), &DrainQuery { dry_run, force: form.has("force") })
}

/// Ignores the flags that skip checks.
pub(super) async fn preview(ctx: &Context<'_>) -> Markup {
    match ctx.api.call(request(&Params::default().with(&[("id", ctx.params.get("id"))]), true)).await {
        Ok(node) if node.state == api::ClusterNodeState::Draining => {
            view::notice(Tone::Neutral, "The node is already draining", "")
        }
        Ok(_) => view::notice(Tone::Good, "The safety check passed", "It runs again when you confirm."),
        Err(problem) => view::problem(&problem),
    }
}
