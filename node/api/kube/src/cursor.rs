//! A cursor into a Kubernetes object. It reads values, and reports errors with file, line and path.
//!
//! A cursor treats a value of the wrong type as missing. It does not report such a value, because all types have
//! already been checked against `table/fields.txt`.

use std::cell::RefCell;
use std::collections::BTreeMap;

use swarm_manifest::tree::{Node, Value};
use swarm_model::ordering::IntoMap as _;

use crate::finding::Finding;
use crate::names::{Key, Names as _};
use crate::object::{Object, field};

const FINDINGS_MAX: usize = 10_000;

/// Points to a field, which may be missing.
#[derive(Clone)]
pub(crate) struct Cursor<'a> {
    object: &'a Object,
    findings: &'a RefCell<Vec<Finding>>,
    pub(crate) node: Option<&'a Node>,
    line: usize,
    /// `None` in a cursor that only reads.
    path: Option<String>,
}

impl<'a> Cursor<'a> {
    /// The whole object.
    pub(crate) fn root(object: &'a Object, findings: &'a RefCell<Vec<Finding>>) -> Self {
        Self {
            object,
            findings,
            node: Some(&object.tree),
            line: object.tree.line,
            path: Some(String::new()),
        }
    }

    /// The key of the object that the cursor points into.
    pub(crate) fn key(&self) -> &'a Key {
        &self.object.key
    }

    /// Whether the cursor's object is the copy that the cluster stores, rather than an object from a file.
    pub(crate) fn is_recorded(&self) -> bool {
        self.object.file.is_empty()
    }

    fn below(&self, name: &str, line: usize, node: Option<&'a Node>) -> Self {
        let path = self.path.as_deref().map(|path| {
            let dot = if path.is_empty() || name.starts_with('[') { "" } else { "." };
            [path, dot, name].concat()
        });
        let node = node.filter(|node| !matches!(node.value, Value::Nothing));
        Self { node, line, path, ..*self }
    }

    /// A cursor that moves faster, because it keeps no path for findings.
    pub(crate) fn for_reading(&self) -> Self {
        Self { path: None, ..*self }
    }

    /// The field at a path like `spec.template`.
    pub(crate) fn get(&self, path: &str) -> Self {
        let (mut node, mut line) = (self.node, self.line);
        for name in path.split('.') {
            let found = node.and_then(|node| field(node, name));
            (node, line) = (found.map(|it| &it.node), found.map_or(line, |it| it.line));
        }
        self.below(path, line, node)
    }

    /// This cursor; `None` if the field is missing.
    pub(crate) fn given(self) -> Option<Self> {
        self.node.is_some().then_some(self)
    }

    /// Whether the field is missing, empty, false or 0.
    pub(crate) fn is_empty(&self) -> bool {
        match self.node.map(|node| &node.value) {
            Some(Value::List(items)) => items.is_empty(),
            Some(Value::Fields(fields)) => fields.is_empty(),
            Some(_) => {
                self.text() == Some("") || self.flag() == Some(false) || self.int() == Some(0)
            }
            None => true,
        }
    }

    /// The items of a list.
    pub(crate) fn items(&self) -> Vec<Self> {
        let Some(Value::List(items)) = self.node.map(|node| &node.value) else { return Vec::new() };
        let item =
            |(at, node): (usize, &'a Node)| self.below(&format!("[{at}]"), node.line, Some(node));
        items.iter().enumerate().map(item).collect()
    }

    /// The fields of an object, with their names.
    pub(crate) fn fields(&self) -> Vec<(&'a str, Self)> {
        let Some(Value::Fields(fields)) = self.node.map(|node| &node.value) else {
            return Vec::new();
        };
        fields
            .iter()
            .map(|it| (it.name.as_str(), self.below(&it.name, it.line, Some(&it.node))))
            .collect()
    }

    pub(crate) fn text(&self) -> Option<&'a str> {
        self.node?.text()
    }

    /// The field's text; empty if the field is missing.
    pub(crate) fn str(&self) -> &'a str {
        self.text().unwrap_or_default()
    }

    /// The field's text; `None` if the field is missing or empty.
    pub(crate) fn non_empty(&self) -> Option<&'a str> {
        self.text().filter(|text| !text.is_empty())
    }

    /// The items of a list, as strings.
    pub(crate) fn texts(&self) -> Vec<&'a str> {
        self.for_reading().items().iter().map(Self::str).collect()
    }

    /// The fields of an object as strings, by name.
    pub(crate) fn map(&self) -> BTreeMap<String, String> {
        self.for_reading()
            .fields()
            .into_iter()
            .map(|(name, at)| (name.to_owned(), at.str().to_owned()))
            .into_map()
    }

    /// A whole number. 0644 is octal, because Kubernetes reads YAML 1.1.
    pub(crate) fn int(&self) -> Option<i64> {
        let text = self.text()?;
        match text.strip_prefix("0o").or_else(|| text.strip_prefix('0').filter(|it| !it.is_empty()))
        {
            Some(octal) => i64::from_str_radix(octal, 8).ok(),
            None => text.parse().ok(),
        }
    }

    /// A number that is not negative.
    pub(crate) fn count(&self) -> Option<u32> {
        u32::try_from(self.int()?).ok()
    }

    /// Reads a number of seconds, and converts it to milliseconds.
    pub(crate) fn millis(&self) -> Option<u64> {
        self.count().map(|seconds| u64::from(seconds) * 1000)
    }

    /// The number of a port.
    pub(crate) fn port(&self) -> Option<u16> {
        u16::try_from(self.int()?).ok().filter(|port| *port > 0)
    }

    pub(crate) fn flag(&self) -> Option<bool> {
        match self.text()?.to_ascii_lowercase().as_str() {
            "true" | "yes" | "on" => Some(true),
            "false" | "no" | "off" => Some(false),
            _ => None,
        }
    }

    pub(crate) fn is_true(&self) -> bool {
        self.flag() == Some(true)
    }

    /// Refuses the object because of this field.
    pub(crate) fn refuse(&self, reason: impl Into<String>) {
        self.report(reason.into(), true);
    }

    /// Warns that this field is ignored, or works differently than in Kubernetes.
    pub(crate) fn warn(&self, reason: impl Into<String>) {
        self.report(reason.into(), false);
    }

    fn report(&self, reason: String, is_refusal: bool) {
        // A further finding matters only if it is a refusal that is more serious than the last one.
        let is_final =
            |it: &Finding| it.is_refusal && !it.file.is_empty() && !it.is_about_missing();
        if let Some([.., last]) = self.findings.borrow().get(FINDINGS_MAX..)
            && (!is_refusal || is_final(last))
        {
            return;
        }
        let (file, object) = (self.object.file.clone(), self.key().title());
        let (line, path) = (self.line, self.path.clone().unwrap_or_default());
        self.findings.borrow_mut().push(Finding { file, line, object, path, reason, is_refusal });
    }
}
