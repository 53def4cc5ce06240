//! `--local` and `--max-age`: bounded-staleness reads from the contacted node.
//!
//! The age of the data is part of the JSON output, and is also printed on standard error.

use std::time::Duration;

use api::args::duration;
use clap::Args;

use crate::args::Global;
use crate::output::{FormatOptions, cell};

/// Options of commands that support stale reads.
#[derive(Debug, Clone, Copy, Args)]
pub(crate) struct Local {
    /// Read from the contacted node without consulting the leader, and report how stale the data may be
    #[arg(long)]
    local: bool,
    /// Like --local, but fail if the data may be older than this, such as 30s
    #[arg(long, value_parser = duration::parse, value_name = "DURATION")]
    max_age: Option<Duration>,
}

impl Local {
    pub(crate) fn apply<T>(self, request: api::Request<T>) -> api::Request<T> {
        match self.max_age {
            Some(age) => request.max_staleness(format!("{}ms", age.as_millis())),
            None if self.local => request.max_staleness("any"),
            None => request,
        }
    }
}

/// Reports how stale a local read may be.
pub(crate) fn hint_age(as_of: Option<&api::AsOf>, global: &Global) {
    if let Some(as_of) = as_of {
        global.hint(&age(as_of, &FormatOptions::of(global)));
    }
}

fn age(as_of: &api::AsOf, style: &FormatOptions) -> String {
    let age = match as_of.age_ms {
        Some(0) => "current".to_owned(),
        Some(age) => format!("stale by up to {:?}", Duration::from_millis(age)),
        None => "stale, of unknown age: this node has not reached a leader since it started".to_owned(),
    };
    let written = cell::time(&as_of.written_at, style) + if style.is_utc { "" } else { " ago" };
    let mut text =
        format!("{age}; partition {} at log index {}, written {written}", as_of.partition, as_of.index);
    if !as_of.missing.is_empty() {
        text += &format!("; omits partitions that are not on this node: {}", cell::list(&as_of.missing));
    }
    text
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::args::Form;

    #[test]
    fn unknown_age_is_not_treated_as_small() {
        let style =
            FormatOptions { form: Form::Table, is_utc: false, now: "2026-11-21T10:00:00Z".parse().ok() };
        let written_at = "2026-11-21T09:59:18Z".to_owned();
        let mut as_of =
            api::AsOf { age_ms: Some(2_100), partition: 3, index: 991, written_at, ..Default::default() };
        let place = "partition 3 at log index 991, written 42s ago";
        let message = format!("stale by up to 2.1s; {place}");
        assert_eq!(age(&as_of, &style), message);
        as_of.missing = vec![1, 4];
        let missing = "; omits partitions that are not on this node: 1, 4";
        assert_eq!(age(&as_of, &style), message + missing);
        as_of.age_ms = Some(0);
        assert_eq!(age(&as_of, &style), format!("current; {place}{missing}"));
        as_of.age_ms = None;
        assert!(age(&as_of, &style).contains("of unknown age"), "{}", age(&as_of, &style));
    }
}
