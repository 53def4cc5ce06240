//! Finds import cycles between the top-level modules of a crate.
//!
//! An import is a path outside test code that starts with `crate`, `super` or `self`, in a `use` or anywhere else,
//! including the arguments of a macro. A name that `lib.rs` imports belongs to the module that it comes from, and an
//! item that `lib.rs` defines to the module `lib`.

use std::collections::{BTreeMap, BTreeSet, VecDeque};

use proc_macro2::{Span, TokenStream, TokenTree};
use syn::spanned::Spanned as _;
use syn::visit::{self, Visit};

use super::Repository;
use super::source::{is_test_only, items};

/// The crates whose top-level modules must form layers.
const CRATES: [&str; 4] = ["archive", "engine", "node", "peers"];
/// Stands for the items of `lib.rs`.
const ROOT: &str = "lib";

/// For each module, the modules that it uses, with the first import of each.
type Graph = BTreeMap<String, BTreeMap<String, String>>;

pub(super) fn check(repository: &Repository) -> Vec<String> {
    let mut found = Vec::new();
    for name in CRATES {
        let graph = graph_of(repository, &format!("crates/{name}/src"));
        let mut reported = BTreeSet::new();
        for cycle in graph.keys().filter_map(|module| shortest_cycle(&graph, module)) {
            if reported.insert(BTreeSet::from_iter(cycle.clone())) {
                let imports = cycle.windows(2).map(|edge| format!("\n    {}", graph[edge[0]][edge[1]]));
                found.push(format!("{name}: {}{}", cycle.join(" -> "), String::from_iter(imports)));
            }
        }
    }
    found
}

/// The modules on a shortest way from `start` back to it, with `start` at both ends.
fn shortest_cycle<'a>(graph: &'a Graph, start: &'a str) -> Option<Vec<&'a str>> {
    let (mut ways, mut seen) = (VecDeque::from([vec![start]]), BTreeSet::new());
    while let Some(way) = ways.pop_front() {
        for next in graph.get(*way.last()?).into_iter().flat_map(BTreeMap::keys) {
            let longer = [&way[..], &[next.as_str()]].concat();
            if next == start {
                return Some(longer);
            }
            if seen.insert(next) {
                ways.push_back(longer);
            }
        }
    }
    None
}

fn graph_of(repository: &Repository, folder: &str) -> Graph {
    let mut imports = Imports {
        repository,
        folder,
        file: String::new(),
        module: Vec::new(),
        owners: BTreeMap::new(),
        found: Vec::new(),
    };
    imports.read_module();
    let mut graph = Graph::new();
    for (from, path, import) in &imports.found {
        let Some(to) = path.first().and_then(|name| imports.owner_of(name)) else { continue };
        // In `lib.rs`, a variable may have the name of a module.
        let is_variable = from == ROOT && *path == [to];
        if to != from && !is_variable {
            graph.entry(from.clone()).or_default().entry(to.to_owned()).or_insert_with(|| import.clone());
        }
    }
    graph
}

/// Walks the module tree from `lib.rs`, so it never reaches the files of test modules.
struct Imports<'a> {
    repository: &'a Repository,
    folder: &'a str,
    file: String,
    /// The path of the current module from the crate's root.
    module: Vec<String>,
    /// The names in the root, each with the first segment of the path that it stands for.
    owners: BTreeMap<String, String>,
    /// The importing top-level module, the imported path from the root, and where it is written.
    found: Vec<(String, Vec<String>, String)>,
}

