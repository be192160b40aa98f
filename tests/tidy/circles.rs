//! No file of the proxy imports itself by way of others, and no folder.

use super::source::sources;
use std::collections::{BTreeMap, BTreeSet};

/// A module by its path in the package.
type Module = Vec<String>;
type Imports = BTreeMap<Module, BTreeSet<Module>>;

/// Every path of several names in a piece of code; `a::{b, c}` is two.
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

/// The file that a path leads into, seen from a module.
fn resolved(path: &str, from: &Module, files: &BTreeMap<Module, String>) -> Module {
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

/// What imports what, where modules count as one that agree in their first `depth` names.
fn imports(files: &BTreeMap<Module, String>, depth: usize) -> Imports {
    let cut = |module: &Module| module.iter().take(depth).cloned().collect::<Module>();
    let mut out = Imports::new();
    for (module, code) in files {
        let used = paths(code)
            .into_iter()
            .map(|p| cut(&resolved(&p, module, files)));
        out.entry(cut(module))
            .or_default()
            .extend(used.filter(|m| *m != cut(module)));
    }
    out
}

/// One circle, if there is any.
fn circle(mut left: Imports) -> Option<Vec<String>> {
    while let Some((leaf, _)) = left
        .iter()
        .find(|(_, used)| !used.iter().any(|m| left.contains_key(m)))
    {
        left.remove(&leaf.clone());
    }
    let mut way = vec![left.keys().next()?];
    loop {
        let next = left[*way.last()?].iter().find(|m| left.contains_key(*m))?;
        if let Some(first) = way.iter().position(|m| *m == next) {
            return Some(way[first..].iter().map(|m| m.join("/")).collect());
        }
        way.push(next);
    }
}

fn module(path: &str) -> Module {
    path.split('/').map(String::from).collect()
}

#[test]
fn the_proxy_has_no_import_circle() {
    let mut files = BTreeMap::new();
    for source in sources() {
        if let Ok(path) = source.path.with_extension("").strip_prefix("proxy/src") {
            let code = source.code.split("mod tests").next().unwrap().to_string();
            files.insert(module(&path.to_string_lossy()), code);
        }
    }
    assert!(imports(&files, 1)[&module("exec")].contains(&module("session")));
    assert_eq!(circle(imports(&files, 1)), None, "folders");
    assert_eq!(circle(imports(&files, usize::MAX)), None, "files");
}

#[test]
fn a_planted_circle_is_found() {
    let files = [
        ("a", "fn f() { b::g(); }"),
        ("a/b", "use crate::{d, c::{self, C}};"),
        ("c", "use super::a::f;"),
        ("d", "use std::a;"),
    ];
    let files = files
        .map(|(path, code)| (module(path), code.to_string()))
        .into();
    assert_eq!(circle(imports(&files, 2)).unwrap(), ["a", "a/b", "c"]);
    assert_eq!(circle(imports(&files, 1)).unwrap(), ["a", "c"]);
}
