//! The facts about a machine that cost too much for each measurement. None of the checks writes a file.

use std::collections::BTreeMap;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use futures::future::join_all;
use swarm_alerts::{Fault, MachineFacts, Obstacle, Policy, cluster};
use swarm_control::node_names::NodeNames;
use swarm_gate::backend::Traffic;
use swarm_gate::kubeconfig::IssuedKubeconfig;
use swarm_gate::remote::checkup_messages::Question;
use swarm_metrics::machine::open_files;
use swarm_model::access::OidcSpec;
use swarm_model::alert::AlertRule;
use swarm_model::id::NodeId;
use swarm_model::namespace::Namespace;
use swarm_model::node::{Node, Reachability, Role};
use swarm_model::node_settings::Devices;
use swarm_model::resources::DEVICE_PREFIX;
use swarm_model::service::Service;
use swarm_model::task::Task;
use swarm_model::view::View;
use swarm_net::transport;
use swarm_network::control::{PeerStatus, Request};
use swarm_network::floating::Standing;
use swarm_web::Web;
use tokio::time::timeout;

use super::inputs;
use crate::config::NodeConfig;
use crate::core::Core;
use crate::doctor::{self, Inputs, peer_clocks};
use crate::worker::Worker;
use crate::{network, remote};

/// The rules that a checkup has facts for.
pub(super) const RULES: [AlertRule; 10] = [
    AlertRule::Doctor,
    AlertRule::Certificate,
    AlertRule::KernelLimit,
    AlertRule::CannotRestart,
    AlertRule::NetworkFault,
    AlertRule::PathBlocked,
    AlertRule::AddressUnheld,
    AlertRule::SecretExpiring,
    AlertRule::ProviderFailing,
    AlertRule::RouteBlocked,
];
/// How long the leader waits for another node.
const PATIENCE: Duration = Duration::from_secs(4);
/// How long a manager waits for the identity provider, as in a login.
const PROVIDER_PATIENCE: Duration = Duration::from_secs(8);

/// A service, and how many devices of a class its running task has reserved.
type Reservation = (Namespace, String, String, u64);

/// `tasks` are the active ones of this node.
pub(super) async fn run(
    worker: &Arc<Worker>,
    view: &Arc<View>,
    tasks: &[(&Service, &Task)],
) -> MachineFacts {
    let is_on = |rule| Policy(&view.alerts).rule(rule, None).enabled;
    let (mut processes, mut reserved) = (vec![("its daemon".into(), std::process::id())], vec![]);
    for (Service { spec, .. }, task) in tasks.iter().filter(|(_, task)| task.status.runs()) {
        let user = format!("service {}/{}", spec.namespace, spec.name);
        processes.extend(task.status.pid.map(|pid| (user, pid)));
        for (kind, count) in &task.template.resources.reservations.generic {
            let Some(class) = kind.strip_prefix(DEVICE_PREFIX) else { continue };
            reserved.push((spec.namespace.clone(), spec.name.to_string(), class.into(), *count));
        }
    }
    processes.retain(|_| is_on(AlertRule::KernelLimit));

    let (dir, cluster_id) = (worker.data_dir.clone(), worker.cluster_id);
    let catalog = worker.catalog.get().copied().filter(|_| is_on(AlertRule::CannotRestart));
    let (whole, ids) = (view.clone(), Vec::from_iter(tasks.iter().map(|(_, task)| task.id)));
    let read = move || {
        let offered = NodeConfig::load(&dir).map(|it| it.offers.devices).unwrap_or_default();
        let files = processes.into_iter().filter_map(|(user, pid)| Some((user, open_files(pid)?)));
        let mut obstacles = missing_devices(&offered, reserved);
        obstacles.extend(catalog.into_iter().flat_map(|it| inputs::missing(it, &whole, &ids)));
        MachineFacts {
            open_files: files.collect(),
            kubeconfig: IssuedKubeconfig::read(&dir, cluster_id)
                .and_then(|it| it.issued_at.zip(it.expires_at)),
            obstacles,
            ..MachineFacts::default()
        }
    };
    let mut facts = worker.work.run(read).await;

    let leads = worker.leadership.borrow().is_some();
    if is_on(AlertRule::Doctor) {
        facts.failed_check = failed_check(worker, view, leads).await;
    }
    if network::is_wanted(worker, view)
        && (is_on(AlertRule::NetworkFault) || is_on(AlertRule::PathBlocked))
    {
        facts.faults = of_networks(worker, view).await;
    }
    if leads && !view.floating().is_empty() && is_on(AlertRule::AddressUnheld) {
        facts.faults.extend(unheld_address(worker, view).await);
    }
    if is_on(AlertRule::RouteBlocked) {
        let problems = crate::ingress::report::state(worker).await.unwrap_or_default().problems;
        facts.faults.extend((!problems.is_empty()).then(|| Fault::Proxy(problems.join("; "))));
    }
    let is_manager = view.nodes.get(&worker.id).is_some_and(|it| it.spec.role == Role::Manager);
    if let Some(spec) = view.cluster.as_ref().and_then(|it| it.spec.oidc.as_deref())
        && is_manager
        && is_on(AlertRule::ProviderFailing)
        && let Err(why) = Box::pin(discover(spec)).await
    {
        facts.faults.push(Fault::Provider { issuer: spec.issuer.clone(), why });
    }
    facts
}

