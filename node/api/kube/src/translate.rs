//! Translates a request into changes of the cluster.
//!
//! Each applied Kubernetes object is stored as a resource, which is called its *record*. It is also
//! translated into *native* objects, such as services and volumes.
//!
//! The objects of a request, and those that depend on them, are translated twice: as they are before the request,
//! and as they are after it. An object that is not in the request is declared again only if the two results
//! differ. This preserves changes made with `swarm service update` where possible.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use swarm_model::edit::{EDITS_MAX, Query};
use swarm_model::ordering::OrderBy as _;
use swarm_model::released_labels::SET_LABEL;
use swarm_model::resource::{Resource, ResourceSpec};
use swarm_model::service::ServiceSpec;
use swarm_model::view::View;

use crate::cursor::Cursor;
use crate::finding::{Finding, MISSING};
use crate::names::{Key, Names as _};
use crate::native::Native;
use crate::object::Object;
use crate::object_index::{ObjectIndex, WORKLOADS};
use crate::ownership::{self, Ownership};
use crate::record::{self, OBJECT_BYTES_MAX};
use crate::state::{Changes, Request};
use crate::{
    affected, check, claim, data, dependents, floating, history, holds, immutable, links,
    retention, scaling, service, workload,
};

/// Maximum number of objects in a request. Most objects need two edits: the record and one native object.
const OBJECTS_MAX: usize = EDITS_MAX / 2;

type Made<'a> = BTreeMap<&'a Key, Vec<Native>>;

/// Translates a request.
///
/// # Errors
/// All errors, sorted by file and line.
pub fn translate(request: &Request, view: &View) -> Result<Changes, Vec<Finding>> {
    if let Some(first) = request.objects.get(OBJECTS_MAX) {
        let count = request.objects.len();
        let reason = format!(
            "{count} objects are more than the {OBJECTS_MAX} allowed in one change: apply them in parts"
        );
        return Err(vec![Finding::in_file(&first.file, first.tree.line, reason)]);
    }
    translate_also(request, view, BTreeSet::new())
}

/// The Services of the type LoadBalancer that have no floating address. Those that name one come first.
pub fn without_address(view: &View) -> Vec<Key> {
    let world = ObjectIndex::new(view);
    let mut all = floating::waiting(view, world.of_kind("Service", None));
    all.order_by_key(|it| it.get("spec.loadBalancerIP").non_empty().is_none());
    all.iter().map(|it| it.key().clone()).collect()
}

/// The changes that give such a Service a floating address, or let it wait for one; `None` if there are none.
pub fn assign_address(view: &View, key: &Key) -> Option<Changes> {
    let mut changes = translate_also(&Request::default(), view, [key.clone()].into()).ok()?;
    let mut record = view.resources.get(key)?.spec.clone();
    if !links::is_load_balancer(&record) {
        record.links.push(links::LOAD_BALANCERS.to_owned());
        changes.require(view, Query::Resource(key.clone()));
        changes.resources.push(record);
    }
    Some(changes).filter(|it| !it.objects.is_empty() || !it.resources.is_empty())
}

/// Translates the objects that a request affects, and also those in `keys`.
pub(crate) fn translate_also(
    request: &Request,
    view: &View,
    mut keys: BTreeSet<Key>,
) -> Result<Changes, Vec<Finding>> {
    let index = || ObjectIndex { may_wait: request.may_wait, ..ObjectIndex::new(view) };
    let before = index();
    let given = checked(request, &before);
    let mut after = ObjectIndex { given, reads: before.reads.clone(), ..index() };
    let gone = remove(request, &before, &mut after);
    store(request, &before, &mut after);
    for key in after.given.keys().copied().chain(&gone) {
        keys.extend([&before, &after].into_iter().flat_map(|world| affected::by(world, key)));
        keys.insert(key.clone());
    }

    ownership::check_border(request, view, &keys)?;
    let bound = crate::binding::bind(&before, &mut after, &keys);
    let mut changes = differences(&before, &after, &keys, gone);
    changes.resources.extend(bound);
    ownership::add_network(request, view, &mut changes);
    retention::mark(&before, &after, &keys, &mut changes);
    for query in before.reads.queries.take().into_iter().chain(keys.into_iter().map(Query::Owned)) {
        changes.require(view, query);
    }
    let mut found = new_findings(before.findings.take(), after.findings.take());
    for finding in found.iter_mut().filter(|it| request.may_wait && it.is_about_missing()) {
        finding.reason =
            finding.reason.replace(MISSING, "nothing is started or changed until it exists");
        finding.is_refusal = false;
    }
    // Clients of the API find the port in the answer.
    found.retain(|it| {
        it.is_refusal || !request.may_wait || !it.reason.contains(crate::published_ports::ALLOCATED)
    });
    let (refusals, warnings): (Vec<_>, _) = found.into_iter().partition(|it| it.is_refusal);
    if refusals.is_empty() { Ok(Changes { warnings, ..changes }) } else { Err(refusals) }
}

