//! The columns of `kubectl get`.

use serde_json::{Value, json};
use swarm_model::clock::Clock as _;
use swarm_model::units::Timestamp;
use swarm_net::clock::SystemClock;

use super::pod_status;
use crate::age::{age, time_until};
use crate::versions;

/// The column names of a kind; [`cell`] computes their values. Columns after `Age` are only for `-o wide`.
/// An underscore stands for a space.
fn columns(kind: &str) -> &'static str {
    match kind {
        "Pod" => "Name Ready Status Restarts Age IP Node",
        "Deployment" | "StatefulSet" | "DaemonSet" => "Name Ready Up-to-date Available Age Images",
        "ReplicaSet" | "ReplicationController" => "Name Desired Current Ready Age Images",
        "ControllerRevision" => "Name Controller Revision Age",
        "Service" => "Name Type Cluster-IP External-IP Port(s) Age Selector",
        "Endpoints" => "Name Endpoints Age",
        "Event" => "Last_Seen Type Reason Object Message",
        "EndpointSlice" => "Name AddressType Ports Endpoints Age",
        "Ingress" => "Name Class Hosts Address Ports Age",
        "Job" => "Name Status Completions Duration Age Images",
        "CronJob" => "Name Schedule Timezone Suspend Active Last_Schedule Age",
        "HorizontalPodAutoscaler" => "Name Reference Target MinPods MaxPods Replicas Age",
        "PodDisruptionBudget" => "Name Min_Available Max_Unavailable Allowed_Disruptions Age",
        "ResourceQuota" => "Name Request Limit Age",
        "ConfigMap" => "Name Data Age",
        "Secret" => "Name Type Data Age",
        "Namespace" => "Name Status Age",
        "PersistentVolumeClaim" => "Name Status Volume Capacity Access_Modes StorageClass Age",
        "PersistentVolume" => {
            "Name Capacity Access_Modes Reclaim_Policy Status Claim StorageClass Age"
        }
        "StorageClass" => "Name Provisioner ReclaimPolicy VolumeBindingMode Age",
        "NetworkPolicy" => "Name Pod-Selector Age",
        "Node" => "Name Status Roles Version Age IP",
        "Lease" => "Name Holder Age",
        "IngressClass" => "Name Controller Parameters Age",
        "PriorityClass" => "Name Value Global-Default Age",
        "RuntimeClass" => "Name Handler Age",
        "CustomResourceDefinition" => "Name Created_At",
        "MutatingWebhookConfiguration" | "ValidatingWebhookConfiguration" => "Name Webhooks Age",
        "Site" => "Name Status Version Age",
        "Fleet" => "Name Status Release Sites Age",
        _ => "Name Age",
    }
}

/// The cells of an object's row.
pub(crate) fn cells(kind: &str, object: &Value) -> Value {
    columns(kind)
        .split(' ')
        .map(|name| storage_cell(name, object).unwrap_or_else(|| cell(kind, name, object)))
        .collect()
}

pub(crate) fn column_definitions(kind: &str) -> Value {
    let names: Vec<&str> = columns(kind).split(' ').collect();
    let age = names.iter().position(|name| *name == "Age");
    let column = |(at, name): (usize, &&str)| {
        let format = if *name == "Name" { "name" } else { "" };
        json!({
            "name": name.replace('_', " "), "type": "string", "format": format, "description": "",
            "priority": u8::from(age.is_some_and(|age| at > age)),
        })
    };
    names.iter().enumerate().map(column).collect()
}

fn text(value: &Value) -> String {
    value.as_str().map_or_else(
        || if value.is_null() { String::new() } else { value.to_string() },
        str::to_owned,
    )
}

