//! Quoting for the commands that the API and the explorer suggest.

/// Quotes a value as one word of a POSIX shell.
pub fn shell_word(word: &str) -> String {
    if !word.is_empty() && word.chars().all(|it| it.is_ascii_alphanumeric() || "-_./:@,".contains(it)) {
        return word.to_owned();
    }
    // A terminal would act on pasted control characters, even between quotes.
    let word = word.replace(['\r', '\n', '\t'], " ").replace(char::is_control, "\u{fffd}");
    format!("'{}'", word.replace('\'', r"'\''"))
}
