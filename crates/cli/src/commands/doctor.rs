//! `outlast doctor`: checks the data directory of a stopped node.
//!
//! It writes only with `--salvage` or `--force-end-recovery`, and exits with 8 if it finds corruption. The
//! checks are in `node::doctor`.

use std::fs::{File, TryLockError};
use std::os::unix::fs::MetadataExt as _;
use std::path::Path;

use clap::Args;
use node::doctor::{Finding, end_doubt, examine, salvage};
use runtime::observe::codes;
use serde::Serialize;

use crate::args::Global;
use crate::commands::config::Directory;
use crate::failed::{Exit, Failed};
use crate::output::{self, Column, Document, FormatOptions, cell, column, id_column};

/// Arguments of `outlast doctor`.
#[derive(Debug, Args)]
pub(crate) struct Doctor {
    #[command(flatten)]
    directory: Directory,
    /// Before checking, recover partitions whose log corruption affects only obsolete records
    #[arg(long)]
    salvage: bool,
    /// Restore full voting rights to recovering replicas (OL-5005) when the node they wait for is permanently
    /// lost. Can lose acknowledged writes
    #[arg(long = "force-end-recovery")]
    end_doubt: bool,
    /// Confirm --force-end-recovery, which otherwise only explains the risk
    #[arg(long, requires = "end_doubt")]
    yes: bool,
}

#[derive(Serialize)]
struct Entry {
    state: &'static str,
    code: Option<&'static str>,
    place: String,
    found: String,
    next: Option<&'static str>,
}

const COLUMNS: &[Column<Entry>] = &[
    id_column(|it, _| cell::plain(&it.place)),
    column("STATE", |it, _| cell::plain(&it.state)),
    column("CODE", |it, _| cell::plain(&it.code)),
    column("LOCATION", |it, _| cell::plain(&it.place)),
    column("DETAIL", |it, _| cell::plain(&it.found)),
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
            Failed::new(Exit::Failure, code, happened).not_happened("no data was removed")
        };
        let is_salvaged =
            self.salvage && salvage(&data).map_err(|error| failed(error.code(), error.to_string()))?;
        let ended = (self.end_doubt && self.yes).then(|| end_doubt(&data)).transpose();
        let mut findings =
            ended.map_err(|error| failed(error.code(), error.to_string()))?.unwrap_or_default();
        let is_changed = is_salvaged || !findings.is_empty();
        findings.extend(examine(&data));
        output::print(&text(&findings, &FormatOptions::of(global)))?;
        let is_recovering = findings.iter().any(|finding| finding.code == Some(&codes::REPLICA_IN_DOUBT));
        if self.end_doubt && !self.yes && is_recovering {
            return Err(unconfirmed());
        }
        let damaged = findings.iter().find(|finding| finding.is_damage());
        let Some(code) = damaged.and_then(|finding| finding.code) else { return Ok(Exit::Done) };
        let happened = format!("{} is corrupt; see the findings above", data.display());
        let untouched = if is_changed { "no data was removed" } else { "no file was changed" };
        Err(Failed::new(Exit::NotPassed, code, happened).not_happened(untouched))
    }
}

fn unconfirmed() -> Failed {
    let happened = "--force-end-recovery was not confirmed. If this node's last write completed but was \
     corrupted later, and only the lost node had a copy, its steps are lost although they were acknowledged";
    Failed::new(Exit::RefusedForSafety, &codes::REPLICA_IN_DOUBT, happened)
        .not_happened("the replicas are still recovering")
        .next("restart the other node if its disk survives; if it is permanently lost, add --yes")
}

/// Checks that the directory exists and that no server is using it.
pub(super) fn check(data: &Path) -> Result<(), Failed> {
    if !data.is_dir() {
        let happened = format!("directory {} does not exist", data.display());
        return Err(Failed::new(Exit::NotFound, &codes::DATA_DIR_UNUSABLE, happened)
            .next("specify the data directory with --data DIR"));
    }
    match at_work(data) {
        Some(holder) => {
            let happened = format!("{} is running a server on {}", holder.trim(), data.display());
            Err(Failed::new(Exit::Failure, &codes::DATA_DIR_IN_USE, happened)
                .next("check it with `outlast status`, or stop it first"))
        }
        None => Ok(()),
    }
}

