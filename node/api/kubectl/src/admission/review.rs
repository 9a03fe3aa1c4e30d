//! A request as webhooks see it.

use serde_json::{Value, json};

use crate::node::Node;
use crate::resource::{Resource, Target};

/// What a request does.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Operation {
    Create,
    Update,
    Delete,
    Connect,
}

impl Operation {
    /// The word in rules, and the kind of the request's options.
    pub(super) fn names(self) -> (&'static str, Option<&'static str>) {
        match self {
            Self::Create => ("CREATE", Some("CreateOptions")),
            Self::Update => ("UPDATE", Some("UpdateOptions")),
            Self::Delete => ("DELETE", Some("DeleteOptions")),
            Self::Connect => ("CONNECT", None),
        }
    }
}

/// A request. Its objects are in the version of `target`.
pub(crate) struct Review<'a> {
    pub(crate) node: &'a Node,
    pub(crate) target: &'a Target,
    pub(crate) operation: Operation,
    pub(crate) old: Option<&'a Value>,
    pub(crate) is_dry_run: bool,
}

impl<'a> Review<'a> {
    /// The creation of another object by the same request.
    pub(super) fn creating(&self, target: &'a Target) -> Self {
        Self { target, operation: Operation::Create, old: None, ..*self }
    }

    /// The `request` of an `AdmissionReview` for the version `wanted`, without its id and its objects.
    pub(super) fn request(&self, wanted: &Resource, object: &Value) -> Value {
        let (Target { resource, namespace, name, part }, (operation, options)) =
            (self.target, self.operation.names());
        let name = object["metadata"]["name"].as_str().unwrap_or(name);
        let mut request = json!({
            "operation": operation,
            "dryRun": self.is_dry_run,
            "userInfo": crate::reviews::user_info(self.node.0.backend().rights()),
            "options": options.map(|kind| json!({"kind": kind, "apiVersion": "meta.k8s.io/v1"})),
        });
        for (kind_field, field, resource) in
            [("kind", "resource", wanted), ("requestKind", "requestResource", resource)]
        {
            let (group, version) = resource.group();
            request[field] =
                json!({"group": group, "version": version, "resource": resource.plural()});
            // A subresource may have a kind of its own, like Scale.
            let own = object["kind"].as_str().filter(|it| *it != resource.object_kind());
            let full = own.and(object["apiVersion"].as_str()).unwrap_or(resource.version());
            let (group, version) = full.split_once('/').unwrap_or(("", full));
            let kind = own.unwrap_or(resource.object_kind());
            request[kind_field] = json!({"group": group, "version": version, "kind": kind});
        }
        let namespace = if resource.kind() == "Namespace" { name } else { namespace };
        let fields = ["name", "namespace", "subResource", "requestSubResource"];
        for (field, text) in fields.into_iter().zip([name, namespace, part, part]) {
            if !text.is_empty() {
                request[field] = text.into();
            }
        }
        request
    }
}
