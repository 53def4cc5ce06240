//! `outlast instance list --by-cause`.

use super::local::{Local, hint_age};
use crate::args::Global;
use crate::client::Client;
use crate::commands::pages;
use crate::failed::{Exit, Failed};
use crate::output::{self, Column, Document, cell, column, wide};

const COLUMNS: &[Column<api::Cause>] = &[
    column("CAUSE", |it, _| cell::plain(&it.id)),
    column("COUNT", |it, _| cell::plain(&it.count)),
    column("STATUS", |it, _| cell::plain(&it.status)),
    column("NAME", |it, _| cell::plain(&it.name)),
    column("LAST", |it, look| cell::time(&it.last_at, look)),
    wide("FIRST", |it, look| cell::time(&it.first_at, look)),
    wide("ROOTS", |it, _| cell::plain(&it.roots)),
    wide("EXAMPLE", |it, _| cell::plain(&it.example)),
    column("ERROR", |it, _| {
        let separator = if it.error_type.is_empty() { "" } else { ": " };
        cell::plain(&format!("{}{separator}{}", it.error_type, it.message.replace('\n', " ")))
    }),
];

/// Prints the `limit` most frequent causes among all matches.
pub(super) async fn list(
    mut query: api::InstanceQuery,
    limit: usize,
    local: Local,
    global: &Global,
) -> Result<Exit, Failed> {
    let (client, mut all) = (Client::of(global), api::CauseList::default());
    loop {
        all.merge(client.send(local.apply(api::list_causes(&global.hub, &query))).await?.value);
        query.cursor = all.next.take();
        pages::add_scan(&mut all.scan, None, query.cursor.is_some(), global);
        if query.cursor.is_none() {
            break;
        }
        global.hint(&format!("grouped {} so far", all.causes.iter().map(|it| it.count).sum::<u64>()));
    }
    hint_age(all.as_of.as_ref(), global);
    if all.causes.len() > limit {
        global.hint(&format!(
            "showing {limit} of {} causes; use --all or --limit to see more",
            all.causes.len()
        ));
        all.causes.truncate(limit);
    }
    let all = Document::new(all);
    output::show_list(&all, "causes", &all.causes, COLUMNS, global)?;
    if let Some(it) = all.causes.iter().find(|it| it.roots > 0 || !it.repair.is_for_roots()) {
        let (repair, hub, id) = (it.repair, &global.hub, &it.id);
        global.hint(&format!(
            "once a cause is fixed, retry its instances: outlast instance {repair} --hub {hub} --cause {id}{}", filter_flags(&query)
        ));
    }
    Ok(Exit::Done)
}

/// The flags of a query's other conditions, so that the repair covers only the instances that were counted.
fn filter_flags(query: &api::InstanceQuery) -> String {
    let fields = serde_json::json!(query);
    let mut flags = String::new();
    for (field, value) in fields.as_object().into_iter().flatten().filter(|(field, _)| *field != "cause") {
        let flag = field.replace('_', "-");
        for value in value.as_array().map_or(std::slice::from_ref(value), Vec::as_slice) {
            match value.as_str() {
                Some("") if flag == "version" => flags += " --unversioned",
                Some(text) => flags += &format!(" --{flag}={}", api::shell_word(text)),
                None if value.as_bool() == Some(true) => flags += &format!(" --{flag}"),
                None => {}
            }
        }
    }
    flags
}

#[cfg(test)]
mod tests {
    #[test]
    fn the_repair_keeps_the_filter() {
        let query = api::InstanceQuery {
            prefix: Some("new one".into()),
            tag: vec!["a".into(), "b".into()],
            version: Some(String::new()),
            roots: Some(true),
            ..Default::default()
        };
        let flags = super::filter_flags(&query);
        let wanted = [" --prefix='new one'", " --tag=a --tag=b", " --unversioned", " --roots"];
        assert!(
            wanted.iter().all(|it| flags.contains(it)) && flags.len() == wanted.concat().len(),
            "{flags}"
        );
    }
}
