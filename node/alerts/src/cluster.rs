//! The promises of channels, networks, quotas, images, failovers and unlock methods.

use std::collections::BTreeSet;
use std::net::Ipv4Addr;

use swarm_data::data_set::{DataSet, fails_over};
use swarm_data::holders::{self, host, is_lost};
use swarm_data::lease::promised_fence;
use swarm_model::address::Holder;
use swarm_model::alert::{AlertProblem, AlertRule, AlertTarget, Alerts};
use swarm_model::feature::Feature;
use swarm_model::id::{NodeId, ObjectId};
use swarm_model::image_copies::loaded_images;
use swarm_model::ingress::INGRESS;
use swarm_model::node::{Reachability, Role};
use swarm_model::port::Port;
use swarm_model::tenant::Amounts;
use swarm_model::units::Bytes;
use swarm_model::view::View;

use crate::advice::{Advice, Verb};
use crate::machine::REPAIR;
use crate::policy::Policy;
use crate::problem::{self, CLUSTER, qualified};

/// The channels whose last delivery has failed.
pub(crate) fn of_channels(table: &Alerts) -> impl Iterator<Item = AlertProblem> {
    table.channels.iter().filter(|it| !it.error.is_empty()).map(|channel| {
        let (name, test) = (channel.title(), Verb::TestChannel.of(channel.name.as_str()));
        let texts: [&str; _] = [
            &format!("Channel {name} does not deliver"),
            &channel.error,
            "Check its receiver, or replace the channel.",
        ];
        let advice = Advice { namespace: channel.tenant(), ..test };
        let found = problem::new(AlertRule::ChannelFailing, CLUSTER, texts, advice);
        AlertProblem { part: name, ..found }
    })
}

/// The networks that are running out of addresses.
pub(crate) fn of_networks(view: &View) -> impl Iterator<Item = AlertProblem> {
    let percent = Policy(&view.alerts).rule(AlertRule::NetworkFull, None).threshold;
    view.networks().filter_map(move |(id, spec)| {
        let subnet = view.subnet(id)?;
        let taken = view.taken.range((id, Ipv4Addr::UNSPECIFIED, Holder::Last)..);
        // An address can have several holders, which are neighbours in the set.
        let (mut used, mut last) = (0, None);
        for (_, address, _) in taken.take_while(|it| it.0 == id).filter(|it| it.2 != Holder::Last) {
            used += u64::from(last.replace(address) != Some(address));
        }
        let usable = subnet.size().saturating_sub(2);
        if used == 0 || used * 100 < usable * u64::from(percent) {
            return None;
        }

        let name = qualified(&spec.namespace, spec.name.as_str());
        let texts: [&str; _] = [
            &format!("Network {name} is running out of addresses"),
            &format!("{used} of the {usable} addresses in {subnet} are in use"),
            "Run fewer tasks in it, or move them to a network with a larger subnet.",
        ];
        let advice = Verb::InspectNetwork.within(&spec.namespace, spec.name.as_str());
        let found = problem::new(AlertRule::NetworkFull, CLUSTER, texts, advice);
        Some(AlertProblem { part: name, ..found })
    })
}

/// Whether a service publishes a port of a container in a network, which a host's firewall can stop.
pub fn publishes_in_networks(view: &View) -> bool {
    let mut templates = view.services.values().filter(|it| !it.removing).map(|it| &it.template);
    templates.any(|it| !it.ports.is_empty() && !it.runtime.program().networks.is_empty())
}

/// Whether something declared uses the port for networks between two nodes: containers in a common network, a
/// port that all nodes publish, or a failover, whose tasks watch the managers through it.
pub fn needs_path(view: &View, one: NodeId, other: NodeId) -> bool {
    let networked = |node| {
        let active = view.tasks_on(node).filter(|it| it.is_active());
        active.filter(|it| !it.template.runtime.program().networks.is_empty())
    };
    let networks = |node| {
        let joined = networked(node).flat_map(|it| &it.template.runtime.program().networks);
        BTreeSet::from_iter(joined.filter(|it| it.name != INGRESS).map(|it| it.network))
    };
    let publishes = |node| {
        networked(node).any(|task| {
            let selecting = view.balancers_selecting(task);
            let mut balancers = selecting.iter().filter_map(|it| view.balancer(*it));
            task.ports().iter().any(Port::is_ingress)
                || balancers.any(|it| it.published().next().is_some())
        })
    };
    let watches = |node, peer| {
        view.nodes.get(&peer).is_some_and(|it| it.spec.role == Role::Manager)
            && view.backups.keys().any(|&id| fails_over(view, id) && holders::holds(view, id, node))
    };
    !networks(one).is_disjoint(&networks(other))
        || [(one, other), (other, one)].into_iter().any(|(a, b)| publishes(a) || watches(a, b))
}

