//! Translates Services into balancers, which select pods by their labels.

use std::collections::{BTreeMap, BTreeSet};

use swarm_model::balancer::{BalancerPort, BalancerSpec};
use swarm_model::endpoint::{Balance, EndpointMode};
use swarm_model::traffic::AddressRange;

use crate::cursor::Cursor;
use crate::fingerprint::{self, Fingerprint};
use crate::floating::{self, Assigned, Front};
use crate::links::{self, HASH_LABELS};
use crate::names::{NAMESPACE_LABEL, Names as _, is_dns, port_label};
use crate::native::{Native, labels};
use crate::object_index::{ObjectIndex, pod_labels, template};
use crate::pod::{named_port, protocol};
use crate::published_ports::{self, Chosen};
use crate::selector::has_all;
use crate::traffic::ranges;
use crate::unmanaged_targets;

/// The balancer of a Service without a selector selects this label. The label is invalid in Kubernetes, so no pod
/// has it.
pub(crate) const NO_PODS: &str = "io.kubernetes.service:no-selector";

/// The balancer of a Service.
pub(crate) fn balancer(
    world: &ObjectIndex<'_>,
    root: &Cursor<'_>,
    chosen: &mut Chosen,
    assigned: &mut Assigned,
) -> Vec<Native> {
    let (spec, key) = (root.get("spec"), root.key());
    if (&*key.namespace, &*key.name) == ("default", "kubernetes")
        && world.view.resources.get(key).is_none()
    {
        root.get("metadata.name").refuse("is the name of the API: choose another one");
    }
    let alias_of = alias(&spec);
    let (selector, pods) = members(world, root, alias_of.is_none());
    let is_headless = is_headless(world, &spec) || alias_of.is_some();
    if !is_headless && spec.get("ports").is_empty() {
        spec.get("ports").refuse("is required");
    }
    let front = floating::front(world, root, assigned);
    let (mut ports, mut names) = (Vec::new(), BTreeSet::new());
    for at in spec.get("ports").items() {
        let (Some(port), target, name) =
            (at.get("port").port(), at.get("targetPort"), at.get("name"))
        else {
            continue;
        };
        if name.non_empty().is_some_and(|it| !names.insert(it)) && !root.is_recorded() {
            name.refuse("is the name of another port");
        }
        let named = target.non_empty().filter(|_| target.int().is_none());
        let mut containers = pods.iter().flat_map(|it| it.get("containers").items());
        let number = target.port().or_else(|| containers.find_map(|it| named_port(&it, named?)));
        let plain = BalancerPort {
            protocol: protocol(&at),
            port,
            target_port: number.unwrap_or(port),
            published_port: None,
            name: name.str().to_owned(),
            target_label: named.map(port_label),
        };
        // Such pods already answer at this port of their nodes.
        let is_served =
            plain.target_port == port && pods.iter().any(|it| it.get("hostNetwork").is_true());
        let published = published_ports::of(world, root, &at, (front, is_served), chosen);
        ports.extend(
            published.iter().map(|it| BalancerPort { published_port: Some(*it), ..plain.clone() }),
        );
        ports.extend(published.is_empty().then_some(plain));
    }
    let balancer = BalancerSpec {
        name: key.native(world.view),
        labels: labels(root),
        network: key.network(world.view),
        hostname: Some(format!("{}.{}.svc", key.name, key.namespace)),
        selector,
        ports,
        mode: if is_headless { EndpointMode::Dnsrr } else { EndpointMode::Vip },
        balance: balance(&spec),
        include_unready: spec.get("publishNotReadyAddresses").is_true(),
        namespace: Default::default(),
        alias_of,
        address: if let Front::Floating(address) = front { Some(address) } else { None },
        clients: clients(&spec),
        local_only: spec.get("internalTrafficPolicy").str() == "Local",
        routes: Vec::new(),
        owner: Default::default(),
    };
    assigned.extend(
        balancer.address.map(|_| BalancerSpec { namespace: key.home(), ..balancer.clone() }),
    );
    vec![Native::Object(balancer.into())]
}

fn alias(spec: &Cursor<'_>) -> Option<String> {
    let at = (spec.get("type").str() == "ExternalName").then(|| spec.get("externalName"))?;
    let name = at.str().strip_suffix('.').unwrap_or(at.str());
    if is_dns(name, 253) {
        return Some(name.to_owned());
    }
    at.refuse(if name.is_empty() {
        "is required"
    } else {
        "must be a DNS name like db.example.com"
    });
    Some("invalid".to_owned())
}

fn clients(spec: &Cursor<'_>) -> Vec<AddressRange> {
    let mut all = Vec::new();
    for at in spec.get("loadBalancerSourceRanges").items() {
        match ranges::parse(at.str().trim()) {
            _ if spec.get("type").str() != "LoadBalancer" => {
                at.refuse("needs the type LoadBalancer")
            }
            Some(range) => all.push(range),
            None => at.refuse(ranges::NO_CIDR),
        }
    }
    all
}

/// The selector of a Service's balancer, and the specs of the pod templates that it selects.
fn members<'a>(
    world: &'a ObjectIndex<'_>,
    root: &Cursor<'_>,
    has_pods: bool,
) -> (BTreeMap<String, String>, Vec<Cursor<'a>>) {
    let selector = root.get("spec.selector");
    let mut labels = selector.map();
    labels.insert(NAMESPACE_LABEL.to_owned(), root.key().namespace.clone());
    let Some(required) = links::required_labels(root).filter(|_| has_pods) else {
        labels.insert(NO_PODS.to_owned(), String::new());
        return (labels, Vec::new());
    };
    let mut workloads = world.selectable_by(root);
    workloads.retain(|it| {
        let own = pod_labels(it);
        required.iter().all(|(key, value)| own.get(key) == Some(value))
    });
    unmanaged_targets::check(world, &selector, !workloads.is_empty(), "--publish-add", |it| {
        has_all(&selector, it)
    });
    // The tasks of earlier releases have the hash of their template only in their fingerprint.
    for name in HASH_LABELS {
        let mut live =
            workloads.iter().filter_map(|it| world.live(it.key())).map(|it| &it.task_template);
        let is_meant = |it: Fingerprint| labels.get(name) == Some(&it.hash);
        let task = live.find(|it| it.pod().is_none() && Fingerprint::of(it).is_some_and(is_meant));
        if let Some(value) =
            task.and_then(|it| it.runtime.container()?.labels.get(fingerprint::LABEL))
        {
            labels.remove(name);
            labels.insert(fingerprint::LABEL.to_owned(), value.clone());
        }
    }
    (labels, workloads.iter().map(|it| template(it).get("spec")).collect())
}

fn is_headless(world: &ObjectIndex<'_>, spec: &Cursor<'_>) -> bool {
    let mut addresses = spec.get("clusterIPs").items();
    addresses.insert(0, spec.get("clusterIP"));
    let Some(address) = addresses.iter().find(|it| it.non_empty().is_some()) else { return false };
    // Clients send the address of an existing Service back.
    if address.str() != "None" && world.view.resources.get(spec.key()).is_none() {
        address.warn("has no effect: the cluster chooses the address");
    }
    address.str() == "None"
}

fn balance(spec: &Cursor<'_>) -> Balance {
    let is_local = |field| spec.get(field).str() == "Local";
    let is_near = is_local("internalTrafficPolicy") || is_local("externalTrafficPolicy");
    match spec.get("sessionAffinity").str() {
        "ClientIP" => Balance::Client,
        _ if is_near || !spec.get("trafficDistribution").is_empty() => Balance::Near,
        _ => Balance::Random,
    }
}
