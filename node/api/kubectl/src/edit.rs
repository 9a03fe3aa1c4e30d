//! Computes the object that results from a POST, PUT or PATCH. The object includes its field managers, which
//! record which client set each field. This module uses no I/O.

use http::{Method, StatusCode};
use serde::de::IgnoredAny;
use serde_json::{Value, json};
use swarm_kube::{Object, schema};
use swarm_native::Weight;

use crate::field_managers::{self, Manager};
use crate::invalid::{self, Cause};
use crate::reply::Error;
use crate::resource::Target;
use crate::stored::{copy_meta, set, set_meta, text};
use crate::{
    custom, defaults, field_types, node_ports, patch, protobuf, secret, server_fields, show,
};

/// The kinds that a PUT can create.
const CREATED_BY_PUT: &str =
    "ClusterRole ClusterRoleBinding Endpoints Event Lease LimitRange Role RoleBinding Service";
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

/// What happens with unknown fields: the parameter `fieldValidation`.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Unknown {
    Ignore,
    Warn,
    Strict,
}

/// The result of a request, before admission.
pub(crate) struct Edited {
    /// The object with its defaults and its managers.
    pub(crate) object: Value,
    /// The object without defaults, for a kind that is stored without them.
    pub(crate) bare: Option<Value>,
    pub(crate) warnings: Vec<String>,
}

/// A request to change an object.
pub(crate) struct Edit {
    pub(crate) verb: Verb,
    pub(crate) body: Value,
    /// The name of the field manager.
    pub(crate) manager: String,
    pub(crate) unknown: Unknown,
    /// A message for each field that the body has twice.
    pub(crate) duplicates: Vec<String>,
    /// The revision of the cluster at the time of the request.
    pub(crate) revision: u64,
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
    field_types::check_size(&value)
        .map_err(|why| Error::bad(format!("the body cannot be read: {why}")))?;
    Ok(value)
}

/// The weight of a body that is not JSON. An invalid one is refused when it is decoded.
pub(crate) fn weigh(media: &str, body: &[u8]) -> Option<Weight> {
    if !media.ends_with("yaml") {
        return body.starts_with(protobuf::MAGIC).then(|| protobuf::weigh(body));
    }
    serde_json::from_slice::<IgnoredAny>(body).err()?;
    only(str::from_utf8(body).ok()?, "").ok().map(|it| it.weight())
}

fn parse(media: &str, body: &[u8]) -> Result<Value, Error> {
    if media.ends_with("protobuf") {
        protobuf::object(body).map_err(|why| Error::bad(format!("the body cannot be read: {why}")))
    } else if media.ends_with("yaml") {
        let text = str::from_utf8(body).map_err(|_at| Error::bad("the body is not UTF-8"))?;
        text.parse().or_else(|_no_json| Ok(swarm_kube::typed(&only(text, "")?)))
    } else {
        serde_json::from_slice(body).map_err(|it| match it.to_string() {
            why if why.starts_with("recursion") => {
                Error::bad("the body cannot be read: more than 100 levels of nesting")
            }
            why => Error::bad(format!("the body is not JSON: {why}")),
        })
    }
}

