//! Reads the kernel's table of TCP sockets, to find the process or the user behind an address.
//!
//! It is in `/proc`, so nothing is found on other systems or without permission.

use std::fs::{self, File};
use std::io::{BufRead as _, BufReader};
use std::net::{IpAddr, SocketAddr};

/// The state of a TCP socket.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum TcpState {
    /// It accepts connections.
    Listening,
    /// It is connected in both directions.
    Established,
    /// It is connecting or closing.
    Changing,
}

/// A socket that a process holds. IPv4-mapped addresses are given as IPv4.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct TcpSocket {
    /// The address of this end.
    pub local: SocketAddr,
    /// The address of the other end.
    pub remote: SocketAddr,
    /// Its state when the table was read.
    pub state: TcpState,
    /// The id of the user who created it.
    pub user: u32,
    /// Identifies it among a process's descriptors. Never 0.
    pub inode: u64,
}

/// The sockets of this network namespace. Reading them blocks, for milliseconds on a busy machine.
pub fn tcp_sockets() -> impl Iterator<Item = TcpSocket> {
    let tables = ["/proc/self/net/tcp", "/proc/self/net/tcp6"].into_iter().flat_map(File::open);
    tables
        .flat_map(|table| BufReader::new(table).lines().map_while(Result::ok))
        .filter_map(|line| parse(&line))
}

/// The user whose process on this machine holds a connection from `client` to `server`.
pub fn client_user(client: SocketAddr, server: SocketAddr) -> Option<u32> {
    let ends = (canonical(client), canonical(server));
    let find = || tcp_sockets().find(|it| (it.local, it.remote) == ends);
    // The kernel can skip a row if the table changes while it is read.
    find().or_else(find).map(|it| it.user)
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

fn listens_on(TcpSocket { local, state, .. }: &TcpSocket, address: SocketAddr) -> bool {
    let is_wildcard = local.ip().is_unspecified() && local.port() == address.port();
    *state == TcpState::Listening && (is_wildcard || *local == address)
}

fn parse(line: &str) -> Option<TcpSocket> {
    let fields: Vec<&str> = line.split_whitespace().collect();
    let [_, local, remote, state, _, _, _, user, _, inode, ..] = fields[..] else { return None };
    Some(TcpSocket {
        local: parse_address(local)?,
        remote: parse_address(remote)?,
        state: match state {
            "0A" => TcpState::Listening,
            "01" => TcpState::Established,
            _ => TcpState::Changing,
        },
        user: user.parse().ok()?,
        // A socket that its process has closed has no inode, and the kernel shows it as root's.
        inode: inode.parse().ok().filter(|inode| *inode != 0)?,
    })
}

/// The kernel prints an IP address as 32-bit words in the machine's byte order.
fn parse_address(text: &str) -> Option<SocketAddr> {
    let (words, port) = text.split_once(':')?;
    let mut bytes = Vec::<u8>::new();
    for at in (0..words.len()).step_by(8) {
        bytes.extend(u32::from_str_radix(words.get(at..at + 8)?, 16).ok()?.to_ne_bytes());
    }
    let ip = match <[u8; 4]>::try_from(bytes) {
        Ok(short) => IpAddr::from(short),
        Err(long) => IpAddr::from(<[u8; 16]>::try_from(long).ok()?),
    };
    Some(SocketAddr::new(ip.to_canonical(), u16::from_str_radix(port, 16).ok()?))
}

fn canonical(address: SocketAddr) -> SocketAddr {
    SocketAddr::new(address.ip().to_canonical(), address.port())
}

#[cfg(all(test, target_os = "linux", target_endian = "little"))]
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
    fn lines_of_other_states_and_ports_do_not_match() {
        let line = "   0: 0100007F:0FA1 00000000:0000 0A 00000000:00000000 00:00000000 00000000  1000        0 4242 1 0 100";
        let listens = |line: &str, at: &str| listens_on(&parse(line).unwrap(), at.parse().unwrap());
        assert_eq!(parse(line).map(|it| (it.user, it.inode)), Some((1_000, 4_242)));
        assert!(listens(line, "127.0.0.1:4001"));
        assert!(!listens(line, "127.0.0.2:4001") && !listens(line, "127.0.0.1:4002"));
        assert!(!listens(&line.replace(" 0A ", " 01 "), "127.0.0.1:4001"));
        assert_eq!(parse("  sl  local_address rem_address"), None);
    }

    #[test]
    fn a_mapped_address_equals_its_ipv4_address() {
        let parse = |text| parse_address(text).unwrap().to_string();
        assert_eq!(parse("0100007F:0FA1"), "127.0.0.1:4001");
        assert_eq!(parse("0000000000000000FFFF00000100007F:0FA1"), "127.0.0.1:4001");
        assert_eq!(parse("00000000000000000000000001000000:0FA1"), "[::1]:4001");
    }
}