/// Removes the objects that the request deletes or prunes from `after`, with the Jobs that they own.
fn remove(request: &Request, before: &ObjectIndex<'_>, after: &mut ObjectIndex<'_>) -> Vec<Key> {
    let deleted = request.objects.iter().filter(|_| request.delete).map(|it| &it.key);
    let pruned = request.members.iter().filter(|_| request.prune);
    let mut gone = Vec::new();
    for key in deleted.chain(pruned).filter(|it| !after.given.contains_key(it)) {
        // The API server applies the reclaim policies itself.
        if !request.may_wait {
            retention::warn_of_kept_files(after, key);
        }
        if after.resources.remove(key).is_some() {
            gone.push(key.clone());
        }
    }
    for owner in gone.clone() {
        for user in before.linked(&links::uses(&owner)) {
            let key = user.key();
            let is_free =
                user.get("metadata.finalizers").is_empty() && !after.given.contains_key(key);
            if is_free && dependents::owner(&user).as_ref() == Some(&owner) {
                gone.extend(after.resources.remove(key).map(|_| key.clone()));
            }
        }
    }
    gone
}

/// Puts the records of the given objects into `after`. Refusals are added to the findings of `before`.
fn store(request: &Request, before: &ObjectIndex<'_>, after: &mut ObjectIndex<'_>) {
    for (key, object) in after.given.clone() {
        let root = Cursor::root(object, &before.findings);
        if let Some(old) = before.get(key).filter(|_| !before.is_lost(key)) {
            immutable::check(before, &old, &root);
        }
        let wanted = request.set.as_ref().map(ToString::to_string);
        let old = before.resources.get(key).filter(|it| !links::is_provided(&it.spec));
        let set = old.map_or(wanted.clone(), |it| it.spec.set.clone());
        let label = root.get("metadata.labels").map().remove(SET_LABEL);
        let set = label.filter(|_| old.is_some()).or(set).filter(|it| !it.is_empty());
        match (&set, wanted) {
            (Some(own), Some(other)) if *own != other => root.refuse(format!(
                "belongs to the set {own}: declare it there, \
                 or give it another label {SET_LABEL}"
            )),
            (None, Some(set)) => root.warn(format!(
                "was created outside of the set {set}, so --prune will not remove it: \
                 give it the label {SET_LABEL}={set}"
            )),
            _ => {}
        }
        let mut spec = ResourceSpec {
            body: record::body(object).into(),
            ..record::indexed(after, &root, set)
        };
        if let Some(new) = &object.admitted {
            crate::dormant::pass_on(old.map(|it| &it.spec), new, &mut spec);
        }
        if crate::traffic::KINDS.contains(&key.kind.as_str()) {
            if after.view.is_tenant(&key.home()) {
                after.note(Query::Kind {
                    kind: key.kind.clone(),
                    namespace: Some(key.namespace.clone()),
                });
            }
            for (path, reason) in crate::traffic::check_among(
                after.view,
                &after.resources,
                key,
                &record::typed(object),
            ) {
                root.get(&path).refuse(reason);
            }
        }
        if spec.body.len() > OBJECT_BYTES_MAX {
            root.refuse(format!(
                "{} bytes are more than the {OBJECT_BYTES_MAX} an object may have",
                spec.body.len()
            ));
        }
        let (id, meta) = Default::default();
        after.resources.put(Arc::new(Resource { id, meta, spec }));
    }
}

