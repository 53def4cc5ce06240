//! Sizes as Kubernetes (`64Mi`, `500M`, `129e6`) and people (`1.5 GB`, `64mib`) write them.
//!
//! A unit with `i` is a power of 1024, and any other a power of 1000. Fractions are rounded down to a byte.

use bytesize::ByteSize;

use super::show_unit;

const BYTE_UNITS: [(&str, u64); 5] =
    [("TiB", 1 << 40), ("GiB", 1 << 30), ("MiB", 1 << 20), ("KiB", 1 << 10), ("B", 1)];
const DECIMAL_UNITS: [(&str, u64); 3] = [("GB", 1_000_000_000), ("MB", 1_000_000), ("B", 1)];
const MALFORMED: &str = "is not a number with a unit, like `64MiB`, `500MB` or `512B`";
/// A smaller number without a unit was probably not meant as bytes.
const BARE_BYTES_MIN: u64 = 1 << 16;

/// The shortest exact form of a size.
pub(crate) fn show(bytes: u64) -> String {
    std::cmp::min_by_key(show_unit(bytes, &BYTE_UNITS), show_unit(bytes, &DECIMAL_UNITS), String::len)
}

/// Parses a size into bytes.
pub fn parse(text: &str) -> Result<u64, &'static str> {
    let text = text.trim();
    if text.starts_with('-') {
        return Err("is negative");
    }
    if text.contains(',') {
        return Err("has a comma, which could separate decimals or thousands; write `1.5GB` or `1500MB`");
    }
    // `bytesize` reads no exponent, so a number is written out first.
    let bare = text.parse::<f64>().ok();
    match bare.map_or_else(|| text.to_owned(), |number| number.to_string()).parse() {
        Ok(ByteSize(u64::MAX)) => Err("is too large"),
        Ok(ByteSize(..BARE_BYTES_MIN)) if bare.is_some_and(|number| number > 0.0) => Err(MALFORMED),
        Ok(ByteSize(bytes)) => Ok(bytes),
        Err(_) => Err(MALFORMED),
    }
}

#[cfg(test)]
mod tests {
    use super::parse;

    #[test]
    fn binary_and_decimal_units_differ() {
        for text in ["1536MiB", "1536Mi", "1.5Gi", "1.5 gib", "1610612736", "1610612736B", "1.610612736e+09"]
        {
            assert_eq!(parse(text), Ok(3 << 29), "{text}");
        }
        for text in ["500M", "500m", "500 MB", ".5G", "500000k", "5E8"] {
            assert_eq!(parse(text), Ok(500_000_000), "{text}");
        }
        assert_eq!([parse("0"), parse("512B")], [Ok(0), Ok(512)]);
    }

    #[test]
    fn ambiguous_sizes_are_rejected() {
        for text in [
            "", "512", "0.5", "inf", "1.5", "MiB", "1,500MB", "-1Mi", "1.2.3M", "5Mbit", "1e99", "99999Pi",
            "1G 5M",
        ] {
            assert!(parse(text).is_err(), "{text}");
        }
    }
}
