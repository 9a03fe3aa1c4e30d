//! What an Ingress means for the cluster's HTTP proxy: balancers with routes.
//!
//! A rule that cannot be served as it is written is closed. Its requests would otherwise reach a more general
//! route, which may lack its guards.

mod annotations;
mod rules;

use std::collections::BTreeMap;

use serde_json::Value;
use swarm_model::balancer::{BalancerPort, BalancerSpec};
use swarm_model::endpoint::EndpointMode;
use swarm_model::kind::Declaration as _;
use swarm_model::owner::Owner;
use swarm_model::port::Protocol;
use swarm_model::resource::ResourceSpec;
use swarm_model::route::{PathMatch, ROUTES_MAX, RouteSpec, Routed, validate};
use swarm_model::view::View;

use crate::dormant;
use crate::names::{Key, Names as _, valid_name};
use crate::service::NO_PODS;

/// The kind.
pub const KIND: &str = "Ingress";
/// The class that is always served. The others are served unless another controller is there.
const OWN_CLASS: &str = "swarm";
const FAMILIAR_CLASSES: [&str; 2] = ["nginx", "traefik"];
/// The port of a closed route.
const ANY_PORT: u16 = 80;

/// What the cluster's proxy makes of an Ingress.
#[derive(Debug, Default)]
pub struct Served {
    /// Its balancers.
    pub balancers: Vec<BalancerSpec>,
    /// The first rule that is not served, and why.
    pub problem: Option<String>,
}

/// Tells why the proxy cannot use a regular expression.
pub type PatternCheck = fn(&str) -> Option<String>;
/// The name and the balancer of a Service, and one of its ports.
type Backend<'a> = (&'a str, &'a BalancerSpec, &'a BalancerPort);

/// `None` if the cluster's proxy does not serve the Ingress.
pub fn served(view: &View, record: &ResourceSpec, check: PatternCheck) -> Option<Served> {
    let body = own_body(view, record).filter(|_| !dormant::ignores(record, dormant::ROUTES))?;
    let (key, mut served) = (&record.key, Served::default());
    let (mut open, mut closed) = (BTreeMap::<_, Vec<_>>::new(), Vec::new());
    for (mut route, backend) in rules::of(view, key, &body) {
        let backend = find_backend(view, key, &backend["service"]);
        route.port = backend.as_ref().map_or(ANY_PORT, |(_, _, port)| port.port);
        let conflict = conflict(view, key, &route);
        let fault = conflict.clone().or_else(|| fault(view, key, &route, check));
        match fault.map_or(backend, Err) {
            Ok(backend @ (name, ..)) => open.entry(name).or_default().push((route, backend)),
            Err(why) => {
                served
                    .problem
                    .get_or_insert_with(|| format!("{} is not served: {why}", route.address()));
                closed.extend(conflict.is_none().then_some((route, why)));
            }
        }
    }

    let is_served = |host: &str| open.values().flatten().any(|(route, _)| route.host == host);
    closed.retain(|(route, _)| is_served(&route.host) || route.is_guarded());
    closed
        .extend(dormant_guards(view, key).into_iter().filter(|(route, _)| is_served(&route.host)));
    let mut dead_ends: Vec<RouteSpec> = Vec::new();
    for route in
        closed.into_iter().filter_map(|(route, why)| dead_end(view, key, route, &why, check))
    {
        if !dead_ends.iter().any(|it| it.has_address_of(&route)) {
            dead_ends.push(route);
        }
    }

    let groups = open
        .values()
        .flat_map(|all| all.chunks(ROUTES_MAX))
        .map(|group| with_backend(view, key, group));
    served.balancers.extend(
        groups.chain(dead_ends.chunks(ROUTES_MAX).map(|it| balancer(view, key, it.to_vec()))),
    );
    for (number, balancer) in served.balancers.iter_mut().enumerate() {
        balancer.name = valid_name(&format!("{}_ingress_{}", key.stem(view), number + 1));
    }
    Some(served)
}

/// Whether the cluster has written this `status.loadBalancer.ingress`, or nobody has.
pub fn is_own_status(addresses: &Value) -> bool {
    addresses[0].is_null() || addresses[0]["ports"].as_array().is_some_and(|it| it.len() == 2)
}

fn own_body(view: &View, record: &ResourceSpec) -> Option<Value> {
    let body: Value = serde_json::from_str(&record.body).ok()?;
    let annotated = body["metadata"]["annotations"]["kubernetes.io/ingress.class"].as_str();
    let mut installed =
        view.resources.of_kind("IngressClass", None).map(|it| it.spec.key.name.as_str());
    let is_own = match body["spec"]["ingressClassName"].as_str().or(annotated) {
        Some(OWN_CLASS) => true,
        // A controller without an IngressClass shows itself in the status.
        _ if !is_own_status(&body["status"]["loadBalancer"]["ingress"]) => false,
        Some(class) => FAMILIAR_CLASSES.contains(&class) && installed.all(|it| it != class),
        None => installed.all(|it| it == OWN_CLASS),
    };
    (is_own && view.all_run("0.13.0")).then_some(body)
}

