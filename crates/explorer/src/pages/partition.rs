//! One partition: each replica's lag according to the leader, and its own report of its log.

use maud::html;

use super::{recovery, topology};
use crate::client::Result;
use crate::context::Context;
use crate::view::format::label;
use crate::view::{self, Page};

pub(crate) async fn page(ctx: &Context<'_>) -> Result<Page> {
    let number = ctx.params.number("id")?;
    let (partition, diagnosis, health) = tokio::join!(
        ctx.api.call(api::show_partition(&ctx.hub, number)),
        ctx.api.call(api::dump_partition(&ctx.hub, number)),
        ctx.api.call(api::show_health(&api::HealthQuery::default()))
    );
    let (partition, subject) = (partition?, format!("hub/{}/{number}", ctx.hub));
    let rows = html! {
        @for replica in &partition.replicas {
            @let node = replica.node.to_string();
            tr {
                td { (view::node_link(ctx, &node, replica.node_name.as_ref().unwrap_or(&node))) }
                td { (replica.replica) }
                td { (label(topology::role(&partition, replica))) }
                td { (topology::lag(replica.lag)) }
            }
        }
    };
    let body = html! {
        section.card {
            h2 { "Replicas" }
            (view::table(&["Node", "Replica", "Role", "Lag"], &rows))
            @if let Ok(health) = &health { (topology::findings(ctx, health, &subject)) }
        }
        (view::card("Raft logs", &diagnosis.map_or_else(|it| view::problem(&it), |it| recovery::evidence(&it))))
    };
    let state =
        health.iter().flat_map(|it| &it.subjects).find(|it| it.subject == subject).map(|it| it.health);
    Ok(Page { badge: view::health(state), ..Page::live(&format!("Partition {}/{number}", ctx.hub), body) })
}
