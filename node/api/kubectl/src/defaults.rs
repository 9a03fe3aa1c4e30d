//! Brings objects of the built-in kinds into the form in which Kubernetes shows them: with the defaults of
//! `defaults.txt`, with canonical quantities, and without the empty values of pods.

use std::collections::BTreeMap;
use std::sync::LazyLock;

use serde_json::{Map, Value, json};
use swarm_kube::schema::{self, Member};

use crate::stored::{items, set, text};

/// A field, whether the word is a condition, and the value.
type Word = (&'static str, bool, Value);

static ROWS: LazyLock<BTreeMap<&str, Vec<Vec<Word>>>> = LazyLock::new(|| {
    let word = |word: &'static str| {
        let (name, value) = word.split_once(['=', '?']).expect("a word has a sign");
        (name, word.contains('?'), serde_json::from_str(value).expect("a default is JSON"))
    };
    let mut all: BTreeMap<_, Vec<_>> = BTreeMap::new();
    let rows = include_str!("defaults.txt").lines().skip(1).filter_map(|it| it.split_once(' '));
    for (messages, words) in rows {
        for message in messages.split(',') {
            all.entry(message).or_default().push(words.split(' ').map(word).collect());
        }
    }
    all
});

/// Completes an object of a built-in kind.
pub(crate) fn add(object: &mut Value) {
    match schema::message(text(&object["kind"]), text(&object["apiVersion"])) {
        None | Some("CustomResourceDefinition") => {}
        Some(message) => visit(object, message, "", false),
    }
    if object["kind"] == "Namespace" {
        let name = object["metadata"]["name"].clone();
        set(object, &["metadata", "labels", "kubernetes.io/metadata.name"], name);
    }
}

fn visit(value: &mut Value, form: &str, parent: &str, is_in_pod: bool) {
    match value {
        Value::Array(all) => all.iter_mut().for_each(|it| visit(it, form, parent, is_in_pod)),
        Value::String(given) if form == "quantity" => {
            canonical(given).into_iter().for_each(|it| *given = it);
        }
        Value::Object(all) if form == "quantity" => {
            all.values_mut().for_each(|it| visit(it, form, parent, is_in_pod));
        }
        Value::Object(fields) if form != "ObjectMeta" && form.contains(char::is_uppercase) => {
            let is_in_pod = is_in_pod || form == "PodSpec";
            if is_in_pod && !matches!(form, "HTTPHeader" | "Sysctl") {
                let is_kept =
                    |name: &str| schema::member(form, name).is_none_or(Member::is_optional);
                fields.retain(|name, it| !is_zero(it) || is_kept(name));
            }
            // A Job gets its defaults when it is created from the template.
            if parent != "JobTemplateSpec" {
                fill(fields, form);
            }
            for (name, part) in fields.iter_mut().filter(|it| it.0 != "status") {
                if let Some(member) = schema::member(form, name) {
                    visit(part, member.item(), form, is_in_pod);
                }
            }
        }
        _ => {}
    }
}

fn is_zero(value: &Value) -> bool {
    *value == false || *value == 0 || *value == "" || value.as_array().is_some_and(Vec::is_empty)
}

fn fill(fields: &mut Map<String, Value>, message: &str) {
    for row in ROWS.get(message).into_iter().flatten() {
        for (name, is_condition, value) in row {
            let given = fields.get(*name).filter(|it| *it != "").unwrap_or_default();
            if *is_condition && given != value {
                break;
            } else if !is_condition && given.is_null() {
                fields.insert((*name).to_owned(), value.clone());
            }
        }
    }
    let field = |name: &str| fields.get(name).unwrap_or_default();
    let (name, value) = match message {
        "Container" | "EphemeralContainer" => {
            let name = text(field("image")).rsplit('/').next().unwrap_or_default();
            let is_latest = name.split('@').next().is_some_and(|it| it.ends_with(":latest"));
            let is_moving = is_latest || !name.contains(':');
            ("imagePullPolicy", json!(if is_moving { "Always" } else { "IfNotPresent" }))
        }
        "ServicePort" => ("targetPort", field("port").clone()),
        "NetworkPolicySpec" => {
            let last = usize::from(!items(field("egress")).is_empty());
            ("policyTypes", json!(["Ingress", "Egress"][..=last]))
        }
        _ => return,
    };
    if !value.is_null() && fields.get(name).is_none_or(is_zero) {
        fields.insert(name.to_owned(), value);
    }
}

/// A quantity with the largest suffix that loses nothing, like `500m` for `0.5`.
fn canonical(given: &str) -> Option<String> {
    let number = swarm_kube::thousandths(given).filter(|_| !given.contains(['e', 'n', 'u']))?;
    if number % 1000 != 0 {
        return Some(format!("{number}m"));
    }
    let (base, suffixes) = match given.ends_with('i') {
        true => (1024, ["Ki", "Mi", "Gi", "Ti", "Pi", "Ei"]),
        false => (1000, ["k", "M", "G", "T", "P", "E"]),
    };
    let (mut number, mut suffix) = (number / 1000, "");
    for next in suffixes {
        if number == 0 || number % base != 0 {
            break;
        }
        (number, suffix) = (number / base, next);
    }
    Some(format!("{number}{suffix}"))
}
