//! Checks that each type in the OpenAPI document has its own name. Of two schemas with one name, the document
//! silently keeps one, so only the sources can show the clash.

use std::collections::BTreeMap;

use super::expect_none;
use super::tree::{Text, files, has_word};

/// The macros that give a schema to each type that they name, with the character that ends the call.
const MACROS: [(&str, char); 3] = [("\nids! {", '}'), ("\ncounters! {", '}'), ("\nas_text!(", ')')];

fn words(code: &str) -> impl Iterator<Item = &str> {
    code.split(|c: char| !c.is_alphanumeric() && !"_$".contains(c)).filter(|word| !word.is_empty())
}

/// The names of the schemas that `file` declares.
fn schemas(file: &Text) -> Vec<String> {
    let code = Vec::from_iter(file.code_lines().map(|(_, line)| line)).join("\n");
    let mut names = Vec::new();
    for (traits, item) in code.split("derive(").skip(1).filter_map(|rest| rest.split_once(')')) {
        if has_word(traits, "ToSchema") {
            // `schema(as = Name)` comes before the type's own name, and replaces it.
            let mut rest = words(item).skip_while(|word| !["as", "struct", "enum"].contains(word));
            names.extend(rest.nth(1).filter(|name| !name.starts_with('$')));
        }
    }
    for (start, end) in MACROS {
        let calls = code.split(start).skip(1).filter_map(|rest| rest.split(end).next());
        names.extend(calls.flat_map(words));
    }
    names.into_iter().map(str::to_owned).collect()
}

#[test]
fn no_two_types_have_the_same_schema_name() {
    let mut places = BTreeMap::<String, Vec<String>>::new();
    for file in files(&[".rs"]).iter().filter(|file| !file.is_test()) {
        for name in schemas(file) {
            places.entry(name).or_default().push(file.path.clone());
        }
    }
    for name in ["ContainerEnd", "BuildEvent", "NodeId", "Revision", "Selector"] {
        assert!(places.contains_key(name), "the search has missed {name}");
    }
    let clashes = places.iter().filter(|(_, paths)| paths.len() > 1);
    let findings = clashes.map(|(name, paths)| format!("{name}: {}", paths.join(", ")));
    expect_none("rename the newer schema with `schema(as = Name)`", &Vec::from_iter(findings));
}
