//! Shows a spec as its client has sent it.
//!
//! The translation rounds durations and CPUs, rewrites constraints and health checks, fills in defaults, and drops
//! the settings that cause warnings. A tool that compares a service with the tool's own configuration would
//! therefore see a difference, and update the service on every run. To prevent such updates, a label on the
//! service stores each difference between the sent spec and its translation, together with a checksum of the
//! translated value. The sent value is shown only while that checksum still matches, so changes made by other
//! clients are never hidden. A service that no client of Docker's API has written is shown with all its fields.

use std::collections::{BTreeMap, BTreeSet};

use serde_json::{Value, json};
use swarm_images::Reference;
use swarm_model::file_system::without_passwords;
use swarm_model::labels::LABEL_MAX;
use swarm_model::mount::MountSource;
use swarm_model::ordering::OrderBy as _;
use swarm_model::runtime::RuntimeSpec;
use swarm_model::update::{Order, UpdatePolicy};
use swarm_model::{fnv, service};
use swarm_native::CHOSEN_PORTS;

use super::container;
use super::stored::{self, MAPS};
use super::types::ServiceSpec;
use crate::version::Version;

/// The label that stores the sent values. Docker's clients do not see it. It is empty on the secrets and configs
/// that these clients have created.
pub(crate) const LABEL: &str = "swarm.docker.sent";
/// An entry with this pointer says that the other entries apply to the form of [`stored`]. Version 0.6.0 wrote
/// entries that apply to the spec with all its fields.
const STORED_FORM: &str = "";
/// In a label of version 0.6.0, an entry with this pointer says that the client has sent a `RollbackConfig`.
const ROLLBACK_ORDER: &str = "/RollbackConfig/Order";
const CONTAINER: &str = "/TaskTemplate/ContainerSpec";
const IMAGE: &str = "/TaskTemplate/ContainerSpec/Image";
/// Only the names of the variables are stored. Their values would be exposed to tools that display labels.
const ENV: &str = "/TaskTemplate/ContainerSpec/Env";

/// The parts of a spec that the translation may change.
const PARTS: [&str; 4] = ["TaskTemplate", "UpdateConfig", "RollbackConfig", "EndpointSpec"];
/// The lists whose items are translated one by one. Other lists are stored as a whole.
const LISTS: [&str; 5] = ["Mounts", "Ports", "Networks", "Secrets", "Configs"];
/// The settings that a service keeps when a client with an old API version leaves them out.
const NEWER: [&str; 4] = ["/Privileges", "/Capability", "/Ulimits", "/StartInterval"];
/// Docker's default for `StartInterval`, in nanoseconds.
const START_INTERVAL: u64 = 5_000_000_000;
/// The settings whose defaults a client gets with `insertDefaults`.
const DEFAULTED: [&str; 6] = [
    "/UpdateConfig",
    "/RollbackConfig",
    "/TaskTemplate/Resources",
    "/TaskTemplate/RestartPolicy",
    "/TaskTemplate/Placement",
    "/TaskTemplate/ContainerSpec/StopGracePeriod",
];

/// For each JSON pointer: the checksum of the translated value, and the value that the client sent. Null stands
/// for a field that the client left out.
type SentValues = BTreeMap<String, (u32, Value)>;

/// The FNV-1a hash of a value's JSON. The hash is stored, so it must not depend on the version of a library.
fn checksum(value: Option<&Value>) -> u32 {
    let text = value.unwrap_or(&Value::Null).to_string();
    fnv::hash32(text.bytes())
}

/// The pointer of the value whose checksum guards the entry at `pointer`. Inside a list, that is the whole item,
/// because another item may take its position.
fn guard(pointer: &str) -> &str {
    let Some(index) = pointer.find(|it: char| it.is_ascii_digit()) else { return pointer };
    pointer[index..].find('/').map_or(pointer, |end| &pointer[..index + end])
}

/// The translation of a spec, with all its fields.
fn translated(spec: &service::ServiceSpec) -> Value {
    let mut shown = ServiceSpec::of(spec);
    shown.labels.remove(LABEL);
    json!(shown)
}

/// Sets or, for null, removes the field at `pointer`, if its parent exists.
fn put(spec: &mut Value, pointer: &str, value: Value) {
    if let Some((parent, name)) = pointer.rsplit_once('/')
        && let Some(Value::Object(fields)) = spec.pointer_mut(parent)
    {
        match value {
            Value::Null => fields.remove(name),
            value => fields.insert(name.to_owned(), value),
        };
    }
}

/// The stored form of a translation, without the defaults that few clients send.
fn shortened(translated: Value) -> Value {
    let mut spec = stored::field("Spec", translated);
    for (name, default) in
        [("Init", json!(false)), ("Privileges", json!({})), ("DNSConfig", json!({}))]
    {
        let pointer = format!("{CONTAINER}/{name}");
        if spec.pointer(&pointer) == Some(&default) {
            put(&mut spec, &pointer, Value::Null);
        }
    }
    spec
}

