//! The Endpoints and EndpointSlices that Kubernetes' controllers would write: for the pods that a Service selects,
//! as mirrors of written Endpoints, and for the API itself.

use std::collections::{BTreeMap, BTreeSet};
use std::net::SocketAddr;

use serde_json::{Value, json};
use swarm_kube::traffic::SERVICE_NAME_LABEL;
use swarm_model::balancer::BalancerSpec;
use swarm_model::resource::ResourceKey;

use super::cluster::metadata;
use super::draft::Draft;
use super::owner::Owner;
use super::pod::Pod;
use super::service::own_ports;
use crate::snapshot::{Record, Snapshot};
use crate::stored::{self, items, set, text};

const MANAGER_LABEL: &str = "endpointslice.kubernetes.io/managed-by";

/// Addresses with the same ports.
#[derive(Default)]
struct Subset {
    ports: Vec<Value>,
    /// Each address in the form of Endpoints, with its conditions.
    addresses: Vec<(Value, Value)>,
}

/// The Service `kubernetes`, or its endpoints. Each pod reaches the API at the same address.
pub(super) fn of_api<'a>(snapshot: &Snapshot, kind: &str) -> Option<Draft<'a>> {
    let mut object =
        serde_json::from_str::<Value>(include_str!("api_service.json")).ok()?.get_mut(kind)?.take();
    let created = snapshot.view.cluster.as_ref().map(|it| it.meta.created_at).unwrap_or_default();
    stored::set_meta(&mut object, "creationTimestamp", created.to_string().into());
    Some(Draft::new("default", "kubernetes", || Some(object)))
}

/// The Endpoints of each Service if `is_legacy` is set, and otherwise its EndpointSlices.
pub(super) fn drafts(snapshot: &Snapshot, is_legacy: bool) -> Vec<Draft<'_>> {
    let mut all = Vec::new();
    for record in snapshot.of_kind("Service") {
        let Some(balancer) = snapshot.balancer(record).filter(|it| it.alias_of.is_none()) else {
            continue;
        };
        let has_selector =
            record.object.json["spec"]["selector"].as_object().is_some_and(|it| !it.is_empty());
        let objects = match (has_selector, is_legacy) {
            (true, _) => of_pods(snapshot, record, balancer, is_legacy),
            (false, false) => mirrored(snapshot, record),
            (false, true) => Vec::new(),
        };
        for object in objects {
            all.push(Draft::new(
                record.namespace(),
                text(&object["metadata"]["name"]).to_owned(),
                || Some(object),
            ));
        }
    }
    all
}

fn of_pods(
    snapshot: &Snapshot,
    record: &Record,
    balancer: &BalancerSpec,
    is_legacy: bool,
) -> Vec<Value> {
    let tasks = snapshot.view.tasks_selected_by(balancer);
    let version = tasks.iter().map(|it| it.meta.version).fold(record.meta.version, Ord::max);
    let selected: BTreeSet<_> = tasks.iter().filter(|it| it.holds_node()).map(|it| it.id).collect();
    let (declared, mut subsets) =
        (items(&record.object.json["spec"]["ports"]), BTreeMap::<_, Subset>::new());
    for pod in Pod::all(snapshot).iter().filter(|it| selected.contains(&it.task.task.id)) {
        let task = &pod.task.task;
        let numbers: Vec<_> =
            declared.iter().map(|it| own_ports(balancer, it).next()?.target_of(task)).collect();
        let ports: Vec<_> = declared
            .iter()
            .zip(&numbers)
            .filter_map(|(it, number)| Some(port(it, (*number)?)))
            .collect();
        let is_hidden = is_legacy && !task.is_active() && !balancer.include_unready
            || ports.is_empty() && !declared.is_empty();
        let Some(address) = address(snapshot, record, pod).filter(|_| !is_hidden) else { continue };
        let is_serving = snapshot.is_ready(task)
            || !task.is_active() && task.status.is_ready() && snapshot.down_node(task).is_none();
        let is_ready = balancer.include_unready || snapshot.is_ready(task);
        let conditions =
            json!({"ready": is_ready, "serving": is_serving, "terminating": !task.is_active()});
        subsets
            .entry(numbers)
            .or_insert(Subset { ports, addresses: Vec::new() })
            .addresses
            .push((address, conditions));
    }
    let mut own = metadata(record.id.uid().derived("endpoints"), &record.meta);
    (own["name"], own["namespace"]) = (record.name().into(), record.namespace().into());
    own["resourceVersion"] = version.0.to_string().into();
    set(&mut own, &["labels"], record.object.json["metadata"]["labels"].clone());
    if balancer.mode == swarm_model::endpoint::EndpointMode::Dnsrr {
        set(&mut own, &["labels", "service.kubernetes.io/headless"], "".into());
    }
    if is_legacy {
        set(
            &mut own,
            &["labels", "endpoints.kubernetes.io/managed-by"],
            "endpoint-controller".into(),
        );
        let mut object = json!({"kind": "Endpoints", "apiVersion": "v1", "metadata": own});
        set(&mut object, &["subsets"], list(subsets.into_values().map(legacy).collect()));
        return vec![object];
    }
    if subsets.is_empty() {
        subsets.insert(Vec::new(), Subset::default());
    }
    own["ownerReferences"] = Owner::of(record).references();
    slices(record, own, "endpointslice-controller.k8s.io", subsets.into_values().collect())
}

