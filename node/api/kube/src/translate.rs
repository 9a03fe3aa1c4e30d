//! Translates a request into changes of the cluster.
//!
//! Each applied Kubernetes object is stored in a config, which is called its *record*. The object is also
//! translated into *native* objects, such as services and volumes.
//!
//! All objects are translated twice: as they are before the request, and as they are after it. An object that is
//! not in the request is declared again only if the two results differ. This preserves changes made with `swarm
//! service update` where possible.

use std::collections::{BTreeMap, BTreeSet};

use swarm_model::config::ConfigSpec;
use swarm_model::edit::EDITS_MAX;
use swarm_model::kind::Declaration as _;
use swarm_model::service::ServiceSpec;

use crate::cursor::Cursor;
use crate::finding::{Finding, MISSING};
use crate::names::{Key, WAITING_LABEL};
use crate::native::Native;
use crate::object::Object;
use crate::object_index::{ObjectIndex, WORKLOADS};
use crate::ownership::Ownership;
use crate::state::{Changes, Request, State};
use crate::{
    check, claim, data, dependents, history, holds, immutable, record, scaling, service, workload,
};

/// Maximum number of objects in a request. Most objects need two edits: the record and one native object.
const OBJECTS_MAX: usize = EDITS_MAX / 2;

type Made<'a> = BTreeMap<&'a Key, Vec<Native>>;

/// Translates a request.
///
/// # Errors
/// All errors, sorted by file and line.
pub fn translate(request: &Request, state: &State) -> Result<Changes, Vec<Finding>> {
    if let Some(first) = request.objects.get(OBJECTS_MAX) {
        let count = request.objects.len();
        let reason = format!(
            "{count} objects are more than the {OBJECTS_MAX} allowed in one change: apply them in parts"
        );
        return Err(vec![Finding::in_file(&first.file, first.tree.line, reason)]);
    }
    let mut ownership = Ownership::new(request, state);
    let records = state.objects.iter().filter_map(ConfigSpec::of);
    let stored: Vec<Object> = records.filter_map(record::read).collect();
    let before = ObjectIndex::new(&stored.iter().collect::<Vec<_>>(), state);
    let (old, given) = (natives(&before), checked(request, &before));
    let after = ObjectIndex::new(&staying(&before, &given, &ownership), state);
    let new = natives(&after);
    let waiting = |it: &Finding| it.is_about_missing().then(|| it.object.clone());
    let waiting: BTreeSet<String> = after.findings.borrow().iter().filter_map(waiting).collect();
    let mut changed: Vec<&Key> = stored.iter().map(|it| &it.key).collect();
    changed.retain(|key| !after.objects.contains_key(key));
    let mut changes = Changes::default();
    let mut after_wait = record::after_wait(&state.objects);
    for (key, mut natives) in new {
        let (root, live) = (Cursor::root(after.objects[key], &after.findings), after.live(key));
        let mut record = given.get(key).map(|object| record::of(object));
        let waits = waiting.contains(&key.title()) || is_created_paused(&root, live);
        if record.is_none() && !waits {
            // If this object was waiting for missing objects, they all exist now. Its whole record then takes
            // effect, including its number of pods.
            record = after_wait.remove(&key.record());
        }
        if waits {
            natives.iter().for_each(|native| native.check(&root));
            natives.clear();
            record
                .iter_mut()
                .for_each(|it| drop(it.labels.insert(WAITING_LABEL.to_owned(), String::new())));
        } else if record.is_none() && live.is_some_and(|it| keeps_its_run(key, it, &given)) {
            continue;
        } else if record.is_none()
            && old.get(key) == Some(&natives)
            && !claim::has_lost_volume(&after, &natives)
        {
            changes.services.extend(live.filter(|_| uses_new_secret(&natives, &given)).cloned());
            continue;
        } else {
            changed.push(key);
        }
        // A workload that changes only because of another object keeps its current number of pods.
        let scale = live.map(|it| it.mode).filter(|_| record.is_none());
        let earlier = given.get(key).and_then(|_| history::config(&before, &root, &mut natives));
        natives.extend(earlier);
        for native in record.map(|it| Native::Object(it.into())).into_iter().chain(natives) {
            native.check(&root);
            ownership.declare(&root, &native);
            match native {
                Native::Object(spec) => changes.objects.push(spec),
                Native::Service(spec) => changes.services.push(scaling::keep(*spec, scale)),
            }
        }
    }
    let keys: Vec<&Key> = after.objects.keys().copied().collect();
    changes.removed = ownership.unneeded(state, &keys, &changed);
    ownership.add_network(&mut changes);
    crate::retention::mark(&before, &after, &mut changes);
    let mut found = new_findings(before.findings.take(), after.findings.take());
    for finding in found.iter_mut().filter(|it| request.may_wait && it.is_about_missing()) {
        finding.reason =
            finding.reason.replace(MISSING, "nothing is started or changed until it exists");
        finding.is_refusal = false;
    }
    let (refusals, warnings): (Vec<_>, _) = found.into_iter().partition(|it| it.is_refusal);
    if refusals.is_empty() { Ok(Changes { warnings, ..changes }) } else { Err(refusals) }
}

