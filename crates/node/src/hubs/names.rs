//! Resolves a hub name that differs from an existing one only in letter case, as Azure does.

use partition::messages::Unavailable;

use crate::hubs::Hubs;

impl Hubs {
    /// The hub that `name` stands for, if exactly one matches when case is ignored and it is spelt differently.
    ///
    /// An exact match always wins. It may be deleted, or not yet open on this node, so only the catalog can
    /// rule it out. Authorize the caller for the returned name.
    pub async fn respell(&self, name: &str) -> Result<Option<String>, Unavailable> {
        if self.hub_registry.by_name(name).is_some() {
            return Ok(None);
        }
        Box::pin(self.respell_from_catalog(name)).await
    }

    /// The cached layout will not do: it is empty after a restart, and lacks a hub that was just created.
    async fn respell_from_catalog(&self, name: &str) -> Result<Option<String>, Unavailable> {
        let mut hubs = self.catalog.unless_older(self.catalog.hubs()).await?;
        hubs.retain(|hub| hub.name == name || hub.deleted.is_none() && hub.name.eq_ignore_ascii_case(name));
        Ok(match hubs.as_slice() {
            [only] if only.name != name => Some(only.name.clone()),
            // A standby has no such hub, and would create one under the other spelling.
            [] => self.respell_linked(name).await?,
            _ => None,
        })
    }
}

#[cfg(test)]
mod tests {
    use engine::catalog::Command;
    use engine::catalog::backup::{ChangeLink, JoinLink, LinkStep};
    use platform::fault::SimDisk;

    use crate::testing::cluster::{Net, start, until};

    #[tokio::test(flavor = "multi_thread", worker_threads = 2)]
    async fn a_linked_hub_keeps_its_spelling_until_it_is_closed_and_just_after_a_restart() {
        let net = Net::new();
        let member = start(&net, 1, SimDisk::new(1)).await;
        let node = &member.node;
        member.has_voters(1).await;
        let mut join = JoinLink::default();
        join.config.cluster = "east".to_owned();
        let join = ChangeLink {
            hub: "retired".to_owned(),
            step: Some(LinkStep::Join(join)),
            ..ChangeLink::default()
        };
        node.catalog().propose(Command::ChangeLink(join)).await.unwrap();
        until(async || node.hubs.respell("Retired").await.is_ok_and(|it| it.is_some())).await;

        let still_open = member.hub().await;
        node.hub_registry.open.write().unwrap().insert("retired".to_owned(), still_open);
        assert_eq!(node.hubs.respell("Retired").await, Ok(Some("retired".to_owned())));
        node.hub_registry.open.write().unwrap().remove("retired");

        let member = start(&net, 1, member.end(&net).await).await;
        for (typed, stored) in [("Orders", "orders"), ("Retired", "retired")] {
            let answer = async || {
                let spelling = member.node.hubs.respell(typed).await;
                spelling.inspect(|it| assert_eq!(it.as_deref(), Some(stored))).is_ok()
            };
            until(answer).await;
        }
        member.end(&net).await;
        net.cable.unplug();
    }
}
