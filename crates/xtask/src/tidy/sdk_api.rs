//! Checks that the Rust SDK still declares everything in its released API.
//!
//! The comparison is syntactic: exports, signatures without parameter names, fields, variants and trait
//! implementations. Declarations that were dropped on purpose are listed in `removed.txt`.

use std::collections::BTreeSet;

use anyhow::Result;
use quote::{ToTokens, quote};
use syn::punctuated::Punctuated;
use syn::{Attribute, Field, FnArg, Ident, ImplItem, Item, Signature, TraitItem, Type, UseTree, Visibility};

use super::{Repository, source};

const SOURCES: &str = "crates/outlast-sdk/src/";
const RELEASED: &str = "crates/outlast/tests/released/sdk-api.txt";
const REMOVED: &str = "crates/outlast/tests/released/removed.txt";

pub(super) fn check(repository: &Repository) -> Vec<String> {
    if !repository.texts.contains_key(RELEASED) {
        return vec![format!("{RELEASED} is missing")];
    }
    let current = declarations(repository);
    // Each later release has a record of the same name in its own folder.
    let released: BTreeSet<&str> =
        repository.ending("/sdk-api.txt").flat_map(|(_, text)| text.lines()).collect();
    let removed: BTreeSet<&str> =
        repository.texts.get(REMOVED).into_iter().flat_map(|text| text.lines()).collect();
    let missing = released.difference(&removed).filter(|line| !current.lines.contains(**line));
    missing
        .map(|line| format!("`{line}` was released: keep it, or list it in {REMOVED} and the changelog"))
        .collect()
}

/// Prints the current API in the format of the released list.
pub(crate) fn print() -> Result<()> {
    declarations(&Repository::load()?).lines.iter().for_each(|line| println!("{line}"));
    Ok(())
}

fn declarations(repository: &Repository) -> Api {
    let files = repository.rust().filter(|(path, _)| path.starts_with(SOURCES) && !path.contains("tests"));
    let items: Vec<Item> = files.flat_map(|(_, text)| source::items(text)).collect();
    let mut api = Api::default();
    items.iter().for_each(|item| api.add_item(item));
    // A second pass, because a block may precede its type.
    for item in &items {
        if let Item::Impl(block) = item {
            api.add_impl(block);
        }
    }
    api
}

#[derive(Default)]
struct Api {
    lines: BTreeSet<String>,
    /// Names of public types and traits.
    types: BTreeSet<Ident>,
}

impl Api {
    fn add(&mut self, declaration: impl ToTokens) {
        self.lines.insert(declaration.into_token_stream().to_string());
    }

