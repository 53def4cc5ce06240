//! Follows the catalog's upgrades. It polls only while one is running.

use std::sync::Arc;
use std::time::Duration;

use control::Layout;
use engine::catalog::upgrade::Upgrade;
use node::Node;
use tokio::sync::watch;

const POLL_EVERY: Duration = Duration::from_millis(500);

pub(super) struct Feed<'a> {
    node: &'a Node,
    known: watch::Receiver<Arc<Layout>>,
    /// Wakes a single node, which publishes no layout.
    commands: watch::Receiver<()>,
    version: u64,
    is_polling: bool,
}

impl<'a> Feed<'a> {
    pub(super) fn new(node: &'a Node) -> Self {
        let mut commands = node.catalog_commands();
        commands.mark_changed();
        Self { node, known: node.known(), commands, version: 0, is_polling: false }
    }

    /// Waits for a change or the next poll, then reads the upgrades. `None` if the catalog is unavailable.
    pub(super) async fn read(&mut self) -> Option<Vec<Upgrade>> {
        let (seen, is_single) = (self.version, !self.node.is_one_of_several());
        let known = &mut self.known;
        let changed =
            async { known.wait_for(|it| it.cluster_settings.upgrades_version != seen).await.is_ok() };
        tokio::select! {
            biased;
            _ = changed => {}
            _ = self.commands.changed(), if is_single => {}
            () = tokio::time::sleep(POLL_EVERY), if self.is_polling => {}
        }
        self.version = self.known.borrow().cluster_settings.upgrades_version;
        let upgrades = Box::pin(self.node.upgrades()).await.ok();
        self.is_polling =
            upgrades.as_ref().is_none_or(|all| all.iter().any(|it| it.is_active() && !it.progress.paused));
        upgrades
    }
}
