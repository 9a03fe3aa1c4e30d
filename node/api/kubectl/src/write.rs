//! Write requests: each is translated, and then stored with one command.
//!
//! A record is the resource that stores an applied Kubernetes object.

use futures::FutureExt as _;
use http::{Method, StatusCode};
use serde_json::{Value, json};
use swarm_control::declare::STILL_USED;
use swarm_kube::{Changes, Finding, Object, Recorded, Request};
use swarm_model::edit::Query;
use swarm_model::resource::ResourceKey;
use swarm_model::view::View;
use swarm_native::{OUTDATED, Reading};

use crate::call::Call;
use crate::edit::{self, Edit, Existing, Verb};
use crate::reply::{self, Error, Reply};
use crate::resource::Target;
use crate::show::Pod;
use crate::snapshot::{Record, Snapshot};
use crate::{
    claim_deletion, generated_name, noop_update, pod_change, protobuf, secret, show, versions,
};

/// The maximum number of attempts for a change. An attempt fails if another user changes the cluster at the same
/// time.
const TRIES: usize = 8;

/// Why an attempt has changed nothing.
enum Failure {
    Refused(Error),
    /// The native API has responded with a conflict. The cause may be a change since the snapshot.
    Outdated,
}

impl From<Error> for Failure {
    fn from(error: Error) -> Self {
        Self::Refused(error)
    }
}

/// Answers a request that changes an object.
///
/// # Errors
/// When the object is missing, exists already, has changed meanwhile, or is refused.
pub(crate) async fn answer(call: &Call, mut target: Target) -> Result<Reply, Error> {
    let kind = target.resource.kind;
    if kind == "Node" && call.method == Method::DELETE {
        return Err(Error::unsupported(format!(
            "kubectl cannot delete nodes: use `swarm node rm {}`",
            target.name
        )));
    }
    if target.resource.is_derived() {
        let why = swarm_kube::why_refused(kind).unwrap_or("change the workload that owns it");
        return Err(Error::unsupported(format!("the kind {kind} is read-only: {why}")));
    }
    if target.name.is_empty() != (call.method == Method::POST) {
        return Err(Error::unsupported(
            "POST needs the path of a collection, and other changes need the path of one object",
        ));
    }
    let mut edit = if call.method == Method::DELETE { None } else { Some(edit(call)?) };
    if let Some(edit) = edit.as_mut().filter(|it| it.verb == Verb::Create) {
        generated_name::add(&mut edit.body)?;
        target.name = edit.body["metadata"]["name"].as_str().unwrap_or_default().to_owned();
    }

    if target.name.len() > swarm_kube::KEY_BYTES_MAX {
        return Err(Error::bad("the name is too long"));
    }
    for _try in 0..TRIES {
        let (snapshot, reading) = Snapshot::about(&call.node, &call.method, &target).await?;
        let warning = new_namespace(&snapshot.view, &target.namespace);
        let done = match (&edit, pod_of_workload(&snapshot, &target)) {
            (Some(edit), Some(pod)) => {
                change_pod(call, &reading, &target, edit, &snapshot, &pod).boxed().await
            }
            (Some(edit), None) => {
                change(call, &reading, &target, edit, snapshot.clone()).boxed().await
            }
            (None, _) => delete(call, &reading, &target, &snapshot).boxed().await,
        };
        match done {
            Ok(reply) => return Ok(reply::warned(reply, warning.as_slice())),
            Err(Failure::Outdated) => {}
            Err(Failure::Refused(error)) => return Err(error),
        }
    }
    let what = "was not changed, because other users keep changing what it depends on: try again";
    Err(target.error(StatusCode::CONFLICT, what))
}

pub(crate) fn edit(call: &Call) -> Result<Edit, Error> {
    let verb = Verb::of(&call.method, &call.media, call.is("force"))?;
    let manager = match call.get("fieldManager") {
        "" if !matches!(verb, Verb::Apply { .. }) => &call.program,
        given => given,
    };
    Ok(Edit {
        verb,
        body: edit::decode(&call.media, &call.body)?,
        manager: manager.to_owned(),
        is_strict: call.get("fieldValidation") == "Strict",
        now: protobuf::time(call.node.0.now()),
    })
}

