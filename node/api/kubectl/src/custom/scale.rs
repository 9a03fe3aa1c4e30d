//! The subresource `scale` of a custom object.

use serde_json::{Value, json};

use crate::definition::Version;
use crate::invalid::Cause;
use crate::reply::Error;
use crate::stored::text;

const SPEC: &str = "specReplicasPath";
const STATUS: &str = "statusReplicasPath";

fn path<'a>(version: &'a Version, name: &str) -> &'a str {
    version.scale.as_ref().map_or("", |it| text(&it[name]))
}

fn find<'a>(version: &Version, name: &str, object: &'a Value) -> Option<&'a Value> {
    path(version, name).strip_prefix('.')?.split('.').try_fold(object, |at, name| at.get(name))
}

/// The `Scale` of an object. A missing number counts as 0.
///
/// # Errors
/// When a number of the object is invalid.
pub(crate) fn scale(version: &Version, object: &Value) -> Result<Value, Error> {
    if let Some(cause) = check(version, object).first() {
        return Err(Error::internal(format!("{}: {}", cause.field, cause.message)));
    }
    let [wanted, actual] =
        [SPEC, STATUS].map(|it| find(version, it, object).and_then(Value::as_u64).unwrap_or(0));
    let mut scale = json!({
        "kind": "Scale", "apiVersion": "autoscaling/v1", "spec": {}, "status": {"replicas": actual},
    });
    for name in ["name", "namespace", "uid", "resourceVersion", "creationTimestamp"] {
        if let Some(value) = object["metadata"].get(name) {
            scale["metadata"][name] = value.clone();
        }
    }
    if wanted > 0 {
        scale["spec"]["replicas"] = wanted.into();
    }
    if let Some(selector) = find(version, "labelSelectorPath", object) {
        scale["status"]["selector"] = text(selector).into();
    }
    Ok(scale)
}

pub(crate) fn set_replicas(version: &Version, object: &mut Value, replicas: &Value) {
    let mut names = path(version, SPEC).split('.').skip(1);
    let field = names
        .try_fold(object, |at, name| Some(at.as_object_mut()?.entry(name).or_insert(json!({}))));
    if let Some(field) = field {
        *field = replicas.clone();
    }
}

pub(super) fn check(version: &Version, object: &Value) -> Vec<Cause> {
    let wrong = |name| {
        let value = find(version, name, object).filter(|it| !it.is_null())?;
        let detail = match value.as_u64().map(i32::try_from) {
            Some(Ok(_)) => return None,
            Some(Err(_)) => "should be less than or equal to 2147483647",
            None => "should be a non-negative integer",
        };
        Some(Cause::invalid(path(version, name), value, detail))
    };
    [SPEC, STATUS].into_iter().filter_map(wrong).collect()
}
