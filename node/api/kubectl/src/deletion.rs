//! Deletes objects. An object is removed at once unless something holds it. Otherwise it is marked, and goes with
//! its last finalizer. The leader's controllers take care of its dependents.

use std::sync::Arc;

use futures::FutureExt as _;
use http::{Method, StatusCode};
use serde_json::{Value, json};
use swarm_control::declare::STILL_USED;
use swarm_kube::{Changes, Object, WORKLOADS, links, provisioner};
use swarm_model::edit::{Edit, Query};
use swarm_model::feature::Feature;
use swarm_model::resource::{Resource, ResourceKey};
use swarm_model::view::View;

use crate::admission::{self, Operation, Review};
use crate::call::Call;
use crate::current::{self, Current};
use crate::finalizers::{self, FOREGROUND, ORPHAN};
use crate::node::Node;
use crate::reply::{self, Error, Reply};
use crate::resource::Target;
use crate::snapshot::Snapshot;
use crate::stored::{self, copy_meta, text};
use crate::{claim_deletion, edit, orphans, store, tenant_quota, write_locks};

/// The kinds for which Kubernetes answers a removal with the object, instead of a `Status`.
const ECHOED: &str = "PersistentVolume PersistentVolumeClaim Pod PodTemplate ResourceQuota Service \
    ServiceAccount StorageClass";

/// What happens with the dependents of a deleted object.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Policy {
    Background,
    Foreground,
    Orphan,
}

#[derive(Default)]
pub(crate) struct Options {
    /// `None` leaves the choice to the object's finalizers.
    policy: Option<Policy>,
    preconditions: Value,
    grace_seconds: Option<i64>,
    is_dry: bool,
}

impl Options {
    fn of(call: &Call) -> Result<Self, Error> {
        let body =
            if call.body.is_empty() { Value::Null } else { edit::decode(&call.media, &call.body)? };
        let policy =
            match body["propagationPolicy"].as_str().unwrap_or(call.get("propagationPolicy")) {
                "" => (body["orphanDependents"] == true || call.is("orphanDependents"))
                    .then_some(Policy::Orphan),
                "Background" => Some(Policy::Background),
                "Foreground" => Some(Policy::Foreground),
                "Orphan" => Some(Policy::Orphan),
                other => {
                    return Err(Error::bad_option(
                        "propagationPolicy",
                        other,
                        "Foreground, Background, Orphan",
                    ));
                }
            };
        Ok(Self {
            policy,
            preconditions: body["preconditions"].clone(),
            grace_seconds: body["gracePeriodSeconds"]
                .as_i64()
                .or(call.get("gracePeriodSeconds").parse().ok()),
            is_dry: call.is_dry()? || !body["dryRun"].is_null() && body["dryRun"] != json!([]),
        })
    }
}

/// Answers a DELETE of one object.
pub(crate) async fn answer(call: &Call, target: &Target) -> Result<Reply, Error> {
    let (options, mut tries) = (Options::of(call)?, 0);
    loop {
        let mut warnings = Vec::new();
        match delete(&call.node, target, &options, &mut warnings).boxed().await {
            Ok(answer) => {
                let answer = call.node.shown(target.resource.kind(), answer);
                return Ok(reply::warned(reply::ok(&answer), &warnings));
            }
            Err(error) if store::retries(&call.node, &error, &mut tries).await => {}
            Err(error) => return Err(error),
        }
    }
}

/// Checks the preconditions of a DELETE, and asks the webhooks. Returns their warnings.
pub(crate) async fn admit(
    call: &Call,
    target: &Target,
    shown: &Value,
) -> Result<Vec<String>, Error> {
    let options = Options::of(call)?;
    edit::check_current(target, &options.preconditions, shown)?;
    ask_webhooks(&call.node, target, shown, options.is_dry).await
}

pub(crate) async fn ask_webhooks(
    node: &Node,
    target: &Target,
    old: &Value,
    is_dry_run: bool,
) -> Result<Vec<String>, Error> {
    let review = Review { node, target, operation: Operation::Delete, old: Some(old), is_dry_run };
    let mut warnings = Vec::new();
    admission::mutate(&review, &mut Value::Null, &mut warnings).boxed().await?;
    admission::validate(&review, &Value::Null, &mut warnings).boxed().await?;
    Ok(warnings)
}

