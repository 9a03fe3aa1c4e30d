//! Changes: each one is a translation, and one request to `/v1/apply`.

use http::{Method, StatusCode};
use serde_json::{Value, json};
use swarm_kube::{Changes, Finding, Recorded, Request, has_namespace};
use swarm_model::config::ConfigSpec;
use swarm_model::kind::Declaration as _;
use swarm_node::api::types::{ApplyAnswer, ApplyRequest};

use crate::call::Call;
use crate::node::{bytes, parse};
use crate::reply::{self, Error, Reply};
use crate::resource::Target;
use crate::snapshot::{Record, Snapshot};
use crate::{patch, protobuf, show};

const APPLY: &str = "application/apply-patch+yaml";

/// Answers a request that changes an object.
///
/// # Errors
/// When the object is missing, exists already, has changed meanwhile, or is refused.
pub(crate) async fn answer(call: &Call, mut target: Target) -> Result<Reply, Error> {
    let kind = target.resource.kind;
    if target.resource.is_derived() {
        return Err(Error::unsupported(format!("a {kind} can only be read: see `swarm --help`")));
    }
    let body = if call.method == Method::DELETE { Value::Null } else { body(call)? };
    if call.method == Method::POST && target.name.is_empty() {
        target.name = body["metadata"]["name"].as_str().unwrap_or_default().to_owned();
    } else if target.name.is_empty() || call.method == Method::POST {
        return Err(Error::unsupported(
            "objects are changed one by one, and created in their collection",
        ));
    }
    let snapshot = Snapshot::read(&call.node).await?;
    let shown = show::find(&snapshot, &target);
    let is_meant = |it: &&Record| {
        (it.kind(), it.namespace(), it.name()) == (kind, &*target.namespace, &*target.name)
    };
    let record = snapshot.records.iter().find(is_meant).filter(|_| shown.is_some());
    if kind == "Pod" && record.is_none() && shown.is_some() {
        return Err(Error::unsupported(
            "the pod belongs to a workload: change the workload, or use `kubectl rollout restart`",
        ));
    }
    let base = record.map(|it| show::declared(&snapshot, it));
    let object = match (call.method.clone(), base) {
        (Method::DELETE, _) if shown.is_some() => {
            return delete(call, &target, &snapshot, record).await;
        }
        (Method::POST, Some(_)) => return Err(target.error(StatusCode::CONFLICT, "already exists")),
        (Method::POST, None) => body,
        (Method::PATCH, _) if call.media == APPLY && target.part.is_empty() => body,
        (Method::PUT | Method::PATCH, Some(base)) => changed(call, &target, base, body)?,
        _ => return Err(target.not_found()),
    };
    check(&target, &object, shown.as_ref())?;
    let changes = translate(&target, &[object], false, &snapshot)?;
    let configs = changes.objects.iter().filter_map(ConfigSpec::of);
    let planned = configs.filter_map(Recorded::of).next().map(|it| it.json);
    let is_dry = !call.get("dryRun").is_empty();
    let warnings = apply(call, changes, is_dry).await?;
    let after = if is_dry { snapshot } else { Snapshot::read(&call.node).await? };
    let result = match planned.filter(|_| is_dry) {
        Some(planned) => show::planned(after, &target, planned),
        None => show::find(&after, &target),
    };
    let result = result.ok_or_else(|| target.not_found())?;
    let result = if target.part.is_empty() { result } else { show::scale(&result) };
    let code = if shown.is_some() { StatusCode::OK } else { StatusCode::CREATED };
    Ok(reply::warned(reply::json(code, &result), &warnings))
}

fn body(call: &Call) -> Result<Value, Error> {
    if call.media.ends_with("protobuf") {
        let hint = "send this object as JSON: add `--dry-run=client -o yaml | kubectl apply -f -`";
        return protobuf::object(&call.body)
            .ok_or_else(|| Error::new(StatusCode::UNSUPPORTED_MEDIA_TYPE, hint));
    }
    serde_json::from_slice(&call.body)
        .map_err(|error| Error::bad(format!("the body is not JSON: {error}")))
}

