//! Converts a request body to UTF-8. Like .NET, it honours a byte order mark and the `charset` parameter.

use axum::body::Bytes;
use http::{HeaderMap, header};

/// The lower-case `charset` of the content type, or an empty string.
pub(super) fn declared(headers: &HeaderMap) -> String {
    let kind = headers.get(header::CONTENT_TYPE).and_then(|value| value.to_str().ok()).unwrap_or("");
    let mut parameters = kind.split(';').filter_map(|parameter| parameter.split_once('='));
    let charset = parameters.find(|(name, _)| name.trim().eq_ignore_ascii_case("charset"));
    charset.map_or("", |(_, value)| value.trim().trim_matches('"')).to_ascii_lowercase()
}

/// Returns the body unchanged if it cannot be converted, so that its parser reports the invalid byte.
pub(super) fn to_utf8(body: Bytes, charset: &str) -> Bytes {
    let text = match (&body[..], charset) {
        ([0xef, 0xbb, 0xbf, ..], _) => return body.slice(3..),
        ([0xff, 0xfe, 0, 0, rest @ ..], _) => utf32(rest, u32::from_le_bytes),
        ([0, 0, 0xfe, 0xff, rest @ ..], _) => utf32(rest, u32::from_be_bytes),
        ([0xff, 0xfe, rest @ ..], _) => utf16(rest, u16::from_le_bytes),
        ([0xfe, 0xff, rest @ ..], _) => utf16(rest, u16::from_be_bytes),
        // Clients often mislabel UTF-8. JSON in a wider encoding always has a zero byte.
        (all, _) if !all.contains(&0) && std::str::from_utf8(all).is_ok() => None,
        (all, "utf-16" | "utf-16le" | "unicode") => utf16(all, u16::from_le_bytes),
        (all, "utf-16be") => utf16(all, u16::from_be_bytes),
        (all, "utf-32" | "utf-32le") => utf32(all, u32::from_le_bytes),
        (all, "utf-32be") => utf32(all, u32::from_be_bytes),
        (all, "iso-8859-1" | "latin1") => Some(all.iter().copied().map(char::from).collect()),
        _ => None,
    };
    text.map_or(body, Bytes::from)
}

fn utf16(bytes: &[u8], unit: fn([u8; 2]) -> u16) -> Option<String> {
    let (units, []) = bytes.as_chunks::<2>() else { return None };
    char::decode_utf16(units.iter().copied().map(unit)).map(Result::ok).collect()
}

fn utf32(bytes: &[u8], unit: fn([u8; 4]) -> u32) -> Option<String> {
    let (units, []) = bytes.as_chunks::<4>() else { return None };
    units.iter().copied().map(unit).map(char::from_u32).collect()
}
