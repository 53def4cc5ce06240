//! Commands and reads of instances and entities, shared by the admin API and the Durable Functions API.

use std::sync::Arc;
use std::time::Duration;

use api::{Entity, SCHEMA};
use engine::id::{EntityId, InstanceId};
use engine::partition::command::{Command, OperationResult, RequestId, StartOrchestration};
use engine::partition::effect::Reply;
use engine::partition::view::InstanceView;
use node::Hub;
use partition::watch::Until;
use runtime::observe::codes;

use super::{Answer, NodeApi};
use crate::entities::{self, EntityFilter, EntityPage};
use crate::instance_filter::{Filter, Page};
use crate::listing::{self, to_api_all};
use crate::problem::Problem;
use crate::server_errors::unavailable;
use crate::{convert, cursor};

const SIZES_WITHIN: Duration = Duration::from_secs(3);

impl NodeApi {
    /// Proposes a command to the instance's partition.
    pub(crate) fn submit(&self, hub: String, id: InstanceId, command: Command) -> Answer<'_, Reply> {
        Box::pin(async move {
            let hub = match &command {
                Command::StartOrchestration(_) | Command::SignalEntity(_) => {
                    self.node()?.hubs().get_or_create(&hub).await?
                }
                _ => self.hub(&hub).await?,
            };
            hub.submit(&id, crate::signed(command)).await.map_err(unavailable)
        })
    }

    /// The hub for an entity call or an event with a start. Like a signal or a start, they may create it.
    pub(crate) fn hub_with_replies(&self, name: String) -> Answer<'_, Arc<Hub>> {
        Box::pin(async move {
            let hub = self.node()?.hubs().get_or_create(&name).await?;
            hub.check_replies_supported().map_err(|why| Problem::new(&codes::NODES_OLDER, why))?;
            Ok(hub)
        })
    }

    /// The result of an entity call, unless `timeout` passes or the node drains first.
    pub(crate) fn call_result<'a>(
        &'a self,
        hub: &'a Hub,
        entity: &'a EntityId,
        request: &'a RequestId,
        timeout: Duration,
    ) -> Answer<'a, Option<OperationResult>> {
        let mut draining = self.draining.subscribe();
        let until = async move { _ = tokio::time::timeout(timeout, draining.wait_for(|it| *it)).await };
        Box::pin(async move { hub.call_result(entity, request, until).await.map_err(unavailable) })
    }

    /// An instance, values included.
    pub(crate) fn instance(&self, hub: String, id: InstanceId) -> Answer<'_, Option<api::Instance>> {
        Box::pin(async move {
            let hub = self.hub(&hub).await?;
            let found = hub.instance(&id, true).await?;
            Ok(to_api_all(&hub, Vec::from_iter(found)).await.pop())
        })
    }

    /// Adds an instance's sizes, if its partition's leader answers soon.
    pub(crate) fn with_sizes(
        &self,
        hub: String,
        id: InstanceId,
        instance: api::Instance,
    ) -> Answer<'_, api::Instance> {
        Box::pin(async move {
            let hub = self.hub(&hub).await?;
            let Some(sizes) = hub.check_size(&id, SIZES_WITHIN).await else { return Ok(instance) };
            let code = sizes.is_near_limit().then(|| codes::NEAR_SIZE_LIMIT.id.to_owned());
            let bytes = sizes.stored.filter(|_| sizes.limit > sizes.streaming_limit);
            let work_item = bytes.map(|bytes| api::WorkItemSize { bytes, limit_bytes: sizes.limit, code });
            Ok(api::Instance { history_bytes: sizes.history, work_item, ..instance })
        })
    }

    /// Builds a start command with exactly this instance's name, version, input and tags.
    pub(crate) fn start_like(&self, hub: String, id: InstanceId) -> Answer<'_, Option<StartOrchestration>> {
        Box::pin(async move {
            let found = self.hub(&hub).await?.instance(&id, true).await?;
            Ok(found.map(ingress::start_like))
        })
    }

    /// The instance once it has finished, or as it is after `timeout`.
    pub(crate) fn wait(
        &self,
        hub: String,
        id: InstanceId,
        timeout: Duration,
    ) -> Answer<'_, Option<api::Instance>> {
        Box::pin(async move {
            let hub = self.hub(&hub).await?;
            let found = self.wait_until_ended(&hub, &id, timeout).await?;
            Ok(to_api_all(&hub, Vec::from_iter(found)).await.pop())
        })
    }

    /// Lists instances after a position from an earlier page.
    pub fn instances(
        &self,
        hub: String,
        filter: Filter,
        after: Option<String>,
        limit: usize,
    ) -> Answer<'_, Page> {
        Box::pin(async move { listing::list(&*self.hub(&hub).await?, filter, after, limit).await })
    }

    /// Reads history after the `next` position of an earlier page.
    pub(crate) fn history(
        &self,
        hub: String,
        id: InstanceId,
        after: Option<String>,
        limit: usize,
    ) -> Answer<'_, Option<api::History>> {
        Box::pin(async move {
            let hub = self.hub(&hub).await?;
            let (place, before) = cursor::history_place(after.as_deref())?;
            let Some(page) = hub.history(&id, place, limit).await? else {
                return Ok(None);
            };
            let numbered = (before + 1..).zip(&page.events);
            let events: Vec<_> = numbered.map(|(number, event)| convert::recorded(number, event)).collect();
            let seen = events.last().map_or(before, |event| event.number);
            let next = page.next.map(|place| format!("{place} {seen}"));
            let execution = page.execution;
            Ok(Some(api::History { schema: SCHEMA, execution, events, as_of: None, next }))
        })
    }

    /// An entity with its state.
    pub(crate) fn entity(&self, hub: String, id: EntityId) -> Answer<'_, Option<Entity>> {
        Box::pin(async move { entities::show(&*self.hub(&hub).await?, &id).await })
    }

    /// Lists entities after a position from an earlier page.
    pub(crate) fn entities(
        &self,
        hub: String,
        filter: EntityFilter,
        after: Option<String>,
        limit: usize,
    ) -> Answer<'_, EntityPage> {
        Box::pin(async move { entities::list(&*self.hub(&hub).await?, filter, after, limit).await })
    }

    async fn wait_until_ended(
        &self,
        hub: &Hub,
        id: &InstanceId,
        timeout: Duration,
    ) -> Result<Option<InstanceView>, Problem> {
        let node = self.node()?;
        // Register before the first read, so a completion in between is not missed.
        let watch = hub.watch(id, Until::Ended);
        let mut draining = self.draining.subscribe();
        let mut deadline = std::pin::pin!(tokio::time::sleep(timeout));
        loop {
            let read = hub.instance(id, true).await;
            node.hubs().check_open(hub).await?;
            let Some(view) = read? else { return Ok(None) };
            if view.status.is_terminal() {
                return Ok(Some(view));
            }
            tokio::select! {
                biased;
                () = watch.changed() => {}
                () = &mut deadline => return Ok(Some(view)),
                _drains = draining.wait_for(|draining| *draining) => return Ok(Some(view)),
            }
        }
    }
}
