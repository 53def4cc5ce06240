//! The switchover drill: links the scratch hub to a second cluster, and moves it there and back under load.

use std::time::{Duration, Instant};

use api::{CreateLinkRequest, HubLink, LinkRole, LinkState, SwitchoverRequest};
use runtime::observe::codes;

use super::cluster::Cluster;
use super::refused;
use super::report::GRACE;
use super::run::Run;
use crate::failed::Failed;

impl Run<'_> {
    pub(super) async fn switch_clusters(&mut self) -> Result<(), Failed> {
        let plan = self.plan;
        let url = plan.standby_contact.as_ref().and_then(|it| it.grpc.first());
        let Some((standby, url)) = plan.options.standby.as_ref().zip(url) else {
            return Err(
                refused("the standby's gRPC address is unknown").next("pass it with --standby-grpc URL")
            );
        };
        self.skip("Failover from a cluster that is down, which can lose writes.");
        self.back_up().await?;
        self.timeline.add(&format!("making {} its standby, with a worker at {url}", standby.url));
        let link = CreateLinkRequest {
            from: plan.store.clone().unwrap_or_default(),
            ..CreateLinkRequest::default()
        };
        standby.send(api::create_link(self.hub, &link)).await?;
        self.until_ready(standby).await?;
        let endpoint = standby.endpoint(url)?;
        let hello = self.workload.client(&endpoint)?.deadline(Duration::from_secs(30)).hello().await;
        hello.map_err(|why| {
            refused(format!("cannot reach the standby at {url}: {why}"))
                .next("pass its address with --standby-grpc URL")
        })?;
        self.workload.add_client(&endpoint)?;
        self.workload.add_worker(&endpoint)?;
        self.warm_up().await;
        Box::pin(self.switch_to(standby)).await?;
        self.until_ready(self.cluster).await?;
        Box::pin(self.switch_to(self.cluster)).await
    }

    async fn until_ready(&self, standby: &Cluster) -> Result<(), Failed> {
        standby
            .until(api::show_link(self.hub), |it| {
                it.role == LinkRole::Standby && it.state == LinkState::Ready
            })
            .await
            .map(drop)
    }

    async fn switch_to(&mut self, cluster: &Cluster) -> Result<(), Failed> {
        let retried = [&codes::LINK_NOT_READY];
        let timeout_seconds = u32::try_from(self.plan.options.marks.rto.max(GRACE).as_secs()).ok();
        let request =
            |dry_run| SwitchoverRequest { timeout_seconds, dry_run, ..SwitchoverRequest::default() };
        cluster.send_despite(&retried, api::switch_over(self.hub, &request(true))).await?;
        self.begin_outage(Instant::now(), &format!("switching over to {}", cluster.url));
        cluster.send_despite(&retried, api::switch_over(self.hub, &request(false))).await?;
        let has_ended = |it: &HubLink| !matches!(it.state, LinkState::SwitchingOver | LinkState::Promoting);
        let link = cluster.until(api::show_link(self.hub), has_ended).await?;
        if link.role != LinkRole::Owner {
            return Err(refused(format!("the switchover was aborted: {}", link.aborted.unwrap_or_default())));
        }
        self.timeline.add(&format!("{} owns the scratch hub", cluster.url));
        self.end_outage().await;
        Ok(())
    }
}