/// Makes the first request of a login.
async fn discover(spec: &OidcSpec) -> Result<(), String> {
    let url = format!("{}/.well-known/openid-configuration", spec.issuer.trim_end_matches('/'));
    let web = Web::new(&spec.authorities);
    let answer = timeout(PROVIDER_PATIENCE, web.get(&url, &[], PROVIDER_PATIENCE)).await;
    let answer = answer.map_err(|_late| "it does not answer")?.map_err(|it| it.to_string())?;
    let metadata: serde_json::Value = serde_json::from_slice(&answer.body).unwrap_or_default();
    match (answer.status, metadata["issuer"].as_str()) {
        (200..300, Some(issuer)) if issuer == spec.issuer => Ok(()),
        (200..300, Some(issuer)) => Err(format!("it calls itself {issuer:?}")),
        (status, _) => Err(format!("{url} answers {status}, without the expected JSON")),
    }
}

/// The services for which too few of the offered devices are left.
fn missing_devices(
    offered: &Devices,
    reserved: Vec<Reservation>,
) -> Vec<(Namespace, String, Obstacle)> {
    let mut needed = BTreeMap::<String, u64>::new();
    let short = reserved.into_iter().filter_map(|(namespace, service, class, count)| {
        let (there, gone): (Vec<_>, Vec<_>) =
            offered.get(&class)?.iter().partition(|it| Path::new(it).exists());
        let needed = needed.entry(class).or_default();
        *needed += count;
        let path = gone.first().filter(|_| *needed > there.len() as u64)?;
        Some((namespace, service, Obstacle::MissingPath((*path).clone())))
    });
    short.collect()
}

/// The leader also compares the clocks, except with a node that reports a failed check itself.
async fn failed_check(core: &Core, view: &View, leads: bool) -> Option<[String; 3]> {
    let is_compared = |node: &Node| {
        let mut reported = view.alerts.reports.get(&node.id).into_iter().flatten();
        leads
            && node.status.reachability == Reachability::Ready
            && !node.is_metered()
            && reported.all(|it| it.rule != AlertRule::Doctor)
    };
    let peers = Box::pin(peer_clocks::ask_those(core, is_compared)).await;
    let inputs = Inputs {
        data_dir: core.data_dir.clone(),
        listen: core.addr(),
        is_running: true,
        lacks_quorum: false,
        reaches_majority: true,
        now: core.clock.now(),
        peers,
        impersonated: core.members.impersonated(),
        rival: crate::recovery::epoch::rival(core),
    };
    let issued_at = core.identity.borrow().issued_at();
    let found = core.work.run(move || doctor::first_failure(&inputs, issued_at)).await?;
    Some([found.check, found.found, found.fix])
}

async fn of_networks(core: &Core, view: &View) -> Vec<Fault> {
    let status = match network::examine(core, Request::Status).await {
        Ok(status) => status,
        Err(why) => return vec![Fault::Networks(why)],
    };
    // Many hosts have IPv6 without using it, and a port that is taken has its own rule.
    let failing = status.problems.iter().filter(|it| !it.starts_with("publish port"));
    let mut all = Vec::from_iter(failing.map(|it| Fault::Networks(format!("cannot {it}"))));
    if cluster::publishes_in_networks(view) {
        let closed = network::firewalls::obstacles(core, core.id, Traffic::Networks).await;
        // A long remedy would be cut off.
        let effects = closed.iter().filter_map(|it| it.split(": ").next());
        all.extend(effects.map(|it| Fault::Networks(it.to_owned())));
    }

    let blocked = |peers: &BTreeMap<NodeId, PeerStatus>| {
        let is_direct = |id| matches!(core.transport.path(id), Some(transport::Path::Direct(_)));
        let blocked = peers.iter().filter(|(id, it)| {
            is_blocked(view, **id, it, is_direct(**id)) && cluster::needs_path(view, core.id, **id)
        });
        Vec::from_iter(blocked.map(|(id, _)| NodeNames::of(view).get(*id).to_string()))
    };
    // An idle path shows its state of long ago.
    if !blocked(&status.peers).is_empty() {
        let nodes = blocked(&network::paths(core).await.unwrap_or_default());
        all.extend((!nodes.is_empty()).then_some(Fault::Paths { nodes, port: status.port }));
    }
    all
}

