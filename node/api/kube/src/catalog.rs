//! The values of the sources that a pod's inputs name. The pod's node reads them from its replica.

use std::collections::BTreeMap;
use std::net::SocketAddr;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use serde_json::Value as Json;
use swarm_model::address::Holder;
use swarm_model::catalog::{Table, Value};
use swarm_model::inputs::SourceSpec;
use swarm_model::kind::Kind;
use swarm_model::namespace::Namespace;
use swarm_model::task::Task;
use swarm_model::template::{Context, expand, stored};
use swarm_model::view::View;

use crate::names::{Key, Names as _, pod_name};

/// The kind of a source whose name is a field of the pod, like `status.podIP`. Its only key is empty.
pub(crate) const FIELD: &str = "Field";
/// The same for a resource of the pod's node, with a divisor in thousandths: `cpu/1000`.
pub(crate) const CAPACITY: &str = "Capacity";
/// The variables for all Services of the namespace. The source has no name.
pub(crate) const SERVICES: &str = "Service";

/// The values of `source` for a task.
pub fn catalog(view: &View, task: &Task, source: &SourceSpec) -> Option<Table> {
    let service = &view.services.get(&task.service)?.spec;
    let key = source.key(&service.namespace);
    let text = match source.kind.as_str() {
        "ConfigMap" | "Secret" => return data(view, &key),
        SERVICES => return Some(services(view, &service.namespace)),
        FIELD => field(view, task, service.owner.resource.as_deref()?, &source.name)?,
        CAPACITY => {
            let (name, divisor) = source.name.split_once('/')?;
            let offered = &view.nodes.get(&task.node?)?.description.resources;
            let amount = if name == "cpu" {
                offered.cpu.0.into()
            } else {
                u128::from(offered.memory.0) * 1000
            };
            amount.div_ceil(divisor.parse::<u128>().ok()?.max(1)).to_string()
        }
        _ => return None,
    };
    Some(Table::from([(String::new(), Value::Plain(text.into_bytes()))]))
}

fn object(view: &View, key: &Key) -> Option<Json> {
    serde_json::from_str(&view.resources.get(key)?.spec.body).ok()
}

fn texts(object: &Json) -> impl Iterator<Item = (String, String)> {
    object
        .as_object()
        .into_iter()
        .flatten()
        .map(|(key, it)| (key.clone(), it.as_str().unwrap_or_default().to_owned()))
}

fn data(view: &View, of: &Key) -> Option<Table> {
    let (object, mut table) = (object(view, of)?, Table::new());
    for (key, text) in texts(&object["binaryData"]) {
        table.insert(key, Value::File(STANDARD.decode(text.replace(['\n', '\r'], "")).ok()?));
    }
    for (key, text) in texts(&object["data"]) {
        if of.kind != "Secret" || text.is_empty() {
            table.insert(key, Value::Plain(text.into_bytes()));
        } else if let Some(secret) = view.object_in(&of.home(), Kind::Secret, &of.part(view, &key))
        {
            table.extend(secret.spec.owner().is(of).then_some((key, Value::Secret(secret.id))));
        }
    }
    Some(table)
}

/// Variables like `DB_SERVICE_HOST` and `DB_PORT_5432_TCP`, for each Service with an address.
fn services(view: &View, namespace: &Namespace) -> Table {
    let upper = |text: &str| text.to_ascii_uppercase().replace('-', "_");
    let mut table = Table::new();
    for record in view.resources.of_kind(SERVICES, Some(namespace.as_str())) {
        let key = &record.spec.key;
        let address = view.objects_owned_by(key).find_map(|it| {
            let network =
                view.object_from(it.spec.home(), Kind::Network, &view.balancer(it.id)?.network)?;
            view.addresses.get(&(network.id, Holder::Balancer(it.id)))
        });
        let Some((host, object)) =
            address.filter(|_| key.name != "kubernetes").zip(object(view, key))
        else {
            continue;
        };
        let mut set = |name: &str, text: &str| {
            table
                .entry(format!("{}_{}", upper(&key.name), upper(name)))
                .or_insert(Value::Plain(text.into()));
        };
        for port in object["spec"]["ports"].as_array().into_iter().flatten() {
            let protocol = port["protocol"].as_str().unwrap_or("TCP").to_ascii_lowercase();
            let (host, number) = (host.to_string(), port["port"].to_string());
            let url = format!("{protocol}://{host}:{number}");
            set("SERVICE_HOST", &host);
            set("SERVICE_PORT", &number);
            set("PORT", &url);
            port["name"]
                .as_str()
                .filter(|it| !it.is_empty())
                .inspect(|it| set(&format!("SERVICE_PORT_{it}"), &number));
            for (end, text) in
                [("", &url), ("_PROTO", &protocol), ("_PORT", &number), ("_ADDR", &host)]
            {
                set(&format!("PORT_{number}_{protocol}{end}"), text);
            }
        }
    }
    table
}

/// The value for a path like `metadata.labels['app']`, or all values for a path without a key.
pub(crate) fn selected(path: &str, values: &BTreeMap<String, String>) -> String {
    match path.split_once("['") {
        Some((_, key)) => values.get(key.trim_end_matches("']")).cloned().unwrap_or_default(),
        None => Vec::from_iter(
            values.iter().map(|(key, value)| format!("{key}={}", Json::from(&**value))),
        )
        .join("\n"),
    }
}

fn field(view: &View, task: &Task, owner: &Key, path: &str) -> Option<String> {
    let node = view.nodes.get(&task.node?)?;
    let network = task.template.runtime.program().networks.first();
    Some(match (path.split('[').next()?, network) {
        ("metadata.name", _) => {
            let context = Context::of(task.service, "", task.id, task.slot);
            expand(&stored(&pod_name(&owner.kind, &owner.name)), &context).ok()?
        }
        ("metadata.uid", _) if owner.kind == "Pod" => {
            view.resources.get(owner)?.id.uid().to_string()
        }
        ("metadata.uid", _) => task.id.uid().to_string(),
        ("spec.nodeName", _) => view.unique_name(node),
        ("status.podIP" | "status.podIPs", Some(it)) => {
            view.addresses.get(&(it.network, Holder::Task(task.id)))?.to_string()
        }
        ("status.podIP" | "status.podIPs" | "status.hostIP" | "status.hostIPs", _) => {
            node.status.addr.parse::<SocketAddr>().ok()?.ip().to_string()
        }
        ("metadata.labels", _) => {
            let labels = task.labels().filter(|it| !it.0.starts_with("io.kubernetes.pod."));
            selected(path, &labels.map(|it| (it.0.to_owned(), it.1.to_owned())).collect())
        }
        ("metadata.annotations", _) => {
            let mut values = task.template.inputs()?.annotations.clone();
            if owner.kind == "Pod" {
                values.extend(texts(&object(view, owner)?["metadata"]["annotations"]));
            }
            for (key, value) in task.amendment.iter().flat_map(|it| &it.annotations) {
                values.remove(key);
                values.extend(value.clone().map(|it| (key.clone(), it)));
            }
            selected(path, &values)
        }
        _ => return None,
    })
}
