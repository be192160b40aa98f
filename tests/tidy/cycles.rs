//! The large crates have no import cycles, between files or between directories.

use crate::source::sources;
use std::collections::{BTreeMap, BTreeSet};

/// A module's path within the crate.
type Module = Vec<String>;
type Imports = BTreeMap<Module, BTreeSet<Module>>;

/// Extracts every multi-segment path from `code`; `a::{b, c}` yields two.
fn paths(code: &str) -> Vec<String> {
    let (mut out, mut outer, mut path) = (Vec::new(), Vec::<String>::new(), String::new());
    for c in code.replace("pub(in crate::", "pub(").chars() {
        if c.is_alphanumeric() || c == '_' || c == ':' {
            path.push(c);
        } else if c == '{' && path.ends_with("::") {
            outer.push(std::mem::take(&mut path));
        } else {
            if !path.is_empty() {
                out.push(outer.concat() + &std::mem::take(&mut path));
            }
            if c == '}' {
                outer.pop();
            }
        }
    }
    out.retain(|path| path.contains("::"));
    out
}

/// Resolves a path, as written in module `from`, to the file it refers to.
fn resolve(path: &str, from: &Module, files: &BTreeMap<Module, String>) -> Module {
    let mut at = from.clone();
    for name in path.split("::") {
        let inner = [&at[..], &[name.to_string()]].concat();
        match name {
            "crate" => at.clear(),
            "super" => drop(at.pop()),
            "self" => {}
            _ if files.contains_key(&inner) => at = inner,
            _ => break,
        }
    }
    at
}

/// Builds the import graph, merging modules that share their first `depth` path segments.
fn imports(files: &BTreeMap<Module, String>, depth: usize) -> Imports {
    let cut = |module: &Module| module.iter().take(depth).cloned().collect::<Module>();
    let mut out = Imports::new();
    for (module, code) in files {
        let used = paths(code)
            .into_iter()
            .map(|p| cut(&resolve(&p, module, files)));
        out.entry(cut(module))
            .or_default()
            .extend(used.filter(|m| *m != cut(module)));
    }
    out
}

/// Finds one cycle, if there is any.
fn find_cycle(mut graph: Imports) -> Option<Vec<String>> {
    while let Some((leaf, _)) = graph
        .iter()
        .find(|(_, used)| !used.iter().any(|m| graph.contains_key(m)))
    {
        graph.remove(&leaf.clone());
    }
    let mut trail = vec![graph.keys().next()?];
    loop {
        let next = graph[*trail.last()?]
            .iter()
            .find(|m| graph.contains_key(*m))?;
        if let Some(first) = trail.iter().position(|m| *m == next) {
            return Some(trail[first..].iter().map(|m| m.join("/")).collect());
        }
        trail.push(next);
    }
}

fn module(path: &str) -> Module {
    path.split('/').map(String::from).collect()
}

#[test]
fn the_large_crates_have_no_import_cycle() {
    let sources = sources();
    for dir in ["proxy/src", "rebalance/src", "admin/control/src"] {
        let mut files = BTreeMap::new();
        for source in &sources {
            if let Ok(path) = source.path.with_extension("").strip_prefix(dir) {
                let code = source.code.split("mod tests").next().unwrap().to_string();
                files.insert(module(&path.to_string_lossy()), code);
            }
        }
        assert!(imports(&files, 1).values().flatten().count() > 10, "{dir}");
        assert_eq!(find_cycle(imports(&files, 1)), None, "directories of {dir}");
        assert_eq!(
            find_cycle(imports(&files, usize::MAX)),
            None,
            "files of {dir}"
        );
    }
}

#[test]
fn a_planted_cycle_is_found() {
    let files = [
        ("a", "fn f() { b::g(); }"),
        ("a/b", "use crate::{d, c::{self, C}};"),
        ("c", "use super::a::f;"),
        ("d", "use std::a;"),
    ];
    let files = files
        .map(|(path, code)| (module(path), code.to_string()))
        .into();
    assert_eq!(find_cycle(imports(&files, 2)).unwrap(), ["a", "a/b", "c"]);
    assert_eq!(find_cycle(imports(&files, 1)).unwrap(), ["a", "c"]);
}