/// Whether only the network can explain the path to the node `id`. A detour is normal if the mesh needs one too.
fn is_blocked(view: &View, id: NodeId, path: &PeerStatus, has_direct_mesh: bool) -> bool {
    let mut reported = view.alerts.reports.get(&id).into_iter().flatten();
    (path.is_silent || path.is_relayed && has_direct_mesh)
        && !path.is_metered
        && view.nodes.get(&id).is_some_and(|it| it.status.reachability == Reachability::Ready)
        && reported.all(|it| it.rule != AlertRule::NetworkFault)
}

/// The first floating address without a holder; `None` also if a node that is up does not answer.
async fn unheld_address(worker: &Arc<Worker>, view: &View) -> Option<Fault> {
    let asked = view.nodes.values().filter(|it| {
        it.status.reachability != Reachability::Down && !it.is_witness() && !it.is_metered()
    });
    let ask =
        |id| timeout(PATIENCE, Box::pin(remote::checkup::ask(worker, id, Question::Addresses)));
    let ids = Vec::from_iter(asked.map(|it| it.id));
    let mut answers = Vec::new();
    for (id, answer) in ids.iter().zip(join_all(ids.iter().copied().map(ask)).await) {
        answers.push((answer.ok()?.ok()?.addresses, *id));
    }
    view.floating().iter().flat_map(|it| it.addresses()).find_map(|address| {
        let standings = answers.iter().filter_map(|(all, id)| Some((all.get(&address)?, *id)));
        let telling = standings.min().map(|(it, id)| (it, NodeNames::of(view).get(id).to_string()));
        unheld(address.to_string(), telling)
    })
}

/// The fault of `address`, from the most telling standing and the name of its node.
fn unheld(address: String, telling: Option<(&Standing, String)>) -> Option<Fault> {
    let (why, is_taken) = match telling {
        Some((Standing::Held(_), _)) => return None,
        Some((Standing::InUse(user), node)) => {
            (format!("node {node} finds it in use by {user}"), true)
        }
        Some((Standing::Unable(why), node)) => (format!("node {node}: {why}"), false),
        Some((Standing::Standby, node)) => (format!("node {node} has not taken it yet"), false),
        Some((Standing::Outside, _)) | None => {
            ("no node that is up is in its subnet".to_owned(), false)
        }
    };
    Some(Fault::Unheld { address, why, is_taken })
}

#[cfg(test)]
mod tests {
    use swarm_model::fuzz::sample;
    use swarm_model::node::Role;

    use super::*;

    #[test]
    fn a_device_is_missed_only_if_too_few_are_left() {
        let offered = Devices::from([("usb".into(), vec!["/dev/null".into(), "/dev/gone".into()])]);
        let user = |name: &str| (Namespace::default(), name.to_owned(), "usb".to_owned(), 1);
        assert_eq!(missing_devices(&offered, vec![user("a")]), []);
        assert_eq!(
            missing_devices(&offered, vec![user("a"), user("b")]),
            [(Namespace::default(), "b".to_owned(), Obstacle::MissingPath("/dev/gone".into()))]
        );
    }

    #[test]
    fn an_address_without_a_holder_has_its_cause() {
        let fault = |standing| unheld("10.0.0.9".into(), Some((&standing, "box".into())));
        assert_eq!(fault(Standing::Held("eth0".into())), None);
        let (address, why) = ("10.0.0.9".into(), "node box finds it in use by a printer".into());
        let taken = Fault::Unheld { address, why, is_taken: true };
        assert_eq!(fault(Standing::InUse("a printer".into())), Some(taken));
    }

    #[test]
    fn a_path_is_blocked_only_if_nothing_else_explains_it() {
        let silent = PeerStatus { is_silent: true, ..PeerStatus::default() };
        let relayed = PeerStatus { is_relayed: true, ..PeerStatus::default() };
        for (path, has_direct_mesh, reachability, expect) in [
            (PeerStatus::default(), true, Reachability::Ready, false),
            (silent, false, Reachability::Ready, true),
            (silent, false, Reachability::Down, false),
            (relayed, true, Reachability::Ready, true),
            (relayed, false, Reachability::Ready, false),
        ] {
            let (id, mut view) = (NodeId::from_raw(1), View::default());
            let mut node = sample::node(id, Role::Worker);
            node.status.reachability = reachability;
            view.nodes.insert(id, node.into());
            assert_eq!(is_blocked(&view, id, &path, has_direct_mesh), expect, "{path:?}");
        }
    }
}
