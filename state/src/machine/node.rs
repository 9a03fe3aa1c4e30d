//! Commands about members: joining, settings, observed status, removal.

use std::collections::BTreeMap;
use std::sync::Arc;

use swarm_model::event::{Action, Subject};
use swarm_model::id::{Incarnation, NodeId};
use swarm_model::labels::Labelled as _;
use swarm_model::labels::validate_labels;
use swarm_model::meta::Version;
use swarm_model::new_node::NewNode;
use swarm_model::node::{
    Availability, CertificateRecord, Drain, Node, NodeDescription, NodeSpec, NodeStatus,
    Reachability, Role, validate_addr,
};
use swarm_model::outcome::{Done, Kind, Outcome, Rejection};
use swarm_model::public_key::PublicKey;
use swarm_model::spec_error::SpecError;
use swarm_model::units::Timestamp;

use super::Change;
use crate::mistake::{Mistake, plant, planted};

type Labels = BTreeMap<String, String>;

fn invalid(error: SpecError) -> Rejection {
    Rejection::Invalid { kind: Kind::Node, error }
}

/// Checks the size limits for the data that a node reports.
fn check(description: &NodeDescription, addr: &str) -> Result<(), Rejection> {
    description.validate().and_then(|()| validate_addr(addr)).map_err(invalid)
}

/// Describes the changes to the labels, like `+zone=south -rack`.
fn relabelled(before: Option<&Labels>, after: &Labels) -> String {
    let none = Labels::new();
    let before = before.unwrap_or(&none);
    let set = after.iter().filter(|(key, value)| before.get(*key) != Some(value));
    let gone = before.keys().filter(|key| !after.contains_key(*key));
    let set = set.map(|(key, value)| format!("+{key}={value}"));
    set.chain(gone.map(|key| format!("-{key}"))).collect::<Vec<_>>().join(" ")
}