/// The server could not open WAL files created by another user, such as root.
fn check_owner(data: &Path, user: u32) -> Result<(), Failed> {
    let lock = data.join("log/lock");
    let Some(owner) = std::fs::metadata(&lock).ok().map(|it| it.uid()).filter(|owner| *owner != user) else {
        return Ok(());
    };
    let happened = format!("the server runs as user {owner} and could not open files written by user {user}");
    Err(Failed::new(Exit::RefusedForSafety, &codes::DATA_DIR_UNUSABLE, happened)
        .next(format!("run the same command with `sudo -u '#{owner}'`")))
}

/// The holder of the WAL lock. Tests the lock itself, because a process id means nothing in another
/// container.
fn at_work(data: &Path) -> Option<String> {
    let path = data.join("log/lock");
    let lock = File::open(&path).ok()?;
    let is_held = matches!(lock.try_lock_shared(), Err(TryLockError::WouldBlock));
    // The holder may not have written its name yet.
    let holder = std::fs::read_to_string(path).ok().filter(|holder| !holder.is_empty());
    is_held.then(|| holder.unwrap_or_else(|| "another process".to_owned()))
}

fn text(findings: &[Finding], style: &FormatOptions) -> String {
    let list = Document::list("findings", findings.iter().map(entry).collect());
    output::format_list(&list.json, &list, COLUMNS, style)
}

fn entry(finding: &Finding) -> Document<Entry> {
    let state = match finding.code {
        None => "ok",
        Some(_) if finding.is_damage() => "DAMAGED",
        Some(_) => "notice",
    };
    Document::new(Entry {
        state,
        code: finding.code.map(|code| code.id),
        place: finding.place.clone(),
        found: finding.detail.clone(),
        next: finding.code.map(|code| code.next),
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::args::Form;

    #[test]
    fn corruption_is_reported_with_location_and_code_in_every_format() {
        let place = "/d/log/000001.seg position 77".to_owned();
        let finding = Finding { place, detail: "checksum".to_owned(), code: Some(&codes::LOG_CORRUPT) };
        for form in [Form::Table, Form::Wide, Form::Json, Form::Jsonl, Form::Ids] {
            let style = FormatOptions { form, is_utc: false, now: Some(jiff::Timestamp::UNIX_EPOCH) };
            assert!(text(std::slice::from_ref(&finding), &style).contains("position 77"));
        }
        assert_eq!(entry(&finding).state, "DAMAGED");
    }

    #[test]
    fn directory_is_in_use_only_while_the_lock_is_held() {
        let data = std::env::temp_dir().join(format!("outlast-doctor-{}", std::process::id()));
        std::fs::create_dir_all(data.join("log")).expect("a directory can be made");
        assert!(check(&data).is_ok(), "no server has run here");
        let lock = File::create(data.join("log/lock")).expect("a file can be made");
        std::fs::write(data.join("log/lock"), "process 1\n").expect("it can be written to");
        assert!(check(&data).is_ok(), "there is a process 1, but it is another one");
        lock.lock().expect("it can be locked");
        assert_eq!(check(&data).unwrap_err().exit(), Exit::Failure);
        std::fs::remove_dir_all(data).expect("our own directory can be removed");
    }

    #[test]
    fn missing_directory_is_not_found() {
        assert_eq!(check(Path::new("/no/such/directory")).unwrap_err().exit(), Exit::NotFound);
    }

    #[test]
    fn only_the_servers_user_can_repair_the_wal() {
        let data = std::env::temp_dir().join(format!("outlast-doctor-owner-{}", std::process::id()));
        std::fs::create_dir_all(data.join("log")).expect("a directory");
        std::fs::write(data.join("log/lock"), "").expect("a file");
        let user = rustix::process::geteuid().as_raw();
        let may = [user, user + 1].map(|user| check_owner(&data, user).is_ok());
        std::fs::remove_dir_all(&data).expect("it is ours");
        assert_eq!(may, [true, false]);
    }
}
