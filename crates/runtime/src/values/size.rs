//! Sizes as Kubernetes (`64Mi`, `500M`, `129e6`) and people (`1.5 GB`, `64mib`) write them.
//!
//! A unit with `i` is a power of 1024, and any other a power of 1000. Fractions are rounded up to a byte.

use super::duration::{TOO_LARGE, is_numeric, scale};

const MALFORMED: &str = "is not a number with a unit, like `64MiB`";
/// A smaller number without a unit was probably not meant as bytes.
const BARE_BYTES_MIN: u64 = 1 << 16;
const PREFIXES: [[&str; 4]; 5] = [
    ["k", "kilo", "ki", "kibi"],
    ["m", "mega", "mi", "mebi"],
    ["g", "giga", "gi", "gibi"],
    ["t", "tera", "ti", "tebi"],
    ["p", "peta", "pi", "pebi"],
];

/// Parses a size into bytes.
pub fn parse(text: &str) -> Result<u64, &'static str> {
    let text = text.trim().to_ascii_lowercase().replace('_', "");
    if text.starts_with('-') {
        return Err("is negative");
    }
    if text.contains(',') {
        return Err("has a comma, which could separate decimals or thousands; write `1.5GB` or `1500MB`");
    }
    let text = text.strip_prefix('+').unwrap_or(&text);
    let (number, unit) = text.split_at(text.find(|letter| !is_numeric(letter)).unwrap_or(text.len()));
    match scale(number, unit_bytes(unit.trim()).ok_or(MALFORMED)?) {
        Ok(1..BARE_BYTES_MIN) if unit.is_empty() => Err(MALFORMED),
        Err(why) if why != TOO_LARGE => Err(MALFORMED),
        bytes => bytes,
    }
}

fn unit_bytes(unit: &str) -> Option<u64> {
    if let Some(exponent) = unit.strip_prefix('e') {
        return 10_u64.checked_pow(exponent.parse().ok()?);
    }
    let prefix = ["bytes", "byte", "b"].into_iter().find_map(|it| unit.strip_suffix(it)).unwrap_or(unit);
    if prefix.is_empty() {
        return Some(1);
    }
    let (power, _) = (1_u32..).zip(PREFIXES).find(|(_, names)| names.contains(&prefix))?;
    Some(u64::pow(if prefix.ends_with('i') { 1024 } else { 1000 }, power))
}

#[cfg(test)]
mod tests {
    use super::parse;

    #[test]
    fn binary_and_decimal_units_differ() {
        for text in
            ["1536MiB", "1536Mi", "1.5Gi", "1.5 gib", "1610612736", "1_610_612_736 bytes", "1.610612736e+09"]
        {
            assert_eq!(parse(text), Ok(3 << 29), "{text}");
        }
        for text in ["500M", "500m", "500 MB", ".5G", "500000k", "5E8", "+500\u{a0}megabytes"] {
            assert_eq!(parse(text), Ok(500_000_000), "{text}");
        }
        assert_eq!([parse("0"), parse("512B")], [Ok(0), Ok(512)]);
    }

    #[test]
    fn ambiguous_sizes_are_rejected() {
        for text in
            ["", "512", "1.5", "MiB", "1,500MB", "-1Mi", "1.2.3M", "5Mbit", "1e99", "99999Pi", "1G 5M"]
        {
            assert!(parse(text).is_err(), "{text}");
        }
    }
}