impl Imports<'_> {
    fn read_module(&mut self) {
        let stem = [self.folder.to_owned(), self.module.join("/")].join("/");
        let files = match self.module[..] {
            [] => vec![format!("{stem}lib.rs")],
            _ => vec![format!("{stem}.rs"), format!("{stem}/mod.rs")],
        };
        if let Some((file, text)) = files.iter().find_map(|file| self.repository.texts.get_key_value(file)) {
            let outer = std::mem::replace(&mut self.file, file.clone());
            items(text).iter().for_each(|item| self.visit_item(item));
            self.file = outer;
        }
    }

    /// The top-level module of a name in the root; `None` if it comes from another crate.
    fn owner_of(&self, name: &str) -> Option<&str> {
        let first = self.owners.get(name)?;
        (first == ROOT || self.owners.get(first) == Some(first)).then_some(first)
    }

    /// The path from the crate's root, unless it starts with a name that is in scope.
    fn absolute(&self, path: &[String]) -> Option<Vec<String>> {
        let ups = path.iter().take_while(|segment| *segment == "super").count();
        let (base, rest) = match path.first()?.as_str() {
            "crate" => (&[][..], &path[1..]),
            "self" => (&self.module[..], &path[1..]),
            "super" => (&self.module[..self.module.len().checked_sub(ups)?], &path[ups..]),
            _ if self.module.is_empty() => (&[][..], path),
            _ => return None,
        };
        Some([base, rest].concat())
    }

    fn note(&mut self, path: &[String], span: Span) {
        if let Some(absolute) = self.absolute(path) {
            let from = self.module.first().map_or(ROOT, String::as_str).to_owned();
            self.found.push((
                from,
                absolute,
                format!("{}:{}: {}", self.file, span.start().line, path.join("::")),
            ));
        }
    }

    fn read_use(&mut self, mut path: Vec<String>, tree: &syn::UseTree) {
        let (last, name) = match tree {
            syn::UseTree::Path(it) => {
                path.push(it.ident.to_string());
                return self.read_use(path, &it.tree);
            }
            syn::UseTree::Group(it) => return it.items.iter().for_each(|it| self.read_use(path.clone(), it)),
            syn::UseTree::Name(it) => (it.ident.to_string(), it.ident.to_string()),
            syn::UseTree::Rename(it) => (it.ident.to_string(), it.rename.to_string()),
            syn::UseTree::Glob(_) => ("*".to_owned(), "*".to_owned()),
        };
        path.push(last);
        // An import in `lib.rs` counts where its name is used, since it may only be a re-export.
        if !self.module.is_empty() {
            self.note(&path, tree.span());
        } else if let Some(first) = self.absolute(&path).and_then(|path| path.into_iter().next()) {
            self.owners.entry(name).or_insert(first);
        }
    }

    /// Notes the paths in tokens that `syn` leaves unparsed.
    fn read_tokens(&mut self, tokens: TokenStream) {
        let (mut path, mut colons, mut span) = (Vec::new(), 0, Span::call_site());
        for token in tokens {
            match token {
                TokenTree::Punct(punct) if punct.as_char() == ':' => colons += 1,
                TokenTree::Ident(name) if colons == 2 => {
                    path.push(name.to_string());
                    colons = 0;
                }
                other => {
                    self.note(&std::mem::take(&mut path), span);
                    (colons, span) = (0, other.span());
                    match other {
                        TokenTree::Ident(name) => path.push(name.to_string()),
                        TokenTree::Group(group) => self.read_tokens(group.stream()),
                        TokenTree::Punct(_) | TokenTree::Literal(_) => {}
                    }
                }
            }
        }
        self.note(&path, span);
    }
}

impl Visit<'_> for Imports<'_> {
    fn visit_item(&mut self, item: &syn::Item) {
        let (attributes, name) = match item {
            syn::Item::Const(it) => (&it.attrs, Some(&it.ident)),
            syn::Item::Enum(it) => (&it.attrs, Some(&it.ident)),
            syn::Item::Fn(it) => (&it.attrs, Some(&it.sig.ident)),
            syn::Item::Impl(it) => (&it.attrs, None),
            syn::Item::Macro(it) => (&it.attrs, None),
            syn::Item::Mod(it) => (&it.attrs, None),
            syn::Item::Static(it) => (&it.attrs, Some(&it.ident)),
            syn::Item::Struct(it) => (&it.attrs, Some(&it.ident)),
            syn::Item::Trait(it) => (&it.attrs, Some(&it.ident)),
            syn::Item::Type(it) => (&it.attrs, Some(&it.ident)),
            syn::Item::Use(it) => (&it.attrs, None),
            _ => return,
        };
        if !is_test_only(attributes) {
            if let Some(name) = name.filter(|_| self.module.is_empty()) {
                self.owners.entry(name.to_string()).or_insert_with(|| ROOT.to_owned());
            }
            visit::visit_item(self, item);
        }
    }

    fn visit_impl_item_fn(&mut self, function: &syn::ImplItemFn) {
        if !is_test_only(&function.attrs) {
            visit::visit_impl_item_fn(self, function);
        }
    }

