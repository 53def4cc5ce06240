//! `outlast doctor`: examines a data directory, and changes it only when told to salvage or to end doubt.
//!
//! Works when the server does not, which is when it is needed. Exit code 8 if it found damage. Not here:
//! what makes a file damaged (`server::doctor`).

use std::fs::{File, TryLockError};
use std::os::unix::fs::MetadataExt as _;
use std::path::Path;

use clap::Args;
use serde_json::{Value, json};
use server::doctor::{Finding, end_doubt, examine, salvage};
use server::observe::codes;

use crate::cli::Global;
use crate::commands::config::Directory;
use crate::failed::{Exit, Failed};
use crate::output::{self, Column, List, Look, cell, column};

/// Arguments of `outlast doctor`.
#[derive(Debug, Args)]
pub(crate) struct Doctor {
    #[command(flatten)]
    directory: Directory,
    /// First let those partitions go on whose log is damaged only where they need it no more
    #[arg(long)]
    salvage: bool,
    /// Let replicas in doubt (OL-5005) vote in full, because the node that they wait for is lost for good
    #[arg(long)]
    end_doubt: bool,
    /// End it, instead of saying what that risks
    #[arg(long, requires = "end_doubt")]
    yes: bool,
}

const COLUMNS: &[Column] = &[
    column("STATE", |it, _| cell::plain(&it["state"])),
    column("CODE", |it, _| cell::plain(&it["code"])),
    column("PLACE", |it, _| cell::plain(&it["place"])),
    column("FOUND", |it, _| cell::plain(&it["found"])),
];

impl Doctor {
    pub(crate) fn run(self, global: &Global) -> Result<Exit, Failed> {
        let data = self.directory.find()?;
        check(&data)?;
        if self.salvage || self.yes {
            check_owner(&data, rustix::process::geteuid().as_raw())?;
        }
        let failed = |code, happened| {
            let code = codes::find(code).unwrap_or(&codes::DATA_DIR_UNUSABLE);
            Failed::new(Exit::Failure, code, happened).not_happened("nothing was taken away")
        };
        let is_salvaged =
            self.salvage && salvage(&data).map_err(|error| failed(error.code(), error.to_string()))?;
        let ended = (self.end_doubt && self.yes).then(|| end_doubt(&data)).transpose();
        let mut findings =
            ended.map_err(|error| failed(error.code(), error.to_string()))?.unwrap_or_default();
        let is_changed = is_salvaged || !findings.is_empty();
        findings.extend(examine(&data));
        output::print(&text(&findings, &Look::of(global)))?;
        let doubts = findings.iter().any(|finding| finding.code == Some(&codes::REPLICA_IN_DOUBT));
        if self.end_doubt && !self.yes && doubts {
            return Err(unconfirmed());
        }
        let damaged = findings.iter().find(|finding| finding.is_damage());
        let Some(code) = damaged.and_then(|finding| finding.code) else { return Ok(Exit::Done) };
        let happened = format!("{} is damaged, as told above", data.display());
        let untouched = if is_changed { "nothing was taken away" } else { "no file was changed" };
        Err(Failed::new(Exit::NotPassed, code, happened).not_happened(untouched))
    }
}

fn unconfirmed() -> Failed {
    let happened = "ending doubt was not confirmed. If this node's last write was not torn but has rotted since, \
                    and only the lost node had it too, the steps that it held are gone although they were acknowledged";
    Failed::new(Exit::RefusedForSafety, &codes::REPLICA_IN_DOUBT, happened)
        .not_happened("no doubt was ended")
        .next("bring the other node back if its disk is left; if it will never run again, add --yes")
}

/// There is a directory, and no server is writing to it.
pub(super) fn check(data: &Path) -> Result<(), Failed> {
    if !data.is_dir() {
        let happened = format!("there is no directory {}", data.display());
        return Err(Failed::new(Exit::NotFound, &codes::DATA_DIR_UNUSABLE, happened)
            .next("name the data directory with --data DIR"));
    }
    match at_work(data) {
        Some(holder) => {
            let happened = format!("{} is a server at work on {}", holder.trim(), data.display());
            Err(Failed::new(Exit::Failure, &codes::DATA_DIR_IN_USE, happened)
                .next("ask it with `outlast status`, or stop it first"))
        }
        None => Ok(()),
    }
}