fn cell(kind: &str, column: &str, object: &Value) -> String {
    // The first of these fields that the object has.
    let field = |pointers: &str| {
        pointers.split(' ').find_map(|it| object.pointer(it)).unwrap_or(&Value::Null)
    };
    let number = |pointers| field(pointers).as_u64().unwrap_or_default();
    let items = |pointer| field(pointer).as_array().into_iter().flatten();
    let entries = |pointer| field(pointer).as_object().into_iter().flatten();
    let joined = |texts: Vec<String>| texts.join(",");
    let shown = match (column, kind) {
        ("Name", _) => text(field("/metadata/name")),
        ("Age", _) => age(field("/metadata/creationTimestamp")),
        ("Status", "Site" | "Fleet") => text(field("/status/phase")),
        ("Version" | "Release", "Site" | "Fleet") => text(field("/status/version /status/release")),
        ("Sites", _) => text(field("/spec/sites")),
        ("Ready", "Pod") => pod_status::readiness(object),
        ("Ready", "ReplicaSet" | "ReplicationController") => {
            number("/status/readyReplicas").to_string()
        }
        ("Ready", _) => {
            let ready = number("/status/readyReplicas /status/numberReady");
            format!("{ready}/{}", number("/spec/replicas /status/desiredNumberScheduled"))
        }
        ("Status", _) if !field("/metadata/deletionTimestamp").is_null() => "Terminating".into(),
        ("Status", "Node") => node_status(object),
        ("Status", "Job") => field("/status/conditions/1/type /status/conditions/0/type")
            .as_str()
            .unwrap_or("Running")
            .to_owned(),
        ("Status", "Pod") => pod_status::summary(&object["status"], &object["spec"]),
        ("Status", _) => text(field("/status/phase")),
        ("Restarts", _) => pod_status::restarts(&object["status"]).to_string(),
        ("IP", _) => text(field("/status/podIP /status/addresses/0/address")),
        ("Node", _) => text(field("/spec/nodeName")),
        ("Up-to-date", _) => {
            number("/status/updatedReplicas /status/updatedNumberScheduled").to_string()
        }
        ("Available", _) => number("/status/availableReplicas /status/numberAvailable").to_string(),
        ("Images", _) => {
            joined(items("/spec/template/spec/containers").map(|it| text(&it["image"])).collect())
        }
        ("Type", _) => text(field("/spec/type /type")),
        ("Port(s)", _) => joined(items("/spec/ports").map(port).collect()),
        ("Selector" | "Pod-Selector", _) => joined(
            entries("/spec/selector /spec/podSelector/matchLabels")
                .map(|(key, it)| format!("{key}={}", text(it)))
                .collect(),
        ),
        ("Completions", _) => format!(
            "{}/{}",
            number("/status/succeeded"),
            number("/spec/completions /spec/parallelism")
        ),
        ("Request" | "Limit", "ResourceQuota") => quota_cell(column, &object["status"]),
        ("Schedule", _) => text(field("/spec/schedule")),
        ("Data", _) => entries("/data").chain(entries("/binaryData")).count().to_string(),
        ("Roles", _) => joined(
            entries("/metadata/labels")
                .filter_map(|(key, _)| {
                    key.strip_prefix("node-role.kubernetes.io/").map(str::to_owned)
                })
                .collect(),
        ),
        (_, "Endpoints" | "EndpointSlice" | "Ingress") => network_cell(kind, column, object),
        _ => plain_cell(column, object),
    };
    if shown.is_empty() { "<none>".to_owned() } else { shown }
}

/// The used and the permitted amounts: the limits in the column `Limit`, and all others in `Request`.
fn quota_cell(column: &str, status: &Value) -> String {
    let all = status["hard"].as_object().into_iter().flatten();
    let own = all.filter(|(key, _)| key.starts_with("limits.") == (column == "Limit"));
    let used = |key: &str| status["used"][key].as_str().unwrap_or("-");
    Vec::from_iter(own.map(|(key, most)| format!("{key}: {}/{}", used(key), text(most)))).join(", ")
}

/// The value of a column of a claim, a PersistentVolume or a StorageClass, or of a Service without an address.
fn storage_cell(column: &str, object: &Value) -> Option<String> {
    let (spec, status, own) = (&object["spec"], &object["status"], &object["metadata"]);
    Some(match column {
        "Name" if own["annotations"]["storageclass.kubernetes.io/is-default-class"] == "true" => {
            text(&own["name"]) + " (default)"
        }
        "External-IP" if spec["type"] == "ExternalName" => text(&spec["externalName"]),
        "External-IP"
            if spec["type"] == "LoadBalancer" && status["loadBalancer"]["ingress"].is_null() =>
        {
            "<pending>".to_owned()
        }
        "Volume" => text(&spec["volumeName"]),
        "Capacity" => text(&spec.get("capacity").unwrap_or(&status["capacity"])["storage"]),
        "Access_Modes" => text(&spec["accessModes"])
            .replace("Many", "X")
            .replace(|it: char| !it.is_ascii_uppercase() && it != ',', ""),
        "StorageClass" => text(&spec["storageClassName"]),
        "Reclaim_Policy" => text(&spec["persistentVolumeReclaimPolicy"]),
        "Claim" => ["namespace", "name"]
            .map(|it| text(&spec["claimRef"][it]))
            .join("/")
            .trim_matches('/')
            .to_owned(),
        "Provisioner" => text(&object["provisioner"]),
        "ReclaimPolicy" => text(&object["reclaimPolicy"]),
        "VolumeBindingMode" => text(&object["volumeBindingMode"]),
        _ => return None,
    })
}