/// The object that the path names, in the form that clients see, and the object's record. A namespace that exists
/// without being declared, such as `default`, has no record.
fn find<'a>(
    snapshot: &'a Snapshot,
    target: &Target,
) -> Result<Option<(Value, Option<&'a Record>)>, Error> {
    let Some(shown) = show::find(snapshot, target) else { return Ok(None) };
    let kind = target.resource.kind;
    let is_meant = |it: &&Record| {
        (it.kind(), it.namespace(), it.name()) == (kind, &*target.namespace, &*target.name)
    };
    let record = snapshot.records.iter().find(is_meant);
    if kind == "Pod" && record.is_none() {
        return Err(Error::unsupported(
            "the pod belongs to a workload: change the workload's template, which replaces the pods",
        ));
    }
    Ok(Some((shown, record)))
}

/// The pod that the request's path names, if it belongs to a workload.
fn pod_of_workload<'a>(snapshot: &'a Snapshot, target: &Target) -> Option<Pod<'a>> {
    let workloads = snapshot.workloads().filter(|it| {
        target.resource.kind == "Pod" && it.kind() != "Pod" && it.namespace() == target.namespace
    });
    workloads.flat_map(|it| Pod::of(snapshot, it)).find(|it| it.name == target.name)
}

/// Changes the labels and annotations of a workload's pod.
async fn change_pod(
    call: &Call,
    reading: &Reading,
    target: &Target,
    edit: &Edit,
    snapshot: &Snapshot,
    pod: &Pod<'_>,
) -> Result<Reply, Failure> {
    let (changes, planned) = pod_change::plan(snapshot, target, edit, pod)?;
    if changes.resources.is_empty() {
        return Ok(reply::ok(&call.node.shown("Pod", planned)));
    }
    let is_dry = !call.get("dryRun").is_empty();
    let warnings = apply(call, reading, target, changes, is_dry).await?;
    let after = if is_dry { None } else { show::find(&Snapshot::read(&call.node).await?, target) };
    Ok(reply::warned(reply::ok(&call.node.shown("Pod", after.unwrap_or(planned))), &warnings))
}

/// Creates or changes an object.
async fn change(
    call: &Call,
    reading: &Reading,
    target: &Target,
    edit: &Edit,
    snapshot: Snapshot,
) -> Result<Reply, Failure> {
    let found = find(&snapshot, target)?;
    let is_settled = matches!(found, Some((_, Some(record))) if !record.object.waits);
    let mut old = match found {
        Some((shown, Some(record))) => {
            Some(Existing { declared: show::declared(&snapshot, record), shown })
        }
        Some((shown, None)) if target.resource.kind == "Namespace" && edit.verb != Verb::Create => {
            let metadata = json!({"name": target.name});
            let declared = json!({"apiVersion": "v1", "kind": "Namespace", "metadata": metadata});
            Some(Existing { declared, shown })
        }
        Some(_) | None => None,
    };
    if let Some(old) = &mut old {
        secret::reveal(&call.node, &mut old.declared).await?;
        secret::reveal(&call.node, &mut old.shown).await?;
    }
    let mut new = edit.result(target, old.as_ref())?;
    let object = to_record(target, &mut new, old.as_ref().map(|it| &it.declared))?;
    let mut changes = translate(target, vec![object.clone()], false, &snapshot)?;
    if is_settled && old.as_ref().is_some_and(|old| noop_update::is_echo(&new, old)) {
        // The client has sent back the object that it read, so store only the record. Applying the translation
        // would revert changes that were made through the native API and that the object does not show.
        changes.keep_record_of(&object);
        // Only an apply says that the object should exist. A patch that removes finalizers means the opposite.
        if !matches!(edit.verb, Verb::Apply { .. }) {
            changes.keep_deletion();
        }
    }
    let record = changes.resources.iter().find(|it| it.key == target.key());
    let is_dry = !call.get("dryRun").is_empty();
    let planned =
        record.filter(|_| is_dry).and_then(|it| Recorded::of(it, &snapshot.view)).map(|it| it.json);
    let warnings = apply(call, reading, target, changes, is_dry).await?;
    let after =
        if is_dry { snapshot } else { Snapshot::about(&call.node, &call.method, target).await?.0 };
    let result = match planned {
        Some(planned) => show::planned(after, target, planned),
        None => show::find(&after, target),
    };
    let mut result = result.ok_or_else(|| target.not_found())?;
    if target.resource.kind == "Secret" {
        secret::reveal(&call.node, &mut result).await?;
        // Return the values that the client has sent. The client already knows these values, so returning them is
        // safe even in a dry run or on a worker.
        result["data"] = new.get("data").cloned().unwrap_or_else(|| json!({}));
    }
    let result =
        versions::convert(call.node.shown(target.resource.kind, result), target.resource.version);
    let result = if target.part.is_empty() { result } else { show::scale(&result) };
    let code = if old.is_some() { StatusCode::OK } else { StatusCode::CREATED };
    Ok(reply::warned(reply::json(code, &result), &warnings))
}

