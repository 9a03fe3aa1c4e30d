//! Drafts: objects whose names are known, but whose JSON is rendered only on demand.

use std::hash::{DefaultHasher, Hash, Hasher as _};

use serde_json::Value;

/// An object that is not rendered yet.
pub(crate) struct Draft<'a> {
    pub(crate) namespace: &'a str,
    pub(crate) name: String,
    /// A hash of the inputs from which the object is rendered, if they are known. If two drafts of an object have
    /// the same hash, their JSON is the same.
    pub(crate) stamp: Option<u64>,
    render: Box<dyn FnOnce() -> Option<Value> + 'a>,
}

impl<'a> Draft<'a> {
    pub(super) fn new(
        namespace: &'a str,
        name: impl Into<String>,
        render: impl FnOnce() -> Option<Value> + 'a,
    ) -> Self {
        Self { namespace, name: name.into(), stamp: None, render: Box::new(render) }
    }

    /// The draft of an already rendered object that has no namespace.
    pub(crate) fn of(object: Value) -> Self {
        let name = object["metadata"]["name"].as_str().unwrap_or_default().to_owned();
        Self::new("", name, || Some(object))
    }

    /// Declares that the object only changes if `inputs` change.
    pub(super) fn stamped(mut self, inputs: impl Hash) -> Self {
        let mut hasher = DefaultHasher::new();
        inputs.hash(&mut hasher);
        self.stamp = Some(hasher.finish());
        self
    }

    /// Renders the object; `None` if its service or balancer was removed.
    pub(crate) fn render(self) -> Option<Value> {
        let mut object = (self.render)()?;
        crate::defaults::add(&mut object);
        Some(object)
    }
}
