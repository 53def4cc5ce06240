//! Asks the server for the letter case of the hubs that a command names.
//!
//! Without an answer, as from an older server, a name is used as typed.

use std::collections::BTreeMap;
use std::time::Duration;

use runtime::observe::codes;

use crate::args::{Cli, Invocation};
use crate::client::Client;
use crate::failed::{Exit, Failed};

const TIMEOUT: Duration = Duration::from_secs(10);

pub(crate) fn resolve(mut invocation: Invocation) -> Result<Cli, Failed> {
    // Most commands use this hub, and should not pay for a second request.
    invocation.hubs.remove("default");
    if invocation.hubs.is_empty() {
        return Ok(invocation.cli);
    }
    let (global, mut spellings) = (&invocation.cli.global, BTreeMap::new());
    super::run_with_cleanup(async {
        let client = Client::of(global);
        for typed in &invocation.hubs {
            if let Some(name) = other_spelling(&client, typed, invocation.store.as_ref()).await {
                global.hint(&format!("note: using task hub {name:?}"));
                spellings.insert(typed.clone(), name);
            }
        }
        Ok(Exit::Done)
    })?;
    invocation.respell(&spellings).map_err(|error| Failed::usage(error.to_string()))
}

async fn other_spelling(client: &Client, typed: &str, store: Option<&api::ArchiveQuery>) -> Option<String> {
    let request = api::resolve_hub_name(&api::HubNameQuery { name: typed.to_owned() });
    let name = tokio::time::timeout(TIMEOUT, client.send(request)).await.ok()?.ok()?.value.name;
    if name == typed {
        return None;
    }
    let Some(store) = store else { return Some(name) };
    // The backup of a removed hub is an exact match too. Restoring it must not replace a live hub of a similar name.
    let has_no_backup = match client.send(api::list_archives(typed, store)).await {
        Ok(list) => list.archives.is_empty(),
        Err(failed) => {
            failed.exit() == Exit::NotFound || failed.is(&codes::BACKUP_DISABLED) || failed.is(&codes::DENIED)
        }
    };
    has_no_backup.then_some(name)
}
