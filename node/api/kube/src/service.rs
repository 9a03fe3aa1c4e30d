//! Translates Services into balancers, which select pods by their labels.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;

use swarm_model::balancer::{BalancerPort, BalancerSpec};
use swarm_model::endpoint::{Balance, EndpointMode};
use swarm_model::feature::Feature;
use swarm_model::namespace::Namespace;
use swarm_model::port::{HostPort, Protocol};

use crate::cursor::Cursor;
use crate::fingerprint::{self, Fingerprint};
use crate::links::{self, HASH_LABELS};
use crate::names::Names as _;
use crate::names::{Key, NAMESPACE_LABEL, hash, port_label};
use crate::native::{Native, labels};
use crate::object_index::{ObjectIndex, pod_labels, template};
use crate::pod::{named_port, protocol};
use crate::selector::has_all;
use crate::{pod_metadata, unmanaged_targets};

/// The range from which node ports are allocated.
const NODE_PORTS: Range<u16> = 30000..32768;

/// The balancer of a Service without a selector selects this label. The label is invalid in Kubernetes, so no pod
/// has it.
const NO_PODS: &str = "io.kubernetes.service:no-selector";

/// The balancer of a Service. `chosen` has the node ports that were chosen for other Services.
pub(crate) fn balancer(
    world: &ObjectIndex<'_>,
    root: &Cursor<'_>,
    chosen: &mut BTreeSet<u16>,
) -> Vec<Native> {
    let (spec, key) = (root.get("spec"), root.key());
    if spec.get("type").str() == "ExternalName" {
        spec.get("type").refuse("not supported: a Service only routes to the pods that it selects");
        return Vec::new();
    }
    let (selector, pods) = members(world, &spec);
    let is_headless = is_headless(&spec);
    if !is_headless && spec.get("ports").is_empty() {
        spec.get("ports").refuse("is required");
    }
    let mut ports = Vec::new();
    for port in spec.get("ports").items() {
        let (Some(number), protocol) = (port.get("port").port(), protocol(&port)) else { continue };
        let target_port = target(&port.get("targetPort"), number, &pods);
        check_free(world, &spec, &port, target_port.is_none());
        let Some(target_port) = target_port else { continue };
        let given = port.get("nodePort").given().filter(|it| !it.is_empty());
        if let Some(given) = given.as_ref().filter(|it| it.port().is_none()) {
            given.refuse("must be a port from 1 to 65535");
        }
        if let Some(given) = given.as_ref().filter(|it| {
            it.port().is_some_and(|it| !NODE_PORTS.contains(&it))
                && !world.view.is_sandboxed(&key.home())
        }) {
            given.warn("is outside 30000-32767: another program on the nodes may need this port");
        }
        let published = match (exposure(world, &spec, &port), given) {
            ("NodePort", None) => vec![node_port(world, root, (protocol, number), chosen)],
            ("NodePort", Some(given)) => vec![given.port()],
            ("LoadBalancer", Some(given)) if given.port() != Some(number) => {
                vec![Some(number), given.port()]
            }
            ("LoadBalancer", _) => vec![Some(number)],
            (_, given) => {
                given.inspect(|it| it.refuse("needs the type NodePort or LoadBalancer"));
                vec![None]
            }
        };
        let port =
            |published_port| BalancerPort { protocol, port: number, target_port, published_port };
        ports.extend(published.into_iter().map(port));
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
        owner: Default::default(),
    };
    vec![Native::Object(balancer.into())]
}

/// The type of a Service for one port. A tenant's LoadBalancer gets a node port instead of a port like 80 that the
/// tenant may not publish, so that several tenants can install the same chart.
fn exposure<'a>(world: &ObjectIndex<'_>, spec: &Cursor<'a>, port: &Cursor<'_>) -> &'a str {
    let own = world.view.sandbox(&spec.key().home()).zip(port.get("port").port());
    match spec.get("type").str() {
        "LoadBalancer" if own.is_some_and(|(tenant, number)| !tenant.has_port(number)) => {
            "NodePort"
        }
        other => other,
    }
}

/// The fields of one of a Service's ports whose numbers are published on all nodes.
fn published_fields<'a>(
    world: &ObjectIndex<'_>,
    spec: &Cursor<'_>,
    port: &Cursor<'a>,
) -> Vec<Cursor<'a>> {
    match exposure(world, spec, port) {
        "LoadBalancer" => vec![port.get("port"), port.get("nodePort")],
        "NodePort" => vec![port.get("nodePort")],
        _ => Vec::new(),
    }
}

