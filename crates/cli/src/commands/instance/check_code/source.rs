//! The stream of histories that a check takes, and a hub as its source. A source holds few histories at a time.

use std::time::{Duration, Instant};

use engine::partition::view::RecordedEvent;
use futures_util::stream::{self, LocalBoxStream};
use futures_util::{StreamExt as _, TryStreamExt as _};
use ingress::grpc::code_check::History;
use runtime::observe::codes;

use crate::args::Global;
use crate::client::Client;
use crate::failed::{Exit, Failed};

pub(super) const UNFINISHED: &str = "pending,running,suspended";
const PAGE: Option<usize> = Some(1_000);
/// Concurrent requests for histories.
const READS_MAX: usize = 16;
/// Reads of a history that is replaced meanwhile, as by continue-as-new.
const ATTEMPTS_MAX: usize = 3;
const AGAIN: Duration = Duration::from_millis(250);

/// An instance to check.
pub(super) struct Selected {
    pub(super) history: History,
    /// Why the history has no events.
    pub(super) unreadable: Option<String>,
}

/// Each instance once. An error ends the check.
pub(super) type Histories<'a> = LocalBoxStream<'a, Result<Selected, Failed>>;

#[derive(Clone)]
struct Hub<'a> {
    client: Client,
    name: &'a str,
    /// How long to retry while it is unavailable.
    timeout: Duration,
}

/// The instances that match, by default the unfinished ones. An invalid filter or an absent server fails at once.
pub(super) async fn hub(
    query: api::InstanceQuery,
    timeout: Duration,
    global: &Global,
) -> Result<Histories<'_>, Failed> {
    let hub = Hub { client: Client::of(global), name: &global.hub, timeout };
    let status = query.status.or_else(|| query.cause.is_none().then(|| UNFINISHED.to_owned()));
    let query = api::InstanceQuery { status, limit: PAGE, ..query };
    hub.client.send(api::show_hub(hub.name)).await?;
    let lister = hub.clone();
    let pages = stream::try_unfold(Some(query), move |query| {
        let hub = lister.clone();
        async move {
            let Some(query) = query else { return Ok::<_, Failed>(None) };
            let page = hub.read(api::list_instances(hub.name, &query)).await?;
            let next = page.next.map(|it| api::InstanceQuery { cursor: Some(it), ..query });
            Ok(Some((stream::iter(page.instances).map(Ok::<_, Failed>), next)))
        }
    });
    let reads = pages.try_flatten().map_ok(move |instance| hub.clone().select(instance));
    Ok(reads.try_buffer_unordered(READS_MAX).try_filter_map(|it| std::future::ready(Ok(it))).boxed_local())
}

impl Hub<'_> {
    /// Retries a read through an election.
    async fn read<T: Clone>(&self, request: api::Request<T>) -> Result<T, Failed> {
        let begun = Instant::now();
        loop {
            match self.client.send(request.clone()).await {
                Err(why)
                    if matches!(why.exit(), Exit::Unavailable | Exit::OutcomeUnknown)
                        && begun.elapsed() < self.timeout =>
                {
                    tokio::time::sleep(AGAIN).await;
                }
                response => return response.map(|it| it.value),
            }
        }
    }

    /// `None` if the instance has been purged since it was listed.
    async fn select(self, instance: api::Instance) -> Result<Option<Selected>, Failed> {
        let version = instance.version.unwrap_or_default();
        let mut history =
            History { instance: instance.id, name: instance.name, version, ..History::default() };
        for _ in 0..ATTEMPTS_MAX {
            match self.read_events(&mut history).await {
                Ok(true) => return Ok(Some(Selected { history, unreadable: None })),
                Ok(false) => history.events.clear(),
                Err(why) if why.is(&codes::INSTANCE_NOT_FOUND) => return Ok(None),
                Err(why) => return Err(why),
            }
        }
        let unreadable = Some("it started a new execution each time that its history was read".to_owned());
        Ok(Some(Selected { history, unreadable }))
    }

    /// Whether all pages belong to one execution.
    async fn read_events(&self, history: &mut History) -> Result<bool, Failed> {
        let mut query = api::PageQuery { limit: PAGE, cursor: None };
        loop {
            let page = self.read(api::show_encoded_history(self.name, &history.instance, &query)).await?;
            if query.cursor.is_some() && page.execution != history.execution {
                return Ok(false);
            }
            for api::EncodedEvent { event, hidden } in page.events {
                let event = base64_simd::STANDARD.decode_to_vec(event);
                let event =
                    event.map_err(|_| Failed::local("the server sent an event that is not base64"))?;
                history.events.push(RecordedEvent { event: event.into(), visible: !hidden });
            }
            (history.execution, query.cursor) = (page.execution, page.next);
            if query.cursor.is_none() {
                return Ok(true);
            }
        }
    }
}
