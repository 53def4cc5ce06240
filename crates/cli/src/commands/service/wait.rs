//! Waits for service instances: `--wait`, and the steps of a rolling restart.

use std::time::{Duration, Instant};

use api::args::duration;
use api::{Service, ServiceInstance, ServiceInstanceState as State};
use clap::Args;
use runtime::observe::codes;

use crate::args::Global;
use crate::client::Client;
use crate::failed::{Exit, Failed};
use crate::output::Document;

const POLL_INTERVAL: Duration = Duration::from_millis(250);
/// Failures during a wait after which an instance counts as crash looping.
const FAILURES_MAX: u32 = 3;

#[derive(Debug, Args)]
pub(super) struct WaitArgs {
    /// Wait until all instances are ready, and fail if one keeps crashing
    #[arg(long)]
    wait: bool,
    /// Maximum time to wait
    #[arg(long, value_name = "DURATION", value_parser = duration::parse, default_value = "2m")]
    timeout: Duration,
}

impl WaitArgs {
    pub(super) async fn until_ready(
        self,
        client: &Client,
        service: Document<Service>,
        global: &Global,
    ) -> Result<Document<Service>, Failed> {
        if !self.wait {
            global.hint(&format!("follow the instances with: outlast service show {}", service.name));
            return Ok(service);
        }
        let waited = poll(client, &service, None, self.timeout, global).await;
        waited.map_err(|why| {
            why.after_change("the change was applied, and the cluster keeps trying".to_owned())
        })
    }
}

/// Stops at the first instance that does not come back, so that the others keep serving.
pub(super) async fn restart(
    client: &Client,
    name: &str,
    only: Option<&str>,
    timeout: Duration,
    global: &Global,
) -> Result<Document<Service>, Failed> {
    let mut service = client.send(api::show_service(name)).await?;
    let mut instances = service.instances.clone();
    instances.retain(|it| {
        it.desired_version > 0 && only.is_none_or(|node| node == it.node || node.parse() == Ok(it.node_id))
    });
    if instances.is_empty() {
        let place = only.map(|node| format!(" on node {node:?}")).unwrap_or_default();
        return Err(Failed::new(
            Exit::NotFound,
            &codes::SERVICE_NOT_FOUND,
            format!("service {name:?} has no instance{place}"),
        ));
    }
    instances.sort_by_key(|it| it.state == State::Ready);
    for (done, instance) in instances.iter().enumerate() {
        let query = api::RestartServiceQuery { node: only.unwrap_or(&instance.node).to_owned() };
        let sent = client.send(api::restart_service(name, &query)).await;
        sent.map_err(|why| why.after(done, instances.len() - done - 1, instances.len(), &instance.node))?;
        let progress = format!("{} of {}", done + 1, instances.len());
        global.hint(&format!("restarting the instance on {} ({progress})", instance.node));
        let waited = poll(client, &service, Some(instance), timeout, global).await;
        service = waited.map_err(|why| why.after_change(format!("{progress} instances were restarted")))?;
    }
    Ok(service)
}

/// Waits for the successor of `replaced` or, without one, for the whole service.
async fn poll(
    client: &Client,
    before: &Service,
    replaced: Option<&ServiceInstance>,
    timeout: Duration,
    global: &Global,
) -> Result<Document<Service>, Failed> {
    let (started, mut shown) = (Instant::now(), String::new());
    loop {
        tokio::time::sleep(POLL_INTERVAL).await;
        let service = client.send(api::show_service(&before.name)).await?;
        let mut watched = service.instances.clone();
        watched.retain(|it| replaced.is_none_or(|old| old.node_id == it.node_id));
        if let Some(old) = replaced.filter(|_| watched.is_empty()) {
            let why = format!("the instance on {} did not come back, and has left that node", old.node);
            return Err(Failed::new(Exit::Failure, &codes::SERVICE_FAILING, why));
        }
        let is_ready = |it: &ServiceInstance| {
            it.state == State::Ready
                && it.version == it.desired_version
                && replaced.is_none_or(|old| old.pid != it.pid)
        };
        if watched.iter().all(is_ready) && (replaced.is_some() || watched.len() == service.desired) {
            return Ok(service);
        }
        // A failing instance may yet move, and one that is being removed no longer matters.
        let is_final = |it: &&ServiceInstance| {
            replaced.is_some()
                || (service.spare_nodes == 0 && it.desired_version > 0 && watched.len() <= service.desired)
        };
        if let Some(why) = watched.iter().filter(is_final).find_map(|it| crash_loop(before, it)) {
            return Err(Failed::new(Exit::Failure, &codes::SERVICE_FAILING, why));
        }
        let mut progress = format!("{} of {} instances are ready", service.ready, service.desired);
        progress.extend(
            service
                .warnings
                .iter()
                .filter(|it| it.code == codes::SERVICE_SHORT.id)
                .map(|it| format!("; {}", it.detail)),
        );
        progress.extend(watched.iter().filter_map(|it| crash_loop(before, it)).map(|why| format!("; {why}")));
        if started.elapsed() >= timeout {
            progress.extend(replaced.map(|it| format!("; the new process on {} is not ready", it.node)));
            let failed =
                Failed::new(Exit::Failure, &codes::SERVICE_SHORT, format!("after {timeout:?}, {progress}"));
            return Err(failed.next(format!("check `outlast service show {}`", service.name)));
        }
        if progress != shown && replaced.is_none() {
            global.hint(&progress);
            shown = progress;
        }
    }
}

fn crash_loop(before: &Service, instance: &ServiceInstance) -> Option<String> {
    let earlier =
        before.instances.iter().find(|it| (it.node_id, it.version) == (instance.node_id, instance.version));
    let failures = instance.restarts.saturating_sub(earlier.map_or(0, |it| it.restarts));
    let why = instance.last_failure.as_ref().filter(|_| failures > 0 && instance.restarts >= FAILURES_MAX)?;
    Some(format!("the instance on {} keeps failing: {why}", instance.node))
}
