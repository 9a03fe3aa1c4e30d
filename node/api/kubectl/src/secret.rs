//! The values of Secrets. The stored copy of a Secret has only placeholders. A manager decrypts the values for
//! each request.

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use http::StatusCode;
use serde_json::Value;
use swarm_gate::backend::ProposeError;
use swarm_kube::{HIDDEN, secret_key};

use crate::node::Node;
use crate::reply::Error;

/// Replaces the placeholders in a Secret by the values. If this node or client may not read the values, the
/// placeholders stay and the reason is returned. Objects of other kinds are not changed.
///
/// # Errors
/// When no reachable manager has the key.
pub(crate) async fn reveal(node: &Node, object: &mut Value) -> Result<Option<String>, Error> {
    if object["kind"] != "Secret" {
        return Ok(None);
    }
    let Some(mut data) = object["data"].as_object().cloned() else { return Ok(None) };
    let text = |name| object["metadata"][name].as_str().unwrap_or_default();
    let mut version: Option<u64> = text("resourceVersion").parse().ok();
    let hidden: Vec<String> =
        data.iter().filter(|(_, it)| **it == HIDDEN).map(|(key, _)| key.clone()).collect();
    for key in hidden {
        let (name, owner) =
            secret_key(&node.0.backend().view(), text("namespace"), text("name"), &key);
        match node.0.kube_secret(&name, &owner).await {
            Ok(Some((changed, value))) => {
                // `swarm secret update` changes a value, but not the stored copy of the Secret. So the
                // `resourceVersion` must also reflect the value's version.
                version = version.map(|it| it.max(changed.0));
                data.insert(key, STANDARD.encode(value.as_slice()).into());
            }
            // The secret for this key was removed.
            Ok(None) => drop(data.remove(&key)),
            Err(ProposeError::Forbidden { reason }) => {
                return Ok(Some(format!("the values of Secrets are hidden: {reason}")));
            }
            Err(error) => {
                let message = format!("the secret {name} cannot be decrypted: {error}");
                return Err(Error::new(StatusCode::SERVICE_UNAVAILABLE, message));
            }
        }
    }
    object["data"] = data.into();
    if let Some(version) = version {
        object["metadata"]["resourceVersion"] = version.to_string().into();
    }
    Ok(None)
}

/// Moves the values of `stringData` to `data`. Values of the wrong type stay, and are refused later.
pub(crate) fn encode_strings(object: &mut Value) {
    let is_valid =
        object["stringData"].as_object().is_some_and(|it| it.values().all(Value::is_string))
            && (object["data"].is_object() || object["data"].is_null());
    if object["kind"] == "Secret"
        && is_valid
        && let Some(Value::Object(strings)) =
            object.as_object_mut().and_then(|it| it.remove("stringData"))
    {
        for (key, value) in strings {
            object["data"][key] = STANDARD.encode(value.as_str().unwrap_or_default()).into();
        }
    }
}

/// If a merge patch removes keys from `stringData`, this function removes those keys from `data`. A stored Secret
/// has all its keys in `data`, so the patch alone would have no effect.
pub(crate) fn remove_strings(object: &mut Value, patch: &Value) {
    if object["kind"] == "Secret"
        && let Some(Value::Object(data)) = object.get_mut("data")
    {
        data.retain(|key, _| patch["stringData"].get(key) != Some(&Value::Null));
    }
}
