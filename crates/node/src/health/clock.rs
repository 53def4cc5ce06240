//! Watches the clock, and reports findings about it.

use std::sync::Arc;
use std::time::Duration;

use engine::catalog::CATALOG;
use engine::time::Timestamp;
use partition::messages::Event;
use partition::registry::ReplicaRegistry;
use runtime::config::Config;
use runtime::health::Condition;
use runtime::observe::{codes, rfc3339};
use runtime::tasks::propagate_panic;

use crate::Platform;
use crate::hub::registry::HubRegistry;
use crate::time::{FAR, TimeStatus, TrustedTime};

const RECORD_EVERY: Duration = Duration::from_secs(60 * 60);

/// The interval between looks at a clock that is not trusted yet.
const CHECK_EVERY: Duration = Duration::from_secs(1);

/// Compares the node's clock with the seed nodes' time and with its logs.
#[derive(Debug)]
pub struct ClockMonitor {
    pub(crate) config: Arc<Config>,
    pub(crate) platform: Platform,
    pub(crate) time: Arc<TrustedTime>,
    pub(crate) registry: ReplicaRegistry,
    pub(crate) hub_registry: Arc<HubRegistry>,
}

impl ClockMonitor {
    /// The findings about the clock. A difference from the seed nodes counts if it exceeds `skew_max`.
    pub fn conditions(&self, skew_max: Duration) -> Vec<Condition> {
        let found = [self.hold_condition(), self.skew_condition(skew_max), self.jump_condition()];
        found.into_iter().chain([self.log_condition()]).flatten().collect()
    }

    /// A hold that the seed nodes will end needs no operator.
    fn hold_condition(&self) -> Option<Condition> {
        (self.time.status() == TimeStatus::Held).then(|| Condition {
            code: &codes::CLOCK_UNCONFIRMED,
            detail: format!(
                "timers, schedules and retention are held: the clock shows {}, but the log is at {}; correct the \
                 clock, or run `outlast node confirm-clock`",
                rfc3339::since_1970(self.platform.clock.wall()),
                show(self.time.now())
            ),
        })
    }

    /// The finding that the seed nodes' time differs from the clock by more than `skew_max`.
    pub fn skew_condition(&self, skew_max: Duration) -> Option<Condition> {
        let (by, ahead) = self.time.shared().error(&*self.platform.clock)?;
        let way = if ahead { "ahead of" } else { "behind" };
        let detail = format!("the clock is {} s {way} that of most seed nodes", by.as_secs());
        (by > skew_max).then_some(Condition { code: &codes::CLOCK_WRONG, detail })
    }

    fn jump_condition(&self) -> Option<Condition> {
        let (clock, log) = (self.time.time_of_day(), self.time.now());
        (clock.since(log).max(log.since(clock)) > FAR).then(|| Condition {
            code: &codes::CLOCK_JUMPED,
            detail: format!("the clock has jumped to {}, but log time is {}", show(clock), show(log)),
        })
    }

    /// Names the log that is furthest ahead.
    fn log_condition(&self) -> Option<Condition> {
        let now = self.time.now();
        let logs = self.registry.all().into_iter().filter_map(|(replica, _)| {
            let lead = Some(replica.log_lead.at(now)).filter(|lead| *lead > FAR)?;
            if replica.hub == CATALOG {
                return Some((lead, "the catalog".to_owned()));
            }
            Some((lead, format!("hub {}", self.hub_registry.by_id(replica.hub)?.name())))
        });
        let (lead, log) = logs.max()?;
        let detail =
            format!("the log time of {log} is {}, but the clock shows {}", show(now.plus(lead)), show(now));
        Some(Condition { code: &codes::LOG_TIME_AHEAD, detail })
    }
}

/// Watches the clock until it is trusted, and then keeps the record current. Never returns.
pub(crate) async fn keep_time(monitor: Arc<ClockMonitor>) {
    let (time, mut changes) = (&monitor.time, monitor.time.changes());
    let mut was_held = false;
    loop {
        time.check_downtime();
        let held = monitor.hold_condition();
        if let Some(Condition { code, detail }) = held.as_ref().filter(|_| !was_held) {
            tracing::error!(code = code.id, "{detail}");
        }
        was_held = held.is_some();
        let pause = if let Some(now) = time.trusted() {
            let monitor = Arc::clone(&monitor);
            let write = move || {
                monitor.time.write_record(&*monitor.platform.disk, &monitor.config.node.data_dir, now)
            };
            propagate_panic(tokio::task::spawn_blocking(write).await);
            RECORD_EVERY
        } else {
            CHECK_EVERY
        };
        if tokio::time::timeout(pause, changes.changed()).await.is_ok() {
            // An idle runner would not notice that the time has changed.
            monitor.registry.all().iter().for_each(|(_, address)| address.send(Event::Woke));
        }
    }
}

fn show(at: Timestamp) -> String {
    rfc3339::since_1970(at.since(Timestamp::ZERO))
}
