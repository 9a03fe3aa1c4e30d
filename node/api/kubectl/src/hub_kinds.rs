//! Requests for the kinds Site and Fleet, which the native API derives from the records of a hub.

use futures::FutureExt as _;
use http::{Method, StatusCode};
use serde_json::{Value, json};
use swarm_native::HubKind;

use crate::call::Call;
use crate::edit::{self, Edit, Existing, Verb};
use crate::filter::Filter;
use crate::hub_watch::{self, Source};
use crate::output::Output;
use crate::reply::{self, Error, Reply};
use crate::resource::Target;
use crate::write;

/// How often a change is computed again after another one came first.
const TRIES: usize = 4;

pub(crate) async fn answer(call: &Call, kind: HubKind, mut target: Target) -> Result<Reply, Error> {
    call.node.read_cluster().await?;
    if call.method == Method::GET {
        return read(call, kind, target).boxed().await;
    }
    if target.name.is_empty() != (call.method == Method::POST) {
        return Err(Error::unsupported("sites and fleets are changed one at a time"));
    }
    if call.method == Method::DELETE {
        return delete(call, kind, &target).boxed().await;
    }
    let edit = write::edit(call)?;
    if edit.verb == Verb::Create {
        let name = edit.body["metadata"]["name"].as_str().filter(|it| !it.is_empty());
        name.ok_or_else(|| Error::bad("metadata.name is missing"))?.clone_into(&mut target.name);
    }
    let mut tries = 1..TRIES;
    loop {
        match change(call, kind, &target, &edit).boxed().await {
            Err(error) if error.code == StatusCode::CONFLICT && tries.next().is_some() => {}
            answer => return answer,
        }
    }
}

async fn find(call: &Call, kind: HubKind, target: &Target) -> Result<Option<Value>, Error> {
    Ok(kind.read(&call.node.0, &target.namespace, &target.name).await?.pop())
}

async fn read(call: &Call, kind: HubKind, target: Target) -> Result<Reply, Error> {
    let source =
        Source { node: call.node.clone(), kind, filter: Filter::of(call, &target)?, target };
    let mut output = Output::of(call, &source.target.resource)?;
    let mut items = source.objects().await?;
    if call.is("watch") {
        return Ok(hub_watch::start(call, source, output, items));
    }
    if !source.target.name.is_empty() {
        let object = items.pop().ok_or_else(|| source.target.not_found())?;
        return Ok(reply::ok(&output.single(object)));
    }
    let mut list = output.head(json!({"resourceVersion": hub_watch::version(&items).to_string()}));
    let field = if output.is_table { "rows" } else { "items" };
    list[field] = items.into_iter().map(|it| output.entry(it)).collect();
    Ok(reply::ok(&list))
}

async fn change(call: &Call, kind: HubKind, target: &Target, edit: &Edit) -> Result<Reply, Error> {
    let old =
        find(call, kind, target).await?.map(|shown| Existing { declared: shown.clone(), shown });
    let mut new = edit.result(target, old.as_ref())?;
    new["metadata"]["resourceVersion"] =
        json!(old.as_ref().map(|it| &it.shown["metadata"]["resourceVersion"]));
    if kind == HubKind::Fleet {
        new["metadata"]["namespace"] = target.namespace.as_str().into();
    }
    let is_dry = !call.get("dryRun").is_empty();
    let warnings =
        kind.write(&call.node.0, new.clone(), is_dry).await.map_err(|it| match it.status {
            // kubectl would take a 404 to be about the target, but it is about another object, such as an image.
            StatusCode::NOT_FOUND => Error::bad(it.body.message),
            _ => it.into(),
        })?;
    let stored = if is_dry { None } else { find(call, kind, target).await? };
    let code = if old.is_some() { StatusCode::OK } else { StatusCode::CREATED };
    Ok(reply::warned(reply::json(code, &stored.unwrap_or(new)), &warnings))
}

async fn delete(call: &Call, kind: HubKind, target: &Target) -> Result<Reply, Error> {
    let object = find(call, kind, target).await?.ok_or_else(|| target.not_found())?;
    let options =
        if call.body.is_empty() { Value::Null } else { edit::decode(&call.media, &call.body)? };
    let orphans = options["propagationPolicy"] == "Orphan" || options["orphanDependents"] == true;
    if kind == HubKind::Fleet && (orphans || call.get("propagationPolicy") == "Orphan") {
        return Err(Error::bad("orphaning the services of a fleet is not supported"));
    }
    edit::check_current(target, &options["preconditions"], &object)?;
    if call.get("dryRun").is_empty() && options["dryRun"].is_null() {
        let mut tries = 1..TRIES;
        while let Err(refusal) = kind.delete(&call.node.0, &object).await {
            if refusal.status != StatusCode::CONFLICT || tries.next().is_none() {
                return Err(refusal.into());
            }
        }
    }
    let details = json!({"name": target.name, "kind": target.resource.plural(), "uid": object["metadata"]["uid"]});
    Ok(reply::ok(&json!({
        "kind": "Status", "apiVersion": "v1", "metadata": {}, "status": "Success", "details": details,
    })))
}
