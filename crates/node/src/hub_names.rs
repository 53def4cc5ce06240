//! Resolves a hub name that differs from an existing one only in letter case, as Azure does.

use std::sync::PoisonError;

use partition::messages::Unavailable;

use super::Node;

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
        if !has_other_spelling {
            // A standby has no hub open, and would create one under the other spelling.
            return Box::pin(self.respell_linked(name)).await;
        }
        let mut hubs = Box::pin(self.unless_older(self.hubs())).await?;
        hubs.retain(|hub| hub.name == name || hub.deleted.is_none() && hub.name.eq_ignore_ascii_case(name));
        Ok(match hubs.as_slice() {
            [only] if only.name != name => Some(only.name.clone()),
            // A switchover has retired the hub, and this node has not closed it yet.
            [] => Box::pin(self.respell_linked(name)).await?,
            _ => None,
        })
    }
}
