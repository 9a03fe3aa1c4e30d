//! Updates in networks without a spare address. A task gets its addresses when it is created, so its predecessor
//! has to end before that, and it cannot be staged.

use core::net::Ipv4Addr;

use swarm_model::address::Holder;
use swarm_model::id::ObjectId;
use swarm_model::service::Service;
use swarm_model::task::Task;
use swarm_model::view::View;

use crate::host_ports::may_stop_first;

/// For how many more tasks the networks of `service` have addresses, counted up to `most`.
pub(super) fn spare(view: &View, service: &Service, most: usize) -> usize {
    let networks = &service.template.runtime.program().networks;
    networks.iter().fold(most, |most, it| free_in(view, it.network, most))
}

/// Whether the update may end `old` first, and a new task of `service` then has an address in each network.
pub(super) fn are_freed_by(view: &View, service: &Service, old: &Task) -> bool {
    let has = |network| view.addresses.contains_key(&(network, Holder::Task(old.id)));
    let mut networks = service.template.runtime.program().networks.iter().map(|it| it.network);
    may_stop_first(service) && networks.all(|it| has(it) || !view.is_network_full(it))
}

fn free_in(view: &View, network: ObjectId, most: usize) -> usize {
    let Some(subnet) = view.subnet(network) else { return most };
    // The first and the last address are reserved.
    let usable = usize::try_from(subnet.size().saturating_sub(2)).unwrap_or(usize::MAX);
    if usable.saturating_sub(view.addresses.len()) >= most {
        return most;
    }
    let all = (u32::from(subnet.first())..=u32::MAX).skip(1).take(usable).map(Ipv4Addr::from);
    all.filter(|it| view.holders(network, *it).next().is_none()).take(most).count()
}