/// Files that another user leaves in the log, as root would, are none that the server can open.
fn check_owner(data: &Path, user: u32) -> Result<(), Failed> {
    let lock = data.join("log/lock");
    let Some(owner) = std::fs::metadata(&lock).ok().map(|it| it.uid()).filter(|owner| *owner != user) else {
        return Ok(());
    };
    let happened =
        format!("the server has run as user {owner}, and could not open what user {user} writes there");
    Err(Failed::new(Exit::RefusedForSafety, &codes::DATA_DIR_UNUSABLE, happened)
        .next(format!("run the same command with `sudo -u '#{owner}'`")))
}

/// Who has locked the log: the number of a process says nothing from within another container.
fn at_work(data: &Path) -> Option<String> {
    let path = data.join("log/lock");
    let lock = File::open(&path).ok()?;
    let is_held = matches!(lock.try_lock_shared(), Err(TryLockError::WouldBlock));
    // It may be between locking and writing its name: then it stays unnamed.
    let holder = std::fs::read_to_string(path).ok().filter(|holder| !holder.is_empty());
    is_held.then(|| holder.unwrap_or_else(|| "another process".to_owned()))
}

fn text(findings: &[Finding], look: &Look) -> String {
    let items: Vec<Value> = findings.iter().map(entry).collect();
    let document = json!({ "schema": 1, "findings": items });
    List { document: &document, items: &items, columns: COLUMNS, id: "place" }.text(look)
}

fn entry(finding: &Finding) -> Value {
    let state = match finding.code {
        None => "ok",
        Some(_) if finding.is_damage() => "DAMAGED",
        Some(_) => "notice",
    };
    json!({
        "state": state,
        "code": finding.code.map(|code| code.id),
        "place": finding.place,
        "found": finding.detail,
        "next": finding.code.map(|code| code.next),
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::cli::Form;

    #[test]
    fn damage_is_told_with_place_and_code_in_every_form() {
        let place = "/d/log/000001.seg position 77".to_owned();
        let finding = Finding { place, detail: "checksum".to_owned(), code: Some(&codes::LOG_CORRUPT) };
        for form in [Form::Table, Form::Wide, Form::Json, Form::Jsonl, Form::Ids] {
            let look = Look { form, is_utc: false, now: Some(jiff::Timestamp::UNIX_EPOCH) };
            assert!(text(std::slice::from_ref(&finding), &look).contains("position 77"));
        }
        assert_eq!(entry(&finding)["state"], "DAMAGED");
    }

    #[test]
    fn a_server_is_at_work_while_it_holds_the_lock_whoever_was_before() {
        let data = std::env::temp_dir().join(format!("outlast-doctor-{}", std::process::id()));
        std::fs::create_dir_all(data.join("log")).expect("a directory can be made");
        assert!(check(&data).is_ok(), "nothing was ever at work");
        let lock = File::create(data.join("log/lock")).expect("a file can be made");
        std::fs::write(data.join("log/lock"), "process 1\n").expect("it can be written to");
        assert!(check(&data).is_ok(), "there is a process 1, but it is another one");
        lock.lock().expect("it can be locked");
        assert_eq!(check(&data).unwrap_err().exit(), Exit::Failure);
        std::fs::remove_dir_all(data).expect("our own directory can be removed");
    }

    #[test]
    fn a_directory_that_is_not_there_is_not_found() {
        assert_eq!(check(Path::new("/no/such/directory")).unwrap_err().exit(), Exit::NotFound);
    }

    #[test]
    fn only_the_user_of_the_server_repairs_its_log() {
        let data = std::env::temp_dir().join(format!("outlast-doctor-{}", std::process::id()));
        std::fs::create_dir_all(data.join("log")).expect("a directory");
        std::fs::write(data.join("log/lock"), "").expect("a file");
        let user = rustix::process::geteuid().as_raw();
        let may = [user, user + 1].map(|user| check_owner(&data, user).is_ok());
        std::fs::remove_dir_all(&data).expect("it is ours");
        assert_eq!(may, [true, false]);
    }
}