/// The objects that exist after the request. Each change of an immutable field is added to the findings of
/// `before`.
fn staying<'a>(
    before: &ObjectIndex<'a>,
    given: &BTreeMap<&Key, &'a Object>,
    ownership: &Ownership<'_>,
) -> Vec<&'a Object> {
    let mut objects = Vec::new();
    for (key, object) in &before.objects {
        let old = Cursor::root(object, &before.findings);
        if let Some(new) = given.get(*key).filter(|_| !ownership.is_lost(key)) {
            immutable::check(&old, &Cursor::root(new, &before.findings));
        }
        let owner = dependents::owner(&old).filter(|it| before.objects.contains_key(it));
        if !ownership.is_gone(key) && !owner.is_some_and(|it| ownership.is_gone(&it)) {
            objects.push(*object);
        }
    }
    objects.extend(given.values());
    objects
}

/// Whether a job that is not in the request is left unchanged, since it keeps the old values of ConfigMaps and
/// Secrets. A Pod is an exception if the request contains a Service, which may need new labels on the Pod.
fn keeps_its_run(key: &Key, live: &ServiceSpec, given: &BTreeMap<&Key, &Object>) -> bool {
    let may_be_selected = key.kind == "Pod" && given.keys().any(|it| it.kind == "Service");
    live.mode.is_job() && live.schedule.is_none() && !may_be_selected
}

/// Whether a Deployment is paused and has no native service yet. As in Kubernetes, such a Deployment gets no pods.
fn is_created_paused(root: &Cursor<'_>, live: Option<&ServiceSpec>) -> bool {
    let waits = holds::is_paused(root) && live.is_none();
    if waits && !root.is_recorded() {
        root.get("spec.paused").warn("no pod starts until the Deployment is resumed");
    }
    waits
}

/// The objects to apply, without the objects of unsupported kinds; empty for a deletion. Adds the errors of all
/// objects to the findings of `world`.
fn checked<'a>(request: &'a Request, world: &ObjectIndex<'_>) -> BTreeMap<&'a Key, &'a Object> {
    let mut given: BTreeMap<&Key, &Object> = BTreeMap::new();
    for object in &request.objects {
        let root = Cursor::root(object, &world.findings);
        if request.delete {
            if !world.objects.contains_key(&object.key) {
                root.warn("does not exist");
            }
        } else if check::object(&root)
            && let Some(first) = given.insert(&object.key, object)
            // Identical duplicates are allowed, except for Secrets, because many projects repeat their Namespace
            // in each file.
            && (object.key.kind == "Secret" || record::of(first) != record::of(object))
        {
            root.refuse(format!(
                "is declared twice, first in {}, line {}",
                first.file, first.tree.line
            ));
        }
    }
    given
}

/// The native objects for each Kubernetes object.
fn natives<'a>(world: &ObjectIndex<'a>) -> Made<'a> {
    let mut node_ports = BTreeSet::new();
    let mut made = Made::new();
    for (key, object) in &world.objects {
        let root = Cursor::root(object, &world.findings);
        let mut natives = Vec::new();
        match key.kind.as_str() {
            "Service" => natives = service::balancer(world, &root, &mut node_ports),
            "Secret" => natives = data::secrets(&root),
            "PersistentVolumeClaim" => natives = claim::volume(world, &root),
            "ConfigMap" => drop(data::bytes(&root)),
            scaling::AUTOSCALER | scaling::BUDGET => scaling::check(world, &root),
            kind if WORKLOADS.contains(&kind) => natives = workload::service(world, &root),
            _ => {}
        }
        made.insert(*key, natives);
    }
    made
}

/// Whether a service uses a Secret that is in the request. Such a service must be declared again to get the new
/// values.
fn uses_new_secret(natives: &[Native], given: &BTreeMap<&Key, &Object>) -> bool {
    let Some(Native::Service(service)) = natives.last() else { return false };
    let used = &service.task_template.runtime.program().secrets;
    let findings = Default::default();
    let secrets = given.values().filter(|it| it.key.kind == "Secret");
    let mut secrets = secrets.flat_map(|it| data::secrets(&Cursor::root(it, &findings)));
    secrets.any(|secret| used.iter().any(|it| it.name == secret.id().1.as_str()))
}

/// The refusals and warnings about the request's files, plus any new findings that the request causes in recorded
/// objects.
fn new_findings(before: Vec<Finding>, after: Vec<Finding>) -> Vec<Finding> {
    let (known, mut found): (BTreeSet<_>, BTreeSet<_>) =
        before.into_iter().partition(|it| it.file.is_empty());
    // Most StatefulSets get this warning. Once is enough: kubectl sends the whole object for each change.
    let is_repeated = |new: &Finding| {
        new.path == "spec.podManagementPolicy"
            && known.iter().any(|it| it.object == new.object && it.reason == new.reason)
    };
    found.extend(after.into_iter().filter(|it| !known.contains(it) && !is_repeated(it)));
    found.into_iter().collect()
}
