//! Computes the object that results from a POST, PUT or PATCH. The object includes its field managers, which
//! record which client set each field. This module uses no I/O.

use http::{Method, StatusCode};
use serde_json::{Value, json};
use swarm_kube::shape;
use swarm_kube::{Object, has_namespace, schema};

use crate::field_managers::{self, Manager};
use crate::reply::Error;
use crate::resource::Target;
use crate::{fields, node_ports, noop_update, patch, protobuf, secret, show, versions};

/// Maximum length of the name of a field manager, as in Kubernetes.
const MANAGER_MAX: usize = 128;

/// What a request does with its body.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Verb {
    Create,
    Replace,
    Merge { is_strategic: bool },
    JsonPatch,
    Apply { force: bool },
}

impl Verb {
    /// The verb for an HTTP method and the media type of the request body.
    ///
    /// # Errors
    /// For other methods, unknown patch types, and `force` without server-side apply.
    pub(crate) fn of(method: &Method, media: &str, force: bool) -> Result<Self, Error> {
        let verb = match (method.as_str(), media) {
            ("POST", _) => Self::Create,
            ("PUT", _) => Self::Replace,
            ("PATCH", "application/apply-patch+yaml") => return Ok(Self::Apply { force }),
            ("PATCH", "application/merge-patch+json") => Self::Merge { is_strategic: false },
            ("PATCH", "application/strategic-merge-patch+json") => {
                Self::Merge { is_strategic: true }
            }
            ("PATCH", "application/json-patch+json") => Self::JsonPatch,
            ("PATCH", other) => {
                let message = format!("{other:?} is not the media type of a patch");
                return Err(Error::new(StatusCode::UNSUPPORTED_MEDIA_TYPE, message));
            }
            (other, _) => return Err(Error::unsupported(format!("{other} is not supported"))),
        };
        if force { Err(Error::bad("force is only for server-side apply")) } else { Ok(verb) }
    }
}

/// A request to change an object.
pub(crate) struct Edit {
    pub(crate) verb: Verb,
    pub(crate) body: Value,
    /// The name of the field manager.
    pub(crate) manager: String,
    /// Whether the client has asked for `fieldValidation=Strict`.
    pub(crate) is_strict: bool,
    /// The time of the request.
    pub(crate) now: String,
}

/// The current state of an existing object.
pub(crate) struct Existing {
    /// The object as it was applied.
    pub(crate) declared: Value,
    /// The object as clients read it, with defaults and status.
    pub(crate) shown: Value,
}

/// Decodes the body of a request.
///
/// # Errors
/// When the body does not match its media type.
pub(crate) fn decode(media: &str, body: &[u8]) -> Result<Value, Error> {
    let value = parse(media, body)?;
    if body.len() > shape::HARMLESS_BYTES {
        shape::check_json(&value.to_string())
            .map_err(|why| Error::bad(format!("the body cannot be read: {why}")))?;
    }
    Ok(value)
}

fn parse(media: &str, body: &[u8]) -> Result<Value, Error> {
    if media.ends_with("protobuf") {
        protobuf::object(body).map_err(|why| Error::bad(format!("the body cannot be read: {why}")))
    } else if media.ends_with("yaml") {
        let text = str::from_utf8(body).map_err(|_at| Error::bad("the body is not UTF-8"))?;
        Ok(swarm_kube::typed(&only(text, "")?))
    } else {
        serde_json::from_slice(body).map_err(|it| Error::bad(format!("the body is not JSON: {it}")))
    }
}

/// The only object in a text.
///
/// # Errors
/// When the text is invalid, or does not contain exactly one object.
pub(crate) fn only(text: &str, namespace: &str) -> Result<Object, Error> {
    let objects = swarm_kube::read("request", text, namespace).map_err(|it| {
        Error::bad(format!("the body cannot be read: line {}: {}", it.line, it.reason))
    })?;
    let [object] = objects.try_into().map_err(|all: Vec<Object>| several(all.len()))?;
    Ok(object)
}

fn several(count: usize) -> Error {
    Error::bad(format!("the body has {count} objects: send each one in a request of its own"))
}

