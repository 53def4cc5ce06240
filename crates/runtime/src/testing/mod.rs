//! Test support for the crates above. It has no feature flag, so that tests reuse the ordinary build of this crate.
//!
//! [`cable`] carries frames between nodes of one process, [`docs`] keeps generated pages fresh, and [`clock`] provides
//! a wall clock that can jump.

pub mod cable;
pub mod clock;
pub mod docs;

/// Letters that compression cannot shorten, for tests that fill a log, a disk or a link.
pub fn noise(seed: u64, bytes: usize) -> String {
    let mut state = seed;
    let letter = |_| {
        state = state.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1_442_695_040_888_963_407);
        let [high, low, ..] = state.to_be_bytes();
        char::from(b"aA"[usize::from(high & 1)] + low % 26)
    };
    (0..bytes).map(letter).collect()
}
