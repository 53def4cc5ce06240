//! Emulated hosts with their own network and clock, and the links between them.
//!
//! Each host is a network namespace with one TUN interface. This process forwards packets between them, and delays,
//! drops or duplicates some. That exercises the kernel's real TCP without needing an optional kernel module.

#![expect(unsafe_code, reason = "only an `ioctl` gives an interface its name, and `std` has none")]

use std::collections::BTreeMap;
use std::fs::{File, OpenOptions};
use std::hash::{DefaultHasher, Hasher as _};
use std::io::{Read as _, Write as _};
use std::ops::Range;
use std::path::Path;
use std::process::Command;
use std::sync::atomic::{AtomicU32, Ordering};
use std::sync::{Arc, Condvar, Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};

use rustix::ioctl::{Updater, ioctl, opcode};

use crate::namespaces::host::{Clock, Host};
use crate::program::{Program, given};
use crate::scratch::Scratch;

/// Larger than any packet on these interfaces.
const PACKET_BYTES_MAX: usize = 2 << 10;
/// Maximum queueing delay on a rate-limited link.
const QUEUE_MAX: Duration = Duration::from_millis(30);
/// `TUNSETIFF` from the kernel's `if_tun.h`, for raw packets without an extra header.
const NAME_INTERFACE: u32 = opcode::write::<i32>(b'T', 202);
const PACKETS_ALONE: i16 = 0x1001;

/// Network conditions. They are drawn per packet, which also reorders packets.
#[derive(Debug, Clone)]
pub(super) struct NetworkConditions {
    /// One-way latency.
    pub(super) delay: Range<Duration>,
    /// Packets dropped per thousand.
    pub(super) lost: u64,
    /// Packets duplicated per thousand.
    pub(super) doubled: u64,
}

/// Packet counts by outcome.
#[derive(Debug, Clone, Copy, Default)]
pub(super) struct Counts {
    pub(super) lost: u64,
    pub(super) doubled: u64,
    pub(super) overtaken: u64,
}

/// The emulated network between hosts, which are indexed from 0.
#[derive(Debug)]
pub(super) struct Wires {
    scratch: Scratch,
    /// A program in each host's network keeps it alive.
    keepers: Vec<Program>,
    air: Arc<SharedNetwork>,
}

#[derive(Debug)]
struct SharedNetwork {
    inside: Mutex<Inner>,
    /// Notified when a packet is queued.
    moved: Condvar,
}

#[derive(Debug)]
struct Inner {
    conditions: NetworkConditions,
    /// Cut links, as source and destination.
    cut: Vec<(usize, usize)>,
    /// The MTU of each link that has a limit.
    mtu: BTreeMap<(usize, usize), usize>,
    /// Extra latency to and from a host.
    detained: BTreeMap<usize, Duration>,
    /// Transmission time per byte, and the time until which each link is busy.
    byte_takes: Duration,
    busy: BTreeMap<(usize, usize), Instant>,
    /// Packets in flight with their destinations, by arrival time and sequence.
    in_flight: BTreeMap<(Instant, u64), (usize, Vec<u8>)>,
    drawn: u64,
    counts: Counts,
}

impl Inner {
    /// A deterministic pseudo-random number.
    fn draw(&mut self, below: u64) -> u64 {
        self.drawn += 1;
        let mut hasher = DefaultHasher::new();
        hasher.write_u64(self.drawn);
        hasher.finish() % below
    }

    /// When a packet's transmission ends; `None` if the link's queue is full.
    fn leaves(&mut self, link: (usize, usize), packet: &[u8]) -> Option<Instant> {
        let now = Instant::now();
        let busy = Some(self.busy.entry(link).or_insert(now)).filter(|busy| **busy <= now + QUEUE_MAX)?;
        *busy = now.max(*busy) + self.byte_takes * u32::try_from(packet.len()).expect("it is short");
        Some(*busy)
    }

