//! Resolves a reference to an object: by complete id, then by exact name, then by a unique prefix of the id.
//!
//! The functions do no I/O: each reads only the view that it is given.

use std::sync::Arc;

use swarm_control::task_name;
use swarm_model::id::{ID_LEN, NodeId, ObjectId, ServiceId, TaskId};
use swarm_model::node::Node;
use swarm_model::object::Object;
use swarm_model::outcome::Kind;
use swarm_model::resource::ResourceKey;
use swarm_model::service::Service;
use swarm_model::slot::Slot;
use swarm_model::task::Task;
use swarm_model::view::View;

use crate::errors::{AMBIGUOUS, ApiError};

/// Maximum number of candidates in an error.
const CANDIDATES_MAX: usize = 8;
/// Minimum length of an id prefix in a request that removes an object, or that changes an object without reading
/// the object first.
const PREFIX_MIN: usize = 3;

/// Refuses a `reference` that is only the first one or two characters of an id. `name` is the name of the object
/// that the reference has matched. Without this check, `service rm e` could remove an unrelated service whose id
/// happens to begin with `e`.
pub(crate) fn certain(kind: Kind, reference: &str, name: &str) -> Result<(), ApiError> {
    // The workload `db` stands for the service `db.shop`.
    if reference.len() >= PREFIX_MIN
        || reference == name
        || name.starts_with(&format!("{reference}."))
    {
        return Ok(());
    }
    Err(ApiError::ambiguous(format!(
        "there is no {kind} \"{reference}\". If you mean {name}, give its name, or at least {PREFIX_MIN} \
         characters of its id"
    )))
}

/// The node that `reference` refers to. The reference "self" stands for `this`, the node that serves the request.
pub(crate) fn node<'a>(
    view: &'a View,
    reference: &str,
    this: NodeId,
) -> Result<&'a Arc<Node>, ApiError> {
    let exact = if reference == "self" { Some(this) } else { reference.parse().ok() };
    if let Some(node) = exact.and_then(|id: NodeId| view.nodes.get(&id)) {
        return Ok(node);
    }
    let named = view.nodes.values().filter(|node| node.description.hostname == reference);
    let prefixed = range(reference).into_iter().flat_map(|(first, last)| {
        view.nodes.range(NodeId::from_raw(first)..=NodeId::from_raw(last)).map(|(_, node)| node)
    });
    let describe = |node: &&Arc<Node>| format!("{} ({})", node.id, node.description.hostname);
    pick(Kind::Node, reference, [named.collect(), prefixed.collect()], describe)
}

/// All nodes that match `reference` by host name or by id prefix. Filters use this function, because several
/// matches are not an error for them.
pub(crate) fn nodes(view: &View, reference: &str, this: NodeId) -> Result<Vec<NodeId>, ApiError> {
    match node(view, reference, this) {
        Ok(node) => return Ok(vec![node.id]),
        Err(error) if error.code != AMBIGUOUS => return Err(error),
        Err(_several) => {}
    }
    let ids = |wanted: &dyn Fn(&Node) -> bool| -> Vec<NodeId> {
        view.nodes.values().filter(|node| wanted(node)).map(|node| node.id).collect()
    };
    let named = ids(&|node| node.description.hostname == reference);
    if !named.is_empty() {
        return Ok(named);
    }
    Ok(ids(&|node| node.id.to_string().starts_with(reference)))
}

/// The Kubernetes object with this name, if the request has selected a namespace.
fn selected(view: &View, kind: &str, name: &str) -> Option<ResourceKey> {
    Some(ResourceKey::new(kind, view.selected.as_ref()?.as_str(), name))
}

/// The service with this name, or else the one that was made from a workload with this name, like `web.shop`.
fn service_called<'a>(view: &'a View, name: &str) -> Option<&'a Arc<Service>> {
    let of_kind = |kind| {
        let id = view.services_owned_by(Some(&selected(view, kind, name)?)).next()?.id;
        view.services.get(&id)
    };
    view.service_named(&name.parse().ok()?)
        .or_else(|| swarm_kube::WORKLOADS.into_iter().find_map(of_kind))
}

