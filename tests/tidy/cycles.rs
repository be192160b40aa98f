//! The large crates have no import cycles, between files or between directories, and the router's phases
//! import only earlier ones.

use crate::source::{Source, sources};
use std::collections::{BTreeMap, BTreeSet};

/// A module's path within the crate.
type Module = Vec<String>;
type Imports = BTreeMap<Module, BTreeSet<Module>>;

/// Extracts every multi-segment path from `code`; `a::{b, c}` yields two.
fn paths(code: &str) -> Vec<String> {
    let mut out = Vec::new();
    let mut outer = Vec::<String>::new();
    let mut path = String::new();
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

/// The code of each module under `dir`, without its inline tests.
fn modules(sources: &[Source], dir: &str) -> BTreeMap<Module, String> {
    let mut files = BTreeMap::new();
    for source in sources {
        if let Ok(path) = source.path.with_extension("").strip_prefix(dir) {
            let code = source.code.split("mod tests {").next().unwrap().to_string();
            files.insert(module(&path.to_string_lossy()), code);
        }
    }
    files
}

/// The router's phases, in order.
const PHASES: [&str; 4] = ["parse", "analyze", "plan", "bind"];

/// Lists the files that are in no phase, and the paths that lead to a later phase. The crate root re-exports
/// items of every phase, so only its own `Refusal` may be taken from it.
fn phase_violations(files: &BTreeMap<Module, String>) -> Vec<String> {
    let phase = |module: &Module| {
        PHASES
            .iter()
            .position(|p| module.first().is_some_and(|m| m == p))
    };
    let mut out = Vec::new();
    for (module, code) in files {
        let file = module.join("/");
        if file == "lib" || file.ends_with("/tests") {
            continue;
        }
        let Some(own) = phase(module) else {
            out.push(format!("{file} is in no phase"));
            continue;
        };
        for path in paths(code) {
            let is_allowed = match phase(&resolve(&path, module, files)) {
                Some(used) => used <= own,
                None => path.starts_with("crate::Refusal"),
            };
            if !is_allowed {
                out.push(format!("{file} uses {path}"));
            }
        }
    }
    out
}

#[test]
fn the_phases_of_the_router_import_only_earlier_ones() {
    let files = modules(&sources(), "router/src");
    assert!(PHASES.iter().all(|p| files.contains_key(&module(p))));
    assert_eq!(phase_violations(&files), Vec::<String>::new());
}

#[test]
fn planted_phase_violations_are_found() {
    let files = [
        ("bind", "use crate::{Refusal, plan::Plan};"),
        ("loose", ""),
        ("plan", "use crate::Args; impl super::bind::Operator {}"),
    ];
    let files = files.map(|(path, code)| (module(path), code.to_string()));
    let expected = [
        "loose is in no phase",
        "plan uses crate::Args",
        "plan uses super::bind::Operator",
    ];
    assert_eq!(phase_violations(&files.into()), expected);
}

#[test]
fn the_large_crates_have_no_import_cycle() {
    let sources = sources();
    for dir in ["proxy/src", "rebalance/src", "admin/control/src"] {
        let files = modules(&sources, dir);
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