/// The object after a PUT or PATCH of it, or of its scale.
fn changed(call: &Call, target: &Target, mut base: Value, body: Value) -> Result<Value, Error> {
    let mut new = if target.part.is_empty() { base.clone() } else { show::scale(&base) };
    match call.media.as_str() {
        _ if call.method == Method::PUT => new = body,
        "application/merge-patch+json" => patch::merge(&mut new, &body, false),
        "application/strategic-merge-patch+json" => patch::merge(&mut new, &body, true),
        "application/json-patch+json" => patch::operations(&mut new, &body).map_err(Error::bad)?,
        other => {
            return Err(Error::new(
                StatusCode::UNSUPPORTED_MEDIA_TYPE,
                format!("{other} is not a patch"),
            ));
        }
    }
    if target.part.is_empty() {
        return Ok(new);
    }
    // Clients omit `replicas` when it is 0.
    let (replicas, version) = (
        new["spec"].get("replicas").unwrap_or(&json!(0)).clone(),
        &new["metadata"]["resourceVersion"],
    );
    patch::merge(
        &mut base,
        &json!({"spec": {"replicas": replicas}, "metadata": {"resourceVersion": version}}),
        false,
    );
    Ok(base)
}

/// Checks that the object matches the path, and that its `resourceVersion` is current.
fn check(target: &Target, object: &Value, shown: Option<&Value>) -> Result<(), Error> {
    let metadata = |name| object["metadata"][name].as_str().filter(|it| !it.is_empty());
    let is_here = metadata("namespace")
        .is_none_or(|it| it == target.namespace || target.namespace.is_empty());
    let is_placed = has_namespace(target.resource.kind) != target.namespace.is_empty();
    if object["kind"] != target.resource.kind
        || metadata("name").unwrap_or_default() != target.name
        || !is_here
        || !is_placed
    {
        return Err(Error::bad(
            "the kind, name or namespace of the object does not match the path",
        ));
    }
    match (metadata("resourceVersion"), shown) {
        (Some(known), Some(shown)) if shown["metadata"]["resourceVersion"] != known => {
            let what = "has been modified: apply your changes to the latest version and try again";
            Err(target.error(StatusCode::CONFLICT, what))
        }
        _ => Ok(()),
    }
}

/// Deletes an object. Deleting a Namespace also deletes its objects.
async fn delete(
    call: &Call,
    target: &Target,
    snapshot: &Snapshot,
    record: Option<&Record>,
) -> Result<Reply, Error> {
    let is_namespace = target.resource.kind == "Namespace";
    if is_namespace && target.name == "default" {
        return Err(
            target.error(StatusCode::FORBIDDEN, "is forbidden: this namespace may not be deleted")
        );
    }
    let options: Value = if call.body.is_empty() { Value::Null } else { body(call)? };
    if options["propagationPolicy"] == "Orphan" || !options["preconditions"].is_null() {
        return Err(Error::bad("orphaning pods and preconditions are not supported"));
    }
    let inside = snapshot.records.iter().filter(|it| is_namespace && it.namespace() == target.name);
    let objects: Vec<Value> = inside.chain(record).map(|it| it.object.json.clone()).collect();
    let is_dry = !call.get("dryRun").is_empty() || !options["dryRun"].is_null();
    let warnings = apply(call, translate(target, &objects, true, snapshot)?, is_dry).await?;
    let details = json!({"name": target.name, "kind": target.resource.plural(), "uid": record.map(|it| it.id)});
    let status = json!({
        "kind": "Status", "apiVersion": "v1", "metadata": {}, "status": "Success", "details": details,
    });
    Ok(reply::warned(reply::ok(&status), &warnings))
}

fn translate(
    target: &Target,
    objects: &[Value],
    delete: bool,
    snapshot: &Snapshot,
) -> Result<Changes, Error> {
    let list = json!({"apiVersion": "v1", "kind": "List", "items": objects}).to_string();
    let objects = swarm_kube::read("request", &list, &target.namespace)
        .map_err(|it| Error::bad(it.reason))?;
    // kubectl sends the objects of a file one by one, in any order.
    let request = Request { objects, delete, may_wait: true, ..Request::default() };
    swarm_kube::translate(&request, &snapshot.state()).map_err(|mistakes| {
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

/// Makes the changes, and returns the warnings.
async fn apply(call: &Call, changes: Changes, is_dry: bool) -> Result<Vec<String>, Error> {
    let request = ApplyRequest::new(changes.objects, changes.services, &changes.removed);
    let body = serde_json::to_vec(&request).map_err(Error::internal)?;
    let answer =
        call.node.send(Method::POST, &format!("/v1/apply?dry-run={is_dry}"), body.into()).await?;
    let answer: ApplyAnswer = parse(&bytes(answer).await?)?;
    Ok(changes.warnings.iter().map(describe).chain(answer.warnings).collect())
}
