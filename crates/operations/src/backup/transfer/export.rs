//! Serves an export in pages. The cursor holds all of its state but the captures, so any node can continue it.

use base64_simd::{STANDARD, URL_SAFE_NO_PAD};
use engine::catalog::{AdminOp, HubView};
use engine::partition::transfer::{Body, Header, Record, Scope, Summary};
use engine::time::Timestamp;
use futures_util::future::BoxFuture;
use node::Hub;
use node::catalog::access::audit_event;
use procedures::OperationError;
use procedures::transfer::{check_exportable, failed};
use prost::Message;
use runtime::observe::codes;

use super::Transfers;
use super::captures::Position;
use super::source::{Purpose, Session};

/// A leader may move, or a node be slow, between the pause and the capture.
const ATTEMPTS_MAX: u32 = 3;

#[derive(Clone, PartialEq, Eq, Message)]
struct Cursor {
    #[prost(message, required, tag = "1")]
    session: Session,
    #[prost(message, required, tag = "2")]
    position: Position,
}

fn page(records: &[u8], next: Option<Cursor>, instances: Option<u64>) -> api::ExportPage {
    let next = next.map(|it| URL_SAFE_NO_PAD.encode_to_string(it.encode_to_vec()));
    api::ExportPage { schema: api::SCHEMA, records: STANDARD.encode_to_string(records), next, instances }
}

impl Transfers {
    /// Captures a consistent point of a hub. The first page holds the header.
    pub fn begin_export<'a>(
        &'a self,
        name: &'a str,
        by: &'a str,
    ) -> BoxFuture<'a, Result<api::ExportPage, OperationError>> {
        Box::pin(async move {
            let ((view, hub), catalog) = (self.node.hubs().current(name).await?, self.node.catalog());
            self.check_version().await?;
            if view.final_name() != view.name {
                return Err(super::refused(format!("task hub {name:?} is still being filled")));
            }
            catalog.record_audit_event(by, audit_event(AdminOp::ExportHub, name, "")).await?;
            let lineage =
                self.node.layouts().read().await?.next_lineage(&view, &catalog.recoveries().await?).0;
            let mut captured = self.capture_point(&hub, lineage).await;
            for _ in 1..ATTEMPTS_MAX {
                if captured.is_err() {
                    captured = self.capture_point(&hub, lineage).await;
                }
            }
            let (session, summaries) = captured?;
            if let Err(error) = check_exportable(name, &summaries) {
                session.release(&self.node).await;
                return Err(error);
            }
            let header = Record::from(Body::Header(header(&view, &summaries, lineage)));
            let (next, instances) = (
                Cursor { session, position: Position::default() },
                summaries.iter().map(|it| it.instances).sum(),
            );
            Ok(page(&header.encode_length_delimited_to_vec(), Some(next), Some(instances)))
        })
    }

    async fn capture_point(
        &self,
        hub: &Hub,
        lineage: u64,
    ) -> Result<(Session, Vec<Summary>), OperationError> {
        let session = Box::pin(Session::open(&self.node, hub, Purpose::Export)).await?;
        let error = match Box::pin(session.capture((&self.node, hub), lineage, Purpose::Export)).await {
            Ok(summaries) if Summary::are_consistent(&summaries) => return Ok((session, summaries)),
            Ok(_) => failed("the partitions of the hub did not reach a consistent point"),
            Err(error) => error,
        };
        session.release(&self.node).await;
        Err(error)
    }

    /// The page at a cursor: the contents of all partitions, and then their messages.
    pub fn read_export<'a>(
        &'a self,
        name: &'a str,
        cursor: &'a str,
    ) -> BoxFuture<'a, Result<api::ExportPage, OperationError>> {
        Box::pin(async move {
            let hub = self.node.hubs().get(name).await?;
            let cursor =
                URL_SAFE_NO_PAD.decode_to_vec(cursor).ok().and_then(|it| Cursor::decode(&it[..]).ok());
            let is_own = |it: &Cursor| {
                it.session.hub == hub.id().0 && it.session.nodes.len() == hub.partitions() as usize
            };
            let Cursor { session, position } = cursor.filter(is_own).ok_or_else(|| {
                OperationError::Coded(
                    &codes::PARAMETER_INVALID,
                    "the cursor belongs to no export of this hub".to_owned(),
                )
            })?;
            let records = Box::pin(session.read(&self.node, position)).await?;
            let position = match position {
                Position { page, .. } if records.is_some() => {
                    Position { page: page.saturating_add(1), ..position }
                }
                Position { partition, scope, .. } if partition < hub.partitions() - 1 => {
                    Position { partition: partition + 1, scope, page: 0 }
                }
                Position { scope, .. } if scope == i32::from(Scope::Contents) => {
                    Position { scope: Scope::InFlight.into(), ..Position::default() }
                }
                _ => {
                    session.release(&self.node).await;
                    return Ok(page(&[], None, None));
                }
            };
            Ok(page(&records.unwrap_or_default(), Some(Cursor { session, position }), None))
        })
    }
}

fn header(view: &HubView, summaries: &[Summary], lineage: u64) -> Header {
    Header {
        version: archive::export::VERSION,
        hub: view.name.clone(),
        partitions: view.partitions,
        at: summaries.iter().map(|it| Timestamp::from(it.at)).max().map(Into::into),
        lineage: u32::try_from(lineage).unwrap_or(u32::MAX),
        key_partitions: if summaries.iter().any(|it| it.has_collections) {
            view.partitions_for_keys()
        } else {
            0
        },
    }
}
