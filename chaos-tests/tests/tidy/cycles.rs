//! Checks that no dependency cycle within a crate has more than two files. A file that uses an item depends on the
//! file that defines the item. Modules and re-exports on the item's path do not count as dependencies.

use std::collections::{BTreeMap, BTreeSet};

use super::expect_none;
use super::tree::{Text, files};

/// The segments of a path: either a module's path from its crate root, or a path as written in the code.
type Path = Vec<String>;
/// The files of one crate, keyed by module path.
type Crate = BTreeMap<Path, Source>;

/// A file with its imported names, and with every path in its code.
struct Source {
    imports: BTreeMap<String, Path>,
    paths: BTreeSet<Path>,
}

/// The words and symbols of the production code, without strings. `::` is replaced by `§`.
fn tokens(file: &Text) -> Vec<String> {
    let code: Vec<&str> = file.code_lines().map(|(_, line)| line).collect();
    let code = code.join("\n").replace("\\\\", "").replace("\\\"", "").replace("'\"'", "");
    let (code, symbol) = (code.replace("::", "§"), |c: char| !c.is_alphanumeric() && c != '_');
    let pieces = code.split('"').step_by(2).flat_map(|part| part.split_inclusive(symbol));
    let tokens = pieces.flat_map(|piece| {
        let (word, symbol) = piece.split_at(piece.trim_end_matches(symbol).len());
        [word, symbol.trim()].map(str::to_owned)
    });
    tokens.filter(|token| !token.is_empty()).collect()
}

/// Parses the import that starts at `at`, and adds each imported name and its path to `found`.
fn import(tokens: &[String], at: &mut usize, mut path: Path, found: &mut BTreeMap<String, Path>) {
    let is = |at: usize, symbol: &str| tokens.get(at).is_some_and(|token| token == symbol);
    while *at < tokens.len() {
        if is(*at, "{") {
            *at += 1;
            while !is(*at, "}") && *at < tokens.len() {
                import(tokens, at, path.clone(), found);
                *at += usize::from(is(*at, ","));
            }
            *at += 1;
            return;
        }
        if !is(*at, "self") || path.is_empty() {
            path.push(tokens[*at].clone());
        }
        *at += 1;
        if !is(*at, "§") {
            break;
        }
        *at += 1;
    }
    let renamed = is(*at, "as").then(|| tokens[*at + 1].clone());
    *at += if renamed.is_some() { 2 } else { 0 };
    let name = renamed.or_else(|| path.last().cloned()).filter(|name| name != "*");
    found.extend(name.map(|name| (name, path)));
}

impl Source {
    fn new(file: &Text) -> Self {
        let (tokens, mut at) = (tokens(file), 0);
        let (mut imports, mut paths) = (BTreeMap::new(), BTreeSet::new());
        while at < tokens.len() {
            at += 1;
            if tokens[at - 1] == "use" {
                import(&tokens, &mut at, Path::new(), &mut imports);
                continue;
            }
            let mut path = vec![tokens[at - 1].clone()];
            while tokens.get(at).is_some_and(|token| token == "§") && at + 1 < tokens.len() {
                path.push(tokens[at + 1].clone());
                at += 2;
            }
            // A bare lower-case name may be a variable or a method, so it only counts if it is called as a
            // function.
            let is_called = tokens.get(at).is_some_and(|token| token == "(");
            let is_method = at > 1 && tokens[at - 2] == ".";
            if path.len() > 1 || path[0] != path[0].to_lowercase() || is_called && !is_method {
                paths.insert(path);
            }
        }
        Self { imports, paths }
    }
}

/// Resolves `path` as it is used in `module`, and returns the module that defines the item. `None` if `path`
/// refers to a module instead of an item, or to an item of another crate.
fn definition(all: &Crate, module: &[String], path: &[String], depth: usize) -> Option<Path> {
    let mut at = None;
    for (index, name) in path.iter().enumerate() {
        let here = at.clone().unwrap_or_else(|| module.to_vec());
        let child = [&here[..], std::slice::from_ref(name)].concat();
        at = Some(match name.as_str() {
            "crate" => Path::new(),
            "self" => here,
            "super" => here.split_last()?.1.to_vec(),
            _ if all.contains_key(&child) => child,
            _ => match all.get(&here)?.imports.get(name).filter(|_| depth < 20) {
                Some(from) => {
                    let path = [&from[..], &path[index + 1..]].concat();
                    return definition(all, &here, &path, depth + 1);
                }
                None => return at,
            },
        });
    }
    None
}

/// The production files of each crate, by folder.
fn crates() -> BTreeMap<String, Crate> {
    let mut crates = BTreeMap::<String, Crate>::new();
    for file in files(&[".rs"]) {
        let Some((folder, path)) = file.path.split_once("/src/") else { continue };
        if file.is_test() || path.starts_with("bin/") {
            continue;
        }
        let mut module: Path = path.trim_end_matches(".rs").split('/').map(Into::into).collect();
        module.pop_if(|last| ["mod", "lib", "main"].contains(&last.as_str()));
        crates.entry(folder.to_owned()).or_default().insert(module, Source::new(&file));
    }
    crates
}

/// The cycles among the modules of a crate, whose paths are cut to `depth` segments.
fn cycles(all: &Crate, depth: usize) -> BTreeSet<Vec<String>> {
    let name = |module: &Path| module[..module.len().min(depth)].join("::");
    let mut needs = BTreeMap::<String, BTreeSet<String>>::new();
    for (module, source) in all {
        let used = source.paths.iter().filter_map(|path| definition(all, module, path, 0));
        needs.entry(name(module)).or_default().extend(used.map(|it| name(&it)));
    }
    let mut reached = BTreeMap::<&String, BTreeSet<&String>>::new();
    for from in needs.keys() {
        let mut open = vec![from];
        while let Some(next) = open.pop() {
            let there = reached.entry(from).or_default();
            open.extend(needs[next].iter().filter(|next| there.insert(next)));
        }
    }
    let cycle = |from| {
        reached[from]
            .iter()
            .filter(|to| reached[**to].contains(from))
            .map(|to| (*to).clone())
            .collect()
    };
    needs.keys().map(cycle).collect()
}

#[test]
fn at_most_two_files_depend_on_each_other() {
    let mut findings = Vec::new();
    for (folder, all) in crates() {
        let long = cycles(&all, usize::MAX).into_iter().filter(|cycle| cycle.len() > 2);
        findings.extend(long.map(|cycle| format!("{folder}: {}", cycle.join(", "))));
    }
    expect_none("files that depend on each other", &findings);
}

#[test]
fn at_most_three_folders_of_the_node_depend_on_each_other() {
    let long = cycles(&crates()["node"], 1).into_iter().filter(|cycle| cycle.len() > 3);
    expect_none(
        "folders that depend on each other",
        &Vec::from_iter(long.map(|cycle| cycle.join(", "))),
    );
}
