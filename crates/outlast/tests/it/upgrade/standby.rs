//! The standalone node that is the standby of the hub `default` during an upgrade, and the store that links the two.

use jiff::Timestamp;

use super::{newer, older, start_standalone};
use crate::backup::{file_url, run, words};
use crate::scratch::Scratch;
use crate::server::Server;

pub(super) struct Standby {
    server: Server,
    /// Holds the data directory and the store.
    scratch: Scratch,
}

impl Standby {
    /// Enables the owner's backup, and links a node that runs the older binary.
    pub(super) fn link_to(owner: &Server) -> Self {
        let scratch = Scratch::new();
        let (server, store) =
            (start_standalone(older(), &scratch.join("data")), file_url(&scratch.join("store")));
        run(owner, &format!("backup enable default --to {store}"));
        run(owner, "backup create default");
        server.poll_json(&["status"], |status| status["ready"] == true);
        run(&server, &format!("link create default --from {store}"));
        wait_for_role(&server, "standby");
        Self { server, scratch }
    }

    pub(super) fn upgrade(&mut self) {
        assert!(self.server.stop().success(), "{}", self.server.log());
        self.server = start_standalone(newer(), &self.scratch.join("data"));
    }

    /// Waits until its copy has everything up to a restore point.
    pub(super) fn wait_for(&self, point: &str) {
        let point: Timestamp = point.parse().expect("a time");
        self.server.poll_json(&words("link status default"), |link| {
            let complete = link["complete_through"].as_str().and_then(|it| it.parse::<Timestamp>().ok());
            link["role"] == "standby" && complete >= Some(point)
        });
    }

    pub(super) fn switch_over_and_back(&self, owner: &Server) {
        for (from, to) in [(owner, &self.server), (&self.server, owner)] {
            wait_for_role(to, "standby");
            assert_eq!(run(to, "link switchover default --abort-after 2m")["lost"], 0);
            wait_for_role(to, "owner");
            wait_for_role(from, "standby");
        }
    }
}

fn wait_for_role(server: &Server, role: &str) {
    server.poll_json(&words("link status default"), |link| link["role"] == role && link["state"] == "ready");
}
