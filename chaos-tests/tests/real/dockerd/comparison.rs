//! Finds the fields in which two answers differ, and checks them against `differences.txt`. Pure.

use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;

use anyhow::{Context as _, Result};
use serde_json::{Value, json};
use swarm_model::units::Timestamp;

use super::script::{Request, entries};

/// The numbers that vary from run to run. Only their presence and whether they are zero are compared.
const VARYING: [&str; 6] = ["Created", "Index", "PID", "Pid", "Size", "VirtualSize"];
/// The lists that dockerd returns in a random order.
const UNORDERED: [&str; 2] = ["Mounts", "Ports"];
/// The lengths of generated ids.
const ID_LENGTHS: [usize; 3] = [25, 32, 64];
/// The length of an abbreviated id.
const SHORT_ID: usize = 12;
/// Stands for the value of a field that an answer lacks.
const MISSING: &str = "missing";

/// An engine's answer. A body that is not JSON becomes `{"text": BODY}`.
#[derive(Debug)]
pub(super) struct Answer {
    pub(super) status: u16,
    pub(super) body: Value,
}

/// Replaces the values that an engine generates with placeholders: ids, times, paths and counters.
pub(super) struct Generated {
    home: String,
    /// For each id, the request that created its object. References between objects are thus compared too.
    ids: BTreeMap<String, String>,
}

impl Generated {
    /// For the engine whose files are in `home`.
    pub(super) fn new(home: &Path) -> Self {
        Self { home: home.display().to_string(), ids: BTreeMap::new() }
    }

    /// Notes the id of the object that `request` has created, if any.
    pub(super) fn learn(&mut self, request: &str, answer: &Answer) {
        let id = answer.body["Id"].as_str().or(answer.body["ID"].as_str());
        if let Some(id) = id.filter(|_id| answer.status == 201) {
            self.ids.insert(id.to_owned(), request.to_owned());
        }
    }

    /// `value`, which is the field `name` of an answer, with placeholders.
    pub(super) fn hide(&self, name: &str, value: &Value) -> Value {
        match value {
            Value::Object(fields) => {
                fields.iter().map(|(name, it)| (self.text(name), self.hide(name, it))).collect()
            }
            Value::Array(items) => {
                let mut items: Vec<Value> = items.iter().map(|it| self.hide(name, it)).collect();
                if UNORDERED.contains(&name) {
                    items.sort_by_cached_key(Value::to_string);
                }
                Value::Array(items)
            }
            Value::Number(_) if VARYING.contains(&name) && *value != 0 => json!("<number>"),
            // The status in a list of containers ends with an age.
            Value::String(text) if name == "Status" && text.starts_with("Up ") => json!("Up"),
            Value::String(text) if name == "Status" && text.ends_with(" ago") => {
                json!(text.split_inclusive(')').next())
            }
            Value::String(text) => json!(self.text(text)),
            Value::Null | Value::Bool(_) | Value::Number(_) => value.clone(),
        }
    }

    fn text(&self, text: &str) -> String {
        if text.starts_with(&self.home) {
            return "<path>".to_owned();
        }
        // The times that stand for "never" are in the years 1 and 1970.
        if text.starts_with("20") && serde_json::from_value::<Timestamp>(json!(text)).is_ok() {
            return "<time>".to_owned();
        }
        let is_border = |it: char| !it.is_ascii_alphanumeric();
        let parts = text.split_inclusive(is_border).map(|part| {
            let (word, border) = part.split_at(part.find(is_border).unwrap_or(part.len()));
            self.word(word) + border
        });
        parts.collect()
    }

    fn word(&self, word: &str) -> String {
        let known = self.ids.iter().find(|(id, _)| word.len() >= SHORT_ID && id.starts_with(word));
        let is_id = ID_LENGTHS.contains(&word.len()) && !word.contains(char::is_uppercase);
        match known {
            Some((_, request)) => format!("<{request}>"),
            None if is_id => "<id>".to_owned(),
            None => word.to_owned(),
        }
    }
}

/// A field in which the answers to a request differ. The values are JSON, or [`MISSING`].
#[derive(Debug)]
pub(super) struct Difference {
    request: String,
    pointer: String,
    dockerd: String,
    node: String,
}

