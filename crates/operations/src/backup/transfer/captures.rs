//! Holds captures of this node's replicas for an export or a resize, and reads their records on request.
//!
//! A capture keeps its table file from reusing pages, so a session ends as soon as its caller is done or silent, or
//! one of its replicas closes.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use bytes::Bytes;
use engine::id::{HubId, PartitionId};
use engine::partition::transfer::{self, Record, Selection, Source, Stop, Summary};
use futures_util::future::{join, try_join_all};
use node::{Hub, Node};
use partition::capture::Capture;
use peers::node_calls::{NodeCall, Service};
use prost::Message;
use runtime::tasks::Supervisor;
use tokio::sync::{mpsc, oneshot};
use tokio::time::{sleep, timeout};

use crate::backup::blocking::on_temporary_thread;

pub(super) const CALL: NodeCall<Call, Reply> = NodeCall::protobuf(Service::Captures);
/// Commands wait no longer than this for the other partitions.
const PAUSE_MAX: Duration = Duration::from_secs(2);
const COMMIT_POLL: Duration = Duration::from_millis(5);
/// A comparison may find nothing for longer. The page is then empty.
const PAGE_WAIT: Duration = Duration::from_secs(2);
const PAGE_BYTES: usize = 512 << 10;
const IDLE_MAX: Duration = Duration::from_secs(120);
const EXPIRY_POLL: Duration = Duration::from_millis(500);
const SESSIONS_MAX: usize = 16;

/// A step of one session. Every call keeps the session alive, also one without a step.
#[derive(Clone, PartialEq, Message)]
pub(super) struct Call {
    /// Random.
    #[prost(fixed64, tag = "1")]
    pub(super) session: u64,
    #[prost(uint32, tag = "2")]
    pub(super) hub: u32,
    #[prost(oneof = "Step", tags = "3, 4, 5, 6, 7")]
    pub(super) step: Option<Step>,
}

#[derive(Clone, PartialEq, prost::Oneof)]
pub(super) enum Step {
    /// Delays the commands of these partitions until their capture.
    #[prost(message, tag = "3")]
    Pause(Partitions),
    /// Captures them, at the given indexes or later. Their previous captures become the bases.
    #[prost(message, tag = "4")]
    Capture(Partitions),
    /// Says what to read of each.
    #[prost(message, tag = "5")]
    Select(Partitions),
    #[prost(message, tag = "6")]
    Read(Position),
    #[prost(message, tag = "7")]
    Release(()),
}

#[derive(Clone, PartialEq, Message)]
pub(super) struct Partitions {
    #[prost(btree_map = "uint32, uint64", tag = "1")]
    pub(super) indexes: BTreeMap<u32, u64>,
    #[prost(btree_map = "uint32, message", tag = "2")]
    pub(super) selections: BTreeMap<u32, Selection>,
}

/// A page. Those of one partition and scope are read in order, and the last one read can be read again.
#[derive(Clone, Copy, PartialEq, Eq, Message)]
pub(super) struct Position {
    #[prost(uint32, tag = "1")]
    pub(super) partition: u32,
    #[prost(int32, tag = "2")]
    pub(super) scope: i32,
    #[prost(uint32, tag = "3")]
    pub(super) page: u32,
}

#[derive(Clone, PartialEq, Message)]
pub(super) struct Reply {
    /// Empty on success.
    #[prost(string, tag = "1")]
    pub(super) error: String,
    #[prost(btree_map = "uint32, message", tag = "2")]
    pub(super) summaries: BTreeMap<u32, Summary>,
    /// Length-delimited records. Absent after the last page.
    #[prost(bytes = "bytes", optional, tag = "3")]
    pub(super) page: Option<Bytes>,
}

#[derive(Default)]
struct Held {
    base: Option<Arc<Capture>>,
    current: Option<Arc<Capture>>,
    selection: Selection,
    /// Dropping it ends the pause.
    pause: Option<oneshot::Sender<()>>,
}

