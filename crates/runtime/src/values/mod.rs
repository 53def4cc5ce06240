//! The parsers for durations, sizes and times in flags, settings, cluster files and requests.
//!
//! An error is a phrase that follows the quoted value, such as "is too large". Keywords are matched by
//! [`api::is_keyword`].

pub mod duration;
pub mod size;
#[cfg(test)]
mod tests;
pub mod time;