/// Checks that the `resourceVersion` and the `uid` in `given` match the current object, `shown`. `given` is the
/// metadata or the preconditions of a request.
///
/// # Errors
/// When the object has a different `resourceVersion` or `uid`.
pub(crate) fn check_current(target: &Target, given: &Value, shown: &Value) -> Result<(), Error> {
    let differs = |name: &str| {
        !given[name].is_null() && given[name] != "" && given[name] != shown["metadata"][name]
    };
    let reason = if differs("uid") {
        format!("Precondition failed: the object has the UID {}", shown["metadata"]["uid"])
    } else if differs("resourceVersion") {
        "the object has been modified; please apply your changes to the latest version and try again"
            .to_owned()
    } else {
        return Ok(());
    };
    let mut error = target.error(StatusCode::CONFLICT, "");
    error.message =
        format!("Operation cannot be fulfilled on {}: {reason}", error.message.trim_end());
    Err(error)
}

impl Edit {
    /// The object to store.
    ///
    /// # Errors
    /// When the object is missing or exists already, has changed meanwhile, or the request is invalid.
    pub(crate) fn result(&self, target: &Target, old: Option<&Existing>) -> Result<Value, Error> {
        let applies = matches!(self.verb, Verb::Apply { .. });
        if self.manager.len() > MANAGER_MAX || applies && self.manager.is_empty() {
            return Err(Error::bad(format!(
                "fieldManager must have 1 to {MANAGER_MAX} characters"
            )));
        }
        let manager =
            Manager { name: self.manager.clone(), applies, subresource: target.part.clone() };
        let in_version = |it: &Value| versions::convert(it.clone(), target.resource.version);
        let views = old.map(|it| (in_version(&it.declared), in_version(&it.shown)));
        let given = match (self.verb, &views) {
            (Verb::Create, Some(_)) => {
                return Err(target.error(StatusCode::CONFLICT, "already exists"));
            }
            (_, Some((declared, shown))) if !target.part.is_empty() => {
                self.scaled(declared, shown)?
            }
            (_, Some((declared, shown))) => self.changed(declared, shown)?,
            (Verb::Create | Verb::Apply { .. }, None) if target.part.is_empty() => {
                self.body.clone()
            }
            (_, None) => return Err(target.not_found()),
        };
        let mut new = self.checked(target, given)?;
        if let Some((declared, shown)) = &views {
            check_current(target, &new["metadata"], shown)?;
            // A merge patch can also contain the whole object. Storing the defaults of a Pod would replace it.
            let may_echo = match self.verb {
                Verb::Replace | Verb::JsonPatch => true,
                Verb::Merge { .. } => target.resource.kind == "Pod",
                Verb::Create | Verb::Apply { .. } => false,
            };
            if may_echo && target.part.is_empty() {
                new = fields::without_defaults(&new, shown, declared);
            }
        }
        if let Some(old) = old.filter(|_| applies) {
            noop_update::remove_defaults(&mut new, old);
        }
        let without_ports = |new: &Value| node_ports::dropped(&views.as_ref()?.1, new);
        let old = old.map(|it| versions::stored(it.declared.clone())).unwrap_or_default();
        let Verb::Apply { force } = self.verb else {
            let new = versions::replacing(&old, without_ports(&new).unwrap_or(new));
            return Ok(field_managers::update(&old, new, &manager, &self.now));
        };
        if new["metadata"]["managedFields"].as_array().is_some_and(|it| !it.is_empty()) {
            return Err(Error::bad("metadata.managedFields must be nil"));
        }
        let new = field_managers::apply(&old, &versions::stored(new), &manager, force, &self.now)?;
        Ok(match without_ports(&new) {
            Some(rest) => field_managers::update(&new, rest, &manager, &self.now),
            None => new,
        })
    }

