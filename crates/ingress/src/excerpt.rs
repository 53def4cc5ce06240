//! Shortens texts that may quote input of any length.

const ELLIPSIS: &str = " [...] ";

/// Cuts the middle out of a text above `bytes_max`. An error names its subject first and its remedy last.
pub fn excerpt(text: String, bytes_max: usize) -> String {
    if text.len() <= bytes_max {
        return text;
    }
    let half = bytes_max.saturating_sub(ELLIPSIS.len()) / 2;
    let is_boundary = |index: &usize| text.is_char_boundary(*index);
    let head = (0..=half).rfind(is_boundary).unwrap_or(0);
    let tail = (text.len() - half..text.len()).find(is_boundary).unwrap_or(text.len());
    [&text[..head], ELLIPSIS, &text[tail..]].concat()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn both_ends_are_kept_and_no_character_is_split() {
        assert_eq!(excerpt("é".repeat(8), 16), "é".repeat(8));
        assert_eq!(excerpt(format!("a{}z", "é".repeat(8)), 16), "aé [...] éz");
    }
}
