//! Follows pages as a reader would: saves their files and runs their commands in a shell, in order.
//!
//! Only the ports differ from the page. Servers and workers keep running, as in terminals of their own.

use std::collections::BTreeMap;
use std::process::Command;

use super::page::Page;
use crate::cluster::free;
use crate::program::{Program, given};
use crate::scratch::Scratch;
use crate::server::{Server, UNAVAILABLE, outlast};
use crate::until::until;

const LOOPBACK: &str = "127.0.0.1:";
/// The data directory of `outlast dev`.
pub(super) const DEV: &str = ".outlast";

/// A working directory and the processes started in it.
pub(super) struct Reader {
    /// By data directory. A node configured by `NAME.toml` keeps its data in `NAME`.
    servers: BTreeMap<String, Server>,
    workers: Vec<Program>,
    /// The free address that stands in for each documented port.
    addresses: BTreeMap<String, String>,
    /// The `export` lines so far, repeated before every command.
    exports: String,
    page: Page,
    /// Declared last, so that the processes end before it is removed.
    scratch: Scratch,
}

impl Reader {
    pub(super) fn new() -> Self {
        let scratch = Scratch::new();
        std::fs::create_dir(scratch.join("bin")).expect("the scratch directory is writable");
        let binary = std::path::absolute(outlast().get_program()).expect("the binary has a path");
        std::os::unix::fs::symlink(binary, scratch.join("bin/outlast")).expect("the link is new");
        Self {
            servers: BTreeMap::new(),
            workers: Vec::new(),
            addresses: BTreeMap::new(),
            exports: format!("export OUTLAST_SERVER=http://{LOOPBACK}4002\n"),
            page: Page::default(),
            scratch,
        }
    }

    /// Saves a page's files without running its commands.
    pub(super) fn save_files(&mut self, path: &str) {
        for (name, contents) in Page::read(path).files {
            let contents = self.with_free_ports(&contents);
            std::fs::write(self.scratch.join(&name), contents).expect("the scratch directory is writable");
        }
    }

    /// Opens a page, and checks that `steps` runs every one of its commands.
    pub(super) fn follow(&mut self, path: &str, steps: impl FnOnce(&mut Self)) {
        self.save_files(path);
        self.page = Page::read(path);
        steps(self);
        assert!(self.page.commands.is_empty(), "{path}: not run: {:?}", self.page.commands);
    }

    /// Drops the commands before this heading, for a page whose earlier examples need another cluster.
    pub(super) fn skip_to(&mut self, heading: &str) {
        let start = self.page.commands.iter().position(|(section, _)| section == heading);
        self.page.commands.drain(..start.expect("the section has commands"));
    }

    /// Runs the next section that has commands, which must have this heading.
    pub(super) fn section(&mut self, heading: &str) {
        let count = self.page.commands.iter().take_while(|(section, _)| section == heading).count();
        assert!(count > 0, "expected {heading:?}, found {:?}", self.page.commands.front());
        let rest = self.page.commands.split_off(count);
        for (_, line) in std::mem::replace(&mut self.page.commands, rest) {
            self.run(&line);
        }
    }

    /// Runs one command line, which must succeed.
    pub(super) fn run(&mut self, line: &str) {
        if line.starts_with("export ") {
            self.exports.extend([line, "\n"]);
        } else if line == "outlast dev" {
            self.serve(DEV, &format!("{line} --grpc {LOOPBACK}4001 --http {LOOPBACK}4002"));
        } else if let Some((_, rest)) = line.split_once("outlast serve --config ") {
            self.serve(rest.split_once(".toml").expect("a TOML file").0, line);
        } else if let Some(arguments) = line.strip_prefix("python ") {
            self.python(arguments);
        } else {
            // This exit code means that nothing changed, as during an election.
            until(|| self.shell(line).succeeded_unless(UNAVAILABLE).ok_or_else(|| line.to_owned()));
        }
    }

    pub(super) fn server(&self, data: &str) -> &Server {
        &self.servers[data]
    }

    pub(super) fn kill(&mut self, data: &str) {
        self.servers.remove(data).expect("the server is running").kill();
    }

    /// Presses Enter in every worker's terminal.
    pub(super) fn stop_workers(&mut self) {
        for mut worker in self.workers.drain(..) {
            worker.write_line("");
            worker.succeeded();
        }
    }

    fn serve(&mut self, data: &str, line: &str) {
        let program = self.shell(&format!("exec env {line}"));
        self.servers.insert(data.to_owned(), Server::ready(&self.scratch.join(data), program));
    }

    /// A script that asks to press a key is a worker; any other runs to completion.
    fn python(&mut self, arguments: &str) {
        const PROMPT: &str = "Press ";
        let script = self.scratch.join(arguments.split(' ').next().expect("a file name"));
        let mut program = self.shell(&format!("exec \"$PYTHON\" -u {arguments}"));
        if std::fs::read_to_string(script).expect("a page provides the script").contains(PROMPT) {
            program.wait_for("the worker starts", |line| line.contains(PROMPT).then_some(()));
            self.workers.push(program);
        } else {
            program.succeeded();
        }
    }

    fn shell(&mut self, line: &str) -> Program {
        let script = self.with_free_ports(&format!("{}{line}", self.exports));
        let path =
            format!("{}:{}", self.scratch.join("bin").display(), std::env::var("PATH").unwrap_or_default());
        let mut command = Command::new("sh");
        command.args(["-ec", &script]).current_dir(self.scratch.join("."));
        command.env("PATH", path).env("PYTHON", given("OUTLAST_PYTHON")).env("no_proxy", "127.0.0.1");
        Program::start(&mut command)
    }

    fn with_free_ports(&mut self, text: &str) -> String {
        let mut parts = text.split(LOOPBACK);
        let mut result = parts.next().unwrap_or_default().to_owned();
        for part in parts {
            let (port, rest) = part.split_at(part.bytes().take_while(u8::is_ascii_digit).count());
            // Port 0 is free already.
            let choose = || if port == "0" { format!("{LOOPBACK}0") } else { free() };
            result.push_str(self.addresses.entry(port.to_owned()).or_insert_with(choose));
            result.push_str(rest);
        }
        result
    }
}
