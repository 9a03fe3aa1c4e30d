//! Creates the claims of a StatefulSet whose pods need PersistentVolumes, and applies its retention policy.

use std::collections::BTreeSet;
use std::time::Duration;

use futures::FutureExt as _;
use http::StatusCode;
use serde_json::{Value, json};
use swarm_kube::dormant::{self, WHEN_DELETED, WHEN_SCALED};
use swarm_kube::{claim_template, template_volume};
use swarm_model::edit::Edit;
use swarm_model::resource::{Resource, ResourceKey};
use swarm_model::service::{Service, ServiceMode};
use swarm_model::slot::Slot;
use swarm_model::view::View;

use super::runner::Next;
use crate::claims::CLAIM;
use crate::node::Node;
use crate::reply::Error;
use crate::stored::{self, entries, is_terminating, items, set, set_meta, text};
use crate::{deletion, protobuf, store, write};

const SET: &str = "StatefulSet";

pub(super) fn wakes(view: &View, changed: &Resource) -> Vec<ResourceKey> {
    match &*changed.spec.key.kind {
        SET => vec![changed.spec.key.clone()],
        CLAIM => claim_template::sets_of(view, &changed.spec.key),
        _ => Vec::new(),
    }
}

/// A StatefulSet. Each job makes one change, so that it never acts on an old view.
struct Set<'a> {
    node: &'a Node,
    view: &'a View,
    record: &'a Resource,
    service: &'a Service,
    body: Value,
    /// The wanted slots that have a pod.
    slots: BTreeSet<u32>,
}

pub(super) async fn reconcile(node: &Node, view: &View, key: &ResourceKey) -> Next {
    let record = view.resources.get(key).filter(|it| !is_terminating(it) && !it.spec.waits);
    let service = view.services_owned_by(Some(key)).next();
    let Some((record, service)) = record.zip(service) else { return Ok(None) };
    let slots = view.tasks_of(service.id).filter_map(|it| it.slot.ordinal());
    let slots = slots.filter(|it| wants(service, *it)).collect();
    let set = Set { node, view, record, service, body: stored::body(record), slots };
    let is_changed = set.provide().boxed().await? || set.expire().boxed().await?;
    Ok(is_changed.then_some(Duration::ZERO))
}

fn wants(service: &Service, slot: u32) -> bool {
    let ServiceMode::Replicated { replicas } = service.spec.mode else { return true };
    let offset = service.spec.rollout.as_ref().map_or(0, |it| it.slot_offset);
    slot > offset && slot - offset <= replicas
}

