//! Frees the data of deleted claims (PersistentVolumeClaims) and namespaces, but never while a pod uses the data.
//!
//! To delete a whole volume, this module marks the volume as released. The leader then removes the volume when
//! nothing uses it any more. If the volume itself has to stay, the nodes that hold its data delete the data during
//! the request. A retained volume keeps its files in any case.

use std::time::Duration;

use http::StatusCode;
use swarm_data::volume_users::{services, uses_data};
use swarm_kube::dormant::{self, WHEN_DELETED};
use swarm_kube::provisioner;
use swarm_model::feature::Feature;
use swarm_model::id::NodeId;
use swarm_model::kind::{Declaration as _, Kind, ObjectSpec};
use swarm_model::meta::Revision;
use swarm_model::object::Object;
use swarm_model::resource::Resource;
use swarm_model::service::{Service, ServiceMode};
use swarm_model::slot::Slot;
use swarm_model::task::Task;
use swarm_model::task_state::DesiredState;
use swarm_model::volume::VolumeSpec;

use crate::claims::{self, CLAIM, Member};
use crate::node::Node;
use crate::protobuf;
use crate::reply::Error;
use crate::resource::Target;
use crate::snapshot::{Record, Snapshot};

/// How long a deletion waits for pods that are stopping: twice the default grace period.
const STOP_PATIENCE: Duration = Duration::from_secs(60);

/// Why the files of a deleted claim stay.
const RETAINED: &str =
    "its class or a PersistentVolume has the policy Retain, or its claim had a finalizer";

/// The effect of a deletion on volumes.
#[derive(Debug, Default)]
pub(crate) struct Release {
    /// The new specs of the volumes that change. A spec with the label `RELEASED_LABEL` makes the leader remove
    /// the volume. A spec without that label cancels an earlier release.
    pub(crate) volumes: Vec<ObjectSpec>,
    /// Whether the request must keep the record, which is the stored copy of the applied object. The leader
    /// deletes a claim's record later, together with the claim's volume.
    pub(crate) keeps_record: bool,
    /// Whether the namespace is shown as terminating, and then disappears.
    pub(crate) is_terminating: bool,
    pub(crate) warnings: Vec<String>,
}

/// If a DELETE request names a claim, waits for the stopping pods that still use the claim. Such pods exist just
/// after a scale-down. The caller must not hold the lock that serializes this API's writes.
pub(crate) async fn await_stops(node: &Node, target: &Target) {
    if target.resource.kind() != CLAIM {
        return;
    }
    let stopped = async {
        while let Ok(snapshot) = Snapshot::within(node, &target.namespace).await
            && is_stopping(&snapshot, target)
            && Snapshot::wait(node, snapshot.revision).await
        {}
    };
    drop(tokio::time::timeout(STOP_PATIENCE, stopped).await);
}

fn is_stopping(snapshot: &Snapshot, target: &Target) -> bool {
    let is_meant = |it: &&Record| it.namespace() == target.namespace && it.name() == target.name;
    let declared =
        snapshot.of_kind(CLAIM).find(is_meant).and_then(|it| claims::volume_of(snapshot, it));
    let declared = declared.filter(|it| is_idle(snapshot, it)).map(|it| (it, None));
    let member =
        || claims::member(snapshot, target).and_then(|it| Some((it.volume?, Some(it.slot))));
    let Some((volume, slot)) = declared.or_else(member) else { return false };
    let ends = |task: &Task| {
        let service = snapshot.view.services.get(&task.service).filter(|it| !it.removing);
        let is_surplus = service.is_none_or(|it| match (it.spec.mode, task.slot) {
            (ServiceMode::Replicated { replicas }, Slot::Replica(own)) => {
                own > replicas + it.spec.rollout.as_ref().map_or(0, |it| it.slot_offset)
            }
            _ => false,
        });
        is_surplus || task.desired > DesiredState::Running
    };
    snapshot
        .view
        .tasks_with(Feature::Uses(volume.id))
        .any(|task| uses_data(task, volume.id, slot) && ends(task))
}

/// Whether a volume is mounted by at least one service, and all those services are scaled to 0.
fn is_idle(snapshot: &Snapshot, volume: &Object) -> bool {
    let mut users = services(&snapshot.view, volume.id).peekable();
    users.peek().is_some()
        && users.all(|it| it.spec.mode == ServiceMode::Replicated { replicas: 0 })
}

