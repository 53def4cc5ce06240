//! Asks the server for the letter case of the hubs that a command names.
//!
//! Without an answer, a name is used as typed.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use runtime::observe::codes;

use crate::args::{Cli, Global, Invocation};
use crate::client::{Client, without_wait};
use crate::failed::{Exit, Failed};

const TIMEOUT: Duration = Duration::from_secs(10);

pub(crate) fn resolve(mut invocation: Invocation) -> Result<Cli, Failed> {
    // Most commands use this hub, and should not pay for a second request.
    invocation.hubs.remove("default");
    // A script that repeats the deletion of `Orders` must not go on to `orders`.
    let is_exact = ["hub delete", "hub remove"].contains(&invocation.path.as_str())
        && !invocation.cli.global.is_hub_typed;
    if is_exact || invocation.hubs.is_empty() {
        return Ok(invocation.cli);
    }
    let (global, mut spellings) = (&invocation.cli.global, BTreeMap::new());
    super::run_with_cleanup(async {
        let client = Client::of(global);
        for typed in &invocation.hubs {
            let mut other = other_spelling(&client, typed, invocation.store.as_ref()).await;
            if other.is_none() && ["hub undelete", "hub remove"].contains(&invocation.path.as_str()) {
                other = deleted_spelling(&client, typed).await;
            }
            if let Some(name) = other {
                global.hint(&format!("note: using task hub {name:?}"));
                spellings.insert(typed.clone(), name);
            }
        }
        Ok(Exit::Done)
    })?;
    invocation.respell(&spellings).map_err(|error| Failed::usage(error.to_string()))
}

/// If a hub was not found but others match its name, lists them instead of advising to create another.
pub(crate) fn name_candidates(failed: Failed, typed: &BTreeSet<String>, global: &Global) -> Failed {
    let mut hubs = Vec::new();
    if failed.is(&codes::HUB_NOT_FOUND) {
        // Without an answer, the server's advice stands.
        drop(super::run_with_cleanup(async {
            hubs = Client::of(global).send(api::show_session()).await?.value.hubs;
            Ok(Exit::Done)
        }));
    }
    let matching =
        |name: &String| Vec::from_iter(hubs.iter().filter(|it| it.eq_ignore_ascii_case(name)).cloned());
    match typed.iter().filter(|name| !hubs.contains(name)).map(matching).find(|it| !it.is_empty()) {
        Some(names) => {
            failed.next(format!("use the exact name of one of these task hubs: {}", names.join(", ")))
        }
        None => failed,
    }
}

async fn other_spelling(client: &Client, typed: &str, store: Option<&api::ArchiveQuery>) -> Option<String> {
    let request = api::resolve_hub_name(&api::HubNameQuery { name: typed.to_owned() });
    let name = tokio::time::timeout(TIMEOUT, client.send(request)).await.ok()?.ok()?.value.name;
    if name == typed {
        return None;
    }
    let Some(store) = store else { return Some(name) };
    // The backup of a removed hub is an exact match too. Restoring it must not replace a live hub of a similar name.
    let has_no_backup = match client.send(without_wait(api::list_archives(typed, store))).await {
        Ok(list) => list.archives.is_empty(),
        Err(failed) => {
            failed.exit() == Exit::NotFound || failed.is(&codes::BACKUP_DISABLED) || failed.is(&codes::DENIED)
        }
    };
    has_no_backup.then_some(name)
}

/// The server matches only active hubs.
async fn deleted_spelling(client: &Client, typed: &str) -> Option<String> {
    let mut hubs = client.send(api::list_hubs()).await.ok()?.value.hubs;
    hubs.retain(|it| it.name.eq_ignore_ascii_case(typed));
    hubs.pop().map(|it| it.name).filter(|name| hubs.is_empty() && name != typed)
}
