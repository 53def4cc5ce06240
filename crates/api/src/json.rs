//! Serde helpers shared by the API types.

use serde::de::{DeserializeOwned, Error, Visitor};
use serde::{Deserialize, Deserializer, Serialize, Serializer};
use serde_json::value::RawValue;
use serde_json::{Map, Number, Value};

/// Replaces the `\u` escapes of printable characters in JSON text, or in the start of one.
///
/// The value, its key order and its numbers stay the same. Control characters, and those that reorder or break
/// a line, stay escaped.
pub fn readable_json(text: &str) -> String {
    let (mut readable, mut rest) = (String::with_capacity(text.len()), text);
    while let Some((before, escape)) = rest.find('\\').map(|at| rest.split_at(at)) {
        readable.push_str(before);
        let unit = |at: usize| u16::from_str_radix(escape.get(at..at + 6)?.strip_prefix("\\u")?, 16).ok();
        let decoded = char::decode_utf16([0, 6].into_iter().map_while(unit)).next().and_then(Result::ok);
        let is_printable =
            |it: &char| !it.is_control() && !matches!(it, '\u{2028}'..='\u{202e}' | '\u{2066}'..='\u{2069}');
        let length = if let Some(letter) = decoded.filter(is_printable) {
            readable.extend(matches!(letter, '"' | '\\').then_some('\\'));
            readable.push(letter);
            6 * letter.len_utf16()
        } else {
            let kept = if escape.starts_with(r"\\") { r"\\" } else { r"\" };
            readable.push_str(kept);
            kept.len()
        };
        rest = escape.split_at(length).1;
    }
    readable + rest
}

/// Accepts `8.0` as well as `8`, because JSON does not distinguish them.
pub(crate) fn whole_number<'de, D: Deserializer<'de>>(from: D) -> Result<Option<u32>, D::Error> {
    let Some(number) = Option::<Number>::deserialize(from)? else { return Ok(None) };
    let whole = number.as_f64().and_then(|number| number.to_string().parse().ok());
    whole.map(Some).ok_or_else(|| Error::custom(format!("{number} is not a whole number of 32 bits")))
}

/// Like [`whole_number`], but rejects `null`.
pub(crate) fn required_whole_number<'de, D: Deserializer<'de>>(from: D) -> Result<u32, D::Error> {
    whole_number(from)?.ok_or_else(|| Error::custom("null is not a whole number"))
}

/// Reads a number from a string of digits.
pub(crate) fn decimal<'de, D: Deserializer<'de>>(from: D) -> Result<Option<u64>, D::Error> {
    let Some(text) = Option::<String>::deserialize(from)? else { return Ok(None) };
    let number = text.parse().ok().filter(|_| text.len() < 20 && !text.starts_with('+'));
    number.map(Some).ok_or_else(|| Error::custom("expected a string of 1 to 19 digits"))
}

/// The inverse of [`decimal`].
pub(crate) fn as_decimal<S: Serializer>(number: &Option<u64>, to: S) -> Result<S::Ok, S::Error> {
    number.map(|it| it.to_string()).serialize(to)
}

/// Keeps a `null` payload distinct from an absent one.
pub(crate) fn present<'de, D: Deserializer<'de>>(from: D) -> Result<Option<Box<RawValue>>, D::Error> {
    Box::deserialize(from).map(Some)
}

/// Decodes a request type that is nested in a response, ignoring the unknown fields it would reject.
pub(crate) fn lenient<'de, D: Deserializer<'de>, T: DeserializeOwned>(
    from: D,
) -> Result<Option<T>, D::Error> {
    Option::<KnownFields>::deserialize(from)?.map(T::deserialize).transpose().map_err(Error::custom)
}

/// Like [`lenient`], for a list.
pub(crate) fn lenient_list<'de, D: Deserializer<'de>, T: DeserializeOwned>(
    from: D,
) -> Result<Vec<T>, D::Error> {
    let items = Vec::<KnownFields>::deserialize(from)?;
    items.into_iter().map(|item| T::deserialize(item).map_err(Error::custom)).collect()
}

/// A JSON object that gives a struct only the fields that the struct declares.
#[derive(Deserialize)]
struct KnownFields(Map<String, Value>);

impl<'de> Deserializer<'de> for KnownFields {
    type Error = serde_json::Error;

    fn deserialize_any<V: Visitor<'de>>(self, visitor: V) -> serde_json::Result<V::Value> {
        Value::Object(self.0).deserialize_any(visitor)
    }

    fn deserialize_struct<V: Visitor<'de>>(
        mut self,
        _name: &'static str,
        fields: &'static [&'static str],
        visitor: V,
    ) -> serde_json::Result<V::Value> {
        self.0.retain(|key, _| fields.contains(&key.as_str()));
        self.deserialize_any(visitor)
    }

    serde::forward_to_deserialize_any! {
        bool i8 i16 i32 i64 u8 u16 u32 u64 f32 f64 char str string bytes byte_buf option unit unit_struct
        newtype_struct seq tuple tuple_struct map enum identifier ignored_any
    }
}

