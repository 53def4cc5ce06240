//! Handlers that count the instances that match a filter, or apply an action to them.
//!
//! A bulk action keeps no state on the server: the caller holds the previewed instances. Its `created_before` excludes
//! the instances that it restarts, so an interrupted action can be previewed and applied again.

use api::{ActOnInstances, BulkAction, BulkRequest, BulkResult, CountInstances, InstanceCount, SCHEMA};
use engine::catalog::AdminOp;
use engine::id::InstanceId;
use engine::time::Timestamp;
use node::lists::Found;
use operations::admin::convert::{parse_time, time};
use runtime::auth::{Action, Resource};
use runtime::observe::codes;

use super::bulk::{Operation, Scope, admin_op};
use super::filter::Selection;
use crate::adapter::{Call, route};
use crate::instance_filter::Filter;
use crate::problem::Problem;
use crate::route_table::Route;
use crate::stale_reads::ReadMode;
use crate::{App, cursor};

pub(super) fn routes() -> Vec<Route> {
    vec![route(count), route(act)]
}

async fn count(
    app: App,
    CountInstances { hub, query }: CountInstances,
    read_mode: ReadMode,
) -> Result<InstanceCount, Problem> {
    let Selection { filter, identity, cursor, .. } = Selection::parse(&app, query)?;
    let name = cursor::list(&app, &hub, format!("count of {hub}: {identity}")).await;
    let after = cursor.map(|text| cursor::read(&name, &text)).transpose()?;
    let from = cursor::list_place(after, InstanceId::parse)?;
    let read = Box::pin(async {
        let hub = app.hub(&hub).await?;
        Ok::<_, Problem>(filter.selection(&hub, None)?.count(&hub, from).await?)
    });
    let (Found { count, next, scan, .. }, as_of) = read_mode.read(&app, read).await?;
    let next = next.map(|place| cursor::write(&name, &cursor::list_text(place)));
    Ok(InstanceCount { schema: SCHEMA, count, as_of, next, scan })
}

async fn act(
    app: App,
    ActOnInstances { hub, query, body: mut request }: ActOnInstances,
    call: Call,
) -> Result<BulkResult, Problem> {
    let Selection { filter, identity, limit, cursor } = Selection::parse(&app, query)?;
    let BulkRequest { action, dry_run, more, .. } = request;
    app.allow(if action == BulkAction::Purge { Action::Purge } else { Action::Write }, Resource::Hub(&hub))?;
    app.allow(Action::Read, Resource::Hub(&hub))?;
    let previewed = request.instances.take().map(super::bulk::parse_targets).transpose()?;
    let operation = Operation::parse(request)?;
    if call.head.headers.contains_key("outlast-when-unreachable") {
        return Err(Problem::new(&codes::PARAMETER_INVALID, "a bulk action cannot be queued"));
    }
    let reads_clock = filter.expression.as_ref().is_some_and(|it| it.reads_clock());
    if identity != format!("{filter:?}") || (reads_clock && !dry_run && previewed.is_none()) {
        let detail = "a bulk action needs fixed times, or it would match more than its preview";
        return Err(Problem::new(&codes::PARAMETER_INVALID, detail));
    }
    if !dry_run && filter.created_before.is_none() {
        let detail = format!("to {action} by filter, preview with dry_run, then pass its created_before");
        return Err(Problem::new(&codes::CONFIRMATION_MISSING, detail));
    }
    let hub = app.hub(&hub).await?;
    // Only the first request is audited and approved, so a cursor is bound to the operation with the hub's key.
    let name = format!("{action} by {}: {dry_run} {} {identity}", app.caller()?.name(), operation.recursive);
    let signer = CursorSigner::new(hub.key(), &name);
    let (started, after) = match cursor.map(|text| signer.read(&text)).transpose()? {
        Some((started, after)) => (started, Some(after)),
        None => (app.api.wall(), None),
    };
    let cutoff = filter.created_before.map_or(started, |given| given.min(started));
    let selection = Filter { created_before: Some(cutoff), ..filter }.selection(&hub, Some(action))?;
    let (is_first, from) = (after.is_none(), cursor::list_place(after, InstanceId::parse)?);
    let scope = Scope { hub: &hub, selection: &selection, started };
    let (result, next) = if dry_run {
        Box::pin(operation.preview(&scope, from)).await?
    } else {
        if is_first {
            // An approval covers exactly this text.
            let with = if operation.recursive { ", with sub-orchestrations" } else { "" };
            let detail = format!("begun{with}: {}", call.head.uri.query().unwrap_or_default());
            app.note(admin_op(action), hub.name(), detail).await?;
        }
        let (result, next) = match previewed {
            Some(targets) => (
                Box::pin(operation.apply(&app, &scope, targets)).await?,
                (more == Some(true)).then_some(from),
            ),
            None => Box::pin(operation.apply_unchanged(&app, &scope, (from, limit), cutoff)).await?,
        };
        if action == BulkAction::Purge && next.is_none() {
            let detail = format!("the matches created before {} were purged", time(cutoff));
            app.note(AdminOp::Purged, hub.name(), detail).await.map_err(Problem::after_change)?;
        }
        (result, next)
    };
    let created_before = time(cutoff);
    let next = next.map(|it| signer.write(started, &cursor::list_text(it)));
    Ok(BulkResult { schema: SCHEMA, created_before, next, ..result })
}

/// Signs the start time and position of one bulk action, so that a caller cannot widen it.
struct CursorSigner(blake3::Hash);

impl CursorSigner {
    fn new(hub_key: &[u8], action: &str) -> Self {
        Self(blake3::keyed_hash(&blake3::derive_key("outlast bulk cursor", hub_key), action.as_bytes()))
    }

    fn write(&self, started: Timestamp, after: &str) -> String {
        let position = format!("{} {after}", time(started));
        format!("{}{}", self.sign(position.as_bytes()), hex::encode(position))
    }

    fn read(&self, cursor: &str) -> Result<(Timestamp, String), Problem> {
        let invalid = || Problem::new(&codes::CURSOR_INVALID, "the cursor does not belong to this action");
        let bytes = hex::decode(cursor).unwrap_or_default();
        let (_, position) = bytes
            .split_first_chunk::<{ blake3::OUT_LEN }>()
            .filter(|(signature, position)| self.sign(position) == **signature)
            .ok_or_else(invalid)?;
        let position = String::from_utf8_lossy(position);
        let (started, after) = position.split_once(' ').ok_or_else(invalid)?;
        Ok((parse_time("cursor", started)?, after.to_owned()))
    }

    fn sign(&self, position: &[u8]) -> blake3::Hash {
        blake3::keyed_hash(self.0.as_bytes(), position)
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use engine::catalog::APPROVAL_SECONDS;

    use super::super::bulk::is_approved;
    use super::*;

    #[test]
    fn a_cursor_cannot_extend_an_approved_purge() {
        let started = parse_time("test", "2027-01-01T00:00:00Z").unwrap();
        let signer = CursorSigner::new(b"key", "purge");
        let cursor = signer.write(started, "3 order");
        assert_eq!(signer.read(&cursor).unwrap(), (started, "3 order".to_owned()));
        assert!(signer.read(&cursor.replace(&hex::encode("2027"), &hex::encode("2028"))).is_err());
        assert!(is_approved(Some(started), started));
        assert!(!is_approved(Some(started.plus(Duration::from_secs(APPROVAL_SECONDS + 1))), started));
    }
}