/// Frees the data of the object that a DELETE request names, or returns the changes that will free the data.
///
/// # Errors
/// When a pod uses data that would have to be deleted now, or the node that holds the data is down.
pub(crate) async fn release(
    node: &Node,
    target: &Target,
    snapshot: &Snapshot,
    record: Option<&Record>,
    is_dry: bool,
) -> Result<Release, Error> {
    let now = protobuf::time(node.0.now());
    let node = (!is_dry).then_some(node);
    match (target.resource.kind(), record, claims::member(snapshot, target)) {
        ("Namespace", ..) => Ok(of_namespace(snapshot, &target.name, &now)),
        ("StatefulSet", Some(set), _) if set.text(WHEN_DELETED) == "Delete" => {
            if snapshot
                .view
                .resources
                .get(&set.key())
                .is_none_or(|it| dormant::ignores(&it.spec, WHEN_DELETED))
            {
                let warning =
                    "the claims stay, because `whenDeleted` was stored before version 0.10.0";
                return Ok(Release { warnings: vec![warning.to_owned()], ..Release::default() });
            }
            let own = claims::volumes(snapshot)
                .map(|it| it.0)
                .filter(|it| it.spec.owner().is(&set.key()));
            let (kept, freed): (Vec<_>, Vec<_>) = own.partition(|it| is_retained(snapshot, it));
            let volumes = freed.into_iter().map(|it| released(it, &now)).collect();
            let warnings = kept.into_iter().map(|it| stay(it, RETAINED)).collect();
            Ok(Release { volumes, warnings, ..Release::default() })
        }
        (CLAIM, Some(record), _) => of_claim(node, target, snapshot, record, &now).await,
        (CLAIM, None, Some(member)) => {
            let warnings = of_member(node, target, snapshot, &member).await?;
            Ok(Release { keeps_record: true, warnings, ..Release::default() })
        }
        _ => Ok(Release::default()),
    }
}

fn of_namespace(snapshot: &Snapshot, namespace: &str, now: &str) -> Release {
    let is_inside = |owner| claims::owner(owner).is_some_and(|[_, own, _]| own == namespace);
    let mut release = Release::default();
    let mut stays = false;
    for volume in
        snapshot.view.objects.values().filter(|it| matches!(it.spec, ObjectSpec::Volume(_)))
    {
        let (inside, outside): (Vec<_>, Vec<_>) =
            services(&snapshot.view, volume.id).partition(|it| is_inside(&it.spec.owner));
        let why = match (is_inside(volume.spec.owner()), outside.first()) {
            (true, _) if is_retained(snapshot, volume) => RETAINED.to_owned(),
            (true, None) => {
                release.volumes.push(released(volume, now));
                continue;
            }
            (true, Some(user)) => format!("{} uses it", title(user)),
            (false, _) if inside.is_empty() => continue,
            (false, _) => "it was not made from a manifest".to_owned(),
        };
        stays |= !claims::slots(snapshot, Some(volume)).is_empty() && is_of_set(volume);
        release.warnings.push(stay(volume, &why));
    }
    let records = snapshot.of_kind(CLAIM).filter(|it| it.namespace() == namespace);
    release.warnings.extend(records.filter_map(|it| of_persistent_volume(snapshot, it)));
    if stays {
        release.warnings.push(format!(
            "the namespace {namespace} is listed until the claims in these volumes are deleted"
        ));
    }
    release.is_terminating = !release.volumes.is_empty() && !stays;
    release
}

fn is_retained(snapshot: &Snapshot, volume: &Object) -> bool {
    VolumeSpec::of(&volume.spec).is_some_and(|it| swarm_kube::is_retained(&snapshot.view, it))
}

fn is_of_set(volume: &Object) -> bool {
    claims::owner(volume.spec.owner()).is_some_and(|[kind, ..]| kind == "StatefulSet")
}

/// Frees the data of a claim that has its own manifest, unlike the claims of a StatefulSet. `node` is `None` in a
/// dry run.
async fn of_claim(
    node: Option<&Node>,
    target: &Target,
    snapshot: &Snapshot,
    record: &Record,
    now: &str,
) -> Result<Release, Error> {
    let Some(volume) = claims::volume_of(snapshot, record) else {
        return Ok(Release {
            warnings: Vec::from_iter(of_persistent_volume(snapshot, record)),
            ..Release::default()
        });
    };
    if is_retained(snapshot, volume) && claims::released_at(volume).is_none() {
        return Ok(Release { warnings: vec![stay(volume, RETAINED)], ..Release::default() });
    }
    if is_idle(snapshot, volume) {
        // The services still refer to the volume, so the volume stays and is not marked as released. Only the data
        // is deleted.
        check_unused(target, snapshot, volume, None)?;
        let data = snapshot.view.volume_data.get(&volume.id);
        for home in data.into_iter().flat_map(|it| it.nodes.keys()) {
            delete_data(node, volume, *home, None, false).await?;
        }
        let spec = VolumeSpec::of(&volume.spec).filter(|it| it.released_at.is_some());
        let volumes =
            Vec::from_iter(spec.map(|it| VolumeSpec { released_at: None, ..it.clone() }.into()));
        return Ok(Release { volumes, ..Release::default() });
    }
    let users: Vec<_> = services(&snapshot.view, volume.id).map(|it| title(it)).collect();
    let warning = format!(
        "the claim and its data stay until their users are deleted: {}; to cancel the deletion, apply the \
         claim with `swarm apply`",
        users.join(", ")
    );
    let warnings = Vec::from_iter((!users.is_empty()).then_some(warning));
    Ok(Release {
        volumes: vec![released(volume, now)],
        keeps_record: true,
        warnings,
        ..Release::default()
    })
}

