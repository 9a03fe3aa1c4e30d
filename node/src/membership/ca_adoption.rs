//! Decides which new certificate authority (CA) a node accepts after it was offline during a CA replacement.
//!
//! The node's replica is outdated, so it may list a manager that has since been removed. Such a manager has the
//! key of the former CA, so it can offer a CA of its own. Therefore several managers have to confirm a new CA.

use std::collections::BTreeMap;

use swarm_model::node::Role;
use swarm_model::view::View;
use swarm_net::ca::Identity;

/// The certificates that managers have offered to a node.
#[derive(Debug)]
pub(crate) struct CaOffers {
    /// The CA of the node's current certificate.
    known: Vec<u8>,
    /// Number of managers that the node's replica lists; 0 if the replica is empty.
    managers: usize,
    /// 1 if the node itself is one of these managers, otherwise 0.
    own: usize,
    /// For each CA, the number of offers with that CA and the first such offer.
    by_ca: BTreeMap<Vec<u8>, (usize, Identity)>,
    /// The last error from a call to a manager.
    failure: String,
}

/// The offer that a node accepts.
#[derive(Debug, Clone)]
pub(crate) struct Accepted {
    /// The node's identity with the new certificate.
    pub(crate) identity: Identity,
    /// Whether a majority of the listed managers uses this CA. If not, the other managers may use a newer CA.
    pub(crate) is_confirmed: bool,
}

impl CaOffers {
    /// Starts without offers. `identity` is the node's identity, and `view` is the state of its replica, which
    /// lists the managers.
    pub(crate) fn new(view: &View, identity: &Identity) -> Self {
        let managers = view.nodes.values().filter(|node| node.spec.role == Role::Manager);
        let managers: Vec<_> = managers.map(|node| node.id).collect();
        Self {
            known: identity.ca_der().to_vec(),
            managers: managers.len(),
            own: usize::from(managers.contains(&identity.node_id())),
            by_ca: BTreeMap::new(),
            failure: "no manager is known".to_owned(),
        }
    }

    /// Adds a manager's answer. Returns the offer if a majority of the listed managers agrees, so that the
    /// remaining answers do not matter.
    pub(crate) fn add(&mut self, answer: Result<Identity, String>) -> Option<Accepted> {
        let offer = match answer {
            Ok(offer) => offer,
            Err(failure) => {
                self.failure = failure;
                return None;
            }
        };
        let (count, first) = self.by_ca.entry(offer.ca_der().to_vec()).or_insert((0, offer));
        *count += 1;
        let is_confirmed = *count * 2 > self.managers;
        is_confirmed.then(|| Accepted { identity: first.clone(), is_confirmed })
    }

    /// The offer to accept once all managers have responded or failed. A new CA is accepted if it is the only new
    /// CA on offer and at least half of the listed managers confirm it, counting the node itself. The node's
    /// current CA needs no confirmation. However, it is accepted only if no new CA was offered, because managers
    /// that were offline during a replacement still offer the old CA.
    ///
    /// # Errors
    /// The reason why no offer is accepted.
    pub(crate) fn decide(mut self) -> Result<Accepted, String> {
        let known = self.by_ca.remove(&self.known);
        let (own, managers) = (self.own, self.managers);
        let accept = |identity| Accepted { identity, is_confirmed: false };
        let mut new = self.by_ca.into_values();
        match (new.next(), new.next()) {
            (None, _) => known.map(|(_, offer)| accept(offer)).ok_or(self.failure),
            (Some((count, offer)), None) if (count + own) * 2 >= managers => Ok(accept(offer)),
            (Some((count, _)), None) => Err(format!(
                "the cluster's CA was replaced, and only {count} of the {managers} managers that this node lists \
                 confirm it: start more of them, or export this node's volumes, run `swarm leave --force` here, \
                 which deletes them, then join again"
            )),
            (Some(_), Some(_)) => Err(
                "the managers that this node lists name different CAs, so one of them may have been removed: \
                 export this node's volumes, run `swarm leave --force` here, which deletes them, then join again"
                    .to_owned(),
            ),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::sync::Arc;
    use std::time::Duration;
    use swarm_model::fuzz::sample;
    use swarm_model::id::{ClusterId, NodeId};
    use swarm_net::ca::{NodeKey, Root};

    /// Managers 1 to `managers`, and worker 9.
    fn view(managers: u128) -> View {
        let node = |id: u128| {
            let role = if id == 9 { Role::Worker } else { Role::Manager };
            let node = sample::node(NodeId::from_raw(id), role);
            (node.id, Arc::new(node))
        };
        View { nodes: (1..=managers).chain([9]).map(node).collect(), ..View::default() }
    }

    /// The index of the CA that node `id` accepts after `offers`, in a cluster with `managers` managers. Index 0
    /// is the node's current CA.
    fn takes(id: u128, managers: u128, offers: &[usize]) -> Result<usize, String> {
        let now = Default::default();
        let first = Root::create(ClusterId::from_raw(5), now).expect("a CA");
        let [one, two] = [(), ()].map(|()| first.successor(now).expect("a CA"));
        let (cas, key) = ([first, one, two], NodeKey::generate().expect("randomness"));
        let (request, id) = (key.request().expect("the request is signed"), NodeId::from_raw(id));
        let of = |ca: &Root| {
            let issued = ca.issue(&request, id, Role::Worker, now, Duration::from_secs(60));
            Identity::new(
                key.clone(),
                issued.expect("the CA issues a certificate"),
                ca.cert_der().to_vec(),
            )
        };
        let number = |taken: Accepted| {
            let found = cas.iter().position(|ca| ca.cert_der() == taken.identity.ca_der());
            found.expect("one of the three CAs")
        };
        let mut all = CaOffers::new(&view(managers), &of(&cas[0]).expect("a valid identity"));
        for offer in offers {
            if let Some(taken) = all.add(of(&cas[*offer]).map_err(|error| error.to_string())) {
                return Ok(number(taken));
            }
        }
        all.decide().map(number)
    }

    #[test]
    fn several_managers_have_to_confirm_a_new_ca() {
        assert_eq!(takes(9, 3, &[0]), Ok(0), "the known CA needs no confirmation");
        assert_eq!(takes(9, 3, &[1, 1]), Ok(1));
        assert_eq!(takes(9, 3, &[2, 1, 1]), Ok(1), "the removed manager is outvoted");
        assert_eq!(takes(9, 3, &[1, 0, 1]), Ok(1), "one manager also missed the replacement");
        assert_eq!(takes(1, 5, &[0, 1, 1, 1]), Ok(1), "the outdated manager answers first");
        assert_eq!(takes(9, 3, &[1, 0, 0]), Ok(0), "only a removed manager names another CA");
        assert_eq!(takes(9, 1, &[1]), Ok(1));
        assert_eq!(takes(9, 0, &[1]), Ok(1), "an empty replica lists no managers");
        let refused = |id, managers, offers| takes(id, managers, offers).expect_err("no majority");
        assert!(refused(9, 3, &[1]).contains("only 1 of the 3 managers"));
        assert!(refused(9, 3, &[]).contains("no manager"));
        // A node that is itself a listed manager counts its own confirmation, unless the other managers disagree.
        assert_eq!(takes(1, 3, &[1]), Ok(1));
        assert!(refused(1, 3, &[1, 2]).contains("different CAs"));
        assert!(refused(1, 5, &[1]).contains("only 1 of the 5 managers"));
    }
}
