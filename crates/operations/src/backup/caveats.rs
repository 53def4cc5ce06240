//! Why intact restore points may differ from what clients saw at their time.

use api::TimeRange;
use archive::restarts::{self, Restart};
use archive::skews::{self, Skew};
use archive::{Archive, Error, show_time};
use engine::time::Timestamp;
use futures_util::future::try_join;

/// What an archive's leaders have recorded about their disks and clocks.
#[derive(Debug, Clone, Default)]
pub(super) struct Caveats {
    pub(super) restarts: Vec<Restart>,
    skews: Vec<Skew>,
    /// When another archive replaced this one, if the points are later. The hub's history tells that.
    pub(super) replaced: Option<Timestamp>,
    /// Where the backup has continued, if this is the latest point of a location that it has left.
    pub(super) moved_to: Option<String>,
}

impl Caveats {
    /// Call it after reading the restore points.
    pub(super) async fn load(archive: &Archive) -> Result<Self, Error> {
        let (restarts, skews) = try_join(restarts::load(archive), skews::load(archive)).await?;
        Ok(Self { restarts, skews, ..Self::default() })
    }

    /// Those of the restore point at a time. The latest one may also hold later entries.
    pub(super) fn at(mut self, at: Timestamp, is_latest: bool) -> Self {
        self.restarts.retain(|it| is_latest || it.from < at);
        self.skews.retain(|it| at <= it.end());
        self
    }

    pub(super) fn restarts(&self) -> Vec<TimeRange> {
        self.restarts.iter().map(|it| TimeRange { from: show_time(it.from), to: show_time(it.to) }).collect()
    }

    pub(super) fn warnings(&self) -> Vec<String> {
        let replaced = self.replaced.map(|at| {
            format!(
                "Since {}, this archive holds a replaced copy of the hub, which lacks its successor's writes. Where the \
                 successor has begun its backup, only --archive selects this one.",
                show_time(at)
            )
        });
        let moved = self.moved_to.as_deref().map(moved_warning);
        self.restart_warning().into_iter().chain(self.clock_warnings()).chain(replaced).chain(moved).collect()
    }

    pub(super) fn clock_warnings(&self) -> Vec<String> {
        self.skews.iter().copied().map(skew_warning).collect()
    }

    fn restart_warning(&self) -> Option<String> {
        let mut earlier = self.restarts();
        let TimeRange { from, to } = earlier.pop()?;
        let others = match &earlier[..] {
            [] => String::new(),
            [only] => format!(" The same holds from {} to {}.", only.from, only.to),
            [first, ..] => {
                format!(" The same holds for {} earlier restarts since {}.", earlier.len(), first.from)
            }
        };
        Some(format!(
            "The cluster continued without evidence of its latest disks. After a reboot or a clock change, nothing is \
             missing. If it was restored from a copy or snapshot, the backup may lack writes acknowledged from {from} \
             to {to}.{others}"
        ))
    }
}

pub(super) fn moved_warning(url: &str) -> String {
    format!("The backup has left this location. For later writes, pass --from {}.", api::shell_word(url))
}

fn skew_warning(skew: Skew) -> String {
    let (side, effect) = match skew.log < skew.clock {
        true => ("behind", "hold writes from that much later"),
        false => ("ahead of", "lack the writes of that many seconds before it"),
    };
    format!(
        "After a clock change, the backup's times are up to {}s {side} the clock, from {} until at most {}. A restore \
         point in that period may {effect}. Earlier times are by the clock as it was before the change.",
        skew.size().as_secs() + 1,
        show_time(skew.start()),
        show_time(skew.end())
    )
}
