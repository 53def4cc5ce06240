//! Records replays in the audit log, and finds the last one there. What it submitted is only for people to read.

use archive::show_time;
use engine::catalog::{AdminOp, AuditEventView, Outcome};
use engine::time::Timestamp;
use node::Node;
use node::catalog::access::TEXT_CHARS_MAX;
use procedures::OperationError;

use super::scan::SelectedCommand;

/// Audit events per read.
const PAGE: usize = 500;
/// Room for the text around the list of positions.
const FRAME_CHARS_MAX: usize = 150;

/// The detail of the audit event for the pending commands, whose positions are relative to `archive`.
pub(super) fn audit_detail(archive: &str, found: &[SelectedCommand]) -> String {
    let positions = Vec::from_iter(found.iter().filter(|it| it.is_pending()).map(|it| &*it.listed.position));
    let (room, mut listed) = (TEXT_CHARS_MAX - FRAME_CHARS_MAX, positions.join(" "));
    if let Some(last) = positions.last().filter(|_| listed.len() > room) {
        listed.truncate(listed.as_bytes()[..room].iter().rposition(|it| *it == b' ').unwrap_or(0));
        listed += &format!(" ... {last}");
    }
    format!("{} commands of archive {archive}: {listed}", positions.len())
}

/// The time of the last operation of this kind on `hub`, or on any hub before `inherited`.
pub(super) async fn last_event(
    node: &Node,
    operation: AdminOp,
    hub: &str,
    inherited: Option<Timestamp>,
) -> Result<Option<Timestamp>, OperationError> {
    let (verb, mut after, mut last) = (operation.rules().verb, 0, None);
    let is_wanted = |event: &&AuditEventView| {
        event.verb == verb
            && (event.on == hub || inherited.is_some_and(|it| event.at < it))
            && event.outcome == Outcome::Done
    };
    loop {
        let page = node.catalog().audit_events(after, PAGE).await?;
        last = page.audit_events.iter().filter(is_wanted).map(|it| it.at).max().max(last);
        match page.audit_events.last() {
            Some(event) if event.number < page.last.number => after = event.number,
            Some(_) | None => return Ok(last),
        }
    }
}

/// A warning if `hub` may take pending commands for retries of an earlier replay. Only later requests make it
/// forget a key, so no age rules that out.
pub(super) async fn retry_warning(
    node: &Node,
    hub: &str,
    found: &[SelectedCommand],
) -> Result<Option<String>, OperationError> {
    let Some(first) = found.iter().find(|it| it.is_pending()) else { return Ok(None) };
    Ok(last_event(node, AdminOp::ReplayBackup, hub, None).await?.filter(|at| first.at < *at).map(|at| {
        format!(
            "if the replay at {} or an earlier one has sent these commands, the hub repeats its answers, and does \
             not apply them again for ten minutes, or longer if their partition is idle",
            show_time(at)
        )
    }))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_audit_detail_of_any_length_fits_and_names_its_last_command() {
        for count in [1, 500] {
            let found = Vec::from_iter((1..=count).map(|index| SelectedCommand::start_at("a", (0, index))));
            let detail = audit_detail("0123456789abcdef", &found);
            assert!(detail.ends_with(&format!(" 0.{count}")), "{detail}");
            assert!(detail.len() + "; latest disk attested".len() <= TEXT_CHARS_MAX, "{detail}");
        }
    }
}
