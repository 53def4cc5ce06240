//! Child processes with streamed output.
//!
//! Dropping a program kills it, so a failed test leaves nothing running. A wait that misses its deadline fails the test
//! with the program's output.

use std::fs::File;
use std::io::{BufRead, BufReader, PipeReader, PipeWriter, Write as _};
use std::path::{Path, PathBuf};
use std::process::{Child, ChildStdin, Command, ExitStatus, Stdio};
use std::sync::mpsc::{Receiver, RecvTimeoutError, channel};
use std::time::{Duration, Instant};

/// Timeout for every step, generous for busy machines.
pub(crate) const DEADLINE: Duration = Duration::from_secs(240);

/// A running program.
#[derive(Debug)]
pub(crate) struct Program {
    name: String,
    child: Child,
    stdin: Option<ChildStdin>,
    lines: Receiver<String>,
    seen_lines: Vec<String>,
    /// Timeout for its exit.
    timeout: Duration,
}

impl Program {
    /// Starts a program, merging its stdout and stderr into one stream of lines.
    pub(crate) fn start(command: &mut Command) -> Self {
        let (reader, writer) = std::io::pipe().expect("a pipe can be made");
        let stderr = writer.try_clone().expect("a pipe's end can be copied");
        Self::spawn(command, (reader, writer), stderr.into())
    }

    /// Starts a program, reading its stdout and sending its stderr to a file.
    pub(crate) fn start_apart(command: &mut Command, stderr: &Path) -> Self {
        let stderr = File::create(stderr).expect("a scratch directory can be written to");
        Self::spawn(command, std::io::pipe().expect("a pipe can be made"), stderr.into())
    }

    fn spawn(command: &mut Command, (reader, writer): (PipeReader, PipeWriter), stderr: Stdio) -> Self {
        let name = format!("{command:?}");
        command.stdin(Stdio::piped()).stdout(writer).stderr(stderr);
        let mut child = command.spawn().unwrap_or_else(|error| panic!("start {name}: {error}"));
        // The command holds our copies of the writing end: the stream ends only when they are closed.
        command.stdout(Stdio::null()).stderr(Stdio::null());
        let stdin = child.stdin.take();
        Self { name, child, stdin, lines: read(reader), seen_lines: Vec::new(), timeout: DEADLINE }
    }

    /// Sets the exit timeout, which must allow for a slow, busy machine.
    pub(crate) fn may_take(mut self, timeout: Duration) -> Self {
        self.timeout = timeout;
        self
    }

    /// The process id.
    pub(crate) fn id(&self) -> u32 {
        self.child.id()
    }

    /// Reads lines until `wanted` returns a value.
    pub(crate) fn wait_for<T>(&mut self, what: &str, mut wanted: impl FnMut(&str) -> Option<T>) -> T {
        let began = Instant::now();
        loop {
            match self.lines.recv_timeout(DEADLINE.saturating_sub(began.elapsed())) {
                Ok(line) => {
                    let found = wanted(&line);
                    self.seen_lines.push(line);
                    if let Some(found) = found {
                        return found;
                    }
                }
                Err(RecvTimeoutError::Timeout) => {
                    panic!("not in {DEADLINE:?}: {what}\n{}", self.transcript())
                }
                Err(RecvTimeoutError::Disconnected) => panic!("ended before: {what}\n{}", self.transcript()),
            }
        }
    }

    /// Reads until `count` lines have started with `beginning`.
    pub(crate) fn wait_for_lines(&mut self, count: usize, beginning: &str) {
        let mut seen = self.seen_lines.iter().filter(|line| line.starts_with(beginning)).count();
        if seen < count {
            self.wait_for(&format!("{count} lines `{beginning}`"), |line| {
                seen += usize::from(line.starts_with(beginning));
                (seen >= count).then_some(())
            });
        }
    }

    pub(crate) fn is_running(&mut self) -> bool {
        self.child.try_wait().expect("our own child can be waited for").is_none()
    }

    /// Waits for the program to exit.
    pub(crate) fn ended(&mut self) -> ExitStatus {
        let began = Instant::now();
        loop {
            match self.lines.recv_timeout(self.timeout.saturating_sub(began.elapsed())) {
                Ok(line) => self.seen_lines.push(line),
                Err(RecvTimeoutError::Disconnected) => break,
                Err(RecvTimeoutError::Timeout) => {
                    panic!("still running after {:?}\n{}", self.timeout, self.transcript())
                }
            }
        }
        self.child.wait().expect("our own child can be waited for")
    }

    /// Waits for a successful exit and returns the output.
    pub(crate) fn succeeded(mut self) -> String {
        let status = self.ended();
        assert!(status.success(), "{status}\n{}", self.transcript());
        self.seen_lines.join("\n")
    }

