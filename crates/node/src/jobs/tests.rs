//! Tests the job driver on clusters in one process.

use std::collections::BTreeSet;
use std::sync::Mutex;
use std::sync::atomic::{AtomicBool, Ordering};

use engine::catalog::Mode;

use super::*;
use crate::Node;
use crate::testing::cluster::{Net, start, three, until};

#[derive(Default)]
struct Observed {
    fails: AtomicBool,
    hubs: Mutex<Option<usize>>,
    blocked: Mutex<Option<String>>,
}

impl Observed {
    fn hubs(&self) -> Option<usize> {
        *self.hubs.lock().unwrap()
    }
}

/// Publishes the number of hubs for as long as it exists.
struct CountHubs(Arc<CatalogClient>, Arc<Observed>);

impl Job for CountHubs {
    fn round(&mut self) -> BoxFuture<'_, Result<Next, JobError>> {
        Box::pin(async {
            if self.1.fails.load(Ordering::SeqCst) {
                return Err(JobError("access denied".to_owned()));
            }
            let count = self.0.hubs().await?.len();
            *self.1.hubs.lock().unwrap() = Some(count);
            Ok(Next::Idle)
        })
    }

    fn set_blocked<'a>(&'a mut self, reason: Option<&'a str>) -> BoxFuture<'a, ()> {
        Box::pin(async move { *self.1.blocked.lock().unwrap() = reason.map(str::to_owned) })
    }
}

impl Drop for CountHubs {
    fn drop(&mut self) {
        *self.1.hubs.lock().unwrap() = None;
    }
}

fn count_hubs(spec: JobSpec, node: &Node) -> Arc<Observed> {
    let context = (Arc::clone(node.catalog()), Arc::<Observed>::default());
    spec.spawn(node.jobs(), node.tasks(), &context, |(catalog, observed)| CountHubs(catalog, observed));
    context.1
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn job_waits_until_needed_and_is_blocked_until_a_retry_succeeds() {
    let net = Net::new();
    let member = start(&net, 1, platform::fault::SimDisk::new(1)).await;
    let spec = JobSpec::on_every_node("count").when(|it| it.hubs.len() > 1).blocked_after(Duration::ZERO);
    let observed = count_hubs(spec, &member.node);
    member.has_voters(1).await;
    assert_eq!(observed.hubs(), None);

    observed.fails.store(true, Ordering::SeqCst);
    member.node.hub_admin.create("mails", (1, Mode::Conservative), "ann").await.unwrap();
    until(async || observed.blocked.lock().unwrap().as_deref() == Some("access denied")).await;
    observed.fails.store(false, Ordering::SeqCst);
    until(async || observed.hubs() == Some(2) && observed.blocked.lock().unwrap().is_none()).await;

    member.node.hub_admin.create("bills", (1, Mode::Conservative), "ann").await.unwrap();
    until(async || observed.hubs() == Some(3)).await;
    member.end(&net).await;
    net.cable.unplug();
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn leader_job_moves_with_the_catalog_leadership() {
    let net = Net::new();
    let members = three(&net).await;
    let observed: Vec<_> =
        members.iter().map(|it| count_hubs(JobSpec::on_leader("count"), &it.node)).collect();
    let mut leaders = BTreeSet::new();
    until(async || {
        let running: Vec<usize> = (0..3).filter(|index| observed[*index].hubs().is_some()).collect();
        if let [only] = running[..]
            && members[only].node.catalog().is_leader()
        {
            leaders.insert(only);
            members[only].node.hand_over().await;
        }
        leaders.len() > 1
    })
    .await;
    for member in members {
        member.end(&net).await;
    }
    net.cable.unplug();
}
