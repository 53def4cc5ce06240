//! Keeps the top-level modules of `operations` and `runtime` acyclic. Test code may import any module.

#![expect(clippy::disallowed_methods, reason = "reads the crate's own source files")]

use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;

type Graph = BTreeMap<String, BTreeSet<String>>;

/// The top-level modules that `source` names. `depth` is the number of `super::` that lead to the crate root.
fn imports(source: &str, depth: usize) -> BTreeSet<String> {
    let lines = source.lines().take_while(|line| !line.ends_with("mod tests {"));
    let code: Vec<_> = lines.filter(|line| !line.trim_start().starts_with("//")).collect();
    let code = code.join("\n").replace(&"super::".repeat(depth), "crate::");
    let first_word =
        |path: &str| path.trim_start().chars().take_while(|it| it.is_alphanumeric() || *it == '_').collect();
    let paths = code.split("crate::").skip(1).flat_map(|rest| match rest.strip_prefix('{') {
        Some(list) => list.split(';').next().unwrap().split(',').collect(),
        None => vec![rest],
    });
    paths.map(first_word).collect()
}

/// The imports of each file or folder in `dir`.
fn read_graph(dir: &Path, depth: usize) -> Graph {
    let mut graph = Graph::new();
    for path in std::fs::read_dir(dir).unwrap().map(|entry| entry.unwrap().path()) {
        let name = path.file_stem().unwrap().to_str().unwrap().to_owned();
        if name.ends_with("tests") || name == "testing" {
            continue;
        }
        if path.is_dir() {
            graph.insert(name, read_graph(&path, depth + 1).into_values().flatten().collect());
        } else if path.extension().is_some_and(|it| it == "rs") {
            let depth = depth - usize::from(name == "mod");
            graph.insert(name, imports(&std::fs::read_to_string(&path).unwrap(), depth));
        }
    }
    graph
}

/// A shortest cycle, as a path that ends where it starts.
fn shortest_cycle(graph: &Graph) -> Option<String> {
    let mut paths: Vec<Vec<&str>> = graph.keys().map(|module| vec![module.as_str()]).collect();
    while !paths.is_empty() {
        for path in std::mem::take(&mut paths) {
            let last = *path.last()?;
            for next in graph.get(last).into_iter().flatten().filter(|next| *next != last) {
                if next == path[0] {
                    return Some(format!("{} -> {next}", path.join(" -> ")));
                }
                paths.push([&path[..], &[next.as_str()]].concat());
            }
        }
    }
    None
}

#[test]
fn top_level_modules_are_acyclic() {
    for name in ["operations", "runtime"] {
        let graph = read_graph(&Path::new(env!("CARGO_MANIFEST_DIR")).join(format!("../{name}/src")), 1);
        assert!(graph.values().flatten().any(|it| graph.contains_key(it)), "the sources were read");
        assert_eq!(shortest_cycle(&graph), None, "move the shared item into the lower module");
    }
}

#[test]
fn a_cycle_is_found_in_code_but_not_in_comments_or_tests() {
    let cycle = |c| {
        let sources = [("a", "use crate::{a, b::B};"), ("b", "super::c::run()"), ("c", c)];
        shortest_cycle(&sources.map(|(name, source)| (name.to_owned(), imports(source, 1))).into())
    };
    assert_eq!(cycle("use crate::a::A;").as_deref(), Some("a -> b -> c -> a"));
    assert_eq!(cycle("// crate::a\nmod tests {\nuse crate::a;\n}"), None);
}
