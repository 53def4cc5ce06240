//! Searches Rust source while telling code, comments and literals apart.
//!
//! Tokenising is slow in a debug build, so a file is tokenised only if its raw text has a match. A file with a syntax
//! error has no tokens; the compiler reports it.

use std::ops::Range;

use proc_macro2::{TokenStream, TokenTree};
use syn::spanned::Spanned as _;
use syn::visit::{self, Visit};

/// What a byte of the source belongs to.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Kind {
    Code,
    /// Includes doc comments.
    Comment,
    Literal,
}

/// Byte offsets of the occurrences of `needle` that start in `kind`. It must not start with a space or a bracket.
pub(super) fn find(source: &str, needle: &str, kind: Kind) -> Vec<usize> {
    if !source.contains(needle) {
        return Vec::new();
    }
    let tokens: TokenStream = source.parse().unwrap_or_default();
    let offsets = source.match_indices(needle).map(|(at, _)| at);
    offsets.filter(|at| kind_at(source, tokens.clone(), *at) == kind).collect()
}

fn kind_at(source: &str, tokens: TokenStream, at: usize) -> Kind {
    match tokens.into_iter().find(|token| token.span().byte_range().contains(&at)) {
        None => Kind::Comment,
        // A doc comment becomes `#[doc = "..."]`, and each of those tokens spans the whole comment.
        Some(TokenTree::Punct(punct)) if source[punct.span().byte_range()].len() > 1 => Kind::Comment,
        Some(TokenTree::Group(group)) => kind_at(source, group.stream(), at),
        Some(TokenTree::Literal(_)) => Kind::Literal,
        Some(TokenTree::Ident(_) | TokenTree::Punct(_)) => Kind::Code,
    }
}

/// The line of a byte offset, counted from 1.
pub(super) fn line_of(source: &str, at: usize) -> usize {
    source[..at].matches('\n').count() + 1
}

/// Byte ranges of the items marked `#[cfg(test)]`.
pub(super) fn test_items(source: &str) -> Vec<Range<usize>> {
    struct TestItems(Vec<Range<usize>>);

    impl Visit<'_> for TestItems {
        fn visit_item(&mut self, item: &syn::Item) {
            match item {
                syn::Item::Mod(syn::ItemMod { attrs, .. })
                | syn::Item::Fn(syn::ItemFn { attrs, .. })
                | syn::Item::Impl(syn::ItemImpl { attrs, .. })
                    if is_test_only(attrs) =>
                {
                    self.0.push(item.span().byte_range());
                }
                _ => visit::visit_item(self, item),
            }
        }
    }

    let mut found = TestItems(Vec::new());
    items(source).iter().for_each(|item| found.visit_item(item));
    found.0
}

pub(super) fn is_test_only(attributes: &[syn::Attribute]) -> bool {
    let conditions = attributes.iter().filter(|attribute| attribute.path().is_ident("cfg"));
    conditions.filter_map(|cfg| cfg.parse_args::<syn::Ident>().ok()).any(|name| name == "test")
}

/// The top-level items of a file.
pub(super) fn items(source: &str) -> Vec<syn::Item> {
    syn::parse_file(source).map(|file| file.items).unwrap_or_default()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn lines(source: &str, kind: Kind) -> Vec<usize> {
        find(source, "x", kind).into_iter().map(|at| line_of(source, at)).collect()
    }

    #[test]
    fn comments_and_strings_are_not_code() {
        let source = "//! é x\n/// x\nfn x() {\n// x\nr#\"\" x\"#;\n/* /* */ x */\nx() }";
        assert_eq!(lines(source, Kind::Code), [3, 7]);
        assert_eq!(lines(source, Kind::Comment), [1, 2, 4, 6]);
        assert_eq!(lines(source, Kind::Literal), [5]);
    }

    #[test]
    fn a_lifetime_is_code() {
        assert_eq!(lines("&'x str,\n'x', '\\'', b'x'", Kind::Code), [1]);
    }

    #[test]
    fn test_modules_are_found_whether_in_the_file_or_beside_it() {
        let source =
            "fn a() {}\n#[cfg(test)]\nmod tests {\n    fn b() {}\n}\nfn c() {}\n#[cfg(test)]\nmod more;\n";
        let found = test_items(source);
        assert_eq!(found.len(), 2);
        assert!(source[found[0].clone()].ends_with('}') && !source[found[0].clone()].contains("fn c"));
    }
}
