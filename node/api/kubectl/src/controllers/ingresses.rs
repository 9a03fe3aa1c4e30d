//! Gives each Ingress that the cluster's proxy serves its balancers, its status, and a link with its problem.

use std::net::SocketAddr;
use std::time::Duration;

use http::StatusCode;
use serde_json::{Value, json};
use swarm_ingress::rule::{Match, Path};
use swarm_ingress::table::Route;
use swarm_kube::ingress::{self, KIND, Served};
use swarm_model::balancer::BalancerSpec;
use swarm_model::edit::{EDITS_MAX, Edit};
use swarm_model::feature::Feature;
use swarm_model::kind::{Kind, ObjectSpec};
use swarm_model::node::Reachability;
use swarm_model::object::Object;
use swarm_model::resource::{PROBLEM, Resource, ResourceKey};
use swarm_model::view::View;

use super::runner::Next;
use crate::node::Node;
use crate::reply::Error;
use crate::{store, stored};

/// Nodes, allowances and the routes of others change without a resource.
const RECHECK: Duration = Duration::from_secs(20);

/// The job without a name removes the balancers of deleted objects. A new leader does not see the deletions.
pub(super) fn wakes(view: &View, changed: &Resource) -> Vec<ResourceKey> {
    let key = &changed.spec.key;
    let all = |namespace| {
        Vec::from_iter(view.resources.of_kind(KIND, namespace).map(|it| it.spec.key.clone()))
    };
    let mut jobs = match key.kind.as_str() {
        KIND => vec![key.clone()],
        "Service" | "Secret" => all(Some(&key.namespace)),
        "IngressClass" => all(None),
        _ => return Vec::new(),
    };
    jobs.push(ResourceKey::new(KIND, "", ""));
    jobs
}

fn removal(balancer: &Object) -> Edit {
    Edit::RemoveObject { kind: Kind::Balancer, id: balancer.id, version: balancer.meta.version }
}

async fn apply(node: &Node, view: &View, edits: Vec<Edit>) -> Result<(), Error> {
    if !edits.is_empty() {
        store::edit(node, view, edits, false).await?;
    }
    Ok(())
}

pub(super) async fn reconcile(node: &Node, view: &View, key: &ResourceKey) -> Next {
    let Some(record) = view.resources.get(key) else {
        let is_gone =
            |owner: &ResourceKey| owner.kind == KIND && view.resources.get(owner).is_none();
        let left = view
            .objects_with(Feature::Routed)
            .filter(|it| it.spec.owner().resource.as_deref().is_some_and(is_gone));
        let edits = Vec::from_iter(left.map(|it| removal(it)).take(EDITS_MAX / 2));
        let next = (!edits.is_empty()).then_some(Duration::ZERO);
        return apply(node, view, edits).await.map(|()| next);
    };
    let removals = Vec::from_iter(view.objects_owned_by(key).map(|it| removal(it)));
    let Some(Served { balancers: wanted, mut problem }) =
        ingress::served(view, &record.spec, pattern_fault)
    else {
        let has_problem = record.spec.links.iter().any(|it| it.starts_with(PROBLEM));
        if has_problem || !removals.is_empty() {
            report(node, view, record, None, None).await?;
        }
        return apply(node, view, removals).await.map(|()| None);
    };

    let mut is_served = wanted.iter().flat_map(|it| &it.routes).any(|it| it.closed.is_empty());
    match apply(node, view, changes(node, view, key, wanted)).await {
        Ok(()) => {}
        Err(error) if is_passing(&error) => {
            return Err(error);
        }
        // The former routes may lack a guard that the object has now.
        Err(refusal) => {
            apply(node, view, removals).await?;
            (problem, is_served) = (Some(refusal.message), false);
        }
    }
    let status = is_served.then(|| addresses(view));
    report(node, view, record, status, problem).await.map(|()| Some(RECHECK))
}

fn is_passing(error: &Error) -> bool {
    error.code.is_server_error()
        || [StatusCode::CONFLICT, StatusCode::TOO_MANY_REQUESTS].contains(&error.code)
}

fn pattern_fault(pattern: &str) -> Option<String> {
    let matches = Match { path: Path::Pattern(pattern.to_owned()), ..Match::default() };
    swarm_ingress::check(&Route { matches, ..Route::default() }).err().map(|it| it.to_string())
}

/// A route that moves to another balancer of the Ingress has to leave the old one first.
fn changes(node: &Node, view: &View, key: &ResourceKey, wanted: Vec<BalancerSpec>) -> Vec<Edit> {
    let wanted = Vec::from_iter(wanted.into_iter().map(ObjectSpec::from));
    let outdated = view.objects_owned_by(key).filter(|it| !wanted.contains(&it.spec));
    let mut edits = Vec::from_iter(outdated.map(|it| removal(it)));
    let missing =
        wanted.into_iter().filter(|spec| view.objects_owned_by(key).all(|it| it.spec != *spec));
    edits.extend(missing.map(|spec| Edit::CreateObject {
        id: store::new_id(node),
        spec: Box::new(spec),
        key: None,
    }));
    edits
}

fn addresses(view: &View) -> Value {
    let nodes = view
        .nodes
        .values()
        .filter(|it| it.status.reachability == Reachability::Ready && !it.is_witness());
    let mut all = Vec::from_iter(
        nodes.filter_map(|it| Some(it.status.addr.parse::<SocketAddr>().ok()?.ip())),
    );
    all.sort_unstable();
    let ports = view.routing().ports().map(|port| json!({"port": port, "protocol": "TCP"}));
    all.iter().map(|it| json!({"ip": it.to_string(), "ports": ports})).collect()
}

async fn report(
    node: &Node,
    view: &View,
    record: &Resource,
    status: Option<Value>,
    problem: Option<String>,
) -> Result<(), Error> {
    let (mut body, link) = (
        stored::body(record),
        problem.map(|it| format!("{PROBLEM}{}", &it[..it.floor_char_boundary(500)])),
    );
    let shown = &body["status"]["loadBalancer"]["ingress"];
    // The status may be another controller's by now.
    let wanted = status
        .unwrap_or_else(|| if ingress::is_own_status(shown) { Value::Null } else { shown.clone() });
    if *shown == wanted
        && record.spec.links.iter().find(|it| it.starts_with(PROBLEM)) == link.as_ref()
    {
        return Ok(());
    }

    stored::set(&mut body, &["status", "loadBalancer", "ingress"], wanted);
    let mut spec = Box::new(store::spec(&record.spec.key, Some(record), &body));
    spec.links.retain(|it| !it.starts_with(PROBLEM));
    spec.links.extend(link);
    store::edit(node, view, vec![Edit::PutResource { id: record.id, spec }], false).await.map(drop)
}
