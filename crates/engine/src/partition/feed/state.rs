//! Appends events to the feed and trims it to its limit.

use crate::event::FailureDetails;
use crate::limits;
use crate::partition::effect::{Effect, Growth};
use crate::partition::feed::Lifecycle;
use crate::partition::feed::rows::{self, EventRow, FeedHead};
use crate::partition::state::State;
use crate::partition::state::instances::Instance;
use crate::partition::state::status::Ending;
use crate::payload;
use crate::rows::{Loaded, Range};

/// Events are trimmed in batches of this size, so that trimming is rare.
const TRIM_BATCH_SIZE: u64 = 64;

impl State<'_> {
    /// Appends an instance event, if the feed is enabled.
    pub(crate) fn append_feed_event(
        &mut self,
        what: Lifecycle,
        instance: &Instance,
        reason: &str,
    ) -> Loaded<()> {
        if !self.meta.feed.is_some_and(FeedHead::is_on) {
            return Ok(());
        }
        let row = &instance.row;
        self.append(&EventRow {
            what: what.into(),
            at: self.at.into(),
            instance: instance.id.as_str().to_owned(),
            execution: row.execution.as_str().to_owned(),
            name: row.name.as_str().to_owned(),
            version: row.version.as_deref().map(str::to_owned),
            reason: shortened(reason),
            lease: None,
            carried: None,
        })
    }

    /// Numbers and appends an event, if the feed is enabled.
    pub(crate) fn append(&mut self, event: &EventRow) -> Loaded<()> {
        let Some(head) = self.meta.feed.as_mut().filter(|head| head.is_on()) else { return Ok(()) };
        head.last += 1;
        let number = head.last;
        self.tx.insert(rows::event(number), event);
        if !self.has_feed_event {
            self.has_feed_event = true;
            self.effect(Effect::FeedGrew(Growth::Events));
        }
        self.forget_oldest()
    }

    /// Appends an instance's terminal event and its reason.
    pub(crate) fn report_end(
        &mut self,
        instance: &Instance,
        ending: Ending,
        (output, failure): (Option<&str>, Option<&FailureDetails>),
    ) -> Loaded<()> {
        match ending {
            Ending::Completed => self.append_feed_event(Lifecycle::Completed, instance, ""),
            Ending::Failed => {
                let reason = failure.map_or("", |failure| failure.error_message.as_str());
                self.append_feed_event(Lifecycle::Failed, instance, reason)
            }
            Ending::Terminated => {
                let reason = output.map(payload::shown).unwrap_or_default();
                self.append_feed_event(Lifecycle::Terminated, instance, &reason)
            }
        }
    }

    fn forget_oldest(&mut self) -> Loaded<()> {
        let Some(head) = self.meta.feed else { return Ok(()) };
        let kept = head.last.saturating_add(1).saturating_sub(head.first);
        if kept < head.keep.saturating_add(TRIM_BATCH_SIZE) {
            return Ok(());
        }
        let from = head.first;
        let limit = usize::try_from(TRIM_BATCH_SIZE).unwrap_or(usize::MAX);
        let to = rows::event(from + TRIM_BATCH_SIZE);
        for (key, _) in self.tx.range(&Range { from: rows::event(from), to, limit })? {
            self.tx.remove(key)?;
        }
        if let Some(head) = &mut self.meta.feed {
            head.first = from + TRIM_BATCH_SIZE;
        }
        Ok(())
    }
}

pub(super) fn shortened(reason: &str) -> String {
    let mut end = reason.len().min(limits::NAME_BYTES_MAX);
    while !reason.is_char_boundary(end) {
        end -= 1;
    }
    reason.get(..end).unwrap_or_default().to_owned()
}