/// The differences between dockerd's answer and the node's. The status has the pointer `status`.
pub(super) fn differences(
    request: &Request,
    mut theirs: Answer,
    mut ours: Answer,
) -> Vec<Difference> {
    let mut found = Vec::new();
    let mut note = |pointer: &str, theirs: Option<&Value>, ours: Option<&Value>| {
        let [dockerd, node] =
            [theirs, ours].map(|it| it.map_or_else(|| MISSING.to_owned(), Value::to_string));
        let (request, pointer) = (request.name.clone(), pointer.to_owned());
        found.push(Difference { request, pointer, dockerd, node });
    };
    if let Some(phrase) = &request.says {
        let has_phrase = |it: &Answer| {
            it.body["message"].as_str().is_some_and(|message| message.contains(phrase.as_str()))
        };
        if has_phrase(&theirs) && has_phrase(&ours) {
            (theirs.body, ours.body) = (Value::Null, Value::Null);
        }
    }
    compare("status", Some(&json!(theirs.status)), Some(&json!(ours.status)), &mut note);
    compare("", Some(&theirs.body), Some(&ours.body), &mut note);
    found
}

fn compare(
    pointer: &str,
    theirs: Option<&Value>,
    ours: Option<&Value>,
    note: &mut impl FnMut(&str, Option<&Value>, Option<&Value>),
) {
    let is_empty = |it: &Value| [json!(null), json!([]), json!({})].contains(it);
    match (theirs, ours) {
        (Some(Value::Object(theirs)), Some(Value::Object(ours))) => {
            for name in theirs.keys().chain(ours.keys()).collect::<BTreeSet<_>>() {
                compare(&format!("{pointer}/{name}"), theirs.get(name), ours.get(name), note);
            }
        }
        (Some(Value::Array(theirs)), Some(Value::Array(ours))) if theirs.len() == ours.len() => {
            for (index, (theirs, ours)) in theirs.iter().zip(ours).enumerate() {
                compare(&format!("{pointer}/{index}"), Some(theirs), Some(ours), note);
            }
        }
        // Go writes a list or map that was never filled as null, or leaves it out, so clients expect each form.
        (None | Some(Value::Null), Some(ours)) if is_empty(ours) => {}
        // It also leaves out some fields that have their zero value.
        (None, Some(ours)) if [json!(""), json!(false), json!(0)].contains(ours) => {}
        _ if theirs == ours => {}
        _ => note(pointer, theirs, ours),
    }
}

/// Whether `text` matches `pattern`, in which one `*` stands for any text.
fn matches(pattern: &str, text: &str) -> bool {
    pattern.split_once('*').map_or(pattern == text, |(start, end)| {
        text.strip_prefix(start).is_some_and(|rest| rest.ends_with(end))
    })
}

/// A line for each difference that the list `deliberate` lacks, and for each entry of that list that matches no
/// difference.
pub(super) fn unexplained(found: &[Difference], deliberate: &str) -> Result<Vec<String>> {
    let (mut findings, mut explained) = (Vec::new(), BTreeSet::new());
    for line in entries(deliberate) {
        let (request, rest) = line.split_once(' ').with_context(|| format!("no field: {line}"))?;
        let (pointer, value) = rest.split_once(' ').with_context(|| format!("no value: {line}"))?;
        let covers = |it: &Difference| {
            matches(request, &it.request)
                && matches(pointer, &it.pointer)
                && matches(value, &it.node)
        };
        let covered: Vec<usize> = (0..found.len()).filter(|index| covers(&found[*index])).collect();
        if covered.is_empty() {
            findings.push(format!("no longer a difference: {line}"));
        }
        explained.extend(covered);
    }
    for (index, Difference { request, pointer, dockerd, node }) in found.iter().enumerate() {
        if !explained.contains(&index) {
            findings.push(format!("{request} {pointer} {node}, but dockerd has {dockerd}"));
        }
    }
    Ok(findings)
}

#[test]
fn new_differences_and_outdated_entries_are_findings() -> Result<()> {
    let request = Request { name: "volume.inspect".to_owned(), ..Request::default() };
    let theirs = Answer { status: 200, body: json!({ "A": [1], "B": null, "C": null, "D": 1 }) };
    let ours = Answer { status: 201, body: json!({ "A": [2], "B": [], "D": 1, "E": "" }) };
    let found = differences(&request, theirs, ours);
    let expected = [
        "no longer a difference: volume.* /D 1",
        "no longer a difference: volume.* status 404",
        "volume.inspect status 201, but dockerd has 200",
        "volume.inspect /C missing, but dockerd has null",
    ];
    let deliberate = "# A reason.\nvolume.* /A/* 2\nvolume.* /D 1\nvolume.* status 404\n";
    assert_eq!(unexplained(&found, deliberate)?, expected);
    Ok(())
}