/// The service that `reference` refers to. A service that is being removed is never found.
pub(crate) fn service<'a>(view: &'a View, reference: &str) -> Result<&'a Arc<Service>, ApiError> {
    let here = |service: &&Arc<Service>| !service.removing;
    let exact = reference.parse().ok().and_then(|id: ServiceId| view.services.get(&id));
    if let Some(service) = exact.filter(here) {
        return Ok(service);
    }
    let named = service_called(view, reference);
    let prefixed = range(reference).into_iter().flat_map(|(first, last)| {
        let ids = ServiceId::from_raw(first)..=ServiceId::from_raw(last);
        view.services.range(ids).map(|(_, service)| service).filter(here)
    });
    let describe = |service: &&Arc<Service>| format!("{} ({})", service.id, service.spec.name);
    pick(Kind::Service, reference, [named.into_iter().collect(), prefixed.collect()], describe)
}

/// The named object of `kind` (a config or a network, for example) that `reference` refers to.
pub(crate) fn object<'a>(
    view: &'a View,
    kind: Kind,
    reference: &str,
) -> Result<&'a Arc<Object>, ApiError> {
    let of_kind = |object: &&Arc<Object>| object.spec.kind() == kind;
    let exact = reference.parse().ok().and_then(|id: ObjectId| view.objects.get(&id));
    if let Some(object) = exact.filter(of_kind) {
        return Ok(object);
    }
    let named = reference.parse().ok().and_then(|name| view.object_named(kind, &name));
    let source = if kind == Kind::Balancer { "Service" } else { "PersistentVolumeClaim" };
    let named = named.or_else(|| {
        let id = view.objects_owned_by(&selected(view, source, reference)?).find(of_kind)?.id;
        view.objects.get(&id)
    });
    let prefixed = range(reference).into_iter().flat_map(|(first, last)| {
        let ids = ObjectId::from_raw(first)..=ObjectId::from_raw(last);
        view.objects.range(ids).map(|(_, object)| object).filter(of_kind)
    });
    let describe = |object: &&Arc<Object>| format!("{} ({})", object.id, object.spec.name());
    pick(kind, reference, [named.into_iter().collect(), prefixed.collect()], describe)
}

/// Resolves `reference` to a task. A slot name, such as `web.1` or (for a job) `batch.run3.7`, refers to the
/// newest active task of that slot. If the slot has no active task, the name refers to the slot's newest task.
///
/// The name of a service is never taken as a prefix of a task's id. Otherwise `exec db` could enter a task of
/// another service.
pub(crate) fn task<'a>(view: &'a View, reference: &str) -> Result<&'a Arc<Task>, ApiError> {
    if let Some(task) = reference.parse().ok().and_then(|id: TaskId| view.tasks.get(&id)) {
        return Ok(task);
    }
    let named = in_slot(view, reference);
    let is_service = service_called(view, reference).is_some();
    let prefixed =
        range(reference).filter(|_| !is_service).into_iter().flat_map(|(first, last)| {
            view.tasks.range(TaskId::from_raw(first)..=TaskId::from_raw(last)).map(|(_, task)| task)
        });
    let describe = |task: &&Arc<Task>| format!("{} ({})", task.id, task_name(view, task));
    pick(Kind::Task, reference, [named.into_iter().collect(), prefixed.collect()], describe)
}

fn in_slot<'a>(view: &'a View, reference: &str) -> Option<&'a Arc<Task>> {
    let (name, slot) = reference.rsplit_once('.')?;
    let called = |name: &str| service_called(view, name);
    let in_run = name.rsplit_once(".run").and_then(|(name, run)| Some((name, run.parse().ok()?)));
    // The name of a service may look like the name of a job's run, such as `batch.run3`. In that case the service
    // takes precedence.
    let in_run = in_run.filter(|(job, _)| {
        called(name).is_none() && called(job).is_some_and(|job| job.spec.mode.is_job())
    });
    let (name, slot) = match (in_run, slot.parse()) {
        (Some((name, run)), Ok(index)) => (name, Slot::Job { run, index }),
        (Some((name, run)), Err(_)) => (name, Slot::JobNode { run, node: slot.parse().ok()? }),
        (None, Ok(number)) => (name, Slot::Replica(number)),
        (None, Err(_)) => (name, Slot::Node(slot.parse().ok()?)),
    };
    let service = called(name)?;
    view.tasks_of(service.id)
        .filter(|task| task.slot == slot)
        .max_by_key(|task| (task.is_active(), task.meta.created_at, task.id))
}

