//! The admission of `runtimeClassName`. There is one runtime, so a class can only name that runtime and choose
//! nodes. Pure.

use http::StatusCode;
use serde_json::Value;
use swarm_model::resource::ResourceKey;
use swarm_model::view::View;

use crate::namespace_limits::pod_spec;
use crate::reply::Error;
use crate::resource::Target;
use crate::stored::{self, entries, items, set, text};

/// The handlers that the built-in runtime stands for. Classes of these names need no object, as in k3s.
const HANDLERS: [&str; 3] = ["crun", "nvidia", "runc"];
const FIELD: &str = "runtimeClassName";

/// Adds the node selector and the tolerations of their class to new pods. Returns whether anything has changed.
///
/// # Errors
/// When the class is missing, has another runtime, or contradicts the pod.
pub(crate) fn admit(
    view: &View,
    target: &Target,
    new: &mut Value,
    old: Option<&Value>,
) -> Result<bool, Error> {
    let Some(at) = pod_spec(target.resource.kind()) else { return Ok(false) };
    let spec = new.pointer_mut(at).filter(|it| !text(&it[FIELD]).is_empty());
    let Some(spec) = spec else { return Ok(false) };
    let before = old.and_then(|it| it.pointer(at)).unwrap_or_default();
    let refusal =
        |why| target.error(StatusCode::FORBIDDEN, &format!("is forbidden: pod rejected: {why}"));
    let is_same = |field| before[field] == spec[field];
    let is_placed = target.resource.kind() == "Pod"
        && [FIELD, "nodeSelector", "tolerations"].into_iter().all(is_same);
    if is_placed || before == spec {
        return Ok(false);
    } else if !view.all_run("0.13.0") {
        return Err(refusal(format!("{FIELD} needs version 0.13.0 on all nodes")));
    }

    let name = text(&spec[FIELD]).to_owned();
    let class = view.resources.get(&ResourceKey::new("RuntimeClass", "", &name));
    let class = match class.map(|it| stored::body(it)) {
        Some(class) => class,
        None if HANDLERS.contains(&&*name) || before[FIELD] == name => return Ok(false),
        None => return Err(refusal(format!("RuntimeClass {name:?} not found"))),
    };
    // A pod that asks for a sandbox like gVisor must not run without it.
    if !HANDLERS.contains(&text(&class["handler"])) {
        let (handler, known) = (&class["handler"], HANDLERS.join(", "));
        return Err(refusal(format!(
            "there is no runtime {handler}: use a class with one of {known}"
        )));
    }
    schedule(spec, &before["nodeSelector"], &class["scheduling"]).map_err(refusal)
}

/// `inherited` is the stored selector, which may have earlier values of the class.
fn schedule(spec: &mut Value, inherited: &Value, scheduling: &Value) -> Result<bool, String> {
    let before = spec.clone();
    for (key, value) in entries(&scheduling["nodeSelector"]) {
        if spec["nodeSelector"].get(key).is_some_and(|own| own != value && *own != inherited[key]) {
            return Err(format!("conflict: its RuntimeClass has the nodeSelector {key}={value}"));
        }
        set(spec, &["nodeSelector", key], value.clone());
    }
    let own = items(&before["tolerations"]);
    let added = items(&scheduling["tolerations"]).iter().filter(|it| !own.contains(it));
    let all = Vec::from_iter(own.iter().chain(added).cloned());
    if all.len() > own.len() {
        set(spec, &["tolerations"], all.into());
    }
    Ok(*spec != before)
}
