//! Invariant N: addresses in networks are unique, and a service or task keeps its addresses for as long as it
//! exists.

use std::collections::BTreeMap;

use swarm_model::address::Holder;
use swarm_model::view::View;

use super::Verdict;

/// Whether `holder` exists and needs its addresses.
fn lives(view: &View, holder: Holder) -> bool {
    match holder {
        Holder::Last => false,
        Holder::Service(id) => view.services.contains_key(&id),
        Holder::Task(id) => view.tasks.get(&id).is_some_and(|task| task.takes_slot()),
        Holder::Balancer(id) => view.objects.contains_key(&id),
    }
}

/// Checks the addresses in `view`, and compares them with the addresses in the earlier view `before`.
///
/// # Errors
/// When an address is used twice, is outside of its subnet, outlives its holder, or has changed.
pub fn addresses_hold(before: &View, view: &View) -> Verdict {
    let mut holders = BTreeMap::new();
    for (&(network, holder), &address) in view.addresses.iter().filter(|it| it.0.1 != Holder::Last)
    {
        if let Some(other) = holders.insert(address, holder) {
            return Err(format!("N: {other:?} and {holder:?} both have {address}"));
        }
        if !view.subnet(network).is_some_and(|subnet| subnet.contains(address)) {
            return Err(format!("N: {address} of {holder:?} is not in its network"));
        }
        if !lives(view, holder) {
            return Err(format!("N: {holder:?} has ended, but still has {address}"));
        }
    }
    for (key @ (network, holder), old) in &before.addresses {
        let new = view.addresses.get(key);
        if new != Some(old) && lives(view, *holder) && view.objects.contains_key(network) {
            return Err(format!("N: the address of {holder:?} changed from {old} to {new:?}"));
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use swarm_model::id::ObjectId;
    use swarm_model::meta::Meta;
    use swarm_model::network::NetworkSpec;
    use swarm_model::object::Object;

    use super::*;

    /// A view with two networks, whose ids are 1 and 2. For simplicity, the same ids also stand for the balancers
    /// that hold addresses in the first network. Each pair in `addresses` is the id of a holder and the last two
    /// octets of its address.
    fn view(addresses: &[(u128, [u8; 2])]) -> View {
        let (mut view, network) = (View::default(), ObjectId::from_raw(1));
        for number in [1, 2] {
            let (name, subnet) =
                (format!("n{number}").parse().unwrap(), "10.9.0.0/24".parse().ok());
            let spec = NetworkSpec { name, subnet, ..swarm_model::ingress::network() };
            view.put_object(Object {
                id: ObjectId::from_raw(number),
                meta: Meta::default(),
                spec: spec.into(),
            });
        }
        for (holder, [third, last]) in addresses {
            let holder = Holder::Balancer(ObjectId::from_raw(*holder));
            view.set_address(network, holder, Some([10, 9, *third, *last].into()));
        }
        view
    }

    #[test]
    fn each_kind_of_violation_is_found() {
        let before = view(&[(1, [0, 1])]);
        let found = |addresses: &[_]| addresses_hold(&before, &view(addresses)).unwrap_err();
        assert_eq!(addresses_hold(&before, &view(&[(1, [0, 1]), (2, [0, 2])])), Ok(()));
        assert!(found(&[(1, [0, 1]), (2, [0, 1])]).contains("both have 10.9.0.1"));
        assert!(found(&[(1, [0, 1]), (2, [1, 1])]).contains("not in its network"));
        assert!(found(&[(1, [0, 1]), (3, [0, 2])]).contains("has ended"));
        assert!(found(&[(1, [0, 2])]).contains("changed from 10.9.0.1"));
        assert!(found(&[]).contains("to None"));
    }
}