/// Turns `new` into the input of the translation. Adds the metadata that the object's record must store: the
/// managed fields and, for a Secret, the generation.
fn to_record(target: &Target, new: &mut Value, old: Option<&Value>) -> Result<Object, Error> {
    // The managers are half of the text, and the translation does not read them.
    let managers = new["metadata"]["managedFields"].take();
    let mut object = edit::only(&new.to_string(), &target.namespace)?;
    if managers.as_array().is_some_and(|it| !it.is_empty()) {
        object.bookkeeping.insert("managedFields".to_owned(), managers.clone());
    }
    new["metadata"]["managedFields"] = managers;
    if let Some(old) = old.filter(|_| target.resource.kind == "Secret") {
        // The record of a Secret has no values. Instead, the record counts how often the values have changed, so
        // that watches see each change.
        let count = old["metadata"]["generation"].as_u64().unwrap_or_default();
        let values = |it: &Value| it["data"].as_object().cloned().unwrap_or_default();
        let count = count + u64::from(values(old) != values(new));
        object.bookkeeping.extend((count > 0).then(|| ("generation".to_owned(), count.into())));
    }
    Ok(object)
}

/// Deletes an object. Deleting a Namespace also deletes its objects. Frees the data of deleted volume claims.
async fn delete(
    call: &Call,
    reading: &Reading,
    target: &Target,
    snapshot: &Snapshot,
) -> Result<Reply, Failure> {
    let (mut shown, record) = find(snapshot, target)?.ok_or_else(|| target.not_found())?;
    let is_namespace = target.resource.kind == "Namespace";
    if is_namespace && target.name == "default" {
        let what = "is forbidden: this namespace may not be deleted";
        return Err(target.error(StatusCode::FORBIDDEN, what).into());
    }
    if is_namespace
        && target.name.parse().is_ok_and(|it| snapshot.view.namespaces.tenant(&it).is_some())
    {
        let what =
            "is a tenant, with accounts and images: remove it with `swarm namespace rm --force`";
        return Err(target.error(StatusCode::FORBIDDEN, what).into());
    }
    let options =
        if call.body.is_empty() { Value::Null } else { edit::decode(&call.media, &call.body)? };
    let orphans = options["propagationPolicy"] == "Orphan" || options["orphanDependents"] == true;
    if orphans || call.get("propagationPolicy") == "Orphan" {
        return Err(Error::bad("orphaning pods is not supported").into());
    }
    if !options["preconditions"].is_null() {
        secret::reveal(&call.node, &mut shown).await?;
        edit::check_current(target, &options["preconditions"], &shown)?;
    }
    let is_dry = !call.get("dryRun").is_empty() || !options["dryRun"].is_null();
    let release = claim_deletion::release(call, target, snapshot, record, is_dry).boxed().await?;
    let mut changes = Changes::default();
    if !release.keeps_record {
        let inside =
            snapshot.records.iter().filter(|it| is_namespace && it.namespace() == target.name);
        let objects = inside.chain(record).map(|it| edit::only(&it.object.json.to_string(), ""));
        changes = translate(target, objects.collect::<Result<_, _>>()?, true, snapshot)?;
    }
    // Drop warnings about selectors. It is normal for a Service or PodDisruptionBudget to lose its pods when the
    // pods' workload is deleted first.
    changes.warnings.retain(|it| it.path != "spec.selector");
    changes.objects.extend(release.volumes);
    if is_namespace {
        changes.require(&snapshot.view, Query::Link(swarm_kube::links::inside(&target.name)));
    }
    let mut warnings = apply(call, reading, target, changes, is_dry).await?;
    // Drop the warnings that keys of a Secret are still in use. Such a key is removed together with the last
    // workload that uses it.
    warnings.retain(|it| !it.contains(STILL_USED));
    warnings.extend(release.warnings);
    // kubectl waits until the object with this UID is gone. The UID of a namespace without a record is its name.
    let uid =
        if release.is_terminating { json!(target.name) } else { json!(record.map(|it| it.id)) };
    let details = json!({"name": target.name, "kind": target.resource.plural(), "uid": uid});
    let status = json!({
        "kind": "Status", "apiVersion": "v1", "metadata": {}, "status": "Success", "details": details,
    });
    Ok(reply::warned(reply::ok(&status), &warnings))
}

