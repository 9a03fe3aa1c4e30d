//! Rules for the Cargo files: all crates use the workspace's lints, versions are set only in the root manifest,
//! and every dependency is documented.

use std::collections::BTreeSet;

use super::expect_none;
use super::tree::{Text, files, root};

/// Package keys that are inherited from the workspace.
const SHARED: [&str; 5] = ["version", "edition", "rust-version", "license", "publish"];

/// A local crate that replaces a crate from the registry. The local crate has the same version as the replaced
/// crate.
const STAND_IN: &str = "raft/histogram/Cargo.toml";

/// The page that explains all dependencies.
const PAGE: &str = "docs/design/dependencies.md";

/// The manifests of the workspace's members.
fn members() -> Vec<Text> {
    let mut all = files(&["Cargo.toml"]);
    all.retain(|file| file.path != "Cargo.toml");
    all
}

/// The `name = value` lines of a manifest, as (table, name, value).
fn entries(file: &Text) -> Vec<(String, String, String)> {
    let mut table = String::new();
    let mut found = Vec::new();
    for line in file.content.lines().map(str::trim) {
        if let Some(name) = line.strip_prefix('[').and_then(|rest| rest.strip_suffix(']')) {
            name.clone_into(&mut table);
        } else if let Some((key, value)) = line.split_once('=') {
            found.push((table.clone(), key.trim().to_owned(), value.trim().to_owned()));
        }
    }
    found
}

fn is_dependency(table: &str) -> bool {
    ["dependencies", "dev-dependencies", "build-dependencies"].contains(&table)
}

/// The dependencies between the workspace's members, as `folder → folder`. Dev-dependencies and build-dependencies
/// are left out.
fn edges() -> BTreeSet<String> {
    let crates: Vec<(String, String)> = members()
        .iter()
        .map(|file| {
            let name = entries(file)
                .into_iter()
                .find(|(table, key, _)| table == "package" && key == "name");
            let name = name.expect("a package has a name").2.trim_matches('"').to_owned();
            (name, file.path.trim_end_matches("/Cargo.toml").to_owned())
        })
        .collect();
    let folder = |dependency: &str| {
        crates.iter().find(|(name, _)| name == dependency).map(|(_, folder)| folder.clone())
    };
    let mut edges = BTreeSet::new();
    for file in members() {
        let from = file.path.trim_end_matches("/Cargo.toml").to_owned();
        for (table, key, _) in entries(&file) {
            let dependency = key.trim_end_matches(".workspace");
            if let Some(to) = folder(dependency).filter(|_| table == "dependencies") {
                edges.insert(format!("{from} → {to}"));
            }
        }
    }
    edges
}

#[test]
fn every_member_uses_the_lints_and_settings_of_the_workspace() {
    let mut findings = Vec::new();
    for file in members() {
        let entries = entries(&file);
        let has = |table: &str, key: &str| {
            entries.iter().any(|(t, k, v)| t == table && k == key && v == "true")
        };
        if !has("lints", "workspace") {
            findings.push(format!("{}: no `[lints] workspace = true`", file.path));
        }
        for key in SHARED {
            let own = key == "version" && file.path == STAND_IN;
            if !own && !has("package", &format!("{key}.workspace")) {
                findings.push(format!("{}: no `{key}.workspace = true`", file.path));
            }
        }
        for (table, key, value) in &entries {
            let shared = key.ends_with(".workspace") || value.contains("workspace = true");
            if is_dependency(table) && !shared {
                findings.push(format!("{}: {key} has a version of its own", file.path));
            }
        }
    }
    expect_none("manifests that do not use the settings of the workspace", &findings);
}

#[test]
fn debug_assertions_are_on_in_the_crates_that_have_some() {
    let workspace =
        std::fs::read_to_string(root().join("Cargo.toml")).expect("the root manifest exists");
    let mut unchecked = files(&[".rs"]);
    unchecked.retain(|file| {
        ["!", "_eq!", "_ne!"].iter().any(|end| file.content.contains(&format!("debug_assert{end}")))
    });
    for member in members() {
        let (.., name) = &entries(&member)[0];
        if workspace.contains(&format!("\n{}.debug-assertions = true", name.trim_matches('"'))) {
            unchecked
                .retain(|file| !file.path.starts_with(&member.path.replace("Cargo.toml", "src")));
        }
    }
    let paths: Vec<_> = unchecked.into_iter().map(|file| file.path).collect();
    expect_none("debug assertions that the profile `dev` leaves out", &paths);
}

#[test]
fn every_crate_is_a_member() {
    let workspace =
        std::fs::read_to_string(root().join("Cargo.toml")).expect("the root manifest exists");
    let missing: Vec<_> = members()
        .iter()
        .map(|file| file.path.trim_end_matches("/Cargo.toml").to_owned())
        .filter(|folder| !workspace.contains(&format!("\"{folder}\"")))
        .collect();
    expect_none("crates outside of the workspace", &missing);
}

#[test]
fn every_dependency_between_crates_is_explained() {
    let text = std::fs::read_to_string(root().join(PAGE)).expect("the page exists");
    let told: BTreeSet<String> = text
        .lines()
        .filter_map(|line| line.strip_prefix("- `")?.split_once("`: "))
        .map(|(edge, _)| edge.to_owned())
        .filter(|edge| edge.contains(" → "))
        .collect();
    let real = edges();
    let untold = real.difference(&told).map(|edge| format!("{edge} is not in {PAGE}"));
    let unreal = told.difference(&real).map(|edge| format!("{edge} is only in {PAGE}"));
    expect_none(
        "dependencies between crates that differ from the documentation",
        &untold.chain(unreal).collect::<Vec<_>>(),
    );
}

#[test]
fn every_dependency_has_its_reason() {
    let manifest = files(&["Cargo.toml"]).into_iter().find(|file| file.path == "Cargo.toml");
    let manifest = manifest.expect("the root manifest exists");
    let text = std::fs::read_to_string(root().join(PAGE)).expect("the page exists");
    let missing: Vec<_> = entries(&manifest)
        .into_iter()
        .filter(|(table, name, _)| table == "workspace.dependencies" && !name.starts_with("swarm-"))
        .map(|(_, name, _)| name)
        .filter(|name| !text.contains(&format!("`{name}`")))
        .collect();
    expect_none("dependencies that docs/design/dependencies.md does not explain", &missing);
}

#[test]
fn an_edit_of_the_node_compiles_no_api() {
    let is_forbidden = |edge: &String| {
        let (from, to) = edge.split_once(" → ").expect("an edge has two ends");
        ["node", "node/agent", "raft"].contains(&to)
            && !["node", "cli", "chaos-tests"].contains(&from)
    };
    expect_none(
        "dependencies that should go through node/gate",
        &Vec::from_iter(edges().into_iter().filter(is_forbidden)),
    );
}