    fn visit_item_mod(&mut self, module: &syn::ItemMod) {
        let name = module.ident.to_string();
        if self.module.is_empty() {
            self.owners.insert(name.clone(), name.clone());
        }
        self.module.push(name);
        match &module.content {
            Some((_, items)) => items.iter().for_each(|item| self.visit_item(item)),
            None => self.read_module(),
        }
        self.module.pop();
    }

    fn visit_item_use(&mut self, item: &syn::ItemUse) {
        self.read_use(Vec::new(), &item.tree);
    }

    fn visit_path(&mut self, path: &syn::Path) {
        let segments: Vec<String> = path.segments.iter().map(|segment| segment.ident.to_string()).collect();
        self.note(&segments, path.span());
        visit::visit_path(self, path);
    }

    fn visit_macro(&mut self, call: &syn::Macro) {
        self.visit_path(&call.path);
        self.read_tokens(call.tokens.clone());
    }

    /// `pub(in crate::a)` imports nothing.
    fn visit_visibility(&mut self, _: &syn::Visibility) {}
}

#[cfg(test)]
mod tests {
    use super::*;

    fn findings(lib: &str, files: &[(&str, &str)]) -> Vec<String> {
        let files = [("lib", lib)].into_iter().chain(files.iter().copied());
        let files: Vec<_> = files.map(|(name, text)| (format!("crates/peers/src/{name}.rs"), text)).collect();
        check(&Repository::of(&Vec::from_iter(files.iter().map(|(path, text)| (path.as_str(), *text)))))
    }

    /// Whether `a` with this text forms a cycle with `b`, which uses it.
    fn closes_cycle(lib: &str, a: &str) -> bool {
        !findings(&format!("mod a; mod b; {lib}"), &[("a", a), ("b", "use crate::a::A;")]).is_empty()
    }

    #[test]
    fn a_cycle_is_reported_once_with_an_import_for_each_edge() {
        let files = [
            ("a/mod", "mod inner;"),
            ("a/inner", "\nuse super::super::b::B;"),
            ("b", "use crate::{c::C, d};"),
            ("c", "fn f() { crate::a::g() }"),
            ("d", ""),
        ];
        let expected = "peers: a -> b -> c -> a
    crates/peers/src/a/inner.rs:2: super::super::b::B
    crates/peers/src/b.rs:1: crate::c::C
    crates/peers/src/c.rs:1: crate::a::g";
        assert_eq!(findings("mod a; mod b; mod c; mod d;", &files), [expected]);
    }

    #[test]
    fn every_form_of_path_counts() {
        for a in [
            "use super::b;",
            "use crate::b::*;",
            "struct A(Vec<crate::b::B>);",
            "mod inner { use super::super::b::B as Other; }",
            "fn f() { assert!(x(crate::b::LIMIT)); }",
        ] {
            assert!(closes_cycle("", a), "{a}");
        }
    }

    #[test]
    fn a_name_from_the_root_belongs_to_its_module() {
        assert!(closes_cycle("pub use b::B;", "use crate::B;"));
        assert!(closes_cycle("pub use self::b::B as Other;", "use crate::Other;"));
        assert!(!closes_cycle("pub use b::B; pub use bytes::Bytes;", "use crate::Bytes;"));
    }

    #[test]
    fn the_items_of_the_root_form_a_module() {
        assert!(closes_cycle("struct Node(a::A);", "use crate::Node;"));
        assert!(closes_cycle("use b::B; struct Node(B);", "use crate::Node;"));
        assert!(!closes_cycle("pub use b::B; struct Id(u32);", "use crate::Id;"));
        assert!(!closes_cycle("fn twice(b: u32) -> u32 { b + b }", "use crate::twice;"));
    }

    #[test]
    fn tests_comments_and_paths_within_a_module_do_not_count() {
        for a in [
            "#[cfg(test)] mod tests { use crate::b::B; }",
            "#[cfg(test)] use crate::b::B;",
            "impl A { #[cfg(test)] fn f() { crate::b::f() } }",
            "/// See [`crate::b`].\nstruct A;",
            "mod b {} mod inner { use super::b; }",
        ] {
            assert!(!closes_cycle("", a), "{a}");
        }
        let files =
            [("a/mod", "#[cfg(test)] mod tests;"), ("a/tests", "use crate::b;"), ("b", "use crate::a;")];
        assert_eq!(findings("mod a; mod b;", &files), [""; 0]);
    }
}