fn translate(
    target: &Target,
    objects: Vec<Object>,
    delete: bool,
    snapshot: &Snapshot,
) -> Result<Changes, Error> {
    // kubectl sends the objects of a file one by one, in any order, so a workload may have to wait for objects
    // that it needs.
    let request = Request { objects, delete, may_wait: true, ..Request::default() };
    swarm_kube::translate(&request, &snapshot.view).map_err(|mistakes| {
        let (kind, name) = (target.resource.kind, &target.name);
        let cause = |it: &Finding| {
            json!({
                "reason": "FieldValueInvalid", "field": field_path(it), "message": it.reason,
            })
        };
        let all: Vec<String> = mistakes.iter().map(describe).collect();
        Error {
            details: json!({
                "kind": kind, "name": name, "causes": mistakes.iter().map(cause).collect::<Value>(),
            }),
            ..Error::new(
                StatusCode::UNPROCESSABLE_ENTITY,
                format!("{kind} {name:?} is invalid: {}", all.join("; ")),
            )
        }
    })
}

fn field_path(finding: &Finding) -> String {
    match finding.file.is_empty() || finding.path.is_empty() {
        true => format!("{} {}", finding.object, finding.path).trim_end().to_owned(),
        false => finding.path.clone(),
    }
}

fn describe(finding: &Finding) -> String {
    format!("{}: {}", field_path(finding), finding.reason)
}

/// Stores the changes, unless the target or anything that the translation has read has changed since `reading`.
/// Returns the warnings.
async fn apply(
    call: &Call,
    reading: &Reading,
    target: &Target,
    mut changes: Changes,
    is_dry: bool,
) -> Result<Vec<String>, Failure> {
    for query in [Query::Resource, Query::Owned] {
        changes.require(reading.view(), query(target.key()));
    }
    let warnings = changes.warnings.iter().map(describe).collect();
    match call.node.0.commit(reading, changes, is_dry).await {
        Ok(more) => Ok([warnings, more].concat()),
        Err(refusal) if refusal.body.code == OUTDATED => Err(Failure::Outdated),
        // kubectl would take a 404 to be about the target, but it is about another object, such as an image.
        Err(refusal) if refusal.status == StatusCode::NOT_FOUND => {
            Err(Error::bad(refusal.body.message).into())
        }
        Err(refusal) => Err(Error::new(refusal.status, refusal.body.message).into()),
    }
}

/// The warning for the first object of a namespace that was not declared, which may be a typing mistake.
fn new_namespace(view: &View, name: &str) -> Option<String> {
    let exists = matches!(name, "" | "default")
        || name.parse().is_ok_and(|it| view.namespaces.get(&it).is_some())
        || view.resources.get(&ResourceKey::new("Namespace", "", name)).is_some()
        || view.resources.linked(&swarm_kube::links::inside(name)).next().is_some();
    (!exists).then(|| format!("the namespace {name} is new: this is its first object"))
}