    fn set_out(&mut self, from: usize, to: usize, packet: &[u8]) {
        if self.cut.contains(&(from, to)) || self.mtu.get(&(from, to)).is_some_and(|mtu| packet.len() > *mtu)
        {
            return;
        }
        if self.draw(1_000) < self.conditions.lost {
            self.counts.lost += 1;
            return;
        }
        let Some(leaves) = self.leaves((from, to), packet) else { return };
        let leaves = leaves + [from, to].iter().filter_map(|host| self.detained.get(host)).sum::<Duration>();
        let is_doubled = self.draw(1_000) < self.conditions.doubled;
        self.counts.doubled += u64::from(is_doubled);
        for _ in 0..=u64::from(is_doubled) {
            let Range { start, end } = self.conditions.delay;
            let spread = u64::try_from((end - start).as_micros()).expect("it is short");
            let arrives = leaves + start + Duration::from_micros(self.draw(spread.max(1)));
            let later = (arrives, u64::MAX);
            self.counts.overtaken += u64::from(self.in_flight.range(later..).next().is_some());
            self.in_flight.insert((arrives, self.drawn), (to, packet.to_owned()));
        }
    }
}

impl SharedNetwork {
    fn lock(&self) -> MutexGuard<'_, Inner> {
        // Every update leaves the state consistent, so poisoning is harmless.
        self.inside.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Reads a host's packets until its interface is removed.
    fn listen(&self, from: usize, mut interface: &File) {
        let mut packet = [0; PACKET_BYTES_MAX];
        while let Ok(length) = interface.read(&mut packet) {
            // IPv4. The last byte of the destination address identifies the host.
            if let [0x40..0x50, ..] = packet[..length]
                && let Some(to) = packet[..length].get(19).and_then(|last| last.checked_sub(1))
            {
                self.lock().set_out(from, to.into(), &packet[..length]);
                self.moved.notify_one();
            }
        }
    }

    /// Delivers packets until all other references are dropped.
    fn deliver(self: &Arc<Self>, interfaces: &[Arc<File>]) {
        let mut inner = self.lock();
        while Arc::strong_count(self) > 1 {
            let now = Instant::now();
            let Some(first) = inner.in_flight.first_entry() else {
                let waited = self.moved.wait_timeout(inner, Duration::from_secs(1));
                inner = waited.unwrap_or_else(PoisonError::into_inner).0;
                continue;
            };
            let arrives = first.key().0;
            if arrives > now {
                let waited = self.moved.wait_timeout(inner, arrives - now);
                inner = waited.unwrap_or_else(PoisonError::into_inner).0;
                continue;
            }
            let (to, packet) = first.remove();
            if let Some(mut interface) = interfaces.get(to).map(|interface| &**interface) {
                // A removed or full interface drops the packet, like a real one.
                let _lost = interface.write(&packet);
            }
        }
    }
}

impl Wires {
    pub(super) fn new(hosts: usize, conditions: NetworkConditions) -> Self {
        let inner = Inner {
            conditions,
            cut: Vec::new(),
            mtu: BTreeMap::new(),
            detained: BTreeMap::new(),
            byte_takes: Duration::ZERO,
            busy: BTreeMap::new(),
            in_flight: BTreeMap::new(),
            drawn: 0,
            counts: Counts::default(),
        };
        let network = Arc::new(SharedNetwork { inside: Mutex::new(inner), moved: Condvar::new() });
        let (holders, interfaces): (Vec<_>, Vec<_>) = (0..hosts).map(connect).unzip();
        for (host, interface) in interfaces.iter().cloned().enumerate() {
            let network = Arc::clone(&network);
            std::thread::spawn(move || network.listen(host, &interface));
        }
        let delivers = Arc::clone(&network);
        std::thread::spawn(move || delivers.deliver(&interfaces));
        let wires = Self { scratch: Scratch::new(), keepers: holders, air: network };
        (0..hosts).for_each(|host| wires.set_clock(host, 0));
        wires
    }