/// One attempt. Returns the body of the answer.
async fn delete(
    node: &Node,
    target: &Target,
    options: &Options,
    warnings: &mut Vec<String>,
) -> Result<Value, Error> {
    let (current, key) = (Current::read(node, target).boxed().await?, target.key());
    if current.derived(target).is_some() {
        // Kubernetes would create such an object again at once. kubectl waits until the answer's uid is gone.
        return Ok(success(
            target,
            &json!({"metadata": {"uid": store::new_id(node).uid().to_string()}}),
        ));
    }
    let old = current.old.as_ref().ok_or_else(|| target.not_found())?;
    check_allowed(current.view(), target, options)?;
    edit::check_current(target, &options.preconditions, &old.shown)?;
    warnings.extend(ask_webhooks(node, target, &old.shown, options.is_dry).await?);

    let mut body = current.record.as_deref().map_or_else(|| old.declared.clone(), stored::body);
    if let Some(policy) =
        options.policy.filter(|_| current.record.is_some() && current.view().all_run("0.10.0"))
    {
        finalizers::set(&mut body, ORPHAN, policy == Policy::Orphan);
        finalizers::set(&mut body, FOREGROUND, policy == Policy::Foreground);
    }
    let volume =
        current.record.as_ref().and_then(|it| provisioner::disposable_volume(current.view(), it));
    if let Some(volume) = volume.filter(|_| body["metadata"]["deletionTimestamp"].is_null()) {
        finalizers::set(&mut body, finalizers::DISCARD, true);
        warnings.push(claim_deletion::discarded(volume));
    }
    let grace =
        options.grace_seconds.or(old.shown["spec"]["terminationGracePeriodSeconds"].as_i64());
    let grace = grace.filter(|_| key.kind == "Pod" && crate::pods::lingers(current.view(), &key));
    finalizers::mark(
        &key,
        &mut body,
        node.0.now(),
        grace.map_or(0, |it| it.try_into().unwrap_or(1)),
    );
    let (mut answer, is_held) = (old.shown.clone(), finalizers::hold(current.view(), &key, &body));
    if is_held || matches!(&*key.kind, "Pod" | "PersistentVolumeClaim") {
        copy_meta(
            &mut answer,
            &body,
            &["deletionTimestamp", "deletionGracePeriodSeconds", "finalizers"],
        );
    }
    if !is_held {
        warnings.extend(remove(node, current.view(), target, options.is_dry).boxed().await?);
        if current.record.is_none() {
            // The claim of a StatefulSet's pod comes back, empty, with the same uid.
            stored::set_meta(&mut answer, "uid", store::new_id(node).uid().to_string().into());
        }
        let is_echoed = ECHOED.split(' ').any(|it| it == key.kind);
        return Ok(if is_echoed { answer } else { success(target, &answer) });
    }
    crate::delegation::check_later_deletion(node, target, &body)?;
    if key.kind == "Namespace" {
        let (snapshot, _) = Snapshot::about(node, &Method::DELETE, target).await?;
        warnings.extend(
            claim_deletion::release(node, target, &snapshot, None, true).boxed().await?.warnings,
        );
    }
    if options.is_dry {
        return Ok(answer);
    }
    if answer["metadata"]["generation"].is_number() {
        copy_meta(&mut answer, &body, &["generation"]);
    }
    stored::merge_status(&mut answer, &body);
    store_mark(node, &current, target, body, &mut answer).boxed().await?;
    Ok(answer)
}