/// The only object in a text.
///
/// # Errors
/// When the text is invalid, or does not contain exactly one object.
pub(crate) fn only(text: &str, namespace: &str) -> Result<Object, Error> {
    let objects = swarm_kube::read("request", text, namespace).map_err(|it| {
        let repeated = it.reason.split_once(" occurs twice");
        let why = repeated
            .map_or(it.reason.clone(), |(name, _)| format!("key {name} already set in map"));
        Error::bad(format!("the body cannot be read: line {}: {why}", it.line))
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
    for (name, title, guess) in [
        ("uid", "UID", "deleted and then recreated"),
        ("resourceVersion", "ResourceVersion", "modified"),
    ] {
        let (given, own) = (text(&given[name]), text(&shown["metadata"][name]));
        if !given.is_empty() && given != own {
            return Err(conflict(
                target,
                &format!(
                    "Precondition failed: the {title} in the precondition ({given}) does not match the {title} in \
                 record ({own}). The object might have been {guess}"
                ),
            ));
        }
    }
    Ok(())
}

/// The reason of the conflict for an outdated `resourceVersion`.
pub(crate) const MODIFIED: &str =
    "the object has been modified; please apply your changes to the latest version and try again";

pub(crate) fn conflict(target: &Target, reason: &str) -> Error {
    let error = target.error(StatusCode::CONFLICT, "");
    let message =
        format!("Operation cannot be fulfilled on {}: {reason}", error.message.trim_end());
    Error { message, ..error }
}

/// The `Scale` of an object.
pub(crate) fn scale(target: &Target, object: &Value) -> Result<Value, Error> {
    target.resource.custom().map_or_else(|| Ok(show::scale(object)), |it| custom::scale(it, object))
}

/// Gives an object the number of replicas of a `Scale`.
pub(crate) fn set_scale(target: &Target, object: &mut Value, scale: &Value) {
    // Clients omit `replicas` when it is 0.
    let replicas = scale["spec"].get("replicas").cloned().unwrap_or(0.into());
    match target.resource.custom() {
        Some(version) => custom::set_replicas(version, object, &replicas),
        None => set(object, &["spec", "replicas"], replicas),
    }
}

/// Adds the defaults of any kind.
pub(crate) fn add_defaults(target: &Target, object: &mut Value) {
    custom::default(&target.resource, object);
    if target.resource.custom().is_none() {
        defaults::add(object);
    }
}

/// Checks that an object matches the path and has the right types. Removes the unknown fields, and returns a
/// message for each.
pub(crate) fn conform(target: &Target, object: &mut Value) -> Result<Vec<String>, Error> {
    let resource = &target.resource;
    let (kind, version) = (resource.object_kind(), resource.version());
    if let Some(items) = object["items"].as_array().filter(|_| object["kind"] != kind) {
        return Err(several(items.len()));
    }
    if !object.is_object() || !object["metadata"].is_object() && !object["metadata"].is_null() {
        return Err(Error::bad("the body must be an object with metadata"));
    }
    for (field, value) in [("kind", kind), ("apiVersion", version)] {
        if text(&object[field]).is_empty() {
            object[field] = value.into();
        }
    }
    if object["kind"] != kind || object["apiVersion"] != version {
        let reason = swarm_kube::why_unknown(text(&object["kind"]), text(&object["apiVersion"]));
        let other = || format!("the body must be a {kind} in {version}, as the path says");
        return Err(Error::bad(
            reason.filter(|_| resource.custom().is_none()).unwrap_or_else(other),
        ));
    }
    let [name, namespace] = ["name", "namespace"].map(|it| &object["metadata"][it]);
    if text(name) != target.name {
        return Err(Error::bad(format!(
            "the name of the object ({}) does not match the name on the URL ({})",
            text(name),
            target.name
        )));
    }
    if resource.is_namespaced()
        && !namespace.is_null()
        && namespace != ""
        && *namespace != target.namespace
    {
        return Err(Error::bad(
            "the namespace of the provided object does not match the namespace sent on the request",
        ));
    }
    set_meta(object, "name", target.name.as_str().into());
    set_meta(object, "namespace", json!(resource.is_namespaced().then_some(&target.namespace)));
    if resource.has_status() && target.part != "status" {
        set(object, &["status"], Value::Null);
    }
    let typed = match schema::message(kind, version).filter(|_| resource.custom().is_none()) {
        Some(message) => field_types::check(object, message),
        None => field_types::check(&mut object["metadata"], "ObjectMeta")
            .map_err(|it| format!(".metadata{it}")),
    };
    typed.map_err(|why| undecodable(target, why.trim_start_matches('.')))?;
    if resource.kind() == "Secret" {
        secret::encode_strings(object);
        swarm_kube::hide_copies(object);
    }
    Ok(custom::prune(resource, object))
}

pub(crate) fn undecodable(target: &Target, why: &str) -> Error {
    let (kind, version) = (target.resource.object_kind(), target.resource.group().1);
    Error::bad(format!("{kind} in version {version:?} cannot be handled as a {kind}: {why}"))
}

impl Edit {
    /// The new object, for a kind that needs no admission.
    ///
    /// # Errors
    /// Those of [`Self::apply_to`].
    pub(crate) fn result(&self, target: &Target, old: Option<&Existing>) -> Result<Value, Error> {
        self.apply_to(target, old.map(|it| &it.shown)).map(|it| it.object)
    }

    /// The object after the request. `old` is the object as clients read it, in the version of the request.
    ///
    /// # Errors
    /// When the object is missing or exists already, has changed meanwhile, or the request is invalid.
    pub(crate) fn apply_to(&self, target: &Target, old: Option<&Value>) -> Result<Edited, Error> {
        let (resource, applies) = (&target.resource, matches!(self.verb, Verb::Apply { .. }));
        if self.manager.len() > MANAGER_MAX || applies && self.manager.is_empty() {
            let message = format!("fieldManager must have 1 to {MANAGER_MAX} characters");
            return Err(Error::new(StatusCode::UNPROCESSABLE_ENTITY, message));
        }
        let manager =
            Manager { name: self.manager.clone(), applies, subresource: target.part.clone() };
        let mut object = self.given(target, old)?;
        let warnings = self.conform(target, &mut object)?;
        old.map_or(Ok(()), |old| self.check_version(target, &object, old))?;
        let before = old.unwrap_or_default();
        if let Verb::Apply { force } = self.verb {
            if object["metadata"]["managedFields"][0].is_object() {
                return Err(Error::bad("metadata.managedFields must be nil"));
            }
            if target.part == "status" {
                let mut head = head(&object);
                server_fields::copy_status(target, &mut head, &object);
                object = head;
            }
            object = field_managers::apply(resource, before, &object, &manager, force, &self.now)?;
        }
        if resource.kind() == "Service" {
            object = node_ports::dropped(before, &object).unwrap_or(object);
        }
        server_fields::restore(target, &mut object, old);
        let bare = (!resource.is_plain() && resource.kind() != "ConfigMap").then(|| object.clone());
        add_defaults(target, &mut object);
        if !applies {
            field_managers::update(resource, before, &mut object, &manager, &self.now);
        }
        Ok(Edited { object, bare, warnings })
    }

    /// The object that the client asks for or, for server-side apply, its configuration.
    fn given(&self, target: &Target, old: Option<&Value>) -> Result<Value, Error> {
        let may_put = || CREATED_BY_PUT.split(' ').any(|it| it == target.resource.kind());
        match (self.verb, old) {
            (Verb::Create, Some(_)) => Err(target.error(StatusCode::CONFLICT, "already exists")),
            (Verb::Merge { is_strategic: true }, _) if target.resource.custom().is_some() => {
                Err(Error::new(
                    StatusCode::UNSUPPORTED_MEDIA_TYPE,
                    "the body of the request was in an unknown format - accepted media types include: \
                     application/json-patch+json, application/merge-patch+json, application/apply-patch+yaml",
                ))
            }
            (_, Some(old)) if target.part == "scale" => {
                let scale = self.changed(target, &scale(target, old)?)?;
                if scale["kind"] != "Scale" && !scale["kind"].is_null() {
                    return Err(Error::bad("the kind of the body must be Scale"));
                }
                let mut new =
                    if let Verb::Apply { .. } = self.verb { head(old) } else { old.clone() };
                set_scale(target, &mut new, &scale);
                copy_meta(&mut new, &scale, &["resourceVersion", "uid"]);
                Ok(new)
            }
            (_, Some(old)) => self.changed(target, old),
            (Verb::Create, None) => Ok(self.body.clone()),
            _ if !target.part.is_empty() => Err(target.not_found()),
            (Verb::Replace, None) if !may_put() => Err(target.not_found()),
            (Verb::Replace | Verb::Apply { .. }, None) => match text(&self.body["metadata"]["uid"])
            {
                "" => Ok(self.body.clone()),
                uid => Err(conflict(
                    target,
                    &format!(
                        "uid mismatch: the provided object specified UID {uid}, and no existing object was found"
                    ),
                )),
            },
            (Verb::Merge { .. } | Verb::JsonPatch, None) => Err(target.not_found()),
        }
    }

    /// The patched object, or the object in the body.
    fn changed(&self, target: &Target, old: &Value) -> Result<Value, Error> {
        match self.verb {
            Verb::Create | Verb::Replace => Ok(self.body.clone()),
            Verb::Apply { .. } => {
                let mut applied = self.body.clone();
                if applied["metadata"]["name"].is_null() {
                    copy_meta(&mut applied, old, &["name"]);
                }
                Ok(applied)
            }
            Verb::Merge { is_strategic } => {
                let mut new = old.clone();
                secret::remove_strings(&mut new, &self.body);
                // Unlike the other lists of this name, this one has no merge key.
                if target.resource.kind() == "EndpointSlice" && self.body["ports"].is_array() {
                    set(&mut new, &["ports"], Value::Null);
                }
                match is_strategic {
                    true => patch::strategic(&mut new, &self.body).map_err(bad_patch)?,
                    false => patch::merge(&mut new, &self.body),
                }
                Ok(new)
            }
            Verb::JsonPatch if !self.body.is_array() => {
                Err(Error::bad("a JSON patch must be a list of operations"))
            }
            Verb::JsonPatch => {
                let mut new = old.clone();
                let done = patch::operations(&mut new, &self.body);
                done.and_then(|()| field_types::check_size(&new)).map_err(bad_patch)?;
                Ok(new)
            }
        }
    }

    /// Like [`conform`], but returns the warnings that the client has asked for.
    fn conform(&self, target: &Target, object: &mut Value) -> Result<Vec<String>, Error> {
        const NAMED_MAX: usize = 100;
        let found = conform(target, object).and_then(|mut unknown| {
            unknown.truncate(NAMED_MAX);
            if matches!(self.verb, Verb::Apply { .. }) && !unknown.is_empty() {
                let all = Vec::from_iter(unknown.iter().map(|it| undeclared(it)));
                return Err(field_managers::untyped(&all.join(", ")));
            }
            unknown.extend_from_slice(&self.duplicates);
            match self.unknown {
                Unknown::Strict if !unknown.is_empty() => Err(undecodable(
                    target,
                    &format!("strict decoding error: {}", unknown.join(", ")),
                )),
                Unknown::Strict | Unknown::Warn => Ok(unknown),
                Unknown::Ignore => Ok(Vec::new()),
            }
        });
        let is_patch = matches!(self.verb, Verb::Merge { .. } | Verb::JsonPatch);
        found.map_err(|error| match error.message.strip_prefix(&undecodable(target, "").message) {
            Some(why) if is_patch => bad_patch(why.to_owned()),
            Some(_) | None => error,
        })
    }

    fn check_version(&self, target: &Target, new: &Value, old: &Value) -> Result<(), Error> {
        let (kind, uid) = (target.resource.kind(), &new["metadata"]["uid"]);
        let refuse =
            |path, value, why| Err(invalid::error(target, vec![Cause::invalid(path, value, why)]));
        if self.verb == Verb::Replace {
            check_current(target, &json!({"uid": uid}), old)?;
        } else if !text(uid).is_empty() && *uid != old["metadata"]["uid"] {
            return refuse("metadata.uid", uid, "field is immutable");
        }
        let [given, own] = [new, old].map(|it| text(&it["metadata"]["resourceVersion"]));
        let is_needed = self.verb == Verb::Replace
            && target.part != "scale"
            && (kind.contains('.') || matches!(kind, "CustomResourceDefinition" | "Lease"));
        match (given, given.parse(), own.parse()) {
            ("" | "0", ..) if is_needed => {
                let cause = Cause::invalid(
                    "metadata.resourceVersion",
                    &json!(0),
                    "must be specified for an update",
                );
                Err(invalid::error(target, vec![cause]))
            }
            ("" | "0", ..) => Ok(()),
            (_, Ok(given), Ok(own)) if show::is_current(kind, given, own, self.revision) => Ok(()),
            _ if given == own => Ok(()),
            _ => Err(conflict(target, MODIFIED)),
        }
    }
}

/// A message of [`conform`] in the words of server-side apply.
fn undeclared(message: &str) -> String {
    let quoted = message.split_once('"').and_then(|(_, rest)| rest.split_once('"'));
    let (path, hint) = quoted.unwrap_or((message, ""));
    format!(".{path}: field not declared in schema{hint}")
}

/// The type and the name of an object.
pub(crate) fn head(object: &Value) -> Value {
    let mut head = json!({"apiVersion": object["apiVersion"], "kind": object["kind"]});
    copy_meta(&mut head, object, &["name", "namespace"]);
    head
}

fn bad_patch(why: String) -> Error {
    let cause = json!({"reason": "FieldValueInvalid", "field": "patch", "message": why});
    Error {
        details: json!({"causes": [cause]}),
        ..Error::new(StatusCode::UNPROCESSABLE_ENTITY, why)
    }
}

#[cfg(test)]
mod tests;
