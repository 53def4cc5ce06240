//! Transcript verbs for the app lease. They run on the machine in `catalog`.

mod stopped;

use std::fmt::Write as _;

use engine::catalog::*;
use engine::id::HubId;
use engine::partition::feed::command::LeaseCause;
use engine::partition::feed::command::{LeaseCursor, LeaseEvent, LeaseState};
use engine::partition::view::OpenWork;
use engine::time::StoredTimestamp;

use crate::catalog::{Line, Machine};
use crate::feed;
use crate::support::TestRng;

const CAUSES: [(&str, LeaseCause); 9] = [
    ("created", LeaseCause::Created),
    ("hand-over", LeaseCause::HandOver),
    ("take-over", LeaseCause::TakeOver),
    ("release", LeaseCause::Release),
    ("failover", LeaseCause::Failover),
    ("fail-back", LeaseCause::FailBack),
    ("given-up", LeaseCause::GivenUp),
    ("expired", LeaseCause::Expired),
    ("renewed", LeaseCause::Renewed),
];

fn cause(cause: i32) -> &'static str {
    CAUSES.iter().find(|(_, known)| i32::from(*known) == cause).unwrap().0
}

/// `move-lease 1 to=west app=shop cause=hand-over version=1 by=ann op=o1 seconds=60 known=9`, where `app=*` is
/// every app, `grant-lease 1 epoch=2 to=west app=shop`, `lease-policy 1 version=1 prefer=west paused=99
/// elsewhere=mail,pay ownership=1 others=1 places=mail:2,print:3@west grants=east,/blue drained=west silence=5000
/// back=2 ask=URL approve=1 sites=kept`, `note-return 1 version=1 by=ann`, which without a name proposes it, `note-unsettled 1 epoch=1 node=2
/// writes=start:a,raise:b`.
pub(crate) fn command(words: &Line<'_>) -> Command {
    let (hub, version) = (words.word(1).parse().unwrap(), words.number("version"));
    match words.word(0).as_str() {
        "move-lease" => Command::MoveLease(MoveLease {
            hub,
            version,
            to: words.value("to"),
            cause: CAUSES.iter().find(|(name, _)| *name == words.value("cause")).unwrap().1.into(),
            by: words.value("by"),
            operation: words.value("op"),
            seconds_max: words.small("seconds"),
            epoch_known: words.number("known"),
            reason: words.small("reason").cast_signed(),
            app: Some(words.value("app")).filter(|app| !app.is_empty()).map(|app| app.replace('*', "")),
        }),
        "grant-lease" => granted(words, hub),
        "note-owner" => Command::NoteOwner(NoteOwner { hub, version, is_gone: words.value("is") == "gone" }),
        "note-return" => {
            let by = words.value("by");
            Command::NoteReturn(NoteReturn { hub, version, is_approved: !by.is_empty(), by })
        }
        "note-unsettled" => unknown_writes(words, hub),
        "lease-policy" => {
            let non_empty = |key: &str| Some(words.value(key)).filter(|value| !value.is_empty());
            let second = |at: String| engine::time::Timestamp::new(at.parse().unwrap(), 0).into();
            Command::SetLeasePolicy(SetLeasePolicy {
                hub,
                version,
                keeps_sites: words.value("sites") == "kept",
                policy: LeasePolicy {
                    preferred: non_empty("prefer"),
                    follow_workers: words.optional("follow"),
                    ownership: i32::try_from(words.number("ownership")).unwrap(),
                    failover_paused_until: non_empty("paused").map(second),
                    elsewhere: non_empty("elsewhere")
                        .iter()
                        .flat_map(|names| names.split(','))
                        .map(str::to_owned)
                        .collect(),
                    fail_back: non_empty("back").map(|times| FailBack {
                        stable_seconds: 60,
                        returns_max: times.parse().unwrap(),
                        window: None,
                        ask: words.value("ask"),
                        is_approved_first: words.number("approve") == 1,
                    }),
                    other_apps: i32::try_from(words.number("others")).unwrap(),
                    activities: non_empty("places")
                        .iter()
                        .flat_map(|all| all.split(','))
                        .map(place)
                        .collect(),
                    grants: non_empty("grants").iter().flat_map(|all| all.split(',')).map(grant).collect(),
                    drained: non_empty("drained")
                        .iter()
                        .flat_map(|all| all.split(','))
                        .map(str::to_owned)
                        .collect(),
                    silence_ms: words.small("silence"),
                },
            })
        }
        other => panic!("no verb {other:?}"),
    }
}