/// Refuses a port of an applied Service if its published number is in use.
///
/// The cluster checks the ports of balancers, but a balancer lacks a port while no pod has the name in its
/// `targetPort`. `is_pending` says that `port` is such a port. Without this check, the workload that brings the
/// name would be refused instead of the Service.
fn check_free(world: &ObjectIndex<'_>, spec: &Cursor<'_>, port: &Cursor<'_>, is_pending: bool) {
    if spec.is_recorded() {
        return;
    }
    for field in published_fields(world, spec, port) {
        let Some(number) = field.port() else { continue };
        let wanted = HostPort { number, protocol: protocol(port) };
        // The record of a Service holds its ports even while it has no balancer that the policy would see.
        if let Some(tenant) =
            world.view.sandbox(&spec.key().home()).filter(|it| !it.has_port(number))
        {
            field.refuse(format!("port {number} is not allowed: {}", tenant.port_advice()));
            continue;
        }
        let native = || native_user(world, spec.key(), wanted).filter(|_| is_pending);
        if let Some((home, user)) = other_service(world, spec.key(), wanted).or_else(native) {
            let user = if world.view.separates(&home, &spec.key().home()) {
                "another namespace"
            } else {
                &user
            };
            field.refuse(format!("port {wanted} is in use by {user}: choose another one"));
        }
    }
}

/// The title of a Service other than `own` whose manifest publishes `wanted`.
fn other_service(
    world: &ObjectIndex<'_>,
    own: &Key,
    wanted: HostPort,
) -> Option<(Namespace, String)> {
    let publishes = |spec: &Cursor<'_>| {
        let ports = spec.get("ports").items();
        let ports = ports.iter().filter(|it| protocol(it) == wanted.protocol);
        ports
            .flat_map(|it| published_fields(world, spec, it))
            .any(|it| it.port() == Some(wanted.number))
    };
    let services = world.linked(&links::publishes(wanted.number));
    let found = services.iter().find(|it| it.key() != own && publishes(&it.get("spec")));
    found.map(|it| (it.key().home(), it.key().title()))
}

/// The service or balancer of the cluster that publishes `wanted`, apart from the balancer of `own`.
fn native_user(
    world: &ObjectIndex<'_>,
    own: &Key,
    wanted: HostPort,
) -> Option<(Namespace, String)> {
    let mut balancers = world.view.balancers_at(wanted.number).map(|(_, it)| it);
    let balancer =
        balancers.find(|it| !it.owner.is(own) && it.published().any(|it| it.host() == wanted));
    let services = world.view.services_with(Feature::Port(wanted.number));
    let mut services = services.filter(|it| !it.removing).map(|it| &it.spec);
    let service = services.find(|it| it.task_template.ports.iter().any(|it| it.host() == wanted));
    let balancer = balancer.map(|it| (it.namespace.clone(), format!("balancer {}", it.name)));
    balancer.or_else(|| service.map(|it| (it.namespace.clone(), format!("service {}", it.name))))
}

/// The selector of a Service's balancer, and the specs of the pods that the balancer routes to.
fn members<'a>(
    world: &'a ObjectIndex<'_>,
    spec: &Cursor<'_>,
) -> (BTreeMap<String, String>, Vec<Cursor<'a>>) {
    let selector = spec.get("selector");
    let mut labels = selector.map();
    labels.insert(NAMESPACE_LABEL.to_owned(), spec.key().namespace.clone());
    if selector.is_empty() {
        selector.warn(
            "is missing, so the Service routes to no pods; Endpoints objects are not supported",
        );
        labels.insert(NO_PODS.to_owned(), String::new());
        return (labels, Vec::new());
    }
    let pods = selected(world, &selector);
    for name in HASH_LABELS {
        let mut live =
            pods.iter().filter_map(|it| world.live(it.key())).map(|it| &it.task_template);
        let is_meant = |it: Fingerprint| labels.get(name) == Some(&it.hash);
        let task = live.find(|it| Fingerprint::of(it).is_some_and(is_meant));
        if let Some(value) =
            task.and_then(|it| it.runtime.container()?.labels.get(fingerprint::LABEL))
        {
            labels.remove(name);
            labels.insert(fingerprint::LABEL.to_owned(), value.clone());
        }
    }
    // As in Kubernetes, a pod that has none of the Service's ports is not an endpoint.
    let targets: Vec<_> = spec.get("ports").items().iter().map(|it| it.get("targetPort")).collect();
    let serves = |pod: &Cursor<'_>| {
        targets.iter().any(|it| port_name(it).is_none_or(|name| number(pod, name).is_some()))
    };
    let serving: Vec<Cursor<'a>> = pods.iter().filter(|it| serves(it)).cloned().collect();
    let mark = |name| Some((port_label(name), number(serving.first()?, name)?.to_string()));
    match targets.iter().filter_map(port_name).find_map(mark) {
        Some((label, value)) if serving.len() < pods.len() => {
            labels.insert(label, value);
            (labels, serving)
        }
        Some(_) | None => (labels, pods),
    }
}

/// The name in a `targetPort`; `None` if the `targetPort` is a number or missing.
fn port_name<'a>(target: &Cursor<'a>) -> Option<&'a str> {
    target.non_empty().filter(|_| target.port().is_none())
}

/// The number of a pod's port with this name.
fn number(pod: &Cursor<'_>, name: &str) -> Option<u16> {
    pod.get("containers").items().iter().find_map(|it| named_port(it, name))
}

