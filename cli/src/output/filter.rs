//! `--filter` for the lists that the node does not filter: the keys are the columns of the table.
//!
//! The rules are the node's: a row must match every key, and any value of a key, but all values of `label`.

use std::collections::BTreeMap;

use serde_json::Value;
use swarm_options::template;

use super::list::{Column, Row};
use crate::exit::Failure;

/// The key for the column LABELS.
const LABEL: &str = "label";

/// The wanted values by key, with the field of that key.
#[derive(Debug)]
pub(super) struct Filter<'a>(BTreeMap<(String, &'static str), Vec<&'a str>>);

impl<'a> Filter<'a> {
    /// # Errors
    /// When a key names no column.
    pub(super) fn new(given: &'a [(String, String)], columns: &[Column]) -> Result<Self, Failure> {
        let mut wanted = BTreeMap::<_, Vec<_>>::new();
        for (name, value) in given {
            let Some((field, header, _)) = columns.iter().find(|(_, it, _)| key(it) == key(name))
            else {
                let known =
                    Vec::from_iter(columns.iter().map(|(_, header, _)| key(header))).join(", ");
                return Err(Failure::usage(format!(
                    "filter \"{name}\" is not supported here: use {known}"
                )));
            };
            wanted.entry((key(header), *field)).or_default().push(value.as_str());
        }
        Ok(Self(wanted))
    }

    /// Whether `row`, whose JSON form is `object`, matches. A value may be written as in the table or as in JSON.
    pub(super) fn admits(&self, row: &impl Row, object: &Value) -> bool {
        self.0.iter().all(|((key, field), values)| {
            if key == LABEL {
                return values.iter().all(|label| has_label(&object[field], label));
            }
            let items = object[field].as_array().into_iter().flatten().chain([&object[field]]);
            let mut texts = items.map(template::plain).chain(row.cell(field));
            texts.any(|text| values.iter().any(|value| matches(key, &text, value)))
        })
    }
}

/// The key of the column with this header.
fn key(header: &str) -> String {
    let key = header.to_lowercase().replace(' ', "-");
    if key == "labels" { LABEL.to_owned() } else { key }
}

fn matches(key: &str, text: &str, value: &str) -> bool {
    match key {
        "id" | "name" => text.starts_with(value),
        _ => text.eq_ignore_ascii_case(value),
    }
}

/// Whether `labels` has `label`, which is `KEY` or `KEY=VALUE`.
fn has_label(labels: &Value, label: &str) -> bool {
    match label.split_once('=') {
        Some((key, value)) => labels[key] == value,
        None => labels.get(label).is_some(),
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;
    use swarm_options::key_value;

    use super::*;
    use crate::output::list::{Cut, ShowOptions, render};

    const COLUMNS: [Column; 3] = [
        ("ID", "NAME", Cut::No),
        ("Number", "LAST RELEASE", Cut::No),
        ("Labels", "LABELS", Cut::No),
    ];

    fn shown(filters: &str) -> Result<String, Failure> {
        let rows = [
            json!({"ID": "berlin", "Number": 1, "Labels": {"kind": "store", "big": ""}}),
            json!({"ID": "bern", "Number": 10, "Labels": {"kind": "store"}}),
            json!({"ID": "oslo", "Number": 1, "Labels": {"kind": "dc"}}),
        ];
        let filters = filters.split(' ').map(|it| key_value::filter(it).expect(it)).collect();
        render(&rows, &COLUMNS, &ShowOptions { filters, quiet: true, ..ShowOptions::default() })
    }

    #[test]
    fn rows_are_filtered_by_their_columns() {
        for (filters, expected) in [
            ("name=ber", "berlin\nbern"),
            ("name=bern name=oslo", "bern\noslo"),
            ("last-release=1", "berlin\noslo"),
            ("name=ber last-release=1", "berlin"),
            ("label=kind=store label=big", "berlin"),
            ("name=lin", ""),
        ] {
            assert_eq!(shown(filters).as_deref(), Ok(expected), "{filters}");
        }
    }

    #[test]
    fn an_unknown_key_is_refused_with_the_known_ones() {
        let failure = shown("colour=red").expect_err("is no column");
        assert!(failure.message.ends_with("use name, last-release, label"), "{failure}");
    }
}
