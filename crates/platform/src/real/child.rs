//! What a child process takes over from this one.

#![expect(
    unsafe_code,
    reason = "`std` has no safe way to act between fork and exec, or on unowned descriptors"
)]

use std::os::fd::{BorrowedFd, RawFd};
use std::os::unix::process::CommandExt as _;
use std::process::Command;

use rustix::io::{Errno, FdFlags, fcntl_setfd};
use rustix::process::{getpid, getppid};

/// The child inherits only its standard streams. On Linux, it is killed when the spawning thread ends.
pub fn confine_child(command: &mut Command) -> std::io::Result<()> {
    let open = std::fs::read_dir(if cfg!(target_os = "linux") { "/proc/self/fd" } else { "/dev/fd" })?;
    let numbers = open.flatten().filter_map(|it| it.file_name().to_str()?.parse::<RawFd>().ok());
    let (extra, parent) = (numbers.filter(|number| *number > 2).collect::<Vec<_>>(), getpid());
    let prepare = move || -> std::io::Result<()> {
        for number in &extra {
            // SAFETY: the child has one thread, and the call only sets a flag or fails with EBADF.
            let _closed = fcntl_setfd(unsafe { BorrowedFd::borrow_raw(*number) }, FdFlags::CLOEXEC);
        }
        // This runs after the change of user, which would clear the signal.
        #[cfg(target_os = "linux")]
        let _best_effort =
            rustix::process::set_parent_process_death_signal(Some(rustix::process::Signal::KILL));
        if getppid() == Some(parent) { Ok(()) } else { Err(Errno::SRCH.into()) }
    };
    // SAFETY: the closure only makes system calls. It neither allocates nor locks.
    unsafe { command.pre_exec(prepare) };
    Ok(())
}
