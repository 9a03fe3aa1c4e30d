//! Narrows the scope of a task's change from its service to a *sample* of the service's tasks. Pure.
//!
//! The entries of a service depend on all of its tasks: an alias lasts while any task has it, and tasks that are
//! not ready serve if none is ready. A *steady* task, which is ready in both views and has the template of the
//! changed task, settles all such questions. The topologies of these two tasks then differ as the whole ones do.

use std::collections::{BTreeMap, BTreeSet};

use swarm_model::address::Holder;
use swarm_model::endpoint::EndpointMode;
use swarm_model::feature::Feature;
use swarm_model::id::{ObjectId, ServiceId, TaskId};
use swarm_model::task::Task;
use swarm_model::view::View;

use super::scope::{Differences, Scope, networks};

/// During an update, tasks with the same template are neighbours. This many on each side are tried first.
const NEARBY: usize = 32;

/// Two scopes without a common entry: one with whole services, and one with samples. `None` if they would overlap.
pub(super) fn split(
    differences: &Differences,
    views: [&View; 2],
    is_ready: &dyn Fn(&Task) -> bool,
) -> Option<[Scope; 2]> {
    let (mut sampled, mut whole) =
        (Scope { sample: Some(BTreeMap::new()), ..Scope::default() }, Vec::new());
    for (service, changed) in &differences.tasks {
        if add(&mut sampled, views, (*service, changed), is_ready).is_none() {
            whole.push(*service);
        }
    }
    let whole = differences.scope_with(whole, views);
    let is_apart = whole.services.is_disjoint(&sampled.services)
        && whole.balancers.is_disjoint(&sampled.balancers);
    is_apart.then_some([whole, sampled])
}

/// Adds the sample of one service; `None` if the service has none.
fn add(
    scope: &mut Scope,
    views: [&View; 2],
    (service, changed): (ServiceId, &BTreeSet<TaskId>),
    is_ready: &dyn Fn(&Task) -> bool,
) -> Option<()> {
    let (view, mut steady) = (views[1], Vec::<&Task>::new());
    for task in changed
        .iter()
        .flat_map(|id| views.map(|it| it.tasks.get(id)))
        .flatten()
        .filter(|it| it.holds_node())
    {
        is_independent(views, task).then_some(())?;
        let is_alike = |it: &Task| it.template == task.template && it.labels().eq(task.labels());
        if steady.iter().any(|it| is_alike(it)) {
            continue;
        }
        let (own, is_sibling) =
            ((service, task.slot, task.id), |it: &&(ServiceId, _, _)| it.0 == service);
        let later = view.service_tasks.range(own..).take(NEARBY).take_while(is_sibling);
        let earlier = view.service_tasks.range(..own).rev().take(NEARBY).take_while(is_sibling);
        let mut others = later
            .chain(earlier)
            .filter_map(|it| view.tasks.get(&it.2))
            .chain(view.tasks_of(service));
        steady.push(others.find(|it| {
            !changed.contains(&it.id)
                && is_ready(it)
                && is_alike(it)
                && networks(&it.template)
                    .all(|id| view.addresses.contains_key(&(id, Holder::Task(it.id))))
                && is_independent(views, it)
        })?);
    }
    let balancers: BTreeSet<ObjectId> = steady
        .iter()
        .flat_map(|task| views.map(|it| it.balancers_selecting(task)))
        .flatten()
        .collect();
    (steady.iter().all(|it| owns_ports(view, it))
        && balancers.iter().all(|it| is_plain(view, *it)))
    .then_some(())?;
    scope.networks.extend(steady.iter().flat_map(|it| networks(&it.template)));
    scope.balancers.extend(balancers);
    scope.services.insert(service);
    let tasks = steady.iter().map(|it| it.id).chain(changed.iter().copied());
    scope.sample.as_mut()?.insert(service, tasks.collect());
    Some(())
}

/// Whether a task is in a network, and shares neither an address nor a port of its node with other tasks.
fn is_independent(views: [&View; 2], task: &Task) -> bool {
    let own = Holder::Task(task.id);
    let mut addresses =
        views.into_iter().flat_map(|view| view.addresses_of(own, networks(&task.template)));
    networks(&task.template).next().is_some()
        && task.template.standalone().is_none()
        && task.ports() == task.template.ports.as_slice()
        && task.ports().iter().all(|it| it.is_ingress() && !it.is_free())
        && addresses.all(|(network, address)| {
            views.iter().all(|view| view.holders(network, address).all(|it| it == own))
        })
}

/// Whether the task's service declares the task's ports, and nothing else does.
fn owns_ports(view: &View, task: &Task) -> bool {
    task.ports().iter().all(|port| {
        view.services_with(Feature::Port(port.published)).map(|it| it.id).eq([task.service])
            && view.balancers_at(port.published).next().is_none()
    })
}

/// Whether a balancer has its members only as the targets of its own ports, regardless of their nodes.
fn is_plain(view: &View, id: ObjectId) -> bool {
    view.balancer(id).is_some_and(|spec| {
        spec.mode == EndpointMode::Vip
            && !spec.local_only
            && view
                .network_of(spec)
                .is_some_and(|it| view.addresses.contains_key(&(it, Holder::Balancer(id))))
            && spec.published().all(|port| view.balancers_at(port.published).all(|it| it.0 == id))
    })
}
