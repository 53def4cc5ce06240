//! The life cycle of one instance. In each of its lanes, a process has ended before the next starts.
//!
//! ```text
//! pending --> starting --> ready <--> unhealthy
//! any     --(exit, failed probes, failed install)--> backoff  --> pending
//! any     --(new version, restart, unassigned)-->    stopping --> pending, or gone
//! ```

use std::convert::Infallible;
use std::sync::atomic::Ordering;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use api::{ServiceInstance, ServiceInstanceState as State};
use engine::catalog::services::{Definition, ServiceVersion};
use node::Node;
use runtime::observe::{codes, rfc3339};
use runtime::retry::RetryPolicy;
use rustix::process::Pid;
use tokio::sync::watch;

use super::connecting::{Worker, WorkerWatch};
use super::environment::{self, Prepared};
use super::failures::Failures;
use super::lanes::{DesiredState, Lanes};
use super::log_file::LogFile;
use super::output::Output;
use super::process::Process;
use super::shim::Exit;
use super::workspace::Workspace;
use super::{Agent, StopMode, memory, probe, tree};
use crate::hosting::{LAST_OUTPUT, without_output};

const RESTART: RetryPolicy = RetryPolicy::new(Duration::from_millis(100), Duration::from_secs(30));
/// An instance that stays ready this long has recovered, and its backoff starts over.
const STABLE_AFTER: Duration = Duration::from_secs(10);
/// Without a probe, a process is ready once it has run this long.
const READY_AFTER: Duration = Duration::from_secs(1);
const STARTUP_PROBE_INTERVAL: Duration = Duration::from_millis(250);
const PROBE_INTERVAL: Duration = Duration::from_secs(2);
/// Consecutive failed probes that cause a restart.
const PROBE_FAILURES_MAX: u32 = 3;
/// Time between leaving discovery and SIGTERM, for callers that have just resolved the address.
const DISCOVERY_DELAY: Duration = Duration::from_secs(1);
const MEMORY_SAMPLE_INTERVAL: Duration = Duration::from_secs(5);

/// The state that the agent shares with a supervisor.
#[derive(Debug)]
pub(super) struct Instance {
    service: String,
    pub(super) lanes: Lanes,
    pub(super) output: Arc<Output>,
    pub(super) log: Arc<LogFile>,
    failures: Mutex<Failures>,
}

impl Instance {
    pub(super) fn new(service: &str, node: &Node) -> Self {
        let log = Arc::new(LogFile::new(node.config(), service));
        let output = Arc::new(Output::new(
            service,
            Arc::clone(node.metrics()),
            node.time().clock().wall(),
            Some(Arc::clone(&log)),
        ));
        Self { service: service.to_owned(), lanes: Lanes::default(), output, log, failures: Mutex::default() }
    }

    pub(super) fn failures(&self) -> MutexGuard<'_, Failures> {
        self.failures.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn note(&self, node: &Node, text: &str) {
        self.output.note(&format!("{} {text}", rfc3339::since_1970(node.time().clock().wall())));
    }

    fn publish(&self, node: &Node, lane: usize, status: Option<ServiceInstance>) {
        self.lanes.publish(lane, status);
        match self.lanes.status() {
            Some(it) => node.metrics().hosting.set_ready(&self.service, it.state == State::Ready),
            None => node.metrics().hosting.remove(&self.service),
        }
    }
}

pub(super) async fn run(agent: Arc<Agent>, instance: Arc<Instance>) {
    futures_util::future::join(run_lane(&agent, &instance, 0), run_lane(&agent, &instance, 1)).await;
}

async fn run_lane(agent: &Agent, instance: &Instance, lane: usize) {
    let (own, other) = instance.lanes.pair(lane);
    let (mut desired, mut previous) = (own.desired.subscribe(), None);
    let workspace = Workspace::of(agent.node.config(), &instance.service);
    loop {
        let version = desired.borrow_and_update().version.clone();
        let beside = other.version();
        let is_other_stopping = beside.is_none() && other.status().is_some();
        if previous.is_some() && previous != beside && !agent.is_shutting_down() && !is_other_stopping {
            let mut kept: Vec<&ServiceVersion> = version.iter().chain(&beside).collect();
            if !kept.is_empty() {
                // The previous version stays installed, so that a rollback needs no download.
                kept.extend(previous.as_ref());
            }
            if let Err(why) = workspace.retire_except(&kept) {
                let (code, service) = (codes::CLEANUP_FAILED.id, &instance.service);
                tracing::warn!(code, service, %why, "cannot remove an old version yet");
            }
            agent.cleanup_due.notify_one();
        }
        if let Some(version) = &version {
            // A restart keeps the version's record of failures.
            let ServiceInstance { restarts, last_failure, .. } =
                other.status().filter(|_| beside.as_ref() == Some(version)).unwrap_or_default();
            let status = ServiceInstance {
                version: version.number,
                restarts,
                last_failure,
                ..ServiceInstance::default()
            };
            let mut supervisor = Supervisor { agent, instance, lane, status, failures: 0 };
            Box::pin(supervisor.keep_running(version, &mut desired)).await;
        } else {
            instance.publish(&agent.node, lane, None);
            agent.cleanup_due.notify_one();
            let _open = desired.changed().await;
        }
        previous = version;
    }
}

