//! The addresses that a tenant's channel may reach: those of its pulls, without private networks. A tenant
//! chooses the path and much of the body, and a manager sends them.

use std::net::IpAddr;
use std::sync::Arc;

use swarm_gate::alerts::destination::FENCED;
use swarm_model::alert::AlertChannel;
use swarm_model::view::View;
use swarm_web::fence::{Fence, is_private};

use super::part::Alerts;
use crate::network::sandbox::Sandbox;

#[derive(Debug)]
struct Outside {
    sandbox: Sandbox,
    view: Arc<View>,
}

/// The fence for `channel`. The users of a privileged tenant are root on the nodes, so its channels have none.
pub(super) fn of(alerts: &Alerts, channel: &AlertChannel) -> Option<Box<dyn Fence>> {
    let (tenant, view) = (channel.tenant()?, alerts.consensus.view());
    if view.is_tenant(tenant) && !view.is_sandboxed(tenant) {
        return None;
    }
    Some(Box::new(Outside { sandbox: alerts.sandbox.clone(), view }))
}

impl Fence for Outside {
    fn refusal(&self, address: IpAddr) -> Option<String> {
        let is_in_network = |id| match address {
            IpAddr::V4(it) => self.view.subnet(id).is_some_and(|subnet| subnet.contains(it)),
            IpAddr::V6(_) => false,
        };
        let is_inside =
            is_private(address) || self.view.networks().any(|(id, _)| is_in_network(id));
        // The address would tell the tenant what a name of the site stands for.
        (is_inside || !self.sandbox.may_reach(&self.view, address)).then(|| FENCED.to_owned())
    }
}
