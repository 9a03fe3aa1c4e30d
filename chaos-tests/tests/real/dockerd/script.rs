//! Reads `requests.txt`. The first lines of that file describe its format.

use std::collections::BTreeMap;

use anyhow::{Context as _, Result, bail};
use http::Method;
use serde_json::Value;

/// A request that both engines get.
#[derive(Debug, Default)]
pub(super) struct Request {
    pub(super) name: String,
    /// The status of dockerd's answer.
    pub(super) status: u16,
    pub(super) method: Method,
    pub(super) target: String,
    pub(super) body: String,
    /// The request is repeated until its answer has this value at this pointer.
    pub(super) until: Option<(String, Value)>,
    /// The part of the error message that is compared.
    pub(super) says: Option<String>,
}

/// The lines of a file, without comments and empty lines.
pub(super) fn entries(text: &str) -> impl Iterator<Item = &str> {
    text.lines().filter(|line| !line.is_empty() && !line.starts_with('#'))
}

pub(super) fn parse(text: &str) -> Result<Vec<Request>> {
    let mut requests: Vec<Request> = Vec::new();
    for line in entries(text) {
        if line.starts_with(' ') {
            let request = requests.last_mut().context("the first line is indented")?;
            extend(request, line.trim_start()).with_context(|| line.to_owned())?;
            continue;
        }
        let words: Vec<&str> = line.splitn(5, ' ').collect();
        let [name, status, method, target, body @ ..] = words.as_slice() else {
            bail!("not a request: {line}");
        };
        requests.push(Request {
            name: (*name).to_owned(),
            status: status.parse()?,
            method: method.parse()?,
            target: (*target).to_owned(),
            body: body.concat(),
            ..Request::default()
        });
    }
    Ok(requests)
}

/// Applies an indented line to the request above it.
fn extend(request: &mut Request, line: &str) -> Result<()> {
    if let Some(rest) = line.strip_prefix("until ") {
        let (pointer, value) = rest.split_once(' ').context("the value is missing")?;
        request.until = Some((pointer.to_owned(), serde_json::from_str(value)?));
    } else if let Some(phrase) = line.strip_prefix("says ") {
        request.says = Some(phrase.to_owned());
    } else {
        request.body.push_str(line);
    }
    Ok(())
}

/// Replaces each `<NAME/POINTER>` in `text` with that value of the `earlier` answers.
pub(super) fn fill(text: &str, earlier: &BTreeMap<String, Value>) -> Result<String> {
    let Some((before, rest)) = text.split_once('<') else { return Ok(text.to_owned()) };
    let (reference, after) = rest.split_once('>').context("a `>` is missing")?;
    let (name, pointer) = reference.split_at(reference.find('/').unwrap_or_default());
    let value = earlier.get(name).and_then(|answer| answer.pointer(pointer));
    let value = value.with_context(|| format!("no {reference} in {:?}", earlier.get(name)))?;
    Ok(format!("{before}{}{}", value.to_string().trim_matches('"'), fill(after, earlier)?))
}
