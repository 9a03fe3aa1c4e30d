//! Completes node ids in service specs. Users may write a prefix of an id, or a host name. The complete id is
//! stored, because constraints compare ids, and because another node may get the same name later. This file also
//! adds the ids of configs, secrets and networks that a spec gives by name.

use swarm_model::id::{NodeId, ObjectId};
use swarm_model::kind::Kind;
use swarm_model::placement::{
    Affinity, AffinityTarget, Comparison, Constraint, NodeAttribute, Placement, Preference,
};
use swarm_model::service::ServiceSpec;
use swarm_model::view::View;

use crate::errors::ApiError;
use crate::serving::resolve;
use crate::state::Api;

/// Replaces short node ids in `spec` by complete ids, and adds the ids of configs, secrets and networks that are
/// given by name. If `spec` is for an update, the parameter `of` names the service being updated.
///
/// # Errors
/// When a reference matches no node or several nodes, or when a config, secret or network does not exist.
pub(crate) async fn complete(
    api: &Api,
    mut spec: ServiceSpec,
    of: Option<&str>,
) -> Result<ServiceSpec, ApiError> {
    let program = spec.task_template.runtime.program_mut();
    let is_by_id = program.references_mut().all(|it| *it.id != ObjectId::default())
        && program.networks.iter().all(|it| it.network != ObjectId::default());
    if is_by_id && is_complete(&mut spec) {
        return Ok(spec);
    }
    // Only a spec with incomplete references needs the newest view.
    let by = |view: &View| {
        let spec = completed(view, api.backend.node_id(), spec.clone(), of)?;
        with_objects(view, spec)
    };
    api.settle("", by).await
}

/// Adds the ids of the configs, secrets and networks that `spec` refers to by name.
///
/// # Errors
/// When there is no such object.
pub(crate) fn with_objects(view: &View, mut spec: ServiceSpec) -> Result<ServiceSpec, ApiError> {
    let references = spec.task_template.runtime.program_mut().references_mut();
    for reference in references.filter(|it| *it.id == ObjectId::default()) {
        let found = resolve::object(view, reference.kind, reference.name);
        // Report "invalid", because a client would take "not found" to mean that the service does not exist.
        *reference.id = found.map_err(|error| ApiError::invalid(error.message))?.id;
    }
    let (implicit_id, implicit) = view.implicit_network(&spec.namespace);
    for network in &mut spec.task_template.runtime.program_mut().networks {
        if network.network == ObjectId::default() {
            network.network = match resolve::object(view, Kind::Network, &network.name) {
                Ok(found) => found.id,
                // The cluster creates this network itself.
                Err(_missing) if network.name == implicit.name.as_str() => implicit_id,
                Err(error) => return Err(ApiError::invalid(error.message)),
            };
        }
    }
    Ok(spec)
}

/// Completes only the node ids in `spec`, using `view`. The parameter `this` is the node that the reference "self"
/// stands for. If `spec` is for an update, the parameter `of` names the service being updated.
///
/// # Errors
/// When a reference matches no node, or several.
pub(crate) fn completed(
    view: &View,
    this: NodeId,
    mut spec: ServiceSpec,
    of: Option<&str>,
) -> Result<ServiceSpec, ApiError> {
    if is_complete(&mut spec) {
        return Ok(spec);
    }
    let service = of.and_then(|of| resolve::service(view, of).ok());
    let mut before = service.map(|service| service.template.placement.clone()).unwrap_or_default();
    // Constraints that the previous spec already had stay as they are, so that an outdated constraint does not
    // prevent other changes.
    let known: Vec<&Constraint> = rules(&mut before).map(|rule| &*rule).collect();
    let placement = &mut spec.task_template.placement;
    for rule in rules(placement).filter(|rule| !is_whole(rule) && !known.contains(&&**rule)) {
        let id = |one: &str| match whole(one) {
            Some(id) => Ok(id.to_string()),
            None => resolve::node(view, one, this).map(|node| node.id.to_string()),
        };
        let ids: Result<Vec<_>, _> = parts(rule).map(id).collect();
        rule.value = ids.map_err(|error| unclear(rule, &error))?.join(",");
    }
    // After completion, different references to the same node yield identical constraints. Drop the duplicates.
    let mut seen = Vec::new();
    placement.constraints.retain(|rule| {
        let again = rule.attribute == NodeAttribute::Id && seen.contains(rule);
        seen.push(rule.clone());
        !again
    });
    Ok(spec)
}

fn is_complete(spec: &mut ServiceSpec) -> bool {
    rules(&mut spec.task_template.placement).all(|rule| is_whole(rule))
}

fn unclear(rule: &Constraint, error: &ApiError) -> ApiError {
    // Report "invalid", because a client would take "not found" to mean that the service does not exist.
    ApiError::invalid(format!(
        "constraint \"{rule}\": {}; to name a node that is not in the cluster, use its complete id, which \
         `swarm node inspect self` shows on that node",
        error.message
    ))
}

/// All constraints, including those in preferences.
fn rules(placement: &mut Placement) -> impl Iterator<Item = &mut Constraint> {
    let preferred = placement.preferences.iter_mut().filter_map(|preference| match preference {
        Preference::Affinity(Affinity { to: AffinityTarget::Node(rule), .. }) => Some(rule),
        Preference::Affinity(_) | Preference::Spread(_) | Preference::Binpack => None,
    });
    placement.constraints.iter_mut().chain(preferred)
}

/// Whether `rule` needs no completion. That is the case if the rule has only complete ids, or does not compare ids
/// at all.
fn is_whole(rule: &Constraint) -> bool {
    rule.attribute != NodeAttribute::Id || parts(rule).all(|one| whole(one).is_some())
}

/// Parses a complete id; constraints ignore case.
fn whole(one: &str) -> Option<NodeId> {
    one.to_ascii_lowercase().parse().ok()
}

/// The values that `rule` compares against; empty for a numeric comparison.
fn parts(rule: &Constraint) -> impl Iterator<Item = &str> {
    let (one, several) = match rule.comparison {
        Comparison::Equal | Comparison::NotEqual => (Some(rule.value.as_str()), None),
        Comparison::In => (None, Some(rule.value.split(','))),
        Comparison::Greater | Comparison::Less | Comparison::AtLeast | Comparison::AtMost => {
            (None, None)
        }
    };
    one.into_iter().chain(several.into_iter().flatten())
}