struct Reading {
    position: Position,
    page: Option<Bytes>,
    pages: mpsc::Receiver<Result<Option<Bytes>, Stop>>,
}

#[derive(Default)]
struct Session {
    held: BTreeMap<u32, Held>,
    reading: Option<Reading>,
}

type Shared = Arc<tokio::sync::Mutex<Session>>;

struct Captures {
    node: Arc<Node>,
    /// By id and hub, with the time of the last call.
    sessions: Mutex<BTreeMap<(u64, u32), (Shared, Duration)>>,
}

pub(super) fn spawn(node: &Arc<Node>, tasks: &Supervisor) {
    tasks.spawn("captures", node, |node, _| async move {
        let (captures, called) = (Captures { node, sessions: Mutex::default() }, tokio::sync::Notify::new());
        let (captures, called) = (&captures, &called);
        let serve = CALL.serve(captures.node.gateway(), move |call| async move {
            let reply = Box::pin(captures.answer(call)).await;
            called.notify_one();
            reply.unwrap_or_else(|Stop(error)| Reply { error, ..Reply::default() })
        });
        let expire = async {
            loop {
                called.notified().await;
                while !captures.sessions().is_empty() {
                    sleep(EXPIRY_POLL).await;
                    captures.sessions().retain(|_, (session, used)| {
                        captures.now() < *used + IDLE_MAX
                            && !session.try_lock().is_ok_and(|it| it.is_orphaned())
                    });
                }
            }
        };
        join(serve, expire).await;
    });
}

fn ended() -> Stop {
    Stop("it no longer holds the copy of the hub, because it has restarted or waited too long".to_owned())
}

impl Captures {
    fn now(&self) -> Duration {
        self.node.platform().clock.monotonic()
    }

    fn sessions(&self) -> MutexGuard<'_, BTreeMap<(u64, u32), (Shared, Duration)>> {
        self.sessions.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn session(&self, call: &Call) -> Result<Shared, Stop> {
        let (mut sessions, key) = (self.sessions(), (call.session, call.hub));
        // A pause opens the session. A capture after a restart would have lost its base.
        if matches!(call.step, Some(Step::Pause(_))) && !sessions.contains_key(&key) {
            if sessions.len() >= SESSIONS_MAX {
                return Err(Stop(format!("it already serves {SESSIONS_MAX} exports or resizes")));
            }
            sessions.insert(key, (Shared::default(), self.now()));
        }
        let (session, used) = sessions.get_mut(&key).ok_or_else(ended)?;
        *used = self.now();
        Ok(Arc::clone(session))
    }

    async fn answer(&self, call: Call) -> Result<Reply, Stop> {
        let (session, mut reply) = (self.session(&call)?, Reply::default());
        let Some(step) = call.step else { return Ok(reply) };
        let hub = || {
            self.node.hub_registry().by_id(HubId(call.hub)).ok_or_else(|| Stop("the hub is gone".to_owned()))
        };
        let mut session = session.lock().await;
        match step {
            Step::Pause(partitions) => {
                for partition in partitions.indexes.into_keys() {
                    session.held.entry(partition).or_default().pause =
                        Some(pause(hub()?, PartitionId(partition)).await?);
                }
            }
            Step::Capture(partitions) => {
                let hub = hub()?;
                let captures = Vec::from_iter(
                    partitions.indexes.iter().map(|(id, index)| capture(&hub, PartitionId(*id), *index)),
                );
                for (partition, capture) in partitions.indexes.keys().zip(try_join_all(captures).await?) {
                    let held = session.held.entry(*partition).or_default();
                    if held.pause.take().is_some_and(|it| it.is_closed()) {
                        return Err(Stop("the other partitions took too long to pause".to_owned()));
                    }
                    held.base = held.current.replace(Arc::clone(&capture));
                }
                for (partition, capture) in
                    session.held.iter().flat_map(|(id, it)| Some((*id, it.current.clone()?)))
                {
                    let summary = on_temporary_thread(move || transfer::summary(&*capture)).await;
                    reply.summaries.insert(partition, summary.ok_or_else(ended)??);
                }
                session.reading = None;
            }
            Step::Select(partitions) => {
                for (partition, selection) in partitions.selections {
                    session.held.entry(partition).or_default().selection = selection;
                }
            }
            Step::Read(position) => reply.page = session.read(position).await?,
            Step::Release(()) => drop(self.sessions().remove(&(call.session, call.hub))),
        }
        Ok(reply)
    }
}

