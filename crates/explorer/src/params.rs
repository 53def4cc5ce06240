//! Query and form parameters, and the relative URLs built from them.

use std::str::FromStr;

use url::form_urlencoded;

use crate::client::{Result, invalid};

/// Parameters in their original order. Browsers submit blank fields, so an empty value counts as absent.
#[derive(Clone, Default)]
pub(crate) struct Params(Vec<(String, String)>);

impl Params {
    pub(crate) fn parse(encoded: &[u8]) -> Self {
        Self(form_urlencoded::parse(encoded).into_owned().filter(|(_, value)| !value.is_empty()).collect())
    }

    pub(crate) fn pairs(&self) -> impl Iterator<Item = (&str, &str)> {
        self.0.iter().map(|(name, value)| (name.as_str(), value.as_str()))
    }

    pub(crate) fn get(&self, name: &str) -> &str {
        self.pairs().find(|pair| pair.0 == name).map_or("", |pair| pair.1)
    }

    pub(crate) fn all(&self, name: &str) -> Vec<String> {
        self.pairs().filter(|pair| pair.0 == name).map(|pair| pair.1.to_owned()).collect()
    }

    pub(crate) fn has(&self, name: &str) -> bool {
        !self.get(name).is_empty()
    }

    pub(crate) fn optional(&self, name: &str) -> Option<String> {
        self.has(name).then(|| self.get(name).to_owned())
    }

    /// A value without the spaces that copying adds around it. Spaces alone stay, so that a filter never vanishes.
    pub(crate) fn typed(&self, name: &str) -> Option<String> {
        self.optional(name).map(|text| trim(&text))
    }

    pub(crate) fn required(&self, name: &str) -> Result<&str> {
        self.has(name).then(|| self.get(name)).ok_or_else(|| invalid(format!("`{name}` is required")))
    }

    pub(crate) fn number<T: FromStr>(&self, name: &str) -> Result<T> {
        self.required(name)?.parse().map_err(|_| invalid(format!("`{name}` must be a whole number")))
    }

    /// Replaces parameters. An empty value removes one.
    pub(crate) fn with(&self, changes: &[(&str, &str)]) -> Self {
        let kept = self.pairs().filter(|pair| changes.iter().all(|change| change.0 != pair.0));
        let all = kept.chain(changes.iter().copied().filter(|change| !change.1.is_empty()));
        Self(all.map(|(name, value)| (name.to_owned(), value.to_owned())).collect())
    }

    /// The URL of `page` with these parameters. It cannot leave the explorer's directory.
    pub(crate) fn url(&self, page: &str) -> String {
        let page: String = page.chars().filter(|it| it.is_ascii_lowercase() || *it == '-').collect();
        let query = form_urlencoded::Serializer::new(String::new()).extend_pairs(&self.0).finish();
        if query.is_empty() { format!("./{page}") } else { format!("./{page}?{query}") }
    }
}

/// See [`Params::typed`].
pub(crate) fn trim(text: &str) -> String {
    crate::view::format::or(text.trim(), text).to_owned()
}

pub(crate) fn url(page: &str, params: &[(&str, &str)]) -> String {
    Params::default().with(params).url(page)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn urls_stay_in_the_directory_and_keep_any_id() {
        assert_eq!(url("//other/../x", &[("blank", "")]), "./otherx");
        for id in ["..", "a/b", "a&b=c#d", " + %2F", "\r\n"] {
            let link = url("instance", &[("id", id)]);
            assert_eq!(Params::parse(link.strip_prefix("./instance?").unwrap().as_bytes()).get("id"), id);
        }
    }
}
