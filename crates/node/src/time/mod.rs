//! A node's time: its [`TrustedTime`], the record of when it last ran, and the findings about its clock.

mod downtimes;
mod trusted;

use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use engine::catalog::CATALOG;
use engine::partition::command::Moment;
use engine::serving::clocks::AGREES;
use engine::time::Timestamp;
use partition::clock::timestamp;
use partition::messages::Event;
use platform::{Clock, Mode};
use prost::Message as _;
use runtime::config::Config;
use runtime::health::Condition;
use runtime::observe::{codes, rfc3339};
use runtime::tasks::propagate_panic;

use self::downtimes::Downtimes;
pub use self::trusted::{SigningClock, TimeStatus, TrustedTime};
use crate::catalog::catalog_cache::replace;
use crate::{Node, Platform};

/// When the node last ran. The logs alone would make an idle node look stopped.
const RECORD: &str = "log/last-run";
const RECORD_EVERY: Duration = Duration::from_secs(60 * 60);
/// The interval between looks at a clock that is not trusted yet.
const CHECK_EVERY: Duration = Duration::from_secs(1);
/// A smaller difference between two times does not affect health.
pub const FAR: Duration = Duration::from_secs(60);

/// The contents of [`RECORD`].
#[derive(Clone, PartialEq, Eq, prost::Message)]
struct LastRun {
    #[prost(message, required, tag = "1")]
    at: Moment,
    #[prost(message, required, tag = "2")]
    unconfirmed: Downtimes,
}

/// The time of a starting node.
pub(crate) fn open(config: &Config, platform: &Platform) -> Arc<TrustedTime> {
    let time = TrustedTime::new(Arc::clone(&platform.clock), config.node.downtime_max);
    // Without the record, the logs decide.
    if let Some(LastRun { at, unconfirmed }) = read_record(platform, &config.node.data_dir) {
        time.resume(unconfirmed);
        time.observe_stored(at.into());
    }
    Arc::new(time)
}

fn read_record(platform: &Platform, data_dir: &Path) -> Option<LastRun> {
    let bytes = platform.disk.open(&data_dir.join(RECORD), Mode::Read).and_then(|it| it.read_all()).ok()?;
    LastRun::decode(&bytes[..]).ok()
}

/// Watches the clock until it is trusted, and then keeps the record current. Never returns.
pub(crate) async fn keep_time(node: Arc<Node>) {
    let (time, mut changes) = (node.time(), node.time().changes());
    let mut was_held = false;
    loop {
        time.check_downtime();
        let held = node.hold_condition();
        if let Some(Condition { code, detail }) = held.as_ref().filter(|_| !was_held) {
            tracing::error!(code = code.id, "{detail}");
        }
        was_held = held.is_some();
        let pause = if let Some(now) = time.trusted() {
            let node = Arc::clone(&node);
            propagate_panic(tokio::task::spawn_blocking(move || node.write_record(now)).await);
            RECORD_EVERY
        } else {
            CHECK_EVERY
        };
        if tokio::time::timeout(pause, changes.changed()).await.is_ok() {
            // An idle runner would not notice that the time has changed.
            node.registry.all().iter().for_each(|(_, address)| address.send(Event::Woke));
        }
    }
}

fn show(at: Timestamp) -> String {
    rfc3339::since_1970(at.since(Timestamp::ZERO))
}

impl Node {
    /// The source of every time that deletes, expires or stamps replicated state.
    pub fn time(&self) -> &Arc<TrustedTime> {
        &self.peer_handler.leasing.time
    }

    /// See [`TrustedTime::now`].
    pub fn now(&self) -> Timestamp {
        self.time().now()
    }

    /// The wall clock, unless the seed nodes contradict it or the time is held. It follows a jump at once, so nothing
    /// may be deleted by it.
    pub fn clock(&self) -> Arc<dyn Clock> {
        self.time().clock_within(AGREES)
    }

    /// The reading of [`Self::clock`], for comparing with the clocks of users and other clusters.
    pub fn time_of_day(&self) -> Timestamp {
        timestamp(self.clock().wall())
    }

    /// It blocks.
    fn write_record(&self, now: Timestamp) {
        let path = self.config.node.data_dir.join(RECORD);
        let record = LastRun { at: now.into(), unconfirmed: self.time().unconfirmed() };
        if let Err(error) = replace(&*self.platform.disk, &path, &record.encode_to_vec()) {
            tracing::debug!(%error, "the next start may overestimate the downtime");
        }
    }

    /// The findings about the clock. A difference from the seed nodes counts if it exceeds `skew_max`.
    pub fn clock_conditions(&self, skew_max: Duration) -> Vec<Condition> {
        let found = [self.hold_condition(), self.skew_condition(skew_max), self.jump_condition()];
        found.into_iter().chain([self.log_condition()]).flatten().collect()
    }

    /// A hold that the seed nodes will end needs no operator.
    fn hold_condition(&self) -> Option<Condition> {
        (self.time().status() == TimeStatus::Held).then(|| Condition {
            code: &codes::CLOCK_UNCONFIRMED,
            detail: format!(
                "timers, schedules and retention are held: the clock shows {}, but the log is at {}; correct the \
                 clock, or run `outlast node confirm-clock`",
                rfc3339::since_1970(self.platform.clock.wall()),
                show(self.now())
            ),
        })
    }

    /// The finding that the seed nodes' time differs from the clock by more than `skew_max`.
    pub fn skew_condition(&self, skew_max: Duration) -> Option<Condition> {
        let (by, ahead) = self.time().shared().error(&*self.platform.clock)?;
        let way = if ahead { "ahead of" } else { "behind" };
        let detail = format!("the clock is {} s {way} that of most seed nodes", by.as_secs());
        (by > skew_max).then_some(Condition { code: &codes::CLOCK_WRONG, detail })
    }

    fn jump_condition(&self) -> Option<Condition> {
        let (clock, log) = (self.time_of_day(), self.now());
        (clock.since(log).max(log.since(clock)) > FAR).then(|| Condition {
            code: &codes::CLOCK_JUMPED,
            detail: format!("the clock has jumped to {}, but log time is {}", show(clock), show(log)),
        })
    }

    /// Names the log that is furthest ahead.
    fn log_condition(&self) -> Option<Condition> {
        let now = self.now();
        let logs = self.registry.all().into_iter().filter_map(|(replica, _)| {
            let lead = Some(replica.log_lead.at(now)).filter(|lead| *lead > FAR)?;
            if replica.hub == CATALOG {
                return Some((lead, "the catalog".to_owned()));
            }
            Some((lead, format!("hub {}", self.open_hub_of(replica.hub)?.name())))
        });
        let (lead, log) = logs.max()?;
        let detail =
            format!("the log time of {log} is {}, but the clock shows {}", show(now.plus(lead)), show(now));
        Some(Condition { code: &codes::LOG_TIME_AHEAD, detail })
    }
}