/// Implements `as_str`, `Display` and `FromStr` for an enum, using its JSON names.
macro_rules! wire_names {
    ($name:ident { $($variant:ident: $text:literal),* $(,)? }) => {
        impl $name {
            /// The name used in JSON.
            pub fn as_str(self) -> &'static str {
                match self {
                    $(Self::$variant => $text),*
                }
            }
        }

        impl std::fmt::Display for $name {
            fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
                f.pad(self.as_str())
            }
        }

        impl std::str::FromStr for $name {
            type Err = serde::de::value::Error;

            fn from_str(text: &str) -> Result<Self, Self::Err> {
                Self::deserialize(serde::de::value::StrDeserializer::new(text))
            }
        }
    };
}
pub(crate) use wire_names;

#[cfg(test)]
mod tests {
    use serde_json::{from_str, from_value, json};

    use crate::*;

    #[test]
    fn readable_json_keeps_the_value() {
        assert_eq!(readable_json(r#""J\u00fcrgen \ud83d\ude00 \u0022""#), r#""Jürgen 😀 \"""#);
        for kept in [r#""\\u00fc \n \u001b \u202e \ud83d x""#, r#""cut \u00"#, r"\ü\"] {
            assert_eq!(readable_json(kept), kept);
        }
    }

    #[test]
    fn responses_tolerate_additions_that_requests_reject() {
        let placement = json!({ "required_domains": ["/eu"], "added": 1 });
        assert!(from_value::<HubPlacement>(placement.clone()).is_err());
        let mut hub = json!(Hub::default());
        hub["placement"] = placement;
        hub["state"] = json!("added");
        hub["added"] = json!(1);
        let hub: Hub = from_value(hub).unwrap();
        assert_eq!(hub.state, HubState::Unknown);
        assert_eq!(hub.placement.unwrap().required_domains, ["/eu"]);

        let mut lease = json!(HubLease::default());
        lease["grants"] = json!([{ "site": "west", "added": 1 }]);
        assert_eq!(from_value::<HubLease>(lease).unwrap().grants[0].site, "west");
    }

    #[test]
    fn a_fence_in_a_string_is_exact() {
        let body = |text: &str| json!({ "operations": [], "fence_text": text, "dry_run": false });
        let read: Transaction = from_value(body("9007199254740993")).unwrap();
        assert_eq!((read.fence_text, json!(read)), (Some((1 << 53) + 1), body("9007199254740993")));
        for text in ["", "+1", "-1", "1e3", "18446744073709551616"] {
            assert!(from_value::<Transaction>(body(text)).is_err(), "{text}");
        }
    }

    #[test]
    fn a_null_payload_differs_from_an_absent_one() {
        let mut instance = json!(Instance::default());
        instance["output"] = json!(null);
        let instance: Instance = from_str(&instance.to_string()).unwrap();
        assert!(instance.input.is_none());
        assert_eq!(instance.output.unwrap().get(), "null");
    }
}
