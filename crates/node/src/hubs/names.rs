//! Resolves a hub name that differs from an existing one only in letter case, as Azure does.

use std::sync::PoisonError;

use partition::messages::Unavailable;

use crate::Node;

impl Node {
    /// The hub that `name` stands for, if exactly one matches when case is ignored and it is spelt differently.
    ///
    /// An exact match always wins. It may be deleted, or not yet open on this node, so only the catalog can
    /// rule it out. Authorize the caller for the returned name.
    pub async fn respell_hub(&self, name: &str) -> Result<Option<String>, Unavailable> {
        let has_other_spelling = {
            let open = self.hubs.read().unwrap_or_else(PoisonError::into_inner);
            if open.contains_key(name) {
                return Ok(None);
            }
            open.keys().any(|other| other.eq_ignore_ascii_case(name))
        };
        if !has_other_spelling && !self.may_have_unopened_spelling(name) {
            // A standby has no hub open, and would create one under the other spelling.
            return Box::pin(self.respell_linked(name)).await;
        }
        let mut hubs = self.catalog.unless_older(self.catalog.hubs()).await?;
        hubs.retain(|hub| hub.name == name || hub.deleted.is_none() && hub.name.eq_ignore_ascii_case(name));
        Ok(match hubs.as_slice() {
            [only] if only.name != name => Some(only.name.clone()),
            // A switchover has retired the hub, and this node has not closed it yet.
            [] => Box::pin(self.respell_linked(name)).await?,
            _ => None,
        })
    }

    /// A node accepts calls before it has opened its hubs. A standalone node can always ask its catalog.
    fn may_have_unopened_spelling(&self, name: &str) -> bool {
        let is_respelt = |other: &str| other != name && other.eq_ignore_ascii_case(name);
        !self.is_one_of_several() || self.catalog.cached().hubs.iter().any(|hub| is_respelt(&hub.name))
    }
}

#[cfg(test)]
mod tests {
    use engine::catalog::Command;
    use engine::catalog::backup::{BACKUP_SINCE, ChangeLink, JoinLink, LinkStep};
    use platform::fault::SimDisk;

    use crate::testing::cluster::{Net, start, until};

    #[tokio::test(flavor = "multi_thread", worker_threads = 2)]
    async fn a_linked_hub_keeps_its_spelling_between_retirement_and_closing() {
        let net = Net::new();
        let member = start(&net, 1, SimDisk::new(1)).await;
        let node = &member.node;
        member.has_voters(1).await;
        until(async || node.catalog().has_cluster_version(BACKUP_SINCE).await == Ok(true)).await;
        let mut join = JoinLink::default();
        join.config.cluster = "east".to_owned();
        let join = ChangeLink {
            hub: "retired".to_owned(),
            step: Some(LinkStep::Join(join)),
            ..ChangeLink::default()
        };
        node.catalog().propose(Command::ChangeLink(join)).await.unwrap();
        until(async || node.respell_hub("Retired").await.is_ok_and(|it| it.is_some())).await;

        let still_open = member.hub().await;
        node.hubs.write().unwrap().insert("retired".to_owned(), still_open);
        assert_eq!(node.respell_hub("Retired").await, Ok(Some("retired".to_owned())));
        node.hubs.write().unwrap().remove("retired");

        until(async || node.catalog().cached().hubs.iter().any(|it| it.name == "orders")).await;
        assert!(node.may_have_unopened_spelling("Orders") && !node.may_have_unopened_spelling("orders"));
        member.end(&net).await;
        net.cable.unplug();
    }
}