fn granted(words: &Line<'_>, hub: u32) -> Command {
    let open = |activities| OpenWork { activities, timers: 1 };
    let position = |index| LogPosition { term: 1, index };
    Command::GrantLease(GrantLease {
        hub,
        epoch: words.number("epoch"),
        to: words.value("to"),
        app: words.value("app"),
        pause_ms: words.value("pause").parse().ok(),
        open: words.value("activities").parse().ok().map(open),
        positions: words.value("at").parse().ok().map(position).into_iter().collect(),
    })
}

fn unknown_writes(words: &Line<'_>, hub: u32) -> Command {
    let (node, at) = (words.number("node"), StoredTimestamp::default());
    let write = |write: &str| {
        let (verb, instance) = write.split_once(':').unwrap();
        UnknownWrite { verb: verb.to_owned(), instance: instance.to_owned(), at, node }
    };
    let writes = words.value("writes").split(',').map(write).collect();
    Command::RecordUnknownWrites(RecordUnknownWrites { hub, epoch: words.number("epoch"), writes })
}

/// `lease 1`, `leases`, `receipts 1`, `news 1 after=2-`.
pub(crate) fn run(machine: &Machine, words: &Line<'_>) -> String {
    let hub = || HubId(words.word(1).parse().unwrap());
    match words.word(0).as_str() {
        "lease" => {
            let lease = machine.see(|rows| lease(rows, hub()));
            lease.map_or_else(|| "no hub\n".to_owned(), |lease| format_lease(&lease) + "\n")
        }
        "leases" => machine.see(leases).iter().map(|lease| format_lease(lease) + "\n").collect(),
        "receipts" => {
            let receipts = machine.see(|rows| changes_of_lease(rows, hub()));
            receipts.iter().map(|receipt| format_receipt(receipt) + "\n").collect()
        }
        "news" => {
            let (lease, changes) =
                (machine.see(|rows| lease(rows, hub())), machine.see(|rows| changes_of_lease(rows, hub())));
            let after = Some(words.value("after")).filter(|after| !after.is_empty());
            let lease_events =
                lease_events_since(&lease.unwrap(), &changes, after.map(|after| feed::place(&after)));
            lease_events
                .map_or_else(|| "no news\n".to_owned(), |(place, events)| format_lease_event(place, &events))
        }
        other => panic!("no verb {other:?}"),
    }
}

/// `mail:2`, `print:3@west`: an activity, a rule and a site.
fn place(text: &str) -> ActivityPlace {
    let (activity, rule) = text.split_once(':').unwrap();
    let (rule, site) = rule.split_once('@').unwrap_or((rule, ""));
    ActivityPlace { activity: activity.to_owned(), rule: rule.parse().unwrap(), site: site.to_owned() }
}

/// `east`, `east/blue` or `/blue`.
fn grant(text: &str) -> WorkerGrant {
    let (site, app) = text.split_once('/').unwrap_or((text, ""));
    WorkerGrant { site: site.to_owned(), app: app.to_owned() }
}

/// Formats a site, with its app if it has one.
fn format_owner(site: &str, app: &str) -> String {
    if app.is_empty() { site.to_owned() } else { format!("{site}/{app}") }
}

fn format_lease_event(place: LeaseCursor, events: &[LeaseEvent]) -> String {
    let state = match place.stands() {
        LeaseState::Moving => "-",
        LeaseState::Granted => "",
        LeaseState::Unowned => "!",
    };
    let mut text = format!("up to {}{state}\n", place.epoch);
    for event in events {
        let LeaseEvent { epoch, by, operation, .. } = event;
        let (from, to) = (format_owner(&event.from, &event.from_app), format_owner(&event.to, &event.to_app));
        let (what, why, at) =
            (feed::word(event.what), cause(event.cause), event.at.map_or(0, |at| at.seconds));
        writeln!(text, "  {at} {what}: [{from}] to [{to}] epoch {epoch} {why} by [{by}] as [{operation}]")
            .unwrap();
    }
    text
}

