//! The `Backend` implementation of the fake node.

use engine::partition::command::StartOrchestration;
use peers::bulk::Bulk;

use super::*;

impl Backend for Fake {
    fn node(&self) -> Result<&Arc<Node>, Problem> {
        Err(Problem::new(&codes::NOT_READY, "the fake backend has no node"))
    }

    fn backup(&self) -> Result<&Arc<operations::backup::BackupService>, Problem> {
        Err(Problem::new(&codes::NOT_READY, "the fake backend has no node"))
    }

    fn is_ready(&self) -> bool {
        self.lacks != "data"
    }

    fn has_halted(&self) -> bool {
        self.lacks == "log"
    }

    fn serves(&self) -> bool {
        self.lacks != "seeds"
    }

    fn clock(&self) -> Arc<dyn platform::Clock> {
        Arc::new(platform::fault::SimClock::new(Duration::ZERO))
    }

    /// Without `time`, each command takes a second.
    fn monotonic(&self) -> Duration {
        let commands = if self.lacks == "time" { self.asked.lock().unwrap().len() } else { 0 };
        Duration::from_secs(commands.try_into().unwrap())
    }

    fn fresh_id(&self) -> String {
        "0123456789abcdef0123456789abcdef".to_owned()
    }

    fn fresh_instance_id(&self) -> String {
        self.fresh_id()
    }

    fn queued(&self) -> Result<&Arc<Queued>, Problem> {
        Ok(&self.queued)
    }