    /// The patched object, or the object in the body. A merge patch changes `declared`, the object as it was
    /// applied. A JSON patch changes `shown`, the object as clients read it, because the patch may refer to any
    /// field that its client has read.
    fn changed(&self, declared: &Value, shown: &Value) -> Result<Value, Error> {
        match self.verb {
            Verb::Create | Verb::Replace | Verb::Apply { .. } => Ok(self.body.clone()),
            Verb::Merge { is_strategic } => {
                let mut new = declared.clone();
                secret::remove_strings(&mut new, &self.body);
                patch::merge(&mut new, &self.body, is_strategic);
                Ok(new)
            }
            Verb::JsonPatch => {
                let mut new = shown.clone();
                patch::operations(&mut new, &self.body).map_err(|why| {
                    let cause =
                        json!({"reason": "FieldValueInvalid", "field": "patch", "message": why});
                    let details = json!({"causes": [cause]});
                    Error { details, ..Error::new(StatusCode::UNPROCESSABLE_ENTITY, why) }
                })?;
                Ok(new)
            }
        }
    }

    /// The result of a request to the `scale` subresource: the changed object or, for server-side apply, the
    /// configuration to apply.
    fn scaled(&self, declared: &Value, shown: &Value) -> Result<Value, Error> {
        let scale = show::scale(shown);
        let scale = self.changed(&scale, &scale)?;
        if scale["kind"] != "Scale" {
            return Err(Error::bad("the kind of the body must be Scale"));
        }
        let mut new = match self.verb {
            Verb::Apply { .. } => json!({
                "apiVersion": declared["apiVersion"], "kind": declared["kind"],
                "metadata": {"name": declared["metadata"]["name"]},
            }),
            Verb::Create | Verb::Replace | Verb::Merge { .. } | Verb::JsonPatch => declared.clone(),
        };
        // Clients omit `replicas` when it is 0.
        new["spec"]["replicas"] = scale["spec"].get("replicas").cloned().unwrap_or(0.into());
        new["metadata"]["resourceVersion"] = scale["metadata"]["resourceVersion"].clone();
        Ok(new)
    }

    /// Checks that an object matches the path, and converts the object's fields to their stored types.
    fn checked(&self, target: &Target, mut object: Value) -> Result<Value, Error> {
        let (kind, version) = (target.resource.kind, target.resource.version);
        if let Some(items) = object["items"].as_array().filter(|_| object["kind"] != kind) {
            return Err(several(items.len()));
        }
        if !object["metadata"].is_object() {
            return Err(Error::bad("the body must be an object with metadata"));
        }
        for (field, value) in [("kind", kind), ("apiVersion", version)] {
            if object[field].is_null() {
                object[field] = value.into();
            }
        }
        let given = object["apiVersion"].as_str().unwrap_or_default();
        if object["kind"] != kind || given != version {
            let reason =
                swarm_kube::why_unknown(object["kind"].as_str().unwrap_or_default(), given);
            let other = || format!("the body must be a {kind} in {version}, as the path says");
            return Err(Error::bad(reason.unwrap_or_else(other)));
        }
        let metadata = |name| object["metadata"][name].as_str().filter(|it| !it.is_empty());
        let is_here = match has_namespace(kind) {
            true => metadata("namespace").is_none_or(|it| it == target.namespace),
            false => true,
        };
        let is_placed = has_namespace(kind) != target.namespace.is_empty();
        if metadata("name").unwrap_or_default() != target.name || !is_here || !is_placed {
            return Err(Error::bad("the name or namespace of the object does not match the path"));
        }
        let unknown = if self.is_strict { schema::unknown_fields(&object) } else { Vec::new() };
        if !unknown.is_empty() {
            return Err(Error::bad(format!(
                "{kind} in version {:?} cannot be handled as a {kind}: strict decoding error: {}",
                target.resource.group().1,
                unknown.join(", ")
            )));
        }
        let mut object = swarm_kube::typed(&only(&object.to_string(), "")?);
        // A number has become a text only now.
        if object["metadata"]["namespace"].as_str().is_some_and(|it| {
            !it.is_empty() && !target.namespace.is_empty() && it != target.namespace
        }) {
            return Err(Error::bad(
                "the namespace of the object does not match that of the request",
            ));
        }
        secret::encode_strings(&mut object);
        if let Some(metadata) = object["metadata"].as_object_mut() {
            // Drop empty maps, as Kubernetes does. `kubectl diff` would show an empty map as a change.
            metadata.retain(|_, value| *value != json!({}));
        }
        Ok(object)
    }
}

#[cfg(test)]
mod tests;
