//! Keyword matching for flags, settings, cluster files and requests.

use serde::de::{Deserialize as _, Deserializer, Error as _};

/// Whether `text` spells `keyword`, ignoring case, `-` and `_`.
pub fn is_keyword(text: &str, keyword: &str) -> bool {
    fn letters(text: &str) -> impl Iterator<Item = u8> {
        text.bytes().filter(|byte| !b"-_".contains(byte)).map(|byte| byte.to_ascii_lowercase())
    }
    letters(text.trim()).eq(letters(keyword))
}

/// Decodes one of `spellings`. An error lists `names`.
pub(crate) fn deserialize<'de, D: Deserializer<'de>, T: Copy>(
    from: D,
    spellings: &[(&str, T)],
    names: &'static [&'static str],
) -> Result<T, D::Error> {
    let text = String::deserialize(from)?;
    let found = spellings.iter().find(|(name, _)| is_keyword(&text, name));
    found.map(|(_, value)| *value).ok_or_else(|| D::Error::unknown_variant(&text, names))
}

/// Like `wire_names!`, for an enum that users type. Also implements `Deserialize` with [`is_keyword`].
macro_rules! keywords {
    ($name:ident { $($variant:ident: $text:literal $(| $alias:literal)*),* $(,)? }) => {
        $crate::json::wire_names!($name { $($variant: $text),* });

        impl<'de> Deserialize<'de> for $name {
            fn deserialize<D: serde::Deserializer<'de>>(from: D) -> Result<Self, D::Error> {
                let spellings = [$(($text, Self::$variant), $(($alias, Self::$variant),)*)*];
                $crate::keyword::deserialize(from, &spellings, &[$($text),*])
            }
        }
    };
}
pub(crate) use keywords;

#[cfg(test)]
mod tests {
    use serde_json::{from_value, json};

    use crate::{HubOwnership, HubSurvive, RoleName};

    #[test]
    fn keywords_ignore_case_and_separators() {
        for text in ["every_site", "every-site", "EverySite", "EVERY_SITE"] {
            assert_eq!(from_value::<HubOwnership>(json!(text)).unwrap(), HubOwnership::EverySite);
        }
        assert_eq!("Recovery_Admin".parse(), Ok(RoleName::RecoveryAdmin));
        assert_eq!("site".parse(), Ok(HubSurvive::Region));
        let error = "rack".parse::<HubSurvive>().unwrap_err().to_string();
        assert!(error.contains("`host`, `zone`, `region`"), "{error}");
    }
}
