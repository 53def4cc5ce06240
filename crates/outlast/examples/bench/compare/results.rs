//! The result of each step of a sequence. Restate's handler and Outlast's worker both compile this file.

use std::sync::LazyLock;
use std::sync::atomic::{AtomicU64, Ordering};

use serde_json::value::RawValue;

/// The environment variable that gives a worker the name of its payload.
pub const VARIABLE: &str = "BENCH_PAYLOAD";
pub const PAYLOADS: [Payload; 5] = [
    Payload { name: "tiny", bytes: 0, is_random: false },
    Payload { name: "2k", bytes: 2_000, is_random: false },
    Payload { name: "20k", bytes: 20_000, is_random: false },
    Payload { name: "2k-random", bytes: 2_000, is_random: true },
    Payload { name: "20k-random", bytes: 20_000, is_random: true },
];
const BASE64: &[u8; 64] = b"ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz0123456789+/";
const WAREHOUSES: [&str; 4] = ["north", "south", "harbour", "central"];
/// More than an order line and the document's end.
const LINE_MAX: usize = 120;

static CHOSEN: LazyLock<Payload> = LazyLock::new(|| {
    let name = std::env::var(VARIABLE).unwrap_or_default();
    PAYLOADS.into_iter().find(|payload| payload.name == name).unwrap_or(PAYLOADS[0])
});

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Payload {
    pub name: &'static str,
    /// The length of a result, or 0 for the greeting alone.
    bytes: usize,
    /// Holds random Base64, which LZ4 cannot shrink, instead of order lines.
    is_random: bool,
}

/// A JSON document with the greeting. No two documents are the same.
pub fn result(name: &str) -> serde_json::Result<Box<RawValue>> {
    static CALLS: AtomicU64 = AtomicU64::new(0);
    let Payload { bytes, is_random, .. } = *CHOSEN;
    if bytes == 0 {
        return RawValue::from_string(format!("\"Hello {name}!\""));
    }
    let mut random = Random(CALLS.fetch_add(1, Ordering::Relaxed) << 32);
    let mut json = String::with_capacity(bytes + 8);
    json.extend([r#"{"greeting":"Hello "#, name, r#"!","lines":["#]);
    while !is_random && json.len() + LINE_MAX < bytes {
        push_line(&mut json, random.draw());
    }
    json.truncate(json.trim_end_matches(',').len());
    json.push_str(r#"],"attachment":""#);
    while json.len() < bytes - 2 {
        json.extend(random.draw().to_le_bytes().map(|byte| char::from(BASE64[usize::from(byte % 64)])));
    }
    json.truncate(bytes - 2);
    json.push_str("\"}");
    RawValue::from_string(json)
}

/// The greeting in a result. It is empty if the result has the wrong length, so the client rejects the output.
pub fn greeting(result: &RawValue) -> &str {
    let json = result.get();
    let found = match CHOSEN.bytes {
        0 => json.split('"').nth(1),
        bytes => json.split('"').nth(3).filter(|_| json.len() == bytes),
    };
    found.unwrap_or_default()
}

fn push_line(json: &mut String, random: u64) {
    let [sku @ .., quantity, euros, cents] = random.to_le_bytes();
    let digit = |byte: u8| char::from(b'1' + byte % 9);
    json.push_str(r#"{"sku":""#);
    json.extend(sku.into_iter().flat_map(|byte| [char::from(b'A' + byte / 16), digit(byte % 16)]));
    json.push_str(r#"","quantity":"#);
    json.push(digit(quantity));
    json.push_str(r#","price":"#);
    json.extend([digit(euros / 9), digit(euros), '.', digit(cents / 9), digit(cents)]);
    json.extend([r#","currency":"EUR","warehouse":""#, WAREHOUSES[usize::from(quantity / 64)], "\"},"]);
}

/// The SplitMix64 generator.
struct Random(u64);

impl Random {
    fn draw(&mut self) -> u64 {
        self.0 = self.0.wrapping_add(0x9e37_79b9_7f4a_7c15);
        let mixed = (self.0 ^ (self.0 >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
        let mixed = (mixed ^ (mixed >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb);
        mixed ^ (mixed >> 31)
    }
}