impl Change<'_> {
    pub(super) fn add_node(&mut self, new: &NewNode) -> Outcome {
        let mut removed = self.view.removed_nodes.contains(&new.id);
        plant(Mistake::ReuseNodeId, &mut removed, false);
        if removed || self.view.nodes.contains_key(&new.id) {
            let name = new.id.to_string();
            return Err(Rejection::NameTaken { kind: Kind::Node, name });
        }
        check(&new.description, &new.addr)?;
        new.spec.check_role(new.spec.role).map_err(invalid)?;
        validate_labels("Labels", &new.spec.all_labels()).map_err(invalid)?;
        if let Some(token) = new.token {
            self.use_token(token)?;
        }
        let node = Node {
            id: new.id,
            meta: self.new_meta(),
            spec: new.spec.clone(),
            description: new.description.clone(),
            status: NodeStatus {
                since: self.now,
                addr: new.addr.clone(),
                message: "joined".to_owned(),
                ..NodeStatus::default()
            },
            drain: self.drain_of(&new.spec, None, None),
            certificate: CertificateRecord { public_key: new.public_key, ca: 0 },
            notes: String::new(),
        };
        Ok(self.put_node(node, Action::Create))
    }

    fn drain_of(
        &self,
        spec: &NodeSpec,
        before: Option<Drain>,
        deadline: Option<Timestamp>,
    ) -> Option<Drain> {
        match spec.availability {
            Availability::Active | Availability::Pause => None,
            Availability::Drain => {
                let since = before.map_or(self.now, |drain| drain.since);
                Some(Drain { since, deadline: deadline.or(before.and_then(|d| d.deadline)) })
            }
        }
    }

    pub(super) fn put_node(&mut self, node: Node, action: Action) -> Done {
        let before = self.view.nodes.get(&node.id);
        let labels = before.map(|node| node.spec.all_labels());
        let engine_labels = before.map(|node| &node.description.labels);
        let attributes = [
            ("role", node.spec.role.to_string()),
            ("availability", node.spec.availability.to_string()),
            ("state", node.status.reachability.to_string()),
            ("message", node.status.message.clone()),
            ("labels", relabelled(labels.as_deref(), &node.spec.all_labels())),
            ("engine_labels", relabelled(engine_labels, &node.description.labels)),
        ];
        self.emit(Subject::Node(node.id), action, &node.description.hostname, &attributes);
        let done = Done::Node(node.id, node.meta.version);
        self.view.nodes.insert(node.id, Arc::new(node));
        done
    }

    pub(super) fn node(&self, id: NodeId) -> Result<Node, Rejection> {
        let missing = || Rejection::NotFound { kind: Kind::Node, reference: id.to_string() };
        self.view.nodes.get(&id).map(|node| Node::clone(node)).ok_or_else(missing)
    }

    fn is_last_manager(&self, id: NodeId) -> bool {
        !self.view.nodes.values().any(|node| node.id != id && node.spec.role == Role::Manager)
    }

    pub(super) fn update_node(
        &mut self,
        id: NodeId,
        given: Option<Version>,
        spec: &NodeSpec,
        deadline: Option<Timestamp>,
    ) -> Outcome {
        let mut node = self.node(id)?;
        let have = node.meta.version;
        if let Some(given) = given.filter(|given| *given != have) {
            let name = node.description.hostname;
            return Err(Rejection::VersionConflict { kind: Kind::Node, name, have, given });
        }
        validate_labels("Labels", &spec.all_labels()).map_err(invalid)?;
        spec.check_role(node.spec.role).map_err(invalid)?;
        let demoted = node.spec.role == Role::Manager && spec.role == Role::Worker;
        if demoted && self.is_last_manager(id) {
            return Err(Rejection::LastManager { node: id });
        }
        let drain = self.drain_of(spec, node.drain, deadline);
        if node.spec == *spec && node.drain == drain {
            return Ok(Done::Node(id, have));
        }
        if demoted {
            self.outdate_sealing_key();
        }
        node.drain = drain;
        node.spec = spec.clone();
        node.meta.touch(self.at, self.now);
        Ok(self.put_node(node, Action::Update))
    }

    pub(super) fn describe_node(
        &mut self,
        id: NodeId,
        incarnation: Incarnation,
        description: &NodeDescription,
        addr: &str,
    ) -> Outcome {
        let mut node = self.node(id)?;
        check(description, addr)?;
        let unchanged = node.status.incarnation == incarnation
            && node.status.reachability == Reachability::Ready
            && node.status.addr == addr
            && node.description == *description;
        if unchanged {
            return Ok(Done::Node(id, node.meta.version));
        }
        if node.status.reachability != Reachability::Ready {
            node.status.since = self.now;
        }
        // A node that sends a report is evidently reachable.
        node.status.reachability = Reachability::Ready;
        node.status.message.clear();
        node.status.incarnation = incarnation;
        addr.clone_into(&mut node.status.addr);
        node.description = description.clone();
        node.meta.touch(self.at, self.now);
        Ok(self.put_node(node, Action::Update))
    }

    /// Records the key of a node that has no recorded key. A recorded key never changes, because renewed
    /// certificates use the same key.
    pub(super) fn pin_key(&mut self, id: NodeId, key: PublicKey) -> Outcome {
        let mut node = self.node(id)?;
        match node.certificate.public_key {
            Some(known) if known == key => Ok(Done::Node(id, node.meta.version)),
            Some(_) => Err(invalid(SpecError::new("PublicKey", "the node has another key"))),
            None if self.view.cluster.as_ref().is_some_and(|it| it.authority.number > 0) => {
                let why = "the CA was replaced, so the owner of the former CA's key could present any \
                     key";
                Err(invalid(SpecError::new("PublicKey", why)))
            }
            None => {
                node.certificate.public_key = Some(key);
                node.meta.touch(self.at, self.now);
                Ok(self.put_node(node, Action::Update))
            }
        }
    }

    pub(super) fn set_reachability(
        &mut self,
        id: NodeId,
        incarnation: Incarnation,
        reachability: Reachability,
        message: &str,
    ) -> Outcome {
        let mut node = self.node(id)?;
        let about_another_life = node.status.incarnation != incarnation;
        if about_another_life || node.status.reachability == reachability {
            return Ok(Done::Node(id, node.meta.version));
        }
        node.status.reachability = reachability;
        node.status.since = self.now;
        message.clone_into(&mut node.status.message);
        node.meta.touch(self.at, self.now);
        Ok(self.put_node(node, Action::Update))
    }

    /// Removes a node by force. The records of its data stay, except for volumes that were removed.
    pub(super) fn abandon_node(&mut self, id: NodeId) -> Outcome {
        let kept = self.view.volume_data.clone();
        let done = self.remove_node(id, true)?;
        for (volume, data) in kept.into_iter().filter(|(_, data)| data.removed.is_none()) {
            self.view.volume_data.insert(volume, data);
        }
        Ok(done)
    }

    pub(super) fn remove_node(&mut self, id: NodeId, force: bool) -> Outcome {
        let node = self.node(id)?;
        if node.spec.role == Role::Manager && self.is_last_manager(id) {
            return Err(Rejection::LastManager { node: id });
        }
        if !force && node.status.reachability != Reachability::Down {
            return Err(Rejection::NodeNotDown { node: id });
        }
        let lost = self.view.volumes_on(id);
        let lost: Vec<_> = lost.map(|it| format!("volume {}", it.spec.name())).collect();
        if !force && !lost.is_empty() {
            return Err(Rejection::LosesVolumes { node: id, volumes: lost });
        }
        self.lose_data(id);
        if node.spec.role == Role::Manager {
            self.outdate_sealing_key();
        }
        self.view.nodes.remove(&id);
        if !planted(Mistake::DropTombstones) {
            self.view.removed_nodes.insert(id);
        }
        self.emit(Subject::Node(id), Action::Remove, &node.description.hostname, &[]);
        Ok(Done::Node(id, self.at.into()))
    }
}
