//! Keyword arguments, in any case and with `-` or `_`.

use std::ffi::OsStr;
use std::str::FromStr;

use clap::builder::{PossibleValue, PossibleValuesParser, TypedValueParser};
use clap::{Arg, Command, ValueEnum};

#[derive(Clone)]
struct KeywordParser<T> {
    values: Vec<PossibleValue>,
    parse: fn(&str) -> Option<T>,
}

impl<T: Clone + Send + Sync + 'static> TypedValueParser for KeywordParser<T> {
    type Value = T;

    fn parse_ref(&self, command: &Command, arg: Option<&Arg>, value: &OsStr) -> Result<T, clap::Error> {
        value.to_str().and_then(self.parse).ok_or_else(|| {
            // clap's own error lists the values and suggests the nearest.
            let error = PossibleValuesParser::new(self.values.clone()).parse_ref(command, arg, value).err();
            error.unwrap_or_else(|| clap::Error::new(clap::error::ErrorKind::InvalidValue))
        })
    }

    fn possible_values(&self) -> Option<Box<dyn Iterator<Item = PossibleValue> + '_>> {
        Some(Box::new(self.values.iter().cloned()))
    }
}

/// Parses an API enum. The help lists `names`.
pub(crate) fn choice<T>(names: &'static [&'static str]) -> impl TypedValueParser<Value = T>
where
    T: FromStr + Clone + Send + Sync + 'static,
{
    KeywordParser::<T> {
        values: names.iter().copied().map(PossibleValue::new).collect(),
        parse: |text| text.to_ascii_lowercase().replace('-', "_").parse().ok(),
    }
}

/// Parses a [`ValueEnum`] that has names of several words. For other enums, [`ignore_case`] is enough.
pub(crate) fn variant<T: ValueEnum + Send + Sync + 'static>() -> impl TypedValueParser<Value = T> {
    KeywordParser::<T> {
        values: T::value_variants().iter().filter_map(T::to_possible_value).collect(),
        parse: |text| {
            let is_named =
                |it: PossibleValue| it.get_name_and_aliases().any(|name| api::is_keyword(text, name));
            T::value_variants().iter().find(|it| it.to_possible_value().is_some_and(is_named)).cloned()
        },
    }
}

/// Makes the possible values of all arguments case-insensitive.
pub(super) fn ignore_case(command: Command) -> Command {
    command
        .mut_args(|arg| if arg.get_action().takes_values() { arg.ignore_case(true) } else { arg })
        .mut_subcommands(ignore_case)
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The arguments of `command` and its subcommands that reject another spelling of a valid value.
    fn strict_arguments(command: &Command) -> Vec<String> {
        let mut strict: Vec<String> = command.get_subcommands().flat_map(strict_arguments).collect();
        for arg in command.get_arguments().filter(|arg| arg.get_action().takes_values()) {
            let probe = Arg::new("value").value_parser(arg.get_value_parser().clone());
            let probe = Command::new("probe").arg(probe.ignore_case(arg.is_ignore_case_set()));
            let accepts = |text: &str| probe.clone().try_get_matches_from(["probe", text]).is_ok();
            let mut keywords = arg.get_possible_values().into_iter();
            let is_duration =
                arg.get_value_names().is_some_and(|it| ["DURATION", "SECONDS"].contains(&it[0].as_str()));
            if !keywords.all(|it| accepts(&it.get_name().to_uppercase().replace('-', "_")))
                || is_duration && !["PT30S", "5min", "1w"].into_iter().any(accepts)
            {
                strict.push(format!("{} {}", command.get_name(), arg.get_id()));
            }
        }
        strict
    }

    #[test]
    fn every_keyword_and_duration_argument_uses_the_shared_parsers() {
        assert_eq!(strict_arguments(&crate::args::help::command()), [""; 0]);
    }
}