async fn sample_memory(node: &Node, service: &str, shim: Option<Pid>) -> Infallible {
    loop {
        let measure = move || shim.map(|shim| memory::usage(&tree::descendants(shim)));
        let bytes = tokio::task::spawn_blocking(measure).await.ok().flatten();
        node.metrics().hosting.set_memory(service, bytes);
        tokio::time::sleep(MEMORY_SAMPLE_INTERVAL).await;
    }
}

/// Supervises one version.
struct Supervisor<'a> {
    agent: &'a Agent,
    instance: &'a Instance,
    lane: usize,
    status: ServiceInstance,
    /// Since the instance last recovered.
    failures: u32,
}

impl Supervisor<'_> {
    /// Returns once the version is no longer desired and its process has ended.
    async fn keep_running(&mut self, version: &ServiceVersion, desired: &mut watch::Receiver<DesiredState>) {
        while desired.borrow_and_update().version.as_ref() == Some(version) {
            self.publish(State::Pending);
            let outcome = self.run_once(version, desired).await;
            (self.status.pid, self.status.address, self.status.started_at) = (None, None, None);
            let Err(why) = outcome else { continue };
            let service = self.instance.service.as_str();
            self.failures = self.failures.saturating_add(1);
            let backoff = RESTART.delay(self.failures, None);
            let cause = without_output(&why);
            let now = self.agent.node.platform().clock.monotonic();
            // An instance whose old process still serves need not move.
            if !self.instance.lanes.pair(self.lane).1.is_ready() {
                self.instance.failures().record(version, cause, self.failures, now);
            }
            tracing::warn!(code = codes::SERVICE_FAILING.id, service, why = ?cause, ?backoff, "a service instance failed");
            self.agent.node.metrics().hosting.count_failure(service);
            self.status.restarts = self.status.restarts.saturating_add(1);
            self.publish_failure(State::Backoff, why);
            drop(tokio::time::timeout(backoff, desired.changed()).await);
        }
    }

    /// `Ok` if the process was stopped on request.
    async fn run_once(
        &mut self,
        version: &ServiceVersion,
        desired: &mut watch::Receiver<DesiredState>,
    ) -> Result<(), String> {
        let (agent, instance) = (self.agent, self.instance);
        let prepared = tokio::select! {
            biased;
            _changed = desired.changed() => return Ok(()),
            prepared = Box::pin(self.prepare(version)) => prepared,
        };
        let prepared = prepared.inspect_err(|why| self.note(why))?;
        let (worker, workers) = (&instance.lanes.pair(self.lane).0.worker, WorkerWatch::new(agent));
        worker.send_replace(Worker::Awaited);
        self.note(&format!("starting version {}", version.number));
        let output_start = instance.output.read(None, 0).next;
        let started = Process::start(&prepared.launch, Some(Arc::clone(&instance.output))).await;
        let mut process = started.inspect_err(|why| self.note(why))?;
        self.status.pid = Some(process.pid());
        self.status.address = Some(prepared.address.clone());
        self.status.started_at = Some(rfc3339::since_1970(agent.node.time().clock().wall()));
        self.publish(State::Starting);
        let sampling = sample_memory(&agent.node, &instance.service, process.shim());
        let connecting = workers.run(&instance.service, &version.definition, process.pid(), |state| {
            if worker.send_replace(state) != state && state == Worker::Connected {
                instance.note(&agent.node, &format!("version {} connected a worker", version.number));
            }
        });
        let failure = tokio::select! {
            biased;
            _changed = desired.changed() => None,
            exit = process.wait() => Some(exit.to_string()),
            why = self.watch_health(&version.definition, &prepared) => Some(why),
            never = sampling => match never {},
            never = connecting => match never {},
        };
        let was_ready = self.status.state == State::Ready;
        self.publish(State::Stopping);
        let mode = if failure.is_some() { StopMode::Graceful } else { desired.borrow().stop };
        if was_ready && mode == StopMode::Graceful {
            drop(tokio::time::timeout(DISCOVERY_DELAY, process.wait()).await);
        }
        let exit = process.stop(mode).await;
        agent.node.metrics().hosting.set_memory(&instance.service, None);
        if matches!(exit, Exit::OutOfMemory(_)) {
            agent.node.metrics().hosting.count_oom_kill(&instance.service);
        }
        let Some(why) = failure else {
            self.note(&format!("stopped on request: {exit}"));
            return Ok(());
        };
        let excerpt = instance.output.excerpt(output_start);
        self.note(&why);
        Err(if excerpt.is_empty() { why } else { format!("{why}{LAST_OUTPUT}{excerpt}") })
    }

    /// Does all that can fail before it stops a predecessor.
    async fn prepare(&self, version: &ServiceVersion) -> Result<Prepared, String> {
        let (lanes, definition) = (&self.instance.lanes, &version.definition);
        let prepared = Box::pin(environment::prepare(self.agent, &self.instance.service, version)).await?;
        // Without a fixed port, the predecessor may listen on any.
        if lanes
            .pair(self.lane)
            .1
            .version()
            .is_some_and(|old| old.definition.port != definition.port && old.definition.port != 0)
        {
            environment::check_port(definition).await?;
        }
        lanes.make_way(self.lane).await;
        environment::check_port(definition).await?;
        Ok(prepared)
    }

    /// The successor of a worker waits for its own. False if it needs one and has none after the start timeout.
    async fn await_worker(&self) -> bool {
        let (own, other) = self.instance.lanes.pair(self.lane);
        if own.needs_worker.load(Ordering::SeqCst) || other.has_worker() {
            let mut worker = own.worker.subscribe();
            if worker.wait_for(|it| *it != Worker::Awaited).await.is_ok_and(|it| *it == Worker::Connected) {
                own.needs_worker.store(false, Ordering::SeqCst);
            }
        }
        !own.needs_worker.load(Ordering::SeqCst)
    }

    /// Publishes readiness. Returns only when the process must be restarted, with the reason.
    async fn watch_health(&mut self, definition: &Definition, prepared: &Prepared) -> String {
        let clock = Arc::clone(&self.agent.node.platform().clock);
        let (started, timeout) = (clock.monotonic(), Duration::from_millis(definition.start_timeout_ms));
        if let Some(check) = &definition.probe {
            while let Err(why) = probe::run(check, prepared).await {
                if clock.monotonic() >= started + timeout {
                    return format!("not ready within {timeout:?}: {why}");
                }
                tokio::time::sleep(STARTUP_PROBE_INTERVAL).await;
            }
        } else {
            tokio::time::sleep(READY_AFTER).await;
        }
        if !self.await_worker().await {
            return format!("connected no worker within {timeout:?} (--start-timeout)");
        }
        self.publish_ready(Duration::ZERO);
        let Some(check) = &definition.probe else {
            tokio::time::sleep(STABLE_AFTER).await;
            self.publish_ready(STABLE_AFTER);
            return std::future::pending().await;
        };
        let (mut ready_since, mut failures) = (clock.monotonic(), 0);
        loop {
            tokio::time::sleep(PROBE_INTERVAL).await;
            let Err(why) = probe::run(check, prepared).await else {
                failures = 0;
                self.publish_ready(clock.monotonic().saturating_sub(ready_since));
                continue;
            };
            (ready_since, failures) = (clock.monotonic(), failures + 1);
            if failures == PROBE_FAILURES_MAX {
                return why;
            }
            self.publish_failure(State::Unhealthy, why);
        }
    }

    fn publish_ready(&mut self, ready_for: Duration) {
        if ready_for >= STABLE_AFTER {
            (self.status.failing, self.failures) = (false, 0);
            self.instance.failures().recovered();
        }
        self.publish(State::Ready);
    }

    fn publish_failure(&mut self, state: State, why: String) {
        (self.status.failing, self.status.last_failure) = (true, Some(why));
        self.publish(state);
    }

    fn publish(&mut self, state: State) {
        self.status.state = state;
        self.instance.publish(&self.agent.node, self.lane, Some(self.status.clone()));
    }

    fn note(&self, text: &str) {
        self.instance.note(&self.agent.node, text);
    }
}