/// The value of a column of Endpoints, an EndpointSlice or an Ingress.
fn network_cell(kind: &str, column: &str, object: &Value) -> String {
    let items = |pointer| object.pointer(pointer).and_then(Value::as_array).into_iter().flatten();
    match (column, kind) {
        ("Endpoints", "Endpoints") => {
            let mut ports: Vec<String> =
                items("/subsets/0/ports").map(|it| format!(":{}", it["port"])).collect();
            ports.resize(ports.len().max(1), String::new());
            let with = |port| {
                items("/subsets/0/addresses").map(move |it| format!("{}{port}", text(&it["ip"])))
            };
            first_few(ports.iter().flat_map(with))
        }
        ("Endpoints", _) => first_few(items("/endpoints").map(|it| text(&it["addresses"][0]))),
        ("AddressType", _) => text(&object["addressType"]),
        ("Address", _) => first_few(
            items("/status/loadBalancer/ingress")
                .map(|it| text(it.get("ip").unwrap_or(&it["hostname"]))),
        ),
        ("Class", _) => text(&object["spec"]["ingressClassName"]),
        ("Hosts", _) if items("/spec/rules").next().is_none() => "*".to_owned(),
        ("Hosts", _) => {
            first_few(items("/spec/rules").map(|it| it["host"].as_str().unwrap_or("*").to_owned()))
        }
        ("Ports", "Ingress") if items("/spec/tls").next().is_some() => "80, 443".to_owned(),
        ("Ports", "Ingress") => "80".to_owned(),
        ("Ports", _) => first_few(items("/ports").map(|it| text(&it["port"]))),
        _ => String::new(),
    }
}

/// The first three texts, followed by the number of remaining texts if there are more.
fn first_few(mut texts: impl Iterator<Item = String>) -> String {
    let first = texts.by_ref().take(3).collect::<Vec<_>>().join(",");
    match texts.count() {
        0 => first,
        more => format!("{first} + {more} more..."),
    }
}

/// How long a Job has run.
fn duration(status: &Value) -> String {
    let end = &status["conditions"][0];
    let has_ended = ["SuccessCriteriaMet", "Complete", "FailureTarget", "Failed"]
        .iter()
        .any(|it| end["type"] == *it);
    let end =
        Timestamp::parse_rfc3339(&text(&end["lastTransitionTime"])).ok().filter(|_| has_ended);
    time_until(&status["startTime"], end.unwrap_or_else(|| SystemClock.now()))
}

/// The value of a column that means the same for all kinds.
fn plain_cell(column: &str, object: &Value) -> String {
    let field = |pointer| text(object.pointer(pointer).unwrap_or(&Value::Null));
    let reference =
        |it: &Value| format!("{}/{}", text(&it["kind"]).to_lowercase(), text(&it["name"]));
    let addresses = |pointer| {
        let all = object.pointer(pointer).and_then(Value::as_array).map_or(&[][..], Vec::as_slice);
        first_few(all.iter().map(|it| text(&it["ip"])))
    };
    match column {
        "Desired" => field("/spec/replicas"),
        "Current" => field("/status/replicas"),
        "Holder" => field("/spec/holderIdentity"),
        "Parameters" => field("/spec/parameters/name"),
        "Value" => field("/value"),
        "Global-Default" => (object["globalDefault"] == true).to_string(),
        "Handler" => field("/handler"),
        "Created_At" => field("/metadata/creationTimestamp"),
        "Webhooks" => object["webhooks"].as_array().map_or(0, Vec::len).to_string(),
        "Controller" if object["kind"] == "IngressClass" => field("/spec/controller"),
        "Controller" => reference(&object["metadata"]["ownerReferences"][0]),
        "Suspend" => if object["spec"]["suspend"] == true { "True" } else { "False" }.to_owned(),
        "Revision" => field("/revision"),
        "Cluster-IP" => field("/spec/clusterIP"),
        "External-IP" => addresses("/status/loadBalancer/ingress"),
        "Timezone" => field("/spec/timeZone"),
        "Active" => object["status"]["active"].as_array().map_or(0, Vec::len).to_string(),
        "Last_Schedule" => age(&object["status"]["lastScheduleTime"]),
        "Duration" => duration(&object["status"]),
        "Last_Seen" => {
            let times =
                ["/series/lastObservedTime", "/lastTimestamp", "/firstTimestamp", "/eventTime"];
            let time =
                times.into_iter().find_map(|it| object.pointer(it).filter(|it| it.is_string()));
            time.map_or_else(|| "<unknown>".to_owned(), age)
        }
        "Reason" => field("/reason"),
        "Object" => reference(&object["involvedObject"]),
        "Message" => field("/message"),
        "Version" => field("/status/nodeInfo/kubeletVersion"),
        "Reference" => reference(&object["spec"]["scaleTargetRef"]),
        "Target" => versions::targets(object),
        "MinPods" => field("/spec/minReplicas"),
        "MaxPods" => field("/spec/maxReplicas"),
        "Replicas" => field("/status/currentReplicas"),
        "Min_Available" => field("/spec/minAvailable"),
        "Max_Unavailable" => field("/spec/maxUnavailable"),
        "Allowed_Disruptions" => field("/status/disruptionsAllowed"),
        _ => String::new(),
    }
}

fn node_status(node: &Value) -> String {
    let is_ready = node["status"]["conditions"][0]["status"] == "True";
    let more = if node["spec"]["unschedulable"] == true { ",SchedulingDisabled" } else { "" };
    format!("{}{more}", if is_ready { "Ready" } else { "NotReady" })
}

fn port(port: &Value) -> String {
    let published = port.get("nodePort").map(|it| format!(":{it}")).unwrap_or_default();
    format!("{}{published}/{}", port["port"], text(&port["protocol"]))
}