    fn add_item(&mut self, item: &Item) {
        match item {
            Item::Use(export) if is_public(&export.vis) => self.add_export(&export.tree),
            Item::Mod(syn::ItemMod { vis, ident, .. }) if is_public(vis) => self.add(quote!(mod #ident)),
            Item::Fn(function) if is_public(&function.vis) => self.add(signature(&function.sig)),
            Item::Const(syn::ItemConst { vis, ident, ty, .. }) if is_public(vis) => {
                self.add(quote!(const #ident: #ty));
            }
            Item::Type(syn::ItemType { vis, ident, .. }) if is_public(vis) => self.add(quote!(type #ident)),
            Item::Struct(syn::ItemStruct { vis, ident: name, attrs, fields, .. }) if is_public(vis) => {
                self.add_type(name, attrs);
                for Field { ident, ty, .. } in fields.iter().filter(|field| is_public(&field.vis)) {
                    self.add(quote!(#name.#ident: #ty));
                }
            }
            Item::Enum(syn::ItemEnum { vis, ident: name, attrs, variants, .. }) if is_public(vis) => {
                self.add_type(name, attrs);
                for syn::Variant { ident, fields, .. } in variants {
                    let fields = fields.iter().map(|Field { ident, ty, .. }| quote!(#ident #ty));
                    self.add(quote!(#name::#ident(#(#fields),*)));
                }
            }
            Item::Trait(syn::ItemTrait { vis, ident: name, items, .. }) if is_public(vis) => {
                self.add_type(name, &[]);
                for item in items {
                    let member = match item {
                        TraitItem::Fn(method) => signature(&method.sig),
                        TraitItem::Const(syn::TraitItemConst { ident, ty, .. }) => quote!(const #ident: #ty),
                        TraitItem::Type(syn::TraitItemType { ident, bounds, .. }) => {
                            quote!(type #ident: #bounds)
                        }
                        _ => continue,
                    };
                    self.add(quote!(#name: #member));
                }
            }
            _ => {}
        }
    }

    fn add_export(&mut self, tree: &UseTree) {
        match tree {
            UseTree::Path(path) => self.add_export(&path.tree),
            UseTree::Group(group) => group.items.iter().for_each(|tree| self.add_export(tree)),
            UseTree::Rename(syn::UseRename { rename, .. }) => self.add(quote!(use #rename)),
            UseTree::Name(_) | UseTree::Glob(_) => self.add(quote!(use #tree)),
        }
    }

    fn add_type(&mut self, name: &Ident, attributes: &[Attribute]) {
        self.types.insert(name.clone());
        self.add(quote!(type #name));
        for derive in attributes.iter().filter(|attribute| attribute.path().is_ident("derive")) {
            let traits = derive.parse_args_with(Punctuated::<syn::Path, syn::Token![,]>::parse_terminated);
            for derived in traits.iter().flatten().map(|path| path.segments.last()) {
                self.add(quote!(#name: impl #derived));
            }
        }
    }

    fn add_impl(&mut self, block: &syn::ItemImpl) {
        let Type::Path(target) = &*block.self_ty else { return };
        let name = target.path.segments.last().map(|segment| &segment.ident);
        let Some(name) = name.filter(|name| self.types.contains(*name)) else { return };
        if let Some((path, _)) = &block.trait_ {
            let implemented = path.segments.last();
            self.add(quote!(#name: impl #implemented));
        }
        for item in &block.items {
            let member = match item {
                ImplItem::Fn(method) if is_public(&method.vis) => signature(&method.sig),
                ImplItem::Const(syn::ImplItemConst { vis, ident, ty, .. }) if is_public(vis) => {
                    quote!(const #ident: #ty)
                }
                _ => continue,
            };
            self.add(quote!(#name: #member));
        }
    }
}

fn is_public(visibility: &Visibility) -> bool {
    matches!(visibility, Visibility::Public(_))
}

fn signature(signature: &Signature) -> proc_macro2::TokenStream {
    let Signature { constness, asyncness, ident, generics, inputs, output, .. } = signature;
    let inputs = inputs.iter().map(|input| match input {
        FnArg::Receiver(receiver) => match &receiver.kind {
            syn::ReceiverKind::Reference(_, lifetime, mutability) => quote!(&#lifetime #mutability Self),
            syn::ReceiverKind::Typed(_, ty) => quote!(#ty),
            _by_value => quote!(Self),
        },
        FnArg::Typed(syn::PatType { ty, .. }) => quote!(#ty),
    });
    let bounds = &generics.where_clause;
    quote!(#constness #asyncness fn #ident #generics(#(#inputs),*) #output #bounds)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn additions_pass_and_removals_and_changed_signatures_do_not() {
        let path = format!("{SOURCES}lib.rs");
        let old = "#[derive(Clone)] pub struct A { pub b: u8 } impl A { pub fn c(mut self, d: u16) {} }";
        let released = Vec::from_iter(declarations(&Repository::of(&[(&path, old)])).lines).join("\n");
        let found = |from, to| {
            check(&Repository::of(&[(&path, &old.replace(from, to)), (RELEASED, &released)])).len()
        };
        assert_eq!(found("mut self, d", "self, renamed"), 0);
        assert_eq!(found("{} }", "{} pub fn added() {} }"), 0);
        for (from, to) in [("u16", "u32"), ("pub b", "b"), ("Clone", "Debug"), ("pub fn", "pub(crate) fn")] {
            assert_eq!(found(from, to), 1, "{from}");
        }
    }
}