/// The pause ends by itself, whatever happens to the caller.
async fn pause(hub: Arc<Hub>, partition: PartitionId) -> Result<oneshot::Sender<()>, Stop> {
    let ((end, ended), (begin, begun)) = (oneshot::channel(), oneshot::channel());
    tokio::spawn(async move {
        let outcome = hub.visit(partition, |it| it.begin_pause()).await;
        let is_paused = outcome.is_ok();
        drop(begin.send(outcome));
        if is_paused {
            drop(timeout(PAUSE_MAX, ended).await);
            drop(hub.visit(partition, |it| it.end_pause()).await);
        }
    });
    begun.await.map_err(Stop::because)?.map_err(Stop::because).map(|()| end)
}

async fn capture(hub: &Hub, partition: PartitionId, index: u64) -> Result<Arc<Capture>, Stop> {
    let committed = async {
        loop {
            let capture = hub.visit(partition, move |it| it.capture(index)).await.map_err(Stop::because)?;
            if let Some(capture) = capture.map_err(Stop::because)? {
                return Ok(Arc::new(capture));
            }
            sleep(COMMIT_POLL).await;
        }
    };
    let late = |_| Stop(format!("its replica of partition {partition} is behind"));
    timeout(super::source::CALL_WAIT / 2, committed).await.map_err(late)?
}

impl Session {
    fn is_orphaned(&self) -> bool {
        self.held.values().flat_map(|it| &it.current).any(|it| it.is_orphaned())
    }

    async fn read(&mut self, position: Position) -> Result<Option<Bytes>, Stop> {
        let before = Position { page: position.page.wrapping_sub(1), ..position };
        let mut pages = match self.reading.take() {
            Some(reading) if reading.position == position => {
                return Ok(self.reading.insert(reading).page.clone());
            }
            Some(reading) if reading.position == before => reading.pages,
            _ if position.page == 0 => {
                self.held.get(&position.partition).ok_or_else(ended)?.start(position.scope)?
            }
            _ => return Err(ended()),
        };
        let page = match timeout(PAGE_WAIT, pages.recv()).await {
            Ok(page) => page.ok_or_else(ended)??,
            Err(_) => Some(Bytes::new()),
        };
        Ok(self.reading.insert(Reading { position, page, pages }).page.clone())
    }
}

impl Held {
    /// Reads one page ahead on a thread, which ends when the receiver is dropped.
    fn start(&self, scope: i32) -> Result<mpsc::Receiver<Result<Option<Bytes>, Stop>>, Stop> {
        let (current, base) = (self.current.clone().ok_or_else(ended)?, self.base.clone());
        let (selection, (sender, pages)) = (Selection { scope, ..self.selection.clone() }, mpsc::channel(1));
        tokio::spawn(on_temporary_thread(move || {
            let send = |page: Option<Vec<u8>>| {
                sender.blocking_send(Ok(page.map(Bytes::from))).map_err(Stop::because)
            };
            let mut page = Vec::new();
            let mut emit = |record: Record| {
                record.encode_length_delimited(&mut page).map_err(Stop::because)?;
                if page.len() < PAGE_BYTES { Ok(()) } else { send(Some(std::mem::take(&mut page))) }
            };
            let read =
                transfer::read(&*current, base.as_deref().map(|it| it as &dyn Source), &selection, &mut emit);
            let rest = |()| if page.is_empty() { Ok(()) } else { send(Some(page)) };
            if let Err(stop) = read.and_then(rest).and_then(|()| send(None)) {
                drop(sender.blocking_send(Err(stop)));
            }
        }));
        Ok(pages)
    }
}
