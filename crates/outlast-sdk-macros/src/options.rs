//! Parses the optional `name = "…"` argument of an attribute.
//!
//! Each macro parses the attributes inside its item itself.

use syn::parse::{Parse, ParseStream};
use syn::{LitStr, Token};

/// An optional override of the item's name in the task hub.
pub(crate) struct Name(Option<LitStr>);

impl Parse for Name {
    fn parse(input: ParseStream<'_>) -> syn::Result<Self> {
        if input.is_empty() {
            return Ok(Self(None));
        }
        let key: syn::Ident = input.parse()?;
        if key != "name" {
            return Err(syn::Error::new(key.span(), "the only option is `name = \"…\"`"));
        }
        input.parse::<Token![=]>()?;
        let name: LitStr = input.parse()?;
        input.parse::<Option<Token![,]>>()?;
        if name.value().is_empty() || !input.is_empty() {
            return Err(syn::Error::new(name.span(), "expected one non-empty name"));
        }
        Ok(Self(Some(name)))
    }
}

impl Name {
    /// The explicit name.
    pub(crate) fn given(&self) -> Option<&LitStr> {
        self.0.as_ref()
    }

    /// The explicit name, or else the derived one.
    pub(crate) fn or(&self, derived: &str) -> String {
        self.0.as_ref().map_or_else(|| derived.to_owned(), LitStr::value)
    }
}
