//! Transcript verbs for the feed.
//!
//! `feed keep=4 for=a,b`, `told a upto=2 dead=3 delivered=1`, `resend a 3`, `tell-lease after=1 upto=2-
//! events=released,acquired from=west to=east` (`-`: moving, `!`: the owner site is down); queries: `events`, `letters
//! a`, `standing`.

use std::fmt::Write as _;

use engine::partition::command::Command;
use engine::partition::feed::command::{
    AcknowledgeFeed, AppendLeaseEvents, ConfigureFeed, LeaseCursor, LeaseEvent, LeaseState, ReportBackup,
    ResendEvents, Undelivered,
};
use engine::partition::feed::{DeadLetter, FeedStatus, Lifecycle, LifecycleEvent};

use crate::words::Words;

fn numbers(words: &Words, name: &str) -> Vec<u64> {
    let list = words.get(name).unwrap_or_default();
    list.split(',').filter(|number| !number.is_empty()).map(|number| number.parse().unwrap()).collect()
}

pub(crate) fn place(text: &str) -> LeaseCursor {
    let epoch = text.trim_end_matches(['-', '!']).parse().unwrap();
    let state = match text.chars().last() {
        Some('-') => LeaseState::Moving,
        Some('!') => LeaseState::Unowned,
        _ => LeaseState::Granted,
    };
    LeaseCursor { epoch, stands: state.into() }
}

pub(crate) fn word(what: i32) -> String {
    format!("{:?}", Lifecycle::try_from(what).unwrap()).to_lowercase()
}

fn lease_events_command(words: &Words) -> Command {
    let text = |name: &str| words.get(name).unwrap_or_default();
    let names = text("events");
    let event = |name: &str| LeaseEvent {
        what: Lifecycle::ALL.map(i32::from).into_iter().find(|what| word(*what) == name).unwrap(),
        from: text("from"),
        to: text("to"),
        operation: text("op"),
        ..LeaseEvent::default()
    };
    Command::AppendLeaseEvents(AppendLeaseEvents {
        after: words.get("after").map(|after| place(&after)),
        upto: place(&text("upto")),
        events: names.split(',').filter(|name| !name.is_empty()).map(event).collect(),
    })
}

pub(crate) fn command(words: &Words) -> Command {
    let subscription = words.id().to_owned();
    match words.verb() {
        "feed" => {
            let names = words.get("for").unwrap_or_default();
            let subscriptions = names.split(',').filter(|name| !name.is_empty()).map(str::to_owned).collect();
            Command::ConfigureFeed(ConfigureFeed { keep: words.number("keep", 0), subscriptions })
        }
        "told" => {
            let undelivered = |number| Undelivered { number, why: "no answer".to_owned(), attempts: 3 };
            Command::AcknowledgeFeed(AcknowledgeFeed {
                subscription,
                upto: words.number("upto", 0),
                dead: numbers(words, "dead").into_iter().map(undelivered).collect(),
                delivered: numbers(words, "delivered"),
            })
        }
        "tell-lease" => lease_events_command(words),
        _ => Command::ResendEvents(ResendEvents {
            subscription,
            request: None,
            numbers: numbers(words, "events"),
        }),
    }
}

fn event(event: &LifecycleEvent) -> String {
    let what = format!("{:?}", event.what).to_lowercase();
    if let Some(LeaseEvent { from, to, .. }) = &event.lease {
        return format!("{} lease {what} [{from}] to [{to}]", event.number);
    }
    let reason = if event.reason.is_empty() { String::new() } else { format!(": {}", event.reason) };
    format!("{} {} {what} {}{reason}", event.number, event.instance, event.name)
}

pub(crate) fn events(events: &[LifecycleEvent]) -> String {
    events.iter().map(|event_view| format!("{}\n", event(event_view))).collect()
}

pub(crate) fn letters(letters: &[DeadLetter]) -> String {
    let describe = |letter: &DeadLetter| {
        let again = if letter.again { ", again" } else { "" };
        format!("{}: {} after {}{again}\n", event(&letter.event), letter.why, letter.attempts)
    };
    letters.iter().map(describe).collect()
}

pub(crate) fn standing(status: &FeedStatus) -> String {
    let mut output = format!("keeps {}, {} to {}\n", status.keep, status.first, status.last);
    for known in &status.subscriptions {
        let (name, upto) = (&known.name, known.upto);
        writeln!(output, "{name} up to {upto}, missed {}, letters {}", known.missed, known.letters).unwrap();
    }
    output
}

pub(crate) fn report_backup(words: &Words) -> Command {
    let name = format!("backup{}", words.at(1));
    Command::ReportBackup(ReportBackup {
        reporter: u32::try_from(words.number("from", 0)).unwrap(),
        what: Lifecycle::ALL.map(i32::from).into_iter().find(|what| word(*what) == name).unwrap(),
        cause: "store".to_owned(),
    })
}
