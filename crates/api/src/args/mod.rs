//! Parsers for the command-line arguments that the request types declare.

pub mod duration;
mod keyword;

use clap::builder::{NonEmptyStringValueParser, TypedValueParser};

pub use self::keyword::{boolean, choice, switch, variant};

/// Refuses an empty argument, such as an unset shell variable.
pub fn not_empty() -> impl TypedValueParser<Value = String> {
    NonEmptyStringValueParser::new()
}

/// Makes a path absolute, because the nodes have another working directory.
pub(crate) fn url_or_path(text: &str) -> std::io::Result<String> {
    if text.is_empty() || text.contains("://") {
        return Ok(text.to_owned());
    }
    Ok(std::path::absolute(text)?.display().to_string())
}

/// Omits a flag that was not given, which the previous release's servers would reject if they did not know it.
pub(crate) fn is_unset(flag: &Option<bool>) -> bool {
    *flag != Some(true)
}