/// Deletes the directory of one StatefulSet pod, and then the volume if it is now empty and unused. Returns the
/// warnings.
async fn of_member(
    node: Option<&Node>,
    target: &Target,
    snapshot: &Snapshot,
    member: &Member<'_>,
) -> Result<Vec<String>, Error> {
    let Some(volume) = member.volume else { return Ok(Vec::new()) };
    check_unused(target, snapshot, volume, Some(member))?;
    if let Some(home) =
        snapshot.view.volume_data.get(&volume.id).and_then(|it| it.home(member.slot))
    {
        let keep = is_retained(snapshot, volume);
        delete_data(node, volume, home, Some(member.slot), keep).await?;
        if keep {
            return Ok(vec![format!(
                "the files of the claim stay in the volume {}, as retained-{}-NUMBER, because {RETAINED}",
                volume.spec.name(),
                member.slot.saturating_sub(1)
            )]);
        }
    }
    let Some(node) = node else { return Ok(Vec::new()) };
    let after = Snapshot::within(node, volume.spec.namespace().as_str()).await?;
    if services(&after.view, volume.id).next().is_some()
        || !claims::slots(&after, Some(volume)).is_empty()
    {
        return Ok(Vec::new());
    }
    if after.view.volume_data.contains_key(&volume.id) {
        return Ok(vec![stay(volume, "it has files that belong to no claim")]);
    }
    // If this request fails, only an empty volume is left behind, and `swarm volume prune` can remove it.
    node.ask()
        .if_revision(Revision(after.revision))
        .remove_object(Kind::Volume, &volume.id.to_string())
        .await
        .ok();
    Ok(Vec::new())
}

fn check_unused(
    target: &Target,
    snapshot: &Snapshot,
    volume: &Object,
    member: Option<&Member<'_>>,
) -> Result<(), Error> {
    let view = &snapshot.view;
    let slot = member.map(|it| it.slot);
    let Some(task) =
        view.tasks_with(Feature::Uses(volume.id)).find(|task| uses_data(task, volume.id, slot))
    else {
        return Ok(());
    };
    let user = view
        .services
        .get(&task.service)
        .map_or_else(|| "a deleted workload".to_owned(), |it| title(it));
    let advice = match (snapshot.down_node(task), member) {
        (Some(node), _) => format!(
            "its node {node} is down; try again when the node is back, or give up the node and all its data \
             with `swarm node rm --force {node}`"
        ),
        (None, Some(Member { set, template: Some(_), .. }))
            if task.desired <= DesiredState::Running =>
        {
            format!("scale down the StatefulSet {set}, or cordon the pod's node and delete the pod")
        }
        (None, _) => "try again when the pod has ended".to_owned(),
    };
    Err(target.error(StatusCode::CONFLICT, &format!("is in use by a pod of {user}: {advice}")))
}

async fn delete_data(
    node: Option<&Node>,
    volume: &Object,
    home: NodeId,
    slot: Option<u32>,
    keep: bool,
) -> Result<(), Error> {
    let Some(node) = node else { return Ok(()) };
    node.ask().delete_volume_data(&volume.id.to_string(), &home.to_string(), slot, keep).await
}

fn released(volume: &Object, now: &str) -> ObjectSpec {
    let mut spec = volume.spec.clone();
    if let ObjectSpec::Volume(volume) = &mut spec {
        volume.released_at.get_or_insert_with(|| now.to_owned());
    }
    spec
}

/// The name of a service in messages.
fn title(service: &Service) -> String {
    let native = || format!("service {}", service.spec.name);
    claims::owner(&service.spec.owner)
        .map_or_else(native, |[kind, _, name]| format!("{kind}/{name}"))
}

fn stay(volume: &Object, why: &str) -> String {
    let name = volume.spec.name();
    format!("the volume {name} stays, because {why}: `swarm volume rm {name}` deletes its data")
}

/// The warning for a claim whose PersistentVolume goes with it.
pub(crate) fn discarded(volume: &Resource) -> String {
    format!("the provisioner deletes the volume {} when no pod mounts it", volume.spec.key.name)
}

/// The warning for a claim that has no volume, because its files are in the directory of a PersistentVolume.
fn of_persistent_volume(snapshot: &Snapshot, claim: &Record) -> Option<String> {
    let record = snapshot.view.resources.get(&claim.key());
    if let Some(volume) = record.and_then(|it| provisioner::disposable_volume(&snapshot.view, it)) {
        return Some(discarded(volume));
    }
    let may_be_bound = snapshot.view.resources.of_kind("PersistentVolume", None).next().is_some();
    (may_be_bound && claims::volume_of(snapshot, claim).is_none()).then(|| {
        format!(
            "the files of the claim {} stay in the directory of its PersistentVolume",
            claim.name()
        )
    })
}
