//! Dictionaries, queues, stateful services and volatile task hubs.

mod bank;
mod clustered;
mod standalone;

use outlast_sdk::TaskHub;
use outlast_sdk::state::Store;

use crate::program::DEADLINE;
use crate::server::Server;

fn store(server: &Server, hub: &str) -> Store {
    Store::new(TaskHub::new(&server.http()).expect("the address is valid").named(hub)).timeout(DEADLINE)
}
