//! Works with outside provisioners: asks them for the PersistentVolumes of claims, and lets them delete a volume
//! after its claim and its last pod.
//!
//! Only a DELETE gives a claim the finalizer that leads to this, so `swarm apply` deletes no data.

use std::path::Path;
use std::time::Duration;

use serde_json::Value;
use swarm_kube::binding::{self, DISCARDED};
use swarm_kube::provisioner::{self, ASKS};
use swarm_model::feature::Feature;
use swarm_model::mount::MountSource;
use swarm_model::resource::{Resource, ResourceKey};
use swarm_model::service::ServiceMode;
use swarm_model::slot::Slot;
use swarm_model::task_template::TaskTemplate;
use swarm_model::view::View;

use super::runner::Next;
use crate::claims::CLAIM;
use crate::finalizers::{self, DISCARD};
use crate::node::Node;
use crate::stored::{self, is_terminating, set, text};
use crate::{deletion, store};

/// How often a deleted claim looks whether its pods are gone.
const POLL: Duration = Duration::from_secs(2);

pub(super) fn wakes(view: &View, changed: &Resource) -> Vec<ResourceKey> {
    let is_unbound = |it: &Resource| binding::linked_name(&it.spec) == Some("");
    match &*changed.spec.key.kind {
        CLAIM if is_unbound(changed) || is_terminating(changed) => vec![changed.spec.key.clone()],
        "StorageClass" => {
            let all = view.resources.of_kind(CLAIM, None);
            all.filter(|it| is_unbound(it)).map(|it| it.spec.key.clone()).collect()
        }
        _ => Vec::new(),
    }
}

pub(super) async fn reconcile(node: &Node, view: &View, key: &ResourceKey) -> Next {
    let Some(claim) = view.resources.get(key) else { return Ok(None) };
    let mut body = stored::body(claim);
    if is_terminating(claim) {
        // A claim that stays for another finalizer can get new pods.
        if finalizers::of(&body) == [DISCARD] {
            return discard(node, view, claim).await;
        }
    } else if let Some((class, provisioner)) = provisioner::awaited(view, key) {
        set(&mut body, &["spec", "storageClassName"], class.into());
        for name in ASKS {
            set(&mut body, &["metadata", "annotations", name], provisioner.as_str().into());
        }
        store::amend(node, claim, body).await?;
    }
    Ok(None)
}

/// Marks the volume of a deleted claim that no pod needs, and lets the claim go.
async fn discard(node: &Node, view: &View, claim: &Resource) -> Next {
    if let Some(volume) = provisioner::disposable_volume(view, claim) {
        let mut body = stored::body(volume);
        if is_mounted(view, &claim.spec.key, &body["spec"]) {
            return Ok(Some(POLL));
        }
        set(&mut body, &["metadata", "annotations", DISCARDED], claim.id.uid().to_string().into());
        store::amend(node, volume, body).await?;
    }
    deletion::finalize(node, claim, DISCARD).await.map(|()| None)
}

/// Whether a pod beside `claim` has the files of the volume with this `spec`, or gets them at its start. The
/// paths decide, because the workload of a pod that stops has no record.
fn is_mounted(view: &View, claim: &ResourceKey, spec: &Value) -> bool {
    let path = ["nfs", "hostPath", "local"].map(|it| text(&spec[it]["path"])).concat();
    let export = format!(":{path}");
    let is_inside = |bind: &str| Path::new(bind).starts_with(&path);
    let mounts = |template: &TaskTemplate| {
        template.runtime.program().mounts.iter().any(|it| match &it.source {
            MountSource::Bind(bind) => is_inside(&bind.path),
            MountSource::Volume(own) => {
                own.file_system.iter().any(|it| it.device.ends_with(&export))
            }
            MountSource::Tmpfs(_) | MountSource::Image(_) => false,
        })
    };
    view.services_with(Feature::Namespace(claim.home().as_str())).any(|service| {
        let mut slots = service.spec.slot_volumes.iter().filter(|own| {
            own.directory.iter().any(|it| is_inside(&it.path))
                || own.share.iter().any(|it| it.device.ends_with(&export))
        });
        let has_pods = service.spec.mode != ServiceMode::Replicated { replicas: 0 };
        has_pods && mounts(&service.spec.task_template)
            || slots.any(|own| {
                view.tasks_in(service.id, Slot::Replica(own.slot)).any(|it| it.is_active())
            })
            || view.tasks_of(service.id).any(|it| it.holds_node() && mounts(&it.mounted()))
    })
}
