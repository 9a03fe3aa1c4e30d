//! Reads the files of requests. `basics.txt` describes their format.

use std::collections::BTreeMap;

use anyhow::{Context as _, Result, anyhow};
use serde_json::Value;
use swarm_manifest::{tree, yaml};

const KEYWORDS: [&str; 8] = ["has", "says", "warns", "events", "soon", "header", "only", "differs"];

pub(super) struct Request {
    pub(super) name: String,
    pub(super) status: u16,
    pub(super) verb: String,
    pub(super) target: String,
    pub(super) body: String,
    /// The indented lines that begin with a keyword.
    lines: Vec<String>,
}

impl Request {
    /// The rest of each line with this keyword.
    pub(super) fn lines(&self, keyword: &'static str) -> impl Iterator<Item = &str> {
        self.lines.iter().map(|it| first_word(it)).filter(move |it| it.0 == keyword).map(|it| it.1)
    }

    pub(super) fn line(&self, keyword: &'static str) -> Option<&str> {
        self.lines(keyword).next()
    }
}

/// The first word of a text, and the rest.
pub(super) fn first_word(text: &str) -> (&str, &str) {
    text.split_once(' ').map_or((text, ""), |(word, rest)| (word, rest.trim_start()))
}

pub(super) fn parse(text: &str) -> Result<Vec<Request>> {
    let mut requests: Vec<Request> = Vec::new();
    for line in text.lines() {
        let mut rest = line.trim();
        if rest.is_empty() || rest.starts_with('#') {
            continue;
        }
        if line.starts_with(' ') {
            let request = requests.last_mut().context("the first line is indented")?;
            if KEYWORDS.contains(&first_word(rest).0) {
                request.lines.push(rest.to_owned());
            } else {
                request.lines.last_mut().unwrap_or(&mut request.body).extend([" ", rest]);
            }
            continue;
        }
        let [name, status, verb, target] = [(); 4].map(|()| {
            let word;
            (word, rest) = first_word(rest);
            word.to_owned()
        });
        let status = status.parse().with_context(|| format!("no status in: {line}"))?;
        let body = rest.to_owned();
        requests.push(Request { name, status, verb, target, body, lines: Vec::new() });
    }
    Ok(requests)
}

/// Replaces `<NAME/POINTER>` and `<COUNT*TEXT>`. Other text in angle brackets stays.
pub(super) fn fill(text: &str, earlier: &BTreeMap<String, Value>) -> String {
    let replacement = |inner: &str| {
        if let Some((count, text)) = inner.split_once('*') {
            return Some(text.repeat(count.parse().ok()?));
        }
        let (name, pointer) = inner.split_at(inner.find('/')?);
        let value = earlier.get(name)?.pointer(pointer.trim_end_matches('/'))?;
        Some(value.as_str().map_or_else(|| value.to_string(), str::to_owned))
    };
    let mut parts = text.split('<');
    let mut filled = parts.next().unwrap_or_default().to_owned();
    for part in parts {
        match part.split_once('>').and_then(|(inner, rest)| Some((replacement(inner)?, rest))) {
            Some((value, rest)) => filled.extend([value.as_str(), rest]),
            None => filled.extend(["<", part]),
        }
    }
    filled
}

/// Reads JSON, or YAML in flow style.
pub(super) fn value(text: &str) -> Result<Value> {
    serde_json::from_str(text).or_else(|_no_json| {
        yaml::parse(text).map(|it| json(&it)).map_err(|it| anyhow!("{}: {text}", it.reason))
    })
}

fn json(node: &tree::Node) -> Value {
    match &node.value {
        tree::Value::Nothing | tree::Value::Marked(..) => Value::Null,
        tree::Value::Word(word) => serde_json::from_str(word).unwrap_or(word.as_str().into()),
        tree::Value::Text(text) => text.as_str().into(),
        tree::Value::List(items) => items.iter().map(json).collect(),
        tree::Value::Fields(all) => {
            all.iter().map(|it| (it.name.clone(), json(&it.node))).collect()
        }
    }
}

/// The value at a pointer, or null. Each `*` yields an array.
pub(super) fn at(value: &Value, pointer: &str) -> Value {
    match pointer.split_once("/*") {
        None => value.pointer(pointer.trim_end_matches('/')).cloned().unwrap_or_default(),
        Some((array, rest)) => {
            at(value, array).as_array().into_iter().flatten().map(|it| at(it, rest)).collect()
        }
    }
}