/// The guarded rules of the namespace's objects from before the upgrade.
fn dormant_guards(view: &View, key: &Key) -> Vec<(RouteSpec, String)> {
    let mut all = Vec::new();
    for other in view.resources.of_kind(KIND, Some(&key.namespace)).map(|it| &it.spec) {
        let body =
            dormant::ignores(other, dormant::ROUTES).then(|| own_body(view, other)).flatten();
        let routes = body.iter().flat_map(|body| rules::of(view, &other.key, body));
        let why = format!("Ingress {} is from before version 0.13.0", other.key.name);
        all.extend(
            routes.filter(|(route, _)| route.is_guarded()).map(|(route, _)| (route, why.clone())),
        );
    }
    all
}

/// Why the address is not the Ingress's to use.
fn conflict(view: &View, key: &Key, route: &RouteSpec) -> Option<String> {
    let is_own = |it: Routed<'_>| matches!(it, Routed::Balancer(_, spec) if spec.owner.is(key));
    if !view.allows_host(&key.home(), &route.host) {
        return Some(format!("the tenant is not allowed the host {}", route.host));
    }
    view.route_conflict(&key.home(), route, &is_own)
}

fn fault(view: &View, key: &Key, route: &RouteSpec, check: PatternCheck) -> Option<String> {
    if let Err(error) = validate(std::slice::from_ref(route)) {
        return Some(error.reason);
    }
    match route.path_match {
        _ if !route.closed.is_empty() => Some(route.closed.clone()),
        Some(PathMatch::Pattern) if view.is_sandboxed(&key.home()) => {
            Some("a tenant has no regular expressions".to_owned())
        }
        Some(PathMatch::Pattern) => check(&route.path),
        Some(PathMatch::Exact) | None => None,
    }
}

/// A closed route in place of `route`. If a guarded path cannot be used, it closes the nearest one above.
fn dead_end(
    view: &View,
    key: &Key,
    route: RouteSpec,
    why: &str,
    check: PatternCheck,
) -> Option<RouteSpec> {
    let is_guarded = route.is_guarded();
    let RouteSpec { host, path, path_match, weight, .. } = route;
    let mut plain =
        RouteSpec { host, path, path_match, port: ANY_PORT, no_acme: true, ..RouteSpec::default() };
    while fault(view, key, &plain, check).is_some() {
        let parent = plain.path.rfind('/').filter(|_| is_guarded)?;
        plain.path.truncate(parent);
        plain.path_match = None;
    }
    plain.closed = why[..why.floor_char_boundary(500)].to_owned();
    (weight.is_none() && conflict(view, key, &plain).is_none()).then_some(plain)
}

fn find_backend<'a>(view: &'a View, key: &Key, backend: &'a Value) -> Result<Backend<'a>, String> {
    let name = backend["name"].as_str().ok_or("only Services can be backends")?;
    let owner = Key::new("Service", &key.namespace, name);
    let service = view.objects_owned_by(&owner).find_map(|it| BalancerSpec::of(&it.spec));
    let service = service.ok_or_else(|| format!("Service {name} does not exist"))?;
    if service.selector.contains_key(NO_PODS) {
        return Err(format!("Service {name} has no selector"));
    }

    let wanted = &backend["port"];
    let is_meant = |it: &&BalancerPort| wanted["number"] == it.port || wanted["name"] == *it.name;
    let port = service.ports.iter().filter(|it| it.protocol == Protocol::Tcp).find(is_meant);
    Ok((name, service, port.ok_or_else(|| format!("Service {name} has no such port"))?))
}

/// The balancer for routes to one Service.
fn with_backend(view: &View, key: &Key, group: &[(RouteSpec, Backend<'_>)]) -> BalancerSpec {
    let (_, (_, service, _)) = &group[0];
    let ports = BTreeMap::from_iter(group.iter().map(|(_, (_, _, port))| (port.port, *port)));
    BalancerSpec {
        selector: service.selector.clone(),
        ports: ports
            .into_values()
            .map(|it| BalancerPort { published_port: None, ..it.clone() })
            .collect(),
        balance: service.balance,
        ..balancer(view, key, group.iter().map(|(route, _)| route.clone()).collect())
    }
}

/// A balancer that selects no pod.
fn balancer(view: &View, key: &Key, routes: Vec<RouteSpec>) -> BalancerSpec {
    let (protocol, published_port, name, target_label) = Default::default();
    BalancerSpec {
        name: key.native(view),
        labels: BTreeMap::new(),
        network: key.network(view),
        hostname: None,
        selector: [(NO_PODS.to_owned(), String::new())].into(),
        ports: vec![BalancerPort {
            protocol,
            port: ANY_PORT,
            target_port: ANY_PORT,
            published_port,
            name,
            target_label,
        }],
        mode: EndpointMode::Dnsrr,
        balance: Default::default(),
        include_unready: false,
        namespace: key.home(),
        alias_of: None,
        clients: Vec::new(),
        local_only: false,
        address: None,
        routes,
        owner: Owner::of(key),
    }
}