pub(crate) fn format_lease(lease: &Lease) -> String {
    let Lease { hub, epoch, since, by, version, policy, .. } = lease;
    let (why, owner) = (cause(lease.cause), format_owner(&lease.owner, &lease.app));
    let mut text = format!(
        "lease {hub} version {version}: [{owner}] epoch {epoch} since {} {why} by [{by}]",
        since.seconds
    );
    if let Some(moving) = &lease.moving {
        let LeaseMove { epoch, by, operation, began, expires, .. } = moving;
        let to = format_owner(&moving.to, &moving.app);
        let expires = expires.map_or_else(|| "never".to_owned(), |expires| expires.seconds.to_string());
        let (why, began) = (cause(moving.cause), began.seconds);
        write!(text, "\n  moves to [{to}] epoch {epoch} {why} by [{by}] as [{operation}] since {began}, expires {expires}")
            .unwrap();
    }
    if let Some(since) = lease.unowned_since {
        write!(text, "\n  its site is gone since {}", since.seconds).unwrap();
    }
    if let Some(LeaseReturn { since, expires, approved_by }) = &lease.returning {
        let (since, expires) = (since.seconds, expires.seconds);
        write!(text, "\n  may go back since {since}, until {expires}, approved by [{approved_by}]").unwrap();
    }
    if *policy != LeasePolicy::default() {
        let LeasePolicy { preferred, failover_paused_until, elsewhere, .. } = policy;
        let paused = failover_paused_until.map(|until| until.seconds);
        write!(
            text,
            "\n  {:?}, prefers {preferred:?}, stays until {paused:?}, elsewhere {elsewhere:?}",
            policy.ownership()
        )
        .unwrap();
        if let Some(FailBack { stable_seconds, returns_max, ask, is_approved_first, .. }) = &policy.fail_back
        {
            write!(text, ", goes back after {stable_seconds} s, {returns_max} times a day").unwrap();
            if !ask.is_empty() {
                write!(text, ", if {ask} agrees").unwrap();
            }
            text.push_str(if *is_approved_first { ", once it is approved" } else { "" });
        }
        for WorkerGrant { site, app } in &policy.grants {
            write!(text, ", trusts [{site}/{app}]").unwrap();
        }
        if !policy.drained.is_empty() {
            write!(text, ", not to {:?}", policy.drained).unwrap();
        }
        if let Some(failure_timeout) = policy.silence_max() {
            write!(text, ", gone after {failure_timeout:?}").unwrap();
        }
        for ActivityPlace { activity, site, .. } in &policy.activities {
            write!(text, ", {activity} at {:?} {site}", policy.place_of(activity).0).unwrap();
        }
        if policy.other_apps() != OtherApps::default() {
            write!(text, ", other apps {:?}", policy.other_apps()).unwrap();
        }
    }
    text
}

fn format_receipt(receipt: &LeaseChange) -> String {
    let LeaseChange { epoch, epoch_before, by, operation, began, ended, .. } = receipt;
    let (from, to) =
        (format_owner(&receipt.from, &receipt.from_app), format_owner(&receipt.to, &receipt.to_app));
    let (why, began, ended) = (cause(receipt.cause), began.seconds, ended.seconds);
    let pause = receipt.pause_ms.map_or_else(String::new, |pause| format!(", {pause} ms without an owner"));
    let open = receipt.open.map_or_else(String::new, |OpenWork { activities, timers }| {
        format!(", with {activities} activities and {timers} timers open")
    });
    let positions = receipt.positions.iter().map(|at| format!(", its log at {}", at.index));
    let positions: String = positions.collect();
    let unsettled = receipt.unsettled.iter().map(|UnknownWrite { verb, instance, node, .. }| {
        format!("\n  nobody knows whether node {node} did {verb} {instance}")
    });
    let unsettled: String = unsettled.collect();
    format!(
        "{epoch_before} [{from}] to {epoch} [{to}] {why} by [{by}] as [{operation}], {began} to {ended}{pause}{open}{positions}{unsettled}"
    )
}

/// A random lease command, valid or not.
pub(crate) fn random_line(rng: &mut TestRng, hub: usize) -> String {
    let (version, site) = (rng.below(8), rng.below(4));
    match rng.below(4) {
        0 => format!("grant-lease {hub} epoch={} to=s{site}", 1 + rng.below(8)),
        1 => format!("lease-policy {hub} version={version} prefer=s{site}"),
        _ => {
            let (cause, known) = (CAUSES[rng.below(9)].0, rng.below(9));
            format!("move-lease {hub} version={version} to=s{site} cause={cause} known={known} seconds=3")
        }
    }
}