/// Stores a marked object, and gives `answer` its identity. The leader may remove the object at any moment.
async fn store_mark(
    node: &Node,
    current: &Current,
    target: &Target,
    body: Value,
    answer: &mut Value,
) -> Result<(), Error> {
    let (key, view, old) = (target.key(), current.view(), current.record.as_deref());
    let (id, spec) =
        (old.map_or_else(|| store::new_id(node), |it| it.id), store::spec(&key, old, &body));
    let revision = if old.is_some_and(|it| it.spec.body == spec.body) {
        return Ok(());
    } else if key.kind == "Pod" {
        // The translation stops the containers.
        let changes =
            store::translate(target, vec![store::translatable(&key, body)?], false, view)?;
        store::commit(node, &current.reading, target, changes, false).await?;
        node.0.backend().view().revision
    } else {
        store::edit(node, view, vec![Edit::PutResource { id, spec: Box::new(spec) }], false).await?
    };
    stored::set_meta(answer, "uid", id.uid().to_string().into());
    stored::set_meta(answer, "resourceVersion", revision.to_string().into());
    Ok(())
}

fn success(target: &Target, object: &Value) -> Value {
    let mut status =
        json!({"kind": "Status", "apiVersion": "v1", "metadata": {}, "status": "Success"});
    status["details"] = target.not_found().details;
    if target.resource.group().0.is_empty() {
        stored::set(&mut status, &["details", "group"], Value::Null);
    }
    stored::set(&mut status, &["details", "uid"], object["metadata"]["uid"].clone());
    status
}

fn check_allowed(view: &View, target: &Target, options: &Options) -> Result<(), Error> {
    let what = match (target.resource.kind(), &*target.name) {
        ("Namespace", "default" | "kube-system" | "kube-public") => {
            "is forbidden: this namespace may not be deleted"
        }
        ("Namespace", name) if name.parse().is_ok_and(|it| view.is_tenant(&it)) => {
            "is a tenant, with accounts and images: remove it with `swarm namespace rm --force`"
        }
        _ if tenant_quota::derived(view, &target.key()).is_some() => {
            "shows the quota of the tenant, which an administrator changes with `swarm namespace update`"
        }
        (kind, _)
            if kind != "Pod"
                && WORKLOADS.contains(&kind)
                && options.policy == Some(Policy::Orphan) =>
        {
            if !swarm_kube::has_0_11(view) && kind == "StatefulSet" {
                return Err(Error::bad("orphaning needs version 0.11.0 on all nodes"));
            }
            let key = target.key();
            if view
                .services_owned_by(Some(&key))
                .filter(|it| it.spec.mode.is_job() || !swarm_kube::has_0_11(view))
                .flat_map(|it| view.tasks_of(it.id))
                .any(|it| it.is_active())
            {
                return Err(Error::bad("the running pods of this workload cannot be orphaned"));
            }
            return Ok(());
        }
        _ => return Ok(()),
    };
    Err(target.error(StatusCode::FORBIDDEN, what))
}

/// Removes an object, unless it has changed since `view`. A Namespace goes with the objects that it still has.
/// Frees the data of claims. Returns the warnings.
pub(crate) async fn remove(
    node: &Node,
    view: &View,
    target: &Target,
    is_dry: bool,
) -> Result<Vec<String>, Error> {
    let key = target.key();
    if current::is_plain(node, view, &key) {
        return store::edit(node, view, vec![Edit::RemoveResource { key }], is_dry)
            .await
            .map(|_| Vec::new());
    }
    let _turn = write_locks::turn(node, &target.namespace).await;
    let (snapshot, reading) = Snapshot::about(node, &Method::DELETE, target).await?;
    store::check_unchanged(view, &snapshot.view, &key)?;
    let (view, record) = (&snapshot.view, current::record(&snapshot, target));
    let orphaned = view.services_owned_by(Some(&key)).find(|it| it.spec.is_orphaned);
    if orphaned.is_some_and(|it| orphans::has_pods(view, it)) {
        return store::edit(node, view, vec![Edit::RemoveResource { key }], is_dry)
            .await
            .map(|_| Vec::new());
    }
    // The claims of a StatefulSet are orphaned too.
    let record = record.filter(|it| {
        key.kind != "StatefulSet"
            || orphaned.is_none() && !finalizers::of(&it.object.json).contains(&ORPHAN)
    });
    let release = claim_deletion::release(node, target, &snapshot, record, is_dry).boxed().await?;
    let mut changes = Changes::default();
    let inside = (key.kind == "Namespace").then(|| links::inside(&key.name));
    if !release.keeps_record {
        // A marked Namespace stays until its volumes are gone.
        let own = view
            .resources
            .get(&key)
            .filter(|it| !(release.is_terminating && stored::is_terminating(it)));
        let all = inside.iter().flat_map(|it| view.resources.linked(it)).chain(own);
        changes = store::translate(
            target,
            all.map(|it| Object::named(it.spec.key.clone())).collect(),
            true,
            view,
        )?;
    }
    // It is normal for a Service or a budget to lose its pods when their workload is deleted first.
    changes.warnings.retain(|it| it.path != "spec.selector");
    changes.objects.extend(release.volumes);
    if inside.is_some() {
        let all = view.services_with(Feature::Namespace(&key.name));
        let left = all.filter(|it| {
            it.spec.is_orphaned && !it.removing && it.spec.namespace.as_str() == key.name
        });
        changes.removed.extend(left.map(|it| it.id.raw()));
    }
    inside.into_iter().for_each(|it| changes.require(view, Query::Link(it)));
    let mut warnings = store::commit(node, &reading, target, changes, is_dry).await?;
    // The key of a Secret that is still in use is removed together with the last workload that uses it.
    warnings.retain(|it| !it.contains(STILL_USED));
    Ok([warnings, release.warnings].concat())
}