fn port(declared: &Value, number: u16) -> Value {
    let mut port = json!({"port": number});
    for field in ["name", "protocol", "appProtocol"] {
        set(&mut port, &[field], declared[field].clone());
    }
    port
}

fn address(snapshot: &Snapshot, service: &Record, pod: &Pod<'_>) -> Option<Value> {
    let (task, workload) = (&pod.task.task, &pod.record.object.json["spec"]);
    let node = snapshot.view.nodes.get(&task.node?)?;
    let ip = match task.template.runtime.program().networks.is_empty() {
        true => node.status.addr.parse::<SocketAddr>().ok()?.ip().to_string(),
        false => pod.task.addresses.first()?.to_string(),
    };
    let target = json!({"kind": "Pod", "namespace": service.namespace(), "name": pod.name, "uid": pod.uid()});
    let mut address =
        json!({"ip": ip, "nodeName": snapshot.view.unique_name(node), "targetRef": target});
    let spec = workload["template"].get("spec").unwrap_or(workload);
    if workload["serviceName"] == service.name() {
        address["hostname"] = pod.name.as_str().into();
    } else if spec["subdomain"] == service.name() {
        set(&mut address, &["hostname"], spec["hostname"].clone());
    }
    Some(address)
}

/// Null for an empty list.
fn list(all: Vec<Value>) -> Value {
    if all.is_empty() { Value::Null } else { all.into() }
}

fn legacy(subset: Subset) -> Value {
    let mut shown = json!({});
    for (field, is_ready) in [("addresses", true), ("notReadyAddresses", false)] {
        let meant = subset.addresses.iter().filter(|it| it.1["ready"] == is_ready);
        set(&mut shown, &[field], list(meant.map(|it| it.0.clone()).collect()));
    }
    set(&mut shown, &["ports"], list(subset.ports));
    shown
}

/// The first slice has the name of its Service. No Service has a dot in its name.
fn slices(service: &Record, mut own: Value, manager: &str, subsets: Vec<Subset>) -> Vec<Value> {
    set(&mut own, &["labels", SERVICE_NAME_LABEL], service.name().into());
    set(&mut own, &["labels", MANAGER_LABEL], manager.into());
    let endpoint = |(mut address, conditions): (Value, Value)| {
        let ip = address.as_object_mut().and_then(|it| it.remove("ip"));
        set(&mut address, &["addresses"], json!([ip]));
        set(&mut address, &["conditions"], conditions);
        address
    };
    let slice = |(at, subset): (usize, Subset)| {
        if at > 0 {
            set(&mut own, &["name"], format!("{}.{at}", service.name()).into());
        }
        set(&mut own, &["uid"], service.id.uid().derived(format!("slice-{at}")).into());
        let endpoints: Value = subset.addresses.into_iter().map(endpoint).collect();
        json!({
            "kind": "EndpointSlice", "apiVersion": "discovery.k8s.io/v1", "metadata": own,
            "addressType": "IPv4", "endpoints": endpoints, "ports": subset.ports,
        })
    };
    subsets.into_iter().enumerate().map(slice).collect()
}

fn mirrored(snapshot: &Snapshot, service: &Record) -> Vec<Value> {
    let key = ResourceKey::new("Endpoints", service.namespace(), service.name());
    let written =
        snapshot.view.resources.get(&key).map(|it| stored::object(it)).unwrap_or_default();
    let mut own = json!({});
    for field in ["name", "namespace", "labels", "resourceVersion", "creationTimestamp"] {
        set(&mut own, &[field], written["metadata"][field].clone());
    }
    if own["labels"]["endpointslice.kubernetes.io/skip-mirror"] == "true" {
        return Vec::new();
    }
    let uid = text(&written["metadata"]["uid"]).to_owned();
    own["ownerReferences"] = Owner { kind: key.kind, uid, ..Owner::of(service) }.references();
    let subset = |it: &Value| {
        let mut addresses = Vec::new();
        for (field, is_ready) in [("addresses", true), ("notReadyAddresses", false)] {
            let ipv4 = items(&it[field]).iter().filter(|it| !text(&it["ip"]).contains(':'));
            addresses.extend(ipv4.map(|it| (it.clone(), json!({"ready": is_ready}))));
        }
        (!addresses.is_empty()).then(|| Subset { ports: items(&it["ports"]).to_vec(), addresses })
    };
    slices(
        service,
        own,
        "endpointslicemirroring-controller.k8s.io",
        items(&written["subsets"]).iter().filter_map(subset).take(100).collect(),
    )
}
