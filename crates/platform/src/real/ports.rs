//! Reads the kernel's table of TCP sockets, to find the process or the user behind an address.
//!
//! It is in `/proc`, so nothing is found on other systems or without permission.

use std::fs;
use std::net::SocketAddr;

use procfs_core::net::{TcpNetEntries, TcpNetEntry, TcpState};
use procfs_core::{ExplicitSystemInfo, FromReadSI as _};

/// Only the byte order matters to the socket tables.
const SYSTEM: ExplicitSystemInfo = ExplicitSystemInfo {
    is_little_endian: cfg!(target_endian = "little"),
    boot_time_secs: 0,
    ticks_per_second: 0,
    page_size: 0,
};

/// The sockets that processes hold in this network namespace. IPv4-mapped addresses are given as IPv4.
///
/// Reading them blocks, for milliseconds on a busy machine.
pub fn tcp_sockets() -> impl Iterator<Item = TcpNetEntry> {
    let paths = ["/proc/self/net/tcp", "/proc/self/net/tcp6"].into_iter();
    let sockets = paths.flat_map(|path| TcpNetEntries::from_file(path, &SYSTEM)).flat_map(|table| table.0);
    // A socket that its process has closed has no inode, and the kernel shows it as root's.
    sockets.filter(|it| it.inode != 0).map(|mut it| {
        it.local_address = canonical(it.local_address);
        it.remote_address = canonical(it.remote_address);
        it
    })
}

/// The user whose process on this machine holds a connection from `client` to `server`.
pub fn client_user(client: SocketAddr, server: SocketAddr) -> Option<u32> {
    let ends = (canonical(client), canonical(server));
    let find = || tcp_sockets().find(|it| (it.local_address, it.remote_address) == ends);
    // The kernel can skip a row if the table changes while it is read.
    find().or_else(find).map(|it| it.uid)
}

/// The effective user id of this process.
pub fn own_user() -> u32 {
    rustix::process::geteuid().as_raw()
}

/// The process that listens on an address, as `name (pid 123)`. It may be stale at once, so it is only for messages.
pub fn listener_of(address: SocketAddr) -> Option<String> {
    let socket = tcp_sockets().find(|it| listens_on(it, canonical(address)))?;
    let wanted = format!("socket:[{}]", socket.inode);
    let processes = fs::read_dir("/proc").ok()?.flatten();
    let pid = processes
        .filter_map(|entry| entry.file_name().into_string().ok())
        .find(|pid| pid.bytes().all(|byte| byte.is_ascii_digit()) && has_open(pid, &wanted))?;
    let name = fs::read_to_string(format!("/proc/{pid}/comm")).unwrap_or_default();
    Some(format!("{} (pid {pid})", name.trim()))
}

fn has_open(pid: &str, wanted: &str) -> bool {
    let Ok(files) = fs::read_dir(format!("/proc/{pid}/fd")) else { return false };
    let mut targets = files.flatten().filter_map(|file| fs::read_link(file.path()).ok());
    targets.any(|target| target.as_os_str() == wanted)
}

fn listens_on(TcpNetEntry { local_address: local, state, .. }: &TcpNetEntry, address: SocketAddr) -> bool {
    let is_wildcard = local.ip().is_unspecified() && local.port() == address.port();
    *state == TcpState::Listen && (is_wildcard || *local == address)
}

fn canonical(address: SocketAddr) -> SocketAddr {
    SocketAddr::new(address.ip().to_canonical(), address.port())
}

#[cfg(all(test, target_os = "linux"))]
mod tests {
    use std::net::{TcpListener, TcpStream};

    use super::*;

    #[test]
    fn listening_process_is_found_by_its_address() {
        let listener = TcpListener::bind("127.0.0.1:0").expect("a free port");
        let address = listener.local_addr().expect("it is bound");
        let pid = format!("(pid {})", std::process::id());
        assert!(listener_of(address).is_some_and(|found| found.ends_with(&pid)));
    }

    #[test]
    fn a_connection_has_a_user_only_until_its_client_closes_it() {
        let listener = TcpListener::bind("127.0.0.1:0").expect("a free port");
        let server = listener.local_addr().expect("it is bound");
        let stream = TcpStream::connect(server).expect("it listens");
        let (_accepted, client) = listener.accept().expect("a client connects");
        assert_eq!(client_user(client, server), Some(own_user()));
        drop(stream);
        assert_eq!(client_user(client, server), None);
    }

    #[test]
    fn only_a_listener_on_that_address_matches() {
        let listener = TcpListener::bind("127.0.0.1:0").expect("a free port");
        let address = listener.local_addr().expect("it is bound");
        let mut socket = tcp_sockets().find(|it| listens_on(it, address)).expect("it is listed");
        assert!(!listens_on(&socket, SocketAddr::from(([127, 0, 0, 2], address.port()))));
        assert!(!listens_on(&socket, SocketAddr::new(address.ip(), address.port() - 1)));
        socket.state = TcpState::Established;
        assert!(!listens_on(&socket, address));
    }

    #[test]
    fn a_mapped_address_equals_its_ipv4_address() {
        let parse = |text: &str| text.parse::<SocketAddr>().unwrap();
        assert_eq!(canonical(parse("[::ffff:127.0.0.1]:4001")), parse("127.0.0.1:4001"));
    }
}