/// The path of a stored object, in the version in which its kind is stored.
pub(crate) fn target_of(view: &View, key: &ResourceKey) -> Option<Target> {
    let resource = crate::resource::Resource::of_stored(view, &key.kind)?;
    Some(Target {
        resource,
        namespace: key.namespace.clone(),
        name: key.name.clone(),
        part: String::new(),
    })
}

/// Deletes a stored object for a controller, unless the object has changed.
pub(crate) async fn delete_one(
    node: &Node,
    record: &Resource,
    policy: Option<Policy>,
) -> Result<(), Error> {
    let (view, key) = (node.0.backend().view(), &record.spec.key);
    let Some(now) = view.resources.get(key) else { return Ok(()) };
    let Some(target) = target_of(&view, key) else {
        return store::edit(node, &view, vec![Edit::RemoveResource { key: key.clone() }], false)
            .await
            .map(drop);
    };
    if now.meta != record.meta {
        return Err(store::outdated());
    }
    let mut preconditions = json!({"uid": record.id.uid().to_string()});
    if crate::show::is_as_stored(&key.kind) {
        preconditions["resourceVersion"] = record.meta.version.to_string().into();
    }
    let options = Options { policy, preconditions, ..Options::default() };
    match delete(node, &target, &options, &mut Vec::new()).boxed().await {
        // A record whose service was removed with a native command is not shown.
        Err(error)
            if error.code == StatusCode::NOT_FOUND && text(&error.details["name"]) == key.name =>
        {
            remove(node, &view, &target, false).boxed().await.map(drop)
        }
        other => other.map(drop),
    }
}

/// Deletes the objects that are not marked yet. A refusal does not keep the others from being deleted.
pub(crate) async fn delete_all(
    node: &Node,
    _view: &View,
    records: Vec<Arc<Resource>>,
) -> Result<(), Error> {
    let mut result = Ok(());
    for record in records {
        if !stored::is_terminating(&record) {
            result = result.and(delete_one(node, &record, Some(Policy::Background)).boxed().await);
        }
    }
    result
}

/// Removes a finalizer from an object, and a marked object itself if nothing else holds it.
pub(crate) async fn finalize(node: &Node, record: &Resource, finalizer: &str) -> Result<(), Error> {
    let (view, key, mut body) = (node.0.backend().view(), &record.spec.key, stored::body(record));
    finalizers::set(&mut body, finalizer, false);
    let is_due = stored::is_terminating(record)
        && view.resources.get(key).is_some_and(|it| it.meta == record.meta);
    match target_of(&view, key).filter(|_| is_due && !finalizers::hold(&view, key, &body)) {
        Some(target) => remove(node, &view, &target, false).boxed().await.map(drop),
        None => store::amend(node, record, body).await,
    }
}
