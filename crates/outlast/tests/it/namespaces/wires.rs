//! Hosts with a network and a clock of their own, and the wires between them.
//!
//! Each host is a network namespace with one interface, whose other end is here: what a host sends to another is
//! read, delayed, lost or doubled, and written to that one. So TCP of the real kernel has to cope with it, without a
//! module that the kernel may lack. Not here: which faults come when (`mod`).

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

/// More than any packet of these interfaces has.
const PACKET_BYTES_MAX: usize = 2 << 10;
/// How long a packet may wait for a narrow link.
const QUEUE_MAX: Duration = Duration::from_millis(30);
/// `TUNSETIFF` of the kernel's `if_tun.h`, with packets as they are, without a head.
const NAME_INTERFACE: u32 = opcode::write::<i32>(b'T', 202);
const PACKETS_ALONE: i16 = 0x1001;

/// What becomes of packets; each has its own luck, so that they also overtake each other.
#[derive(Debug, Clone)]
pub(super) struct Weather {
    /// How long one takes.
    pub(super) delay: Range<Duration>,
    /// How many of a thousand are lost.
    pub(super) lost: u64,
    /// How many of a thousand come twice.
    pub(super) doubled: u64,
}

/// How often what has happened to packets.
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
    air: Arc<Air>,
}

#[derive(Debug)]
struct Air {
    inside: Mutex<Inside>,
    /// A packet has set out.
    moved: Condvar,
}

#[derive(Debug)]
struct Inside {
    weather: Weather,
    /// Links that are cut, by whom they lead from and to.
    cut: Vec<(usize, usize)>,
    /// The longest packet that gets through a link, where not all do.
    mtu: BTreeMap<(usize, usize), usize>,
    /// How much longer packets from and to a host take.
    detained: BTreeMap<usize, Duration>,
    /// How long a byte takes to get onto a link, and until when each link is busy with those before.
    byte_takes: Duration,
    busy: BTreeMap<(usize, usize), Instant>,
    /// Where packets arrive, and when; those of one moment in order.
    on_the_way: BTreeMap<(Instant, u64), (usize, Vec<u8>)>,
    drawn: u64,
    counts: Counts,
}

impl Inside {
    /// A number that nobody can tell beforehand, and the same in every run.
    fn draw(&mut self, below: u64) -> u64 {
        self.drawn += 1;
        let mut hasher = DefaultHasher::new();
        hasher.write_u64(self.drawn);
        hasher.finish() % below
    }

    /// When a packet has got onto its link; `None`: too many wait for that.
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
        if self.draw(1_000) < self.weather.lost {
            self.counts.lost += 1;
            return;
        }
        let Some(leaves) = self.leaves((from, to), packet) else { return };
        let leaves = leaves + [from, to].iter().filter_map(|host| self.detained.get(host)).sum::<Duration>();
        let is_doubled = self.draw(1_000) < self.weather.doubled;
        self.counts.doubled += u64::from(is_doubled);
        for _ in 0..=u64::from(is_doubled) {
            let Range { start, end } = self.weather.delay;
            let spread = u64::try_from((end - start).as_micros()).expect("it is short");
            let arrives = leaves + start + Duration::from_micros(self.draw(spread.max(1)));
            let later = (arrives, u64::MAX);
            self.counts.overtaken += u64::from(self.on_the_way.range(later..).next().is_some());
            self.on_the_way.insert((arrives, self.drawn), (to, packet.to_owned()));
        }
    }
}

impl Air {
    fn lock(&self) -> MutexGuard<'_, Inside> {
        // Each step leaves it whole.
        self.inside.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Takes what a host sends until its interface is gone.
    fn listen(&self, from: usize, mut interface: &File) {
        let mut packet = [0; PACKET_BYTES_MAX];
        while let Ok(length) = interface.read(&mut packet) {
            // Version 4 of the protocol; the receiver's last byte says who it is.
            if let [0x40..0x50, ..] = packet[..length]
                && let Some(to) = packet[..length].get(19).and_then(|last| last.checked_sub(1))
            {
                self.lock().set_out(from, to.into(), &packet[..length]);
                self.moved.notify_one();
            }
        }
    }

    /// Delivers for as long as anybody else knows of this.
    fn deliver(self: &Arc<Self>, interfaces: &[Arc<File>]) {
        let mut inside = self.lock();
        while Arc::strong_count(self) > 1 {
            let now = Instant::now();
            let Some(first) = inside.on_the_way.first_entry() else {
                let waited = self.moved.wait_timeout(inside, Duration::from_secs(1));
                inside = waited.unwrap_or_else(PoisonError::into_inner).0;
                continue;
            };
            let arrives = first.key().0;
            if arrives > now {
                let waited = self.moved.wait_timeout(inside, arrives - now);
                inside = waited.unwrap_or_else(PoisonError::into_inner).0;
                continue;
            }
            let (to, packet) = first.remove();
            if let Some(mut interface) = interfaces.get(to).map(|interface| &**interface) {
                // An interface that is gone or full loses it, as any would.
                let _lost = interface.write(&packet);
            }
        }
    }
}