/// The changes that take the objects `keys` from `before` to `after`.
fn differences(
    before: &ObjectIndex<'_>,
    after: &ObjectIndex<'_>,
    keys: &BTreeSet<Key>,
    gone: Vec<Key>,
) -> Changes {
    let (old, new, given) = (natives(before, keys), natives(after, keys), &after.given);
    let waiting = |it: &Finding| it.is_about_missing().then(|| it.object.clone());
    let waiting: BTreeSet<String> = after.findings.borrow().iter().filter_map(waiting).collect();
    let (mut changes, mut ownership, mut changed) =
        (Changes::default(), Ownership::default(), gone.clone());
    for (key, mut natives) in new {
        let Some((root, record)) = after.get(key).zip(after.resources.get(key)) else { continue };
        let (live, is_given) = (after.live(key), given.contains_key(key));
        // A workload that was stopped for its deletion does not start again.
        let is_stopped = WORKLOADS.contains(&key.kind.as_str())
            && live.is_none()
            && record.spec.links.iter().any(|it| it == links::TERMINATING);
        let waits = is_stopped || waiting.contains(&key.title()) || is_created_paused(&root, live);
        // When its wait is over, the whole record of an object takes effect, including its number of pods.
        let is_whole = is_given || record.spec.waits && !waits;
        if waits {
            natives.drain(..).for_each(|native| native.check(&root));
        } else if !is_whole && live.is_some_and(|it| keeps_its_run(key, it, given)) {
            continue;
        } else if !is_whole
            && old.get(key) == Some(&natives)
            && !claim::has_lost_volume(after, &natives)
            && !floating::is_new(after.view, key, &natives)
        {
            changes
                .services
                .extend(live.filter(|_| uses_new_secret(after.view, &natives, given)).cloned());
            continue;
        } else {
            changed.push(key.clone());
        }
        if is_whole {
            let mut spec = ResourceSpec { waits, ..record.spec.clone() };
            spec.links.extend(waits.then(|| crate::pod::identity::link(&root)).flatten());
            changes.resources.push(spec);
        }
        if is_given {
            changes.resources.extend(history::record(before, &root, &mut natives));
        }
        // A workload that changes only because of another object keeps its current number of pods.
        let scale = live.map(|it| it.mode).filter(|_| !is_whole);
        for native in natives {
            native.check(&root);
            let (kind, name) = native.id();
            after.note(Query::Named(kind, name));
            ownership.declare(after.view, &root, &native);
            match native {
                Native::Object(spec) => changes.objects.push(spec),
                Native::Service(spec) => changes.services.push(scaling::keep(*spec, scale)),
            }
        }
    }
    // A controller keeps the objects of a kind without a translation.
    changed.retain(|key| !crate::kinds::is_plain(&key.kind) || gone.contains(key));
    changes.removed = changed.iter().flat_map(|key| ownership.unneeded(after, key)).collect();
    Changes { removed_resources: gone, ..changes }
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
            if world.get(&object.key).is_none() {
                root.warn("does not exist");
            }
        } else if check::object(&root)
            && let Some(first) = given.insert(&object.key, object)
            // Identical duplicates are allowed, except for Secrets, because many projects repeat their Namespace
            // in each file.
            && (object.key.kind == "Secret" || record::body(first) != record::body(object))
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
fn natives<'a>(world: &ObjectIndex<'_>, keys: &'a BTreeSet<Key>) -> Made<'a> {
    let (mut node_ports, mut addresses) = Default::default();
    let mut made = Made::new();
    for key in keys {
        let Some(root) = world.get(key).filter(|_| !world.is_lost(key)) else { continue };
        let mut natives = Vec::new();
        match key.kind.as_str() {
            "Service" => natives = service::balancer(world, &root, &mut node_ports, &mut addresses),
            "Secret" => natives = data::secrets(world.view, &root),
            "PersistentVolumeClaim" => natives = claim::volume(world, &root),
            "PersistentVolume" => claim::check_volume(world, &root),
            "StorageClass" => crate::storage_class::check_parameters(&root),
            "ConfigMap" => drop(data::bytes(&root)),
            scaling::AUTOSCALER | scaling::BUDGET => scaling::check(world, &root),
            kind if WORKLOADS.contains(&kind) => natives = workload::service(world, &root),
            _ => {}
        }
        crate::storage_terms::check(world, &root);
        natives.iter_mut().for_each(|it| it.assign_to(key));
        made.insert(key, natives);
    }
    made
}

/// Whether a service uses a Secret that is in the request. Such a service must be declared again to get the new
/// values.
fn uses_new_secret(view: &View, natives: &[Native], given: &BTreeMap<&Key, &Object>) -> bool {
    let Some(Native::Service(service)) = natives.last() else { return false };
    let used = &service.task_template.runtime.program().secrets;
    let findings = Default::default();
    let secrets = given.values().filter(|it| it.key.kind == "Secret");
    let mut secrets = secrets.flat_map(|it| data::secrets(view, &Cursor::root(it, &findings)));
    secrets.any(|secret| used.iter().any(|it| it.name == secret.id().1.as_str()))
}

/// The refusals and warnings about the request's files, plus any new findings that the request causes in recorded
/// objects.
fn new_findings(before: Vec<Finding>, after: Vec<Finding>) -> Vec<Finding> {
    let (known, mut found): (BTreeSet<_>, BTreeSet<_>) =
        before.into_iter().partition(|it| it.file.is_empty());
    found.extend(after.into_iter().filter(|it| !known.contains(it)));
    found.into_iter().collect()
}
