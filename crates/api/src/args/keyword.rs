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
pub fn choice<T>(names: &'static [&'static str]) -> impl TypedValueParser<Value = T>
where
    T: FromStr + Clone + Send + Sync + 'static,
{
    KeywordParser::<T> {
        values: names.iter().copied().map(PossibleValue::new).collect(),
        parse: |text| text.to_ascii_lowercase().replace('-', "_").parse().ok(),
    }
}

/// Parses a [`ValueEnum`] that has names of several words.
pub fn variant<T: ValueEnum + Send + Sync + 'static>() -> impl TypedValueParser<Value = T> {
    KeywordParser::<T> {
        values: T::value_variants().iter().filter_map(T::to_possible_value).collect(),
        parse: |text| {
            let is_named =
                |it: PossibleValue| it.get_name_and_aliases().any(|name| crate::is_keyword(text, name));
            T::value_variants().iter().find(|it| it.to_possible_value().is_some_and(is_named)).cloned()
        },
    }
}

/// Parses `on` or `off`.
pub fn switch() -> impl TypedValueParser<Value = bool> {
    PossibleValuesParser::new(["on", "off"]).map(|text| text.eq_ignore_ascii_case("on"))
}

/// Parses `true` or `false`.
pub fn boolean() -> impl TypedValueParser<Value = bool> {
    PossibleValuesParser::new(["true", "false"]).map(|text| text.eq_ignore_ascii_case("true"))
}