impl Wires {
    /// So many hosts.
    pub(super) fn new(hosts: usize, weather: Weather) -> Self {
        let inside = Inside {
            weather,
            cut: Vec::new(),
            mtu: BTreeMap::new(),
            detained: BTreeMap::new(),
            byte_takes: Duration::ZERO,
            busy: BTreeMap::new(),
            on_the_way: BTreeMap::new(),
            drawn: 0,
            counts: Counts::default(),
        };
        let air = Arc::new(Air { inside: Mutex::new(inside), moved: Condvar::new() });
        let (keepers, interfaces): (Vec<_>, Vec<_>) = (0..hosts).map(connect).unzip();
        for (host, interface) in interfaces.iter().cloned().enumerate() {
            let air = Arc::clone(&air);
            std::thread::spawn(move || air.listen(host, &interface));
        }
        let delivers = Arc::clone(&air);
        std::thread::spawn(move || delivers.deliver(&interfaces));
        let wires = Self { scratch: Scratch::new(), keepers, air };
        (0..hosts).for_each(|host| wires.set_clock(host, 0));
        wires
    }

    /// Where a host is reached.
    pub(super) fn address(host: usize) -> String {
        format!("10.98.0.{}", host + 1)
    }

    /// For programs that are to run on it.
    pub(super) fn host(&self, host: usize) -> Host {
        let clock = Clock { library: given("OUTLAST_FAKETIME"), file: self.clock(host) };
        Host { network: Some(self.keepers[host].id()), clock: Some(clock) }
    }

    fn clock(&self, host: usize) -> std::path::PathBuf {
        self.scratch.join(&format!("clock-{host}"))
    }

    /// Sets a host's wall clock to so many seconds after the right time.
    pub(super) fn set_clock(&self, host: usize, seconds: i64) {
        let written = self.scratch.join("clock");
        std::fs::write(&written, format!("{seconds:+}")).expect("the scratch directory can be written to");
        // Whoever reads it sees the old time or the new one.
        std::fs::rename(&written, self.clock(host)).expect("our own file can be renamed");
    }

    /// Cuts or mends the link from one host to another, in this direction alone.
    pub(super) fn cut(&self, from: usize, to: usize, is_cut: bool) {
        let mut inside = self.air.lock();
        inside.cut.retain(|link| *link != (from, to));
        inside.cut.extend(is_cut.then_some((from, to)));
    }

    /// From now on each link takes so many bytes a second.
    pub(super) fn narrow(&self, bytes: u32) {
        self.air.lock().byte_takes = Duration::from_secs(1) / bytes;
    }

    /// From now on longer packets are lost in this direction, and nobody is told.
    pub(super) fn limit_packets(&self, from: usize, to: usize, bytes: usize) {
        self.air.lock().mtu.insert((from, to), bytes);
    }

    /// From now on packets from and to a host take so much longer.
    pub(super) fn detain(&self, host: usize, by: Duration) {
        self.air.lock().detained.insert(host, by);
    }

    /// What has happened to packets so far.
    pub(super) fn counts(&self) -> Counts {
        self.air.lock().counts
    }
}

/// A host's network, and the end of its interface that is here.
fn connect(host: usize) -> (Program, Arc<File>) {
    static NEXT: AtomicU32 = AtomicU32::new(0);
    let name = format!("wire{}", NEXT.fetch_add(1, Ordering::Relaxed));
    let interface = open_interface(&name).unwrap_or_else(|error| panic!("make an interface: {error}"));
    let mut keeper = Command::new("unshare");
    keeper.args(["--net", "sh", "-c", "ip link set lo up && echo up && exec cat"]);
    let mut keeper = Program::start(&mut keeper);
    keeper.wait_for_lines(1, "up");
    ip(&["link", "set", &name, "netns", &keeper.id().to_string()]);
    let there = Host { network: Some(keeper.id()), ..Host::default() };
    let address = format!("{}/24", Wires::address(host));
    for words in [["address", "add", &address, "dev", &name], ["link", "set", "dev", &name, "up"]] {
        let mut command = Command::new("ip");
        command.args(words);
        Program::start(&mut there.run(command)).succeeded();
    }
    (keeper, Arc::new(interface))
}

fn ip(words: &[&str]) {
    Program::start(Command::new("ip").args(words)).succeeded();
}

/// What the kernel reads and writes as `ifreq`.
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
    // SAFETY: for this number the kernel takes an `ifreq`, which is 40 bytes long, and puts the name into it.
    unsafe { ioctl(&file, Updater::<NAME_INTERFACE, Interface>::new(&mut interface))? };
    Ok(file)
}