impl Set<'_> {
    fn deletes(&self, when: &str) -> bool {
        self.body.pointer(when).is_some_and(|it| it == "Delete")
            && !dormant::ignores(&self.record.spec, when)
    }

    fn templates(&self) -> &[Value] {
        items(&self.body["spec"]["volumeClaimTemplates"])
    }

    /// Creates a missing claim, or corrects the owner of one. Returns whether it has done so.
    async fn provide(&self) -> Result<bool, Error> {
        let (key, uid) = (&self.record.spec.key, self.record.id.uid().to_string());
        for template in self.templates() {
            let name = text(&template["metadata"]["name"]);
            let volume = template_volume(self.view, &key.namespace, &key.name, name);
            let own =
                self.service.spec.slot_volumes.iter().filter(|it| it.volume == volume.as_str());
            let mut slots: BTreeSet<u32> = own.map(|it| it.slot).collect();
            if slots.remove(&0) {
                slots.extend(&self.slots);
            }
            for slot in slots {
                let claim = claim_template::claim(key, name, slot);
                let Some(found) = self.view.resources.get(&claim) else {
                    return self.create(&claim, template).boxed().await;
                };
                let mut body = stored::body(found);
                let mut owners = items(&body["metadata"]["ownerReferences"]).to_vec();
                if owners.iter().any(|it| it["uid"] == uid) != self.deletes(WHEN_DELETED) {
                    owners.retain(|it| it["uid"] != uid);
                    let own =
                        json!({"apiVersion": "apps/v1", "kind": SET, "name": key.name, "uid": uid});
                    owners.extend(self.deletes(WHEN_DELETED).then_some(own));
                    set_meta(&mut body, "ownerReferences", owners.into());
                    return store::amend(self.node, found, body).await.map(|()| true);
                }
            }
        }
        Ok(false)
    }

    async fn create(&self, key: &ResourceKey, template: &Value) -> Result<bool, Error> {
        let Some(target) = deletion::target_of(self.view, key) else { return Ok(false) };
        let metadata = json!({"name": key.name, "namespace": key.namespace});
        let mut claim = json!({"apiVersion": "v1", "kind": CLAIM, "metadata": metadata, "spec": template["spec"]});
        if claim["spec"]["storageClassName"].is_null() {
            // The default class may have changed since the first claim.
            let first = claim_template::claim(
                &self.record.spec.key,
                text(&template["metadata"]["name"]),
                1,
            );
            let first =
                self.view.resources.get(&first).map(|it| stored::body(it)).unwrap_or_default();
            set(
                &mut claim,
                &["spec", "storageClassName"],
                first["spec"]["storageClassName"].clone(),
            );
        }
        stored::copy_meta(&mut claim, template, &["labels", "annotations"]);
        for (label, value) in entries(&self.body["spec"]["selector"]["matchLabels"]) {
            set(&mut claim, &["metadata", "labels", label], value.clone());
        }
        let Err(error) = write::put(self.node, &target, claim).await else { return Ok(true) };
        if error.code != StatusCode::CONFLICT {
            self.report(&key.name, &error.message).boxed().await?;
        }
        Err(error)
    }

    /// Stores an Event with the reason why a claim was refused, as by a quota. Retries add none.
    async fn report(&self, claim: &str, why: &str) -> Result<(), Error> {
        let (set, uid) = (&self.record.spec.key, self.record.id.uid().to_string());
        let key = ResourceKey::new("Event", &set.namespace, &format!("{claim}.{uid}"));
        let target = deletion::target_of(self.view, &key)
            .filter(|_| self.view.resources.get(&key).is_none());
        let Some(target) = target else { return Ok(()) };
        let (now, message) =
            (protobuf::time(self.node.0.now()), format!("cannot create the claim {claim}: {why}"));
        let event = json!({
            "apiVersion": "v1", "kind": "Event", "metadata": {"name": key.name, "namespace": key.namespace},
            "involvedObject": {"kind": SET, "name": set.name, "namespace": set.namespace, "uid": uid},
            "type": "Warning", "reason": "FailedCreate", "message": message, "source": {"component": "swarm"},
            "firstTimestamp": now, "lastTimestamp": now, "count": 1,
        });
        write::put(self.node, &target, event).await
    }

    /// Deletes the claims of a pod that was scaled away. As in Kubernetes, the policy spares the claims of pods
    /// that were gone before it was set. Returns whether anything has changed.
    async fn expire(&self) -> Result<bool, Error> {
        let Self { node, view, service, .. } = *self;
        let key = &self.record.spec.key;
        let noted = view.resources.get(&claim_template::expiring(key, "").key);
        let before: BTreeSet<u32> =
            noted.and_then(|it| serde_json::from_str(&it.spec.body).ok()).unwrap_or_default();
        let mut after =
            if self.deletes(WHEN_SCALED) { &before | &self.slots } else { BTreeSet::new() };
        let is_over = |slot: &u32| {
            !wants(service, *slot)
                && view.tasks_in(service.id, Slot::Replica(*slot)).all(|it| !it.holds_node())
        };
        let over = after.iter().copied().find(is_over).filter(|_| after == before);
        if let Some(slot) = over {
            for template in self.templates() {
                let claim = claim_template::claim(key, text(&template["metadata"]["name"]), slot);
                store::check_unchanged(view, &node.0.backend().view(), key)?;
                if let Some(found) = view.resources.get(&claim) {
                    deletion::delete_one(node, found, None).boxed().await?;
                } else if let Some(target) = deletion::target_of(view, &claim) {
                    deletion::remove(node, view, &target, false).boxed().await?;
                }
            }
            after.remove(&slot);
        }
        if after != before {
            let spec = Box::new(claim_template::expiring(key, &json!(after).to_string()));
            store::edit(
                node,
                view,
                vec![Edit::PutResource { id: store::new_id(node), spec }],
                false,
            )
            .await?;
        }
        Ok(after != before)
    }
}