    fn status(&self) -> Answer<'_, NodeStatus> {
        answer(NodeStatus {
            notices: Vec::new(),
            schema: SCHEMA,
            node: "1".to_owned(),
            version: "0.1.0".to_owned(),
            started_at: String::new(),
            as_of: String::new(),
            ready: self.is_ready() && self.serves(),
            data_dir: String::new(),
            grpc: Vec::new(),
            http: Vec::new(),
            guarded: Vec::new(),
            warnings: Vec::new(),
            degraded: Vec::new(),
            hubs: vec![hub("orders", HubState::Active)],
        })
    }

    fn hubs(&self) -> Answer<'_, Vec<Hub>> {
        answer(vec![hub("orders", HubState::Active)])
    }

    fn create_hub(&self, new: NewHub, _by: String) -> Answer<'_, Hub> {
        answer(Hub { mode: new.mode.unwrap_or(HubMode::Conservative), ..hub(&new.name, HubState::Active) })
    }

    fn new_hub(&self, new: NewHub, _: Layout) -> Answer<'_, catalog::CreateHub> {
        answer(catalog::CreateHub { name: new.name, partitions: 8, ..catalog::CreateHub::default() })
    }

    fn apply_plan(&self, _plan: catalog::ApplyPlan) -> Answer<'_, catalog::Reply> {
        answer(catalog::Reply::Noted)
    }

    fn delete_hub(&self, name: String, _by: String) -> Answer<'_, Hub> {
        answer(hub(&name, HubState::Deleted))
    }

    fn undelete_hub(&self, name: String, _by: String) -> Answer<'_, Hub> {
        answer(hub(&name, HubState::Active))
    }

    fn remove_hub(&self, _name: String, _by: String) -> Answer<'_, ()> {
        answer(())
    }

    fn credentials(&self) -> Answer<'_, Vec<CredentialView>> {
        answer(Vec::new())
    }

    fn change_access(&self, command: catalog::Command) -> Answer<'_, catalog::Reply> {
        self.noted.lock().expect("no test panics with the lock").push(command);
        answer(catalog::Reply::Noted)
    }

    fn reports(&self) -> Answer<'_, Vec<catalog::health::Report>> {
        answer(Vec::new())
    }

    fn locks(&self) -> Answer<'_, Vec<(HubId, LockSummary)>> {
        answer(Vec::new())
    }

    fn cached_leases(&self) -> Result<Vec<Lease>, Problem> {
        Ok(vec![self.leased.now().0])
    }

    fn findings(&self) -> Result<(NodeId, Vec<catalog::health::Finding>), Problem> {
        Ok((NodeId(1), Vec::new()))
    }

    fn layout(&self) -> Answer<'_, Layout> {
        answer(self.layout.clone())
    }

    fn layout_with(&self, _voters: VotersOf) -> Answer<'_, Layout> {
        answer(self.layout.clone())
    }

    fn layout_or_cached(&self, _voters: VotersOf) -> Answer<'_, (Layout, Option<Duration>)> {
        answer((self.layout.clone(), (self.lacks == "seeds").then_some(Duration::from_secs(1))))
    }

    fn move_leader(&self, group: (HubId, PartitionId), _: NodeId) -> Answer<'_, bool> {
        answer(group.1 == PartitionId(0))
    }

    fn change_layout(&self, command: catalog::Command) -> Answer<'_, catalog::Reply> {
        answer(cluster::tests::changed(&self.layout, &command))
    }

    fn sight_of_lease(&self, hub: String) -> Answer<'_, LeaseStatus> {
        let status = self.leased.status(&hub);
        let unknown = || Problem::new(&codes::HUB_NOT_FOUND, format!("there is no task hub {hub:?}"));
        Box::pin(std::future::ready(status.ok_or_else(unknown)))
    }

    fn prospect(&self, _hub: String, _to: (String, String)) -> Answer<'_, Preflight> {
        answer(self.leased.prospect.clone())
    }

    fn first_with_workers(&self, _: String, sites: Vec<String>, _: String) -> Answer<'_, Option<String>> {
        let found = sites.iter().find(|site| Some(site.as_str()) == self.leased.workers_at);
        answer(found.or(sites.first()).cloned())
    }

    fn lease_and_changes(&self, _hub: HubId) -> Answer<'_, (Lease, Vec<LeaseChange>)> {
        answer(self.leased.now())
    }

    fn change_lease(&self, command: catalog::Command) -> Answer<'_, Lease> {
        Box::pin(std::future::ready(leases::changed(self.leased.change(&command))))
    }

    fn ask(&self, _hub: String, id: InstanceId, command: Command) -> Answer<'_, Reply> {
        let known = self.instances.get(id.as_str());
        let reply = self.reply.clone().unwrap_or_else(|| natural_reply(known, id, &command));
        self.asked.lock().expect("no test panics with the lock").push(command);
        answer(reply)
    }

    fn instance(&self, _hub: String, id: InstanceId) -> Answer<'_, Option<Instance>> {
        answer(self.instances.get(id.as_str()).cloned())
    }

    fn start_like(&self, _hub: String, id: InstanceId) -> Answer<'_, Option<StartOrchestration>> {
        let like = |found: &Instance| StartOrchestration { name: found.name.clone(), ..Default::default() };
        answer(self.instances.get(id.as_str()).map(like))
    }

    fn wait(&self, _hub: String, id: InstanceId, _timeout: Duration) -> Answer<'_, Option<Instance>> {
        if self.lacks == "patience" {
            return Box::pin(async { Err(Problem::new(&codes::STOPPING, "it stops")) });
        }
        answer(self.instances.get(id.as_str()).cloned())
    }

    fn instances(
        &self,
        _hub: String,
        filter: Filter,
        after: Option<String>,
        limit: usize,
    ) -> Answer<'_, Page> {
        if self.lacks == "patience" {
            return Box::pin(async { Err(Problem::new(&codes::STOPPING, "it stops")) });
        }
        let after = after.unwrap_or_default();
        let matching =
            self.instances.values().filter(|found| found.id > after && found.id.starts_with(&filter.prefix));
        let matching = matching.filter(|found| filter.includes(found.status, found.id.starts_with("stuck")));
        let mut instances: Vec<Instance> = matching.take(limit + 1).cloned().collect();
        let next = (instances.len() > limit).then(|| instances[limit - 1].id.clone());
        instances.truncate(limit);
        answer(Page { instances, next })
    }

    fn schedules(
        &self,
        _hub: String,
        _after: Option<String>,
        _limit: usize,
    ) -> Answer<'_, (Vec<Schedule>, Option<String>)> {
        answer((Vec::new(), None))
    }

    fn singleton(&self, _hub: String, id: InstanceId) -> Answer<'_, Option<Singleton>> {
        let held = || Singleton { holder: "a".to_owned(), number: 3, ..Singleton::default() };
        answer((id.as_str() != "free").then(held))
    }

    fn schedule(&self, _hub: String, _name: String) -> Answer<'_, Option<Schedule>> {
        answer(None)
    }

    fn put_schedule(&self, _hub: String, _command: PutSchedule) -> Answer<'_, ()> {
        answer(())
    }

    fn change_schedule(&self, _hub: String, _command: ChangeSchedule) -> Answer<'_, ()> {
        answer(())
    }

    fn entity(&self, _hub: String, id: EntityId) -> Answer<'_, Option<Entity>> {
        answer(self.entities.iter().find(|found| found.id == id.as_str()).cloned())
    }

    fn entities(
        &self,
        _hub: String,
        filter: EntityFilter,
        after: Option<String>,
        limit: usize,
    ) -> Answer<'_, EntityPage> {
        answer(entities::tests::page(&self.entities, &filter, after, limit))
    }

    fn events(&self, _hub: String, after: Option<String>, _limit: usize) -> Answer<'_, (Vec<Value>, String)> {
        answer((Vec::new(), after.unwrap_or_default()))
    }

    fn subscriptions(&self, _hub: String) -> Answer<'_, Vec<SubscriptionStatus>> {
        answer(Vec::new())
    }

    fn letters(
        &self,
        _hub: String,
        _subscription: String,
        _after: Option<String>,
        _limit: usize,
    ) -> Answer<'_, (Vec<DeadLetter>, Option<String>)> {
        answer((Vec::new(), None))
    }

    fn resend(&self, _hub: String, _resend: Resend) -> Answer<'_, bool> {
        answer(true)
    }

    fn bulk(&self, _hub: String) -> Answer<'_, Bulk> {
        answer(Bulk::new(Arc::default()))
    }

    fn history(
        &self,
        _hub: String,
        id: InstanceId,
        after: Option<String>,
        limit: usize,
    ) -> Answer<'_, Option<History>> {
        let after: usize = after.and_then(|after| after.parse().ok()).unwrap_or(0);
        let last = self.history.len().min(after + limit);
        let page = self.instances.contains_key(id.as_str()).then(|| History {
            schema: SCHEMA,
            execution: "e1".to_owned(),
            events: self.history[after..last].to_vec(),
            as_of: None,
            next: (last < self.history.len()).then(|| last.to_string()),
        });
        answer(page)
    }
}