/// Returns the match from the first non-empty group. It is an error if that group has several matches.
fn pick<T>(
    kind: Kind,
    reference: &str,
    groups: [Vec<T>; 2],
    describe: impl Fn(&T) -> String,
) -> Result<T, ApiError> {
    for mut group in groups {
        match group.len() {
            0 => {}
            1 => return Ok(group.swap_remove(0)),
            count => {
                let mut listed: Vec<_> = group.iter().take(CANDIDATES_MAX).map(&describe).collect();
                if count > CANDIDATES_MAX {
                    listed.push(format!("and {} more", count - CANDIDATES_MAX));
                }
                return Err(ApiError::ambiguous(format!(
                    "{kind} \"{reference}\" is ambiguous, use the id: {}",
                    listed.join(", ")
                )));
            }
        }
    }
    Err(ApiError::not_found(kind, reference))
}

/// The lowest and the highest id that begin with `prefix`.
fn range(prefix: &str) -> Option<(u128, u128)> {
    let digits = !prefix.is_empty()
        && prefix.len() <= ID_LEN
        && prefix.bytes().all(|byte| byte.is_ascii_digit() || byte.is_ascii_lowercase());
    if !digits {
        return None;
    }
    let filled = |digit: char| {
        let rest = std::iter::repeat_n(digit, ID_LEN - prefix.len());
        let text: String = prefix.chars().chain(rest).collect();
        text.parse::<NodeId>().map(NodeId::raw)
    };
    // The upper bound may exceed the largest id. In that case, it is clamped.
    let first = filled('0').ok()?;
    Some((first, filled('z').unwrap_or(u128::MAX)))
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    proptest! {
        #[test]
        fn a_prefix_covers_exactly_the_ids_that_begin_with_it(
            raw: u128,
            other: u128,
            length in 1usize..=ID_LEN,
        ) {
            let (id, other) = (NodeId::from_raw(raw), NodeId::from_raw(other));
            let text = id.to_string();
            let (first, last) = range(&text[..length]).expect("is a prefix");
            prop_assert!((first..=last).contains(&raw));
            let begins = other.to_string().starts_with(&text[..length]);
            prop_assert_eq!((first..=last).contains(&other.raw()), begins);
        }
    }

    #[test]
    fn text_with_other_characters_is_no_prefix_of_an_id() {
        for text in ["", "web-1", "ABC", "z", "ü"] {
            assert_eq!(range(text), None, "{text}");
        }
    }

    #[test]
    fn one_or_two_characters_of_an_id_are_not_enough_for_a_change() {
        let is_certain = |reference| certain(Kind::Service, reference, "ab").is_ok();
        let found = ["ab", "e3e", "e3ev46"].map(is_certain);
        assert_eq!((found, ["e", "e3"].map(is_certain)), ([true; 3], [false; 2]));
    }

    #[test]
    fn the_first_group_with_a_match_is_used() {
        let found = pick(Kind::Node, "a", [vec![1], vec![2, 3]], i32::to_string);
        assert_eq!(found, Ok(1));
        let error = pick(Kind::Node, "a", [vec![], vec![2, 3]], i32::to_string);
        let error = error.expect_err("two candidates match");
        assert_eq!(error.code, "ambiguous");
        assert!(error.message.contains("2, 3"), "{}", error.message);
        let error = pick(Kind::Node, "a", [vec![], vec![]], i32::to_string);
        assert_eq!(error.expect_err("nothing matches").code, "not_found");
    }
}