/// The specs of the pods that a Service selects.
fn selected<'a>(world: &'a ObjectIndex<'_>, selector: &Cursor<'_>) -> Vec<Cursor<'a>> {
    let is_per_pod = |name: &str| name.ends_with("io/pod-name") || name.ends_with("io/pod-index");
    for (_, label) in selector.fields().iter().filter(|(name, _)| is_per_pod(name)) {
        label.refuse("not supported: use the pod's name below a headless Service");
    }
    pod_metadata::check_selector(world, selector);
    let mut workloads =
        world.get(selector.key()).map(|root| world.selectable_by(&root)).unwrap_or_default();
    workloads.retain(|it| {
        let mut labels = pod_labels(it);
        if let Some(live) = world.live(it.key()).and_then(|it| Fingerprint::of(&it.task_template)) {
            for name in HASH_LABELS {
                labels.entry(name.to_owned()).or_insert_with(|| live.hash.clone());
            }
        }
        has_all(selector, &labels)
    });
    for alone in workloads.iter().filter(|it| template(it).get("spec.hostNetwork").is_true()) {
        selector
            .refuse(format!("not supported: the pods of {} have hostNetwork", alone.key().title()));
    }
    let is_native =
        unmanaged_targets::check(world, selector, !workloads.is_empty(), "--publish-add", |it| {
            has_all(selector, it)
        });
    if workloads.is_empty() && !is_native {
        selector.warn("no pods have these labels yet");
    }
    workloads.iter().map(|it| template(it).get("spec")).collect()
}

fn is_headless(spec: &Cursor<'_>) -> bool {
    let mut addresses = spec.get("clusterIPs").items();
    addresses.insert(0, spec.get("clusterIP"));
    let Some(address) = addresses.iter().find(|it| it.non_empty().is_some()) else { return false };
    if address.str() != "None" {
        address.warn("has no effect: the cluster chooses the address");
    }
    address.str() == "None"
}

/// The port on which the pods listen; `None` if `target` is a port name that no pod has yet.
fn target(target: &Cursor<'_>, port: u16, pods: &[Cursor<'_>]) -> Option<u16> {
    let Some(name) = port_name(target) else { return target.port().or(Some(port)) };
    let numbers: BTreeSet<Option<u16>> = pods.iter().map(|it| number(it, name)).collect();
    if numbers.len() > 1 {
        target.refuse(format!("not supported: the selected pods disagree on the port {name}"));
    } else if numbers.contains(&None) {
        target.warn(format!("has no effect: the selected pods have no port called {name}"));
    }
    numbers.last().copied().flatten()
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

/// The node port for `port` of a Service. An existing Service keeps its node port. Otherwise, a free port is
/// allocated based on a hash of the Service's name.
fn node_port(
    world: &ObjectIndex<'_>,
    root: &Cursor<'_>,
    port: (Protocol, u16),
    chosen: &mut BTreeSet<u16>,
) -> Option<u16> {
    let own = world.view.objects_owned_by(root.key()).filter_map(|it| world.view.balancer(it.id));
    let own = own.flat_map(|it| &it.ports);
    let mut own =
        own.filter(|it| (it.protocol, it.port) == port).filter_map(|it| it.published_port);
    let tenant = world.view.sandbox(&root.key().home());
    if let Some(kept) =
        own.find(|it| tenant.map_or(NODE_PORTS.contains(it), |tenant| tenant.has_port(*it)))
    {
        return Some(kept);
    }
    let is_taken = |number: u16| {
        let services = world.view.services_with(Feature::Port(number)).filter(|it| !it.removing);
        let of_services = services.flat_map(|it| it.spec.task_template.ports.iter().copied());
        let of_balancers = world.view.balancers_at(number).flat_map(|(_, it)| it.published());
        chosen.contains(&number) || of_services.chain(of_balancers).any(|it| it.published == number)
    };
    let numbers: Vec<u16> = tenant.map_or_else(|| NODE_PORTS.collect(), |it| it.ports().collect());
    let start = hash(&format!("{}:{}", root.key(), port.1)) % numbers.len().max(1) as u64;
    let all = numbers.iter().copied().cycle().skip(usize::try_from(start).unwrap_or_default());
    let free = all.take(numbers.len()).find(|it| !is_taken(*it) && !is_named(world, *it));
    match free {
        Some(free) => root.warn(format!("port {} has no nodePort: it gets {free}", port.1)),
        None => {
            let advice = tenant.map(|it| format!(": {}", it.port_advice()));
            root.refuse(format!("no node port is free{}", advice.unwrap_or_default()));
        }
    }
    chosen.extend(free);
    free
}

/// Whether a Service asks for the published port `number`.
fn is_named(world: &ObjectIndex<'_>, number: u16) -> bool {
    let services = world.linked(&links::publishes(number));
    services.iter().map(|it| it.get("spec")).any(|spec| {
        let ports = spec.get("ports").items();
        ports
            .iter()
            .flat_map(|it| published_fields(world, &spec, it))
            .any(|it| it.port() == Some(number))
    })
}