    /// Like `succeeded`, but returns `None` for this exit code.
    pub(crate) fn succeeded_unless(mut self, code: i32) -> Option<String> {
        let status = self.ended();
        assert!(status.success() || status.code() == Some(code), "{status}\n{}", self.transcript());
        status.success().then(|| self.seen_lines.join("\n"))
    }

    /// Like `succeeded`, but also accepts this exit code.
    pub(crate) fn succeeded_or(mut self, code: i32) -> String {
        let status = self.ended();
        assert!(status.success() || status.code() == Some(code), "{status}\n{}", self.transcript());
        self.seen_lines.join("\n")
    }

    /// Waits for an exit with this code and returns the output.
    pub(crate) fn failed_with(mut self, code: i32) -> String {
        let status = self.ended();
        assert_eq!(status.code(), Some(code), "{}", self.transcript());
        self.seen_lines.join("\n")
    }

    /// Writes a line to its stdin.
    pub(crate) fn write_line(&mut self, line: &str) {
        writeln!(self.stdin.as_mut().expect("it is open"), "{line}").expect("it reads");
    }

    /// Closes its stdin, which makes the test programs stop.
    pub(crate) fn close_stdin(&mut self) {
        self.stdin = None;
    }

    /// Sends SIGKILL.
    pub(crate) fn kill(&mut self) {
        self.child.kill().expect("our own child can be killed");
        self.ended();
    }

    /// Sends a signal by name.
    pub(crate) fn signal(&self, name: &str) {
        let sent = Command::new("sh").args(["-c", &format!("kill -s {name} {}", self.id())]).status();
        assert!(sent.expect("there is a shell").success());
    }

    /// The output so far, without waiting for more.
    pub(crate) fn so_far(&mut self) -> String {
        self.seen_lines.extend(self.lines.try_iter());
        self.seen_lines.join("\n")
    }

    /// The output so far, for a failure message.
    pub(crate) fn transcript(&self) -> String {
        format!("{} said:\n{}", self.name, self.seen_lines.join("\n"))
    }
}

impl Drop for Program {
    fn drop(&mut self) {
        // It may have ended already.
        let _ = self.child.kill();
        let _ = self.child.wait();
        // `libfaketime` removes its shared memory only at a regular exit.
        if self.name.contains("libfaketime") {
            for name in ["faketime_shm", "sem.faketime_sem"] {
                let _ = std::fs::remove_file(format!("/dev/shm/{name}_{}", self.id()));
            }
        }
        if std::thread::panicking() {
            self.seen_lines.extend(self.lines.try_iter());
            eprintln!("{}", self.transcript());
        }
    }
}

fn read(from: PipeReader) -> Receiver<String> {
    #[expect(clippy::disallowed_methods, reason = "a bounded channel allocates all its slots at once")]
    let (send, lines) = channel();
    std::thread::spawn(move || {
        for line in BufReader::new(from).split(b'\n').map_while(Result::ok) {
            if send.send(String::from_utf8_lossy(&line).into_owned()).is_err() {
                break;
            }
        }
    });
    lines
}

/// Prepares a Python program of `tests/sdk/python`.
pub(crate) fn python(name: &str) -> Command {
    let mut command = Command::new(given("OUTLAST_PYTHON"));
    command.arg("-u").arg(sdk("python").join(name));
    command
}

/// Prepares a JavaScript program of `tests/sdk/js`.
pub(crate) fn node(name: &str) -> Command {
    let mut command = Command::new(given("OUTLAST_NODE"));
    command.arg(sdk("js").join(name));
    command
}

/// Prepares a program of `tests/sdk/java`, for a JVM too short-lived to benefit from its optimising compiler.
pub(crate) fn java(class: &str) -> Command {
    let mut command = Command::new("java");
    command.args(["-XX:TieredStopAtLevel=1", "-XX:+UseSerialGC", "-cp"]);
    command.arg(given("OUTLAST_JAVA_CLASSES")).arg(class);
    command
}

/// Prepares the program of `tests/sdk/go`.
pub(crate) fn go(_sources: &str) -> Command {
    Command::new(given("OUTLAST_GO"))
}

fn sdk(language: &str) -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/sdk").join(language)
}

/// The path of a tool that `cargo xtask test --all` provides.
///
/// Without it the test fails, after recording the variable so that the runner can report the test as skipped.
pub(crate) fn given(variable: &str) -> PathBuf {
    if let Some(path) = std::env::var_os(variable) {
        return path.into();
    }
    if let (Some(unmet), Some(test)) = (std::env::var_os("OUTLAST_UNMET"), std::thread::current().name()) {
        std::fs::write(Path::new(&unmet).join(test), variable).expect("the runner has created the directory");
    }
    panic!("{variable} is not set: run `cargo xtask test blackbox`")
}