    /// A host's IP address.
    pub(super) fn address(host: usize) -> String {
        format!("10.98.0.{}", host + 1)
    }

    /// A handle for running programs on a host.
    pub(super) fn host(&self, host: usize) -> Host {
        let clock = Clock { library: given("OUTLAST_FAKETIME"), file: self.clock(host) };
        Host { network: Some(self.keepers[host].id()), clock: Some(clock) }
    }

    fn clock(&self, host: usize) -> std::path::PathBuf {
        self.scratch.join(&format!("clock-{host}"))
    }

    /// Sets a host's wall clock offset, in seconds.
    pub(super) fn set_clock(&self, host: usize, seconds: i64) {
        let written = self.scratch.join("clock");
        std::fs::write(&written, format!("{seconds:+}")).expect("the scratch directory can be written to");
        // The rename makes the change atomic.
        std::fs::rename(&written, self.clock(host)).expect("our own file can be renamed");
    }

    /// Cuts or heals the link from one host to another, in that direction only.
    pub(super) fn cut(&self, from: usize, to: usize, is_cut: bool) {
        let mut inner = self.air.lock();
        inner.cut.retain(|link| *link != (from, to));
        inner.cut.extend(is_cut.then_some((from, to)));
    }

    /// Limits every link to `bytes` per second.
    pub(super) fn narrow(&self, bytes: u32) {
        self.air.lock().byte_takes = Duration::from_secs(1) / bytes;
    }

    /// Silently drops packets larger than `bytes` in this direction.
    pub(super) fn limit_packets(&self, from: usize, to: usize, bytes: usize) {
        self.air.lock().mtu.insert((from, to), bytes);
    }

    /// Adds latency to and from a host.
    pub(super) fn detain(&self, host: usize, by: Duration) {
        self.air.lock().detained.insert(host, by);
    }

    /// The packet counts so far.
    pub(super) fn counts(&self) -> Counts {
        self.air.lock().counts
    }
}

/// Creates a host's network namespace, and returns it with this process's end of its interface.
fn connect(host: usize) -> (Program, Arc<File>) {
    static NEXT: AtomicU32 = AtomicU32::new(0);
    let name = format!("wire{}", NEXT.fetch_add(1, Ordering::Relaxed));
    let interface = open_interface(&name).unwrap_or_else(|error| panic!("make an interface: {error}"));
    let mut holder = Command::new("unshare");
    holder.args(["--net", "sh", "-c", "ip link set lo up && echo up && exec cat"]);
    let mut holder = Program::start(&mut holder);
    holder.wait_for_lines(1, "up");
    ip(&["link", "set", &name, "netns", &holder.id().to_string()]);
    let there = Host { network: Some(holder.id()), ..Host::default() };
    let address = format!("{}/24", Wires::address(host));
    for words in [["address", "add", &address, "dev", &name], ["link", "set", "dev", &name, "up"]] {
        let mut command = Command::new("ip");
        command.args(words);
        Program::start(&mut there.run(command)).succeeded();
    }
    (holder, Arc::new(interface))
}

fn ip(words: &[&str]) {
    Program::start(Command::new("ip").args(words)).succeeded();
}

/// The kernel's `ifreq`.
#[repr(C)]
struct Interface {
    name: [u8; 16],
    flags: i16,
    rest: [u8; 22],
}

fn open_interface(name: &str) -> std::io::Result<File> {
    let file = OpenOptions::new().read(true).write(true).open(Path::new("/dev/net/tun"))?;
    let mut interface = Interface { name: [0; 16], flags: PACKETS_ALONE, rest: [0; 22] };
    interface.name[..name.len()].copy_from_slice(name.as_bytes());
    // SAFETY: this ioctl takes a 40-byte `ifreq` and writes the interface name into it.
    unsafe { ioctl(&file, Updater::<NAME_INTERFACE, Interface>::new(&mut interface))? };
    Ok(file)
}
