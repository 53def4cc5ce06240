//! `AppLease.ClaimSite`: lets deployments that share a site choose the one that works.
//!
//! A claim is a singleton for the caller's site and app, so that an app on standby can attach its workers. An
//! unrestricted hub sends work to every app, so there the claim includes a second singleton for the whole site.
//! The names contain the lineage, because a promoted standby inherits the other cluster's singletons.

use engine::id::InstanceId;
use engine::partition::command::{Command, HoldSingleton};
use node::Hub;
use outlast_proto::worker as proto;
use partition::messages::Unavailable;
use tonic::Status;

use super::call::Call;
use super::{check, status};

const SECONDS_MAX: u32 = 24 * 60 * 60;

pub(super) async fn claim(call: Call, request: proto::ClaimSiteRequest) -> Result<proto::SiteClaim, Status> {
    let hub = call.hub().await?;
    check::name("the holder", request.holder.clone())?;
    let of_site = format!("outlast.claim:{}:{}", hub.lineage().0, call.site()?);
    let of_app = check::instance_id(&format!("{of_site}:{}", call.app()?))?;
    let mut holder = hold(&hub, &of_app, &request).await.map_err(|error| status::unavailable(&error))?;
    if holder == request.holder && is_unrestricted(&hub).await {
        let of_site = check::instance_id(&of_site)?;
        holder = hold(&hub, &of_site, &request).await.map_err(|error| status::unavailable(&error))?;
    }
    Ok(proto::SiteClaim { holder })
}

/// Waits until this node has read the hub's lease.
async fn is_unrestricted(hub: &Hub) -> bool {
    let mut leases = hub.lease();
    let lease = leases.wait_for(Option::is_some).await;
    lease.is_ok_and(|lease| lease.as_ref().is_some_and(|lease| lease.app.is_empty()))
}

/// Applies the request to one singleton, and returns its holder afterwards.
async fn hold(hub: &Hub, id: &InstanceId, request: &proto::ClaimSiteRequest) -> Result<String, Unavailable> {
    let command = |holder, seconds| {
        Command::HoldSingleton(HoldSingleton { name: id.as_str().to_owned(), request: None, holder, seconds })
    };
    let seconds = request.seconds.min(SECONDS_MAX);
    if seconds == 0 {
        // A release for nobody changes no claim, but passes through the log.
        hub.submit_now(id, command(String::new(), 0)).await?;
    } else {
        if request.take_over
            && let Some(held) = hub.singleton(id).await?
            && held.holder != request.holder
        {
            hub.submit_now(id, command(held.holder, 0)).await?;
        }
        hub.submit_now(id, command(request.holder.clone(), seconds)).await?;
    }
    Ok(hub.singleton(id).await?.map(|held| held.holder).unwrap_or_default())
}
