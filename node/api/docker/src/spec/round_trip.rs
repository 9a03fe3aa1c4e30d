//! Shows a spec as its client has sent it.
//!
//! The translation rounds durations and CPUs, rewrites constraints and health checks, and drops the settings that
//! cause warnings. A tool that compares a service with the tool's own configuration would therefore see a
//! difference, and update the service on every run. To prevent such updates, a label on the service stores each
//! sent value that the translation changes, together with a checksum of the translated value. The sent value is
//! shown only while that checksum still matches, so changes made by other clients are never hidden.

use std::collections::BTreeMap;

use serde_json::{Value, json};
use swarm_model::fnv;
use swarm_model::labels::LABEL_MAX;
use swarm_model::service;
use swarm_model::update::{Order, UpdatePolicy};

use super::types::ServiceSpec;
use crate::body::is_set;

/// The label that stores the sent values. Docker's clients do not see it.
const LABEL: &str = "swarm.docker.sent";

/// The JSON pointers of the values that the translation may change. Environment variables are left out, because
/// copying them into a label would expose them to tools that display labels but not variables.
const POINTERS: [&str; 14] = [
    "/UpdateConfig/Delay",
    "/UpdateConfig/Monitor",
    "/UpdateConfig/MaxFailureRatio",
    "/RollbackConfig/Delay",
    "/RollbackConfig/Monitor",
    "/RollbackConfig/MaxFailureRatio",
    "/TaskTemplate/Resources/Limits",
    "/TaskTemplate/Resources/Reservations",
    "/TaskTemplate/RestartPolicy",
    "/TaskTemplate/Placement",
    "/TaskTemplate/LogDriver",
    "/TaskTemplate/ContainerSpec/Healthcheck",
    "/TaskTemplate/ContainerSpec/StopSignal",
    "/TaskTemplate/ContainerSpec/Privileges/SELinuxContext",
];

/// An entry with this pointer records that the client has sent a `RollbackConfig`. The label reserves
/// `ROLLBACK_BYTES` for this entry.
const ROLLBACK_ORDER: &str = "/RollbackConfig/Order";
const ROLLBACK_BYTES: usize = 64;

/// For each JSON pointer: the checksum of the translated value, and the value that the client sent.
type SentValues = BTreeMap<String, (u32, Value)>;

/// The FNV-1a hash of a value's JSON. The hash is stored, so it must not depend on the version of a library.
fn checksum(value: Option<&Value>) -> u32 {
    let text = value.unwrap_or(&Value::Null).to_string();
    fnv::hash32(text.bytes())
}

fn translated(spec: &service::ServiceSpec) -> Value {
    let mut shown = ServiceSpec::of(spec);
    shown.labels.remove(LABEL);
    json!(shown)
}

/// Compares the request `sent` with its translation, and records in `spec` each sent value that the translation
/// has changed.
pub(crate) fn remember(spec: &mut service::ServiceSpec, sent: &Value) {
    spec.labels.remove(LABEL);
    let shown = translated(spec);
    let networks = 0..spec.task_template.runtime.program().networks.len();
    let options = networks.map(|index| format!("/TaskTemplate/Networks/{index}/DriverOpts"));
    let mut kept = SentValues::new();
    for pointer in POINTERS.iter().map(ToString::to_string).chain(options) {
        let own = shown.pointer(&pointer);
        let Some(value) = sent.pointer(&pointer).filter(|it| is_set(it) && Some(*it) != own) else {
            continue;
        };
        kept.insert(pointer.clone(), (checksum(own), value.clone()));
        // A value that does not fit in the label is shown in its translated form.
        if json!(kept).to_string().len() > LABEL_MAX - ROLLBACK_BYTES {
            kept.remove(&pointer);
        }
    }
    // A default `RollbackConfig` is shown only to a client that has sent one.
    if spec.rollback == UpdatePolicy::default()
        && is_set(&sent["RollbackConfig"])
        && let Some(order) = shown.pointer(ROLLBACK_ORDER)
    {
        kept.insert(ROLLBACK_ORDER.to_owned(), (checksum(Some(order)), order.clone()));
    }
    if !kept.is_empty() {
        spec.labels.insert(LABEL.to_owned(), json!(kept).to_string());
    }
}

/// A spec in Docker's form. `with_defaults` adds the settings that the client has left out.
pub(crate) fn show(spec: &service::ServiceSpec, with_defaults: bool) -> Value {
    let mut shown = translated(spec);
    let kept =
        spec.labels.get(LABEL).and_then(|text| serde_json::from_str::<SentValues>(text).ok());
    let kept = kept.unwrap_or_default();
    let shows_defaults = with_defaults || kept.contains_key(ROLLBACK_ORDER);
    for (pointer, (sum, mut value)) in kept {
        let own = shown.pointer(&pointer);
        if checksum(own) != sum {
            continue;
        }
        if let (Some(Value::Object(own)), Value::Object(fields)) = (own, &mut value) {
            for (name, default) in own.iter().filter(|_| with_defaults) {
                fields.entry(name).or_insert_with(|| default.clone());
            }
        }
        if let Some((parent, name)) = pointer.rsplit_once('/')
            && let Some(Value::Object(fields)) = shown.pointer_mut(parent)
        {
            fields.insert(name.to_owned(), value);
        }
    }
    if with_defaults {
        let default = spec.task_template.default_order().unwrap_or(Order::StartFirst);
        for pointer in ["/UpdateConfig/Order", ROLLBACK_ORDER] {
            if let Some(Value::String(order)) = shown.pointer_mut(pointer)
                && order.is_empty()
            {
                *order = default.to_string();
            }
        }
    }
    // Only a default `RollbackConfig` is hidden, never `UpdateConfig`. If `UpdateConfig` were missing, Docker's
    // client would fill in its own defaults, which pause a failed update.
    if let Some(fields) = shown.as_object_mut()
        && !shows_defaults
        && spec.rollback == UpdatePolicy::default()
    {
        fields.remove("RollbackConfig");
    }
    shown
}
