//! Warnings about firewalls that are in the way of published ports. A manager asks all nodes that may get the
//! traffic, and a worker only itself.

use std::collections::BTreeMap;
use std::sync::{Mutex, PoisonError};

use futures::FutureExt as _;
use futures::future::{BoxFuture, Shared, join_all};
use swarm_control::node_names::NodeNames;
use swarm_gate::backend::Traffic;
use swarm_model::encoding::Format;
use swarm_model::id::NodeId;
use swarm_model::node::{Node, Role};
use swarm_model::port::Port;
use swarm_model::task_template::TaskTemplate;
use swarm_model::view::View;

use crate::state::Api;

/// The number of warnings that are shown in full.
const SHOWN_MAX: usize = 5;

type Answer<'a> = Shared<BoxFuture<'a, Vec<String>>>;

/// The questions of one change. All its services in networks share one answer of each node.
pub(super) struct Inquiry<'a> {
    api: &'a Api,
    about_networks: Mutex<BTreeMap<NodeId, Answer<'a>>>,
}

impl<'a> Inquiry<'a> {
    pub(super) fn new(api: &'a Api) -> Self {
        Self { api, about_networks: Mutex::default() }
    }

    fn answer(&self, node: NodeId, traffic: &Traffic) -> Answer<'a> {
        let ask = || self.api.backend.firewall_obstacles(node, traffic.clone()).shared();
        if *traffic != Traffic::Networks {
            return ask();
        }
        let mut known = self.about_networks.lock().unwrap_or_else(PoisonError::into_inner);
        known.entry(node).or_insert_with(ask).clone()
    }
}

/// The warnings about the ports that `template` publishes, and `before` did not.
pub(super) async fn warnings(
    inquiry: &Inquiry<'_>,
    view: &View,
    before: Option<&TaskTemplate>,
    template: &TaskTemplate,
) -> Vec<String> {
    let mut new: Vec<Port> = template.ports.clone();
    new.retain(|port| before.is_none_or(|before| !before.ports.contains(port)));
    if new.is_empty() {
        return Vec::new();
    }
    let is_everywhere = new.iter().any(Port::is_ingress);
    let traffic = if template.runtime.program().networks.is_empty() {
        Traffic::Host(new)
    } else {
        Traffic::Networks
    };
    let rules = &template.placement.constraints;
    ask(inquiry, view, &traffic, |node| is_everywhere || rules.iter().all(|it| it.allows(node)))
        .await
}

/// The warnings about the traffic of networks, if a service publishes a port in one.
pub(crate) async fn of_cluster(api: &Api, view: &View) -> Vec<String> {
    if !swarm_alerts::cluster::publishes_in_networks(view) {
        return Vec::new();
    }
    ask(&Inquiry::new(api), view, &Traffic::Networks, |node| !node.is_metered()).await
}

async fn ask(
    inquiry: &Inquiry<'_>,
    view: &View,
    traffic: &Traffic,
    is_concerned: impl Fn(&Node) -> bool,
) -> Vec<String> {
    let api = inquiry.api;
    let (own, heard, names) = (api.backend.node_id(), api.backend.heard(), NodeNames::of(view));
    let is_manager = view.nodes.get(&own).is_some_and(|it| it.spec.role == Role::Manager);
    let mut asked = Vec::new();
    for node in view.nodes.values().filter(|it| !it.is_witness() && is_concerned(it)) {
        let can_answer = heard.contains(&node.id) && !node.description.predates(Format::Eighth);
        if node.id == own || is_manager && can_answer {
            let place = if node.id == own {
                "this node".to_owned()
            } else {
                names.get(node.id).to_string()
            };
            let found = inquiry.answer(node.id, traffic);
            asked.push(async move {
                Vec::from_iter(found.await.iter().map(|it| format!("on {place}, {it}")))
            });
        }
    }
    let mut warnings = join_all(asked).await.concat();
    if warnings.len() > SHOWN_MAX {
        let more = warnings.split_off(SHOWN_MAX).len();
        warnings
            .push(format!("{more} more firewalls are in the way: run `swarm doctor` on each node"));
    }
    warnings
}