fn variable_name(entry: &Value) -> &str {
    entry.as_str().and_then(|text| text.split('=').next()).unwrap_or_default()
}

/// The driver options of the mounts in `spec`.
fn driver_options(spec: &mut Value) -> impl Iterator<Item = &mut Value> {
    let mounts = spec.pointer_mut(&format!("{CONTAINER}/Mounts")).and_then(Value::as_array_mut);
    mounts
        .into_iter()
        .flatten()
        .filter_map(|it| it.pointer_mut("/VolumeOptions/DriverConfig/Options"))
}

/// `spec` without the values of its variables, the passwords of its shares, and the digest that the cluster adds
/// to its image.
fn comparable(mut spec: Value) -> Value {
    for options in driver_options(&mut spec) {
        if let Some(Value::String(text)) = options.get_mut("o") {
            *text = without_passwords(text);
        }
    }
    if let Some(Value::Array(entries)) = spec.pointer_mut(ENV) {
        *entries = entries.iter().map(|entry| json!(variable_name(entry))).collect();
    }
    if let Some(Value::String(image)) = spec.pointer_mut(IMAGE)
        && let Some(name) = image.parse::<Reference>().ok().and_then(|it| it.tagged())
    {
        *image = name.familiar();
    }
    spec
}

/// Appends the differences between the translation `own` and the value `sent`, which are both at `pointer`.
fn differences(pointer: String, own: &Value, sent: &Value, found: &mut Vec<(String, Value)>) {
    let name = pointer.rsplit('/').next().unwrap_or_default();
    match (own, sent) {
        _ if own == sent => {}
        (Value::Object(ours), Value::Object(theirs)) if !MAPS.contains(&name) => {
            for key in ours.keys().chain(theirs.keys()).collect::<BTreeSet<_>>() {
                differences(format!("{pointer}/{key}"), &own[key], &sent[key], found);
            }
        }
        (Value::Array(ours), Value::Array(theirs))
            if LISTS.contains(&name) && ours.len() == theirs.len() =>
        {
            for (index, (own, sent)) in ours.iter().zip(theirs).enumerate() {
                differences(format!("{pointer}/{index}"), own, sent, found);
            }
        }
        // Docker returns the ids of networks, even if the client has sent their names.
        _ if name == "Networks" || name == "Target" && pointer.contains("/Networks/") => {}
        (_, Value::Null)
            if NEWER.iter().any(|it| pointer.contains(it)) && *own != START_INTERVAL => {}
        _ => found.push((pointer, sent.clone())),
    }
}

/// The pointer of the published number of the port at `index`.
fn port_number(index: usize) -> String {
    format!("/EndpointSpec/Ports/{index}/PublishedPort")
}

/// Records in `spec` how it differs from the request `sent`, which has the form of [`stored::request`]. With
/// `hides_digest`, the image is shown as it was sent, without the digest that the cluster adds.
pub(super) fn remember(spec: &mut service::ServiceSpec, sent: &Value, hides_digest: bool) {
    let whole = comparable(translated(spec));
    let (own, compared) = (shortened(whole.clone()), comparable(sent.clone()));
    let mut found = Vec::new();
    for part in PARTS {
        differences(format!("/{part}"), &own[part], &compared[part], &mut found);
    }
    let image = sent.pointer(IMAGE).and_then(Value::as_str);
    let image = image.filter(|image| hides_digest && !image.contains('@'));
    found.extend(image.map(|image| (IMAGE.to_owned(), json!(image))));
    // The cluster will give these ports a number. Docker shows that number only in the service's endpoint.
    let ports = spec.task_template.ports.iter().enumerate();
    let free = ports.filter(|(_, port)| port.is_ingress() && port.is_free());
    found.extend(free.map(|(index, _)| (port_number(index), Value::Null)));
    // If the label is full, the largest values are shown in their translated form.
    found.order_by_key(|(_, value)| value.to_string().len());
    let mut kept = SentValues::from([(STORED_FORM.to_owned(), (0, Value::Null))]);
    let mut bytes = json!(kept).to_string().len();
    for (pointer, value) in found {
        let entry = (checksum(whole.pointer(guard(&pointer))), value);
        bytes += json!([pointer, entry]).to_string().len();
        if bytes <= LABEL_MAX {
            kept.insert(pointer, entry);
        }
    }
    spec.labels.insert(LABEL.to_owned(), json!(kept).to_string());
}

/// Undoes [`remember`], so that scaling and restarting change nothing else.
pub(crate) fn keep_record(before: &service::ServiceSpec, spec: &mut service::ServiceSpec) {
    spec.labels.remove(LABEL);
    spec.labels.extend(before.labels.get(LABEL).map(|it| (LABEL.to_owned(), it.clone())));
    // A mount in the client's own form was translated again, and has lost the id of its volume.
    for mount in &mut spec.task_template.runtime.program_mut().mounts {
        if let MountSource::Volume(new) = &mut mount.source {
            let old =
                before.task_template.runtime.program().volumes().find(|it| it.name == new.name);
            new.volume = new.volume.or(old.and_then(|it| it.volume));
        }
    }
}

