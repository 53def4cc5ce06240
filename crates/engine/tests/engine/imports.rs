//! Transcript verbs for exports, imports and purge records, and cases that are too long for a transcript.

use std::fmt::Write as _;

use engine::partition::command::{Command, RequestId};
use engine::partition::import::{self, Exported, ImportInstance};
use engine::partition::purges;

use crate::script::Script;
use crate::support::{Machine, Memory};
use crate::words::Words;

/// The result of the last `export` line.
#[derive(Default)]
pub(crate) struct LastExport(Option<Exported>);

impl LastExport {
    pub(crate) fn export(&mut self, machine: &mut Machine, id: &str) -> String {
        match machine.submit(|rows| import::export(rows, id)) {
            Ok(exported) => {
                self.0 = Some(exported);
                "exported\n".to_owned()
            }
            Err(why) => format!("not exportable: {why:?}\n"),
        }
    }

    pub(crate) fn import(&self, words: &Words, request: Option<RequestId>) -> Command {
        Command::ImportInstance(ImportInstance {
            instance: words.id().to_owned(),
            request,
            reason: "restored".to_owned(),
            replace: words.has("replace"),
            exported: self.0.clone(),
        })
    }
}

pub(crate) fn purge_records(machine: &mut Machine) -> String {
    let mut text = String::new();
    for record in machine.submit(|rows| purges::list(rows, None, 10)) {
        let children = if record.with_children { ", with children" } else { "" };
        writeln!(text, "{} purged by {} in entry {}{children}", record.instance, record.caller, record.index)
            .unwrap();
    }
    text
}

#[test]
fn only_the_newest_purge_records_are_kept() {
    let mut machine = Machine::led(Memory::Forgets);
    let state = LastExport(Some(Exported::Entity("1".to_owned())));
    for number in 0..=purges::RECORDS_MAX {
        machine.apply(state.import(&Words::parse("import @c@a"), None));
        let delete = engine::partition::command::DeleteEntity {
            entity: "@c@a".to_owned(),
            request: None,
            caller: number.to_string(),
        };
        machine.apply(Command::DeleteEntity(delete));
    }
    let records = machine.submit(|rows| purges::list(rows, None, usize::MAX));
    let callers = records.iter().map(|record| record.caller.parse::<u64>().unwrap());
    assert!(callers.eq((1..=purges::RECORDS_MAX).rev()));
    machine.check();
}

#[test]
fn a_caller_changes_no_row_before_edition_5() {
    let rows = |cluster_version: &str, purge: &str| {
        let mut script = Script::new();
        for line in [cluster_version, "start a", "terminate a", purge] {
            script.run(line);
        }
        script.rows().collect::<Vec<_>>()
    };
    let released = rows("edition 4", "purge a");
    assert_eq!(rows("edition 4", "purge a by=ops"), released);
    assert_eq!(rows("edition 5", "purge a"), released);
    assert_ne!(rows("edition 5", "purge a by=ops"), released);
}
