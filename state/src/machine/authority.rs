//! Commands that replace the cluster's certificate authority (CA). Both CAs are trusted until every member has a
//! certificate from the new CA.

use std::sync::Arc;

use swarm_model::authority::{FormerAuthority, NewAuthority, PortAuthority};
use swarm_model::event::Action;
use swarm_model::id::NodeId;
use swarm_model::node::{Node, Reachability, Role};
use swarm_model::outcome::{Done, Kind, Outcome, Rejection};
use swarm_model::spec_error::SpecError;

use super::{Change, DONE};

/// Number of earlier CAs that are kept. A node that has missed more replacements than this has to join again.
const FORMER_MAX: usize = 3;

fn refused(field: &'static str, why: impl Into<String>) -> Rejection {
    Rejection::Invalid { kind: Kind::Cluster, error: SpecError::new(field, why) }
}

impl Change<'_> {
    /// Two leaders may each create a CA. The first one stays, because clients may already trust it.
    pub(super) fn set_port_authority(&mut self, new: &PortAuthority) -> Outcome {
        self.with_cluster(|cluster| {
            if cluster.port_authority.as_ref().is_none_or(|old| old.number < new.number) {
                cluster.port_authority = Some(new.clone());
            }
            DONE
        })
    }

    /// Begins to replace the CA: new certificates come from `new`.
    pub(super) fn replace_ca(&mut self, new: &NewAuthority) -> Outcome {
        let is_manager = |node: &NodeId| {
            self.view.nodes.get(node).is_some_and(|node| node.spec.role == Role::Manager)
        };
        if !new.holders.iter().all(is_manager) {
            let why = "a node that may have the new key is no longer a manager: try again";
            return Err(refused("Holders", why));
        }
        // If a node's key is not recorded, anyone who has the former CA's key could get a certificate from the new
        // CA in that node's name.
        let lacks_key = |node: &&Arc<Node>| {
            node.status.reachability == Reachability::Ready && node.certificate.public_key.is_none()
        };
        if let Some(node) = self.view.nodes.values().find(lacks_key) {
            let why = format!(
                "no public key is recorded for {} yet: try again ten minutes after the upgrade of \
                 the last node",
                node.description.hostname
            );
            return Err(refused("PublicKey", why));
        }
        self.with_cluster(|cluster| {
            if cluster.ca_certificate != new.former {
                return Err(refused("Former", "the CA was replaced at the same time"));
            }
            let former = &cluster.authority.former;
            if former.len() == FORMER_MAX && former.iter().all(|former| former.trusted) {
                let why = "too many CA rotations are still in progress: `swarm ca` names the nodes \
                     that they wait for";
                return Err(refused("Former", why));
            }
            let former = std::mem::replace(&mut cluster.ca_certificate, new.certificate.clone());
            let former =
                FormerAuthority { certificate: former, bridge: new.bridge.clone(), trusted: true };
            let authority = &mut cluster.authority;
            authority.number += 1;
            authority.former.insert(0, former);
            authority.former.truncate(FORMER_MAX);
            cluster.limited_tokens.values_mut().for_each(|token| token.uses_left = Some(0));
            cluster.limited_tokens.extend(new.tokens.iter().cloned());
            cluster.tokens.worker += 1;
            cluster.tokens.manager += 1;
            DONE
        })
    }

    /// Records that the node `id` has a certificate from the CA with the number `ca`. The cluster numbers its CAs
    /// consecutively.
    pub(super) fn report_certificate(&mut self, id: NodeId, ca: u64) -> Outcome {
        let mut node = self.node(id)?;
        let newest = self.view.cluster.as_ref().map_or(0, |cluster| cluster.authority.number);
        if ca <= node.certificate.ca || ca > newest {
            return Ok(Done::Node(id, node.meta.version));
        }
        node.certificate.ca = ca;
        node.meta.touch(self.at, self.now);
        Ok(self.put_node(node, Action::Update))
    }

    /// Stops trusting the CAs before number `ca`, if `ca` is still the current CA.
    pub(super) fn retire_ca(&mut self, ca: u64) -> Outcome {
        let authority = self.view.cluster.as_ref().map(|cluster| &cluster.authority);
        if authority.is_none_or(|it| it.number != ca || !it.is_being_replaced()) {
            return DONE;
        }
        self.with_cluster(|cluster| {
            cluster.authority.former.iter_mut().for_each(|former| former.trusted = false);
            DONE
        })
    }
}