/// Removes from `sent` the fields that the client's API version lacks. They have no effect and cause no warning,
/// so they must not read back as if they were set.
pub(super) fn forget_newer(sent: &mut Value, version: Version) {
    for field in container::newer_than(version) {
        put(sent, &format!("{CONTAINER}{field}"), Value::Null);
    }
}

/// Whether `sent` has the image that clients see in the service `before`.
pub(super) fn repeats_image(before: &service::ServiceSpec, sent: &Value) -> bool {
    show(before, false).pointer(IMAGE) == sent.pointer(IMAGE)
}

/// Gives `spec` the image of `before` if the update changes only settings outside the task template. Otherwise, a
/// client that sees no digest would replace all tasks by scaling a service whose tag has moved.
pub(super) fn keep_digest(before: &service::ServiceSpec, spec: &mut service::ServiceSpec) {
    let [old, new] = [before, &*spec].map(translated);
    let Some(image) = before.task_template.runtime.container().map(|it| &it.image) else { return };
    let mut pinned = new;
    put(&mut pinned, IMAGE, json!(image));
    if pinned != old
        && pinned["TaskTemplate"] == old["TaskTemplate"]
        && let RuntimeSpec::Container(container) = &mut spec.task_template.runtime
    {
        container.image.clone_from(image);
    }
}

fn sent_values(spec: &service::ServiceSpec) -> SentValues {
    spec.labels.get(LABEL).and_then(|text| serde_json::from_str(text).ok()).unwrap_or_default()
}

/// Whether the spec is shown in the form of [`stored`], because a client of Docker's API has written it.
pub(crate) fn is_stored_form(spec: &service::ServiceSpec) -> bool {
    sent_values(spec).contains_key(STORED_FORM)
}

/// A spec in Docker's form. `with_defaults` adds the settings that the client has left out.
pub(crate) fn show(spec: &service::ServiceSpec, with_defaults: bool) -> Value {
    let mut kept = sent_values(spec);
    let mut shown = match kept.remove(STORED_FORM) {
        Some(_) => as_sent(spec, kept, with_defaults),
        None => with_all_fields(spec, kept, with_defaults),
    };
    if with_defaults {
        let default = spec.task_template.default_order().unwrap_or(Order::StartFirst);
        for pointer in ["/UpdateConfig/Order", ROLLBACK_ORDER] {
            if shown.pointer(pointer).is_none_or(|order| order == "") {
                put(&mut shown, pointer, json!(default.to_string()));
            }
        }
    }
    shown
}

fn as_sent(spec: &service::ServiceSpec, kept: SentValues, with_defaults: bool) -> Value {
    let whole = translated(spec);
    let (mut shown, mut whole) = (shortened(whole.clone()), comparable(whole));
    // The checksum of a port dates from before the cluster has chosen the port's number.
    for (index, port) in spec.task_template.ports.iter().enumerate() {
        let pointer = port_number(index);
        if kept.contains_key(&pointer) && CHOSEN_PORTS.contains(&port.published) {
            put(&mut whole, &pointer, json!(0));
        }
    }
    for (pointer, (sum, mut value)) in kept {
        let is_default = value.is_null() && DEFAULTED.iter().any(|it| pointer.starts_with(it));
        if checksum(whole.pointer(guard(&pointer))) != sum || with_defaults && is_default {
            continue;
        }
        if pointer == ENV
            && let (Some(Value::Array(own)), Value::Array(names)) = (shown.pointer(ENV), &mut value)
        {
            for name in names {
                if let Some(entry) = own.iter().find(|it| *name == variable_name(it)) {
                    name.clone_from(entry);
                }
            }
        }
        put(&mut shown, &pointer, value);
    }
    for options in driver_options(&mut shown) {
        let mut own = spec.task_template.runtime.program().volumes().flat_map(|it| &it.file_system);
        let own = own.find(|it| {
            options["device"] == it.device && options["o"] == without_passwords(&it.options)
        });
        if let Some(own) = own {
            options["o"] = json!(own.options);
        }
    }
    let dns = format!("{CONTAINER}/DNSConfig");
    if with_defaults && shown.pointer(&dns).is_none() {
        put(&mut shown, &dns, json!({}));
    }
    stored::complete(&mut shown);
    shown
}

fn with_all_fields(spec: &service::ServiceSpec, kept: SentValues, with_defaults: bool) -> Value {
    let mut shown = translated(spec);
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
        put(&mut shown, &pointer, value);
    }
    // Only a default `RollbackConfig` is hidden, never `UpdateConfig`. If `UpdateConfig` were missing, Docker's
    // client would fill in its own defaults, which pause a failed update.
    if !shows_defaults && spec.rollback == UpdatePolicy::default() {
        put(&mut shown, "/RollbackConfig", Value::Null);
    }
    shown
}
