//! The parsers for sizes and times in flags, settings, cluster files and requests.
//!
//! An error is a phrase that follows the quoted value, such as "is too large". Durations are in [`api::duration`], and
//! keywords are matched by [`api::is_keyword`].

pub mod size;
#[cfg(test)]
mod tests;
pub mod time;

/// Formats the number in the largest unit that represents it exactly.
pub(crate) fn show_unit(number: u64, units: &[(&str, u64)]) -> String {
    let exact = units.iter().find(|(_, factor)| number > 0 && number.is_multiple_of(*factor));
    match exact {
        Some((unit, factor)) => format!("{}{unit}", number / factor),
        None => "0".to_owned(),
    }
}