/// The namespaces whose changes are refused, or soon will be. Services may declare their whole quota, but the
/// stored objects grow without a deploy.
pub(crate) fn of_quotas(view: &View) -> impl Iterator<Item = AlertProblem> {
    let percent = Policy(&view.alerts).rule(AlertRule::NamespaceQuota, None).threshold;
    view.namespaces.iter().filter_map(move |record| {
        let (name, most) = (&record.spec.name, record.most());
        let used = view.quota_used(name);
        let (what, cause, step) = if !(Amounts { state: 0, ..used }).is_within(most) {
            let cause = "its services declare more than the quota, so none can grow".to_owned();
            ("exceeds its quota", cause, "Shrink or remove services, or raise the quota.")
        } else if used.state >= most.state / 100 * u64::from(percent) {
            let cause = format!("they take {percent}% or more of {}", Bytes(most.state));
            let step =
                "Remove configs, secrets, Helm releases or other objects that it no longer needs.";
            ("is running out of room for objects", cause, step)
        } else {
            return None;
        };

        let texts: [&str; _] = [&format!("Namespace {name} {what}"), &cause, step];
        let advice = Verb::InspectNamespace.within(name, name.as_str());
        let found = problem::new(AlertRule::NamespaceQuota, CLUSTER, texts, advice);
        Some(AlertProblem { part: name.to_string(), ..found })
    })
}

/// The images from which services could not start again. Each problem has the name of its image.
pub(crate) fn of_images(view: &View) -> impl Iterator<Item = AlertProblem> {
    loaded_images(view).into_iter().filter_map(|image| {
        let mut holders = image.holders.iter().filter_map(|it| view.nodes.get(it));
        if holders.any(|it| it.status.reachability != Reachability::Down) {
            return None;
        }
        let mut users = view.services_with(Feature::Digest(image.digest));
        let user = users.find(|it| view.namespaces.tenant(&it.spec.namespace) == image.tenant)?;
        let (caused_by, cause) = match image.holders.first() {
            Some(&down) => (
                AlertTarget::Node(down),
                "in no registry, and only on nodes that are down: start one of them, or load it again",
            ),
            None => (AlertTarget::Service(user.id), "in no registry, and on no node: load it again"),
        };

        let (namespace, service) = (&user.spec.namespace, user.spec.name.as_str());
        let texts: [&str; _] = [
            &format!("Image {} of service {} is lost", image.name, qualified(namespace, service)),
            cause,
            "Load it from an archive, or deploy another image.",
        ];
        let (object, advice) =
            ((AlertTarget::Cluster, image.name), Verb::ServiceTasks.within(namespace, service));
        let found = problem::new(AlertRule::ImageLost, object, texts, advice);
        let part = qualified(namespace, image.digest);
        Some(AlertProblem { part, caused_by: Some(caused_by), ..found })
    })
}

/// The volumes with `--on-node-loss restore` that would not fail over.
pub(crate) fn of_failovers(view: &View) -> impl Iterator<Item = AlertProblem> {
    view.backups.keys().filter_map(|&id| {
        let mut nodes = view.volume_data.get(&id)?.nodes.keys();
        let (node, cause) = nodes.find_map(|it| Some((*it, failover_obstacle(view, id, *it)?)))?;
        let (namespace, name) = (holders::namespace(view, id)?, holders::name(view, id));
        let texts: [&str; _] = [
            &format!(
                "Volume {} would not survive the loss of its node",
                qualified(namespace, name)
            ),
            &cause,
            "Remove the cause, or give up the failover.",
        ];
        let advice = Verb::InspectVolume.within(namespace, name);
        let found =
            problem::new(AlertRule::NoFailover, (AlertTarget::Volume(id), name), texts, advice);
        let caused_by = is_lost(view, node).then_some(AlertTarget::Node(node));
        Some(AlertProblem { caused_by, ..found })
    })
}

/// Why the data of the volume `id` on `node` would not fail over as promised, and what helps.
fn failover_obstacle(view: &View, id: ObjectId, node: NodeId) -> Option<String> {
    view.nodes.get(&node).filter(|_| fails_over(view, id))?;
    let why = match DataSet::of(view, id, node).failover_obstacle() {
        Some(why) => format!("{why}: remove the cause, or use --on-node-loss wait"),
        None if promised_fence(view, id, node).is_some() => return None,
        None => {
            format!(
                "{} has not confirmed the policy: start and upgrade all nodes",
                host(view, node)
            )
        }
    };
    Some(format!("{} cannot fail over, as {why}", holders::title(view, id)))
}

/// The problem of the only voter, if it cannot write. Like a lost quorum, it cannot be stored.
pub fn unwritable(node: &str, cause: &str) -> AlertProblem {
    let summary =
        format!("Node {node} cannot write to its disk, so the cluster accepts no changes");
    problem::new(AlertRule::NoQuorum, CLUSTER, [&summary, cause, REPAIR], Verb::Doctor.alone())
}

/// The problem of nodes that have no working method to unlock themselves.
pub fn stays_locked(cause: &str) -> AlertProblem {
    let texts = [
        "Nodes would stay locked after a power cut",
        cause,
        "Repair their method, or add another.",
    ];
    problem::new(AlertRule::StaysLocked, CLUSTER, texts, Verb::Autolock.alone())
}
