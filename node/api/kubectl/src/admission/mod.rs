//! Admission webhooks: servers that may change or refuse a request. Conversion webhooks share their client.
//!
//! No webhook sees a request about the configuration of webhooks, so a broken one can always be removed.

mod client;
mod configuration;
mod hook;
mod question;
mod review;
mod template;

use futures::FutureExt as _;
use futures::future::join_all;
use serde_json::{Value, json};

pub(crate) use self::client::call;
pub(crate) use self::configuration::prepare;
use self::hook::{Hook, MUTATING, VALIDATING};
use self::question::ask;
pub(crate) use self::review::{Operation, Review};
use crate::call::Call;
use crate::reply::Error;
use crate::resource::Target;
use crate::stored::{items, text};

/// Lets the mutating webhooks change `object`, which is null for a deletion. Returns whether one has changed it.
pub(crate) async fn mutate(
    review: &Review<'_>,
    object: &mut Value,
    warnings: &mut Vec<String>,
) -> Result<bool, Error> {
    let hooks = Hook::all(review, MUTATING);
    if hooks.is_empty() {
        return Ok(false);
    }
    let mut is_changed = in_turn(&hooks, review, object, warnings).boxed().await?;
    if let Some((target, mut pod)) = template::new_pod(review, object)
        && in_turn(&hooks, &review.creating(&target), &mut pod, warnings).boxed().await?
    {
        template::adopt(review, object, &pod);
        is_changed = true;
    }
    Ok(is_changed)
}

/// Asks each webhook, and then once more those that want to see the changes of later ones.
async fn in_turn(
    hooks: &[Hook],
    review: &Review<'_>,
    object: &mut Value,
    warnings: &mut Vec<String>,
) -> Result<bool, Error> {
    let (mut changes, mut seen) = (0, vec![None; hooks.len()]);
    for is_first in [true, false] {
        for (hook, seen) in hooks.iter().zip(&mut seen) {
            let is_due = is_first || hook.repeats() && seen.is_some_and(|it| it < changes);
            if is_due && let Some(answer) = ask(hook, review, object).await? {
                warnings.extend(answer.warnings);
                if let Some(changed) = answer.changed {
                    (*object, changes) = (changed, changes + 1);
                }
                *seen = Some(changes);
            }
        }
    }
    Ok(changes > 0)
}

/// Asks all validating webhooks at once.
pub(crate) async fn validate(
    review: &Review<'_>,
    object: &Value,
    warnings: &mut Vec<String>,
) -> Result<(), Error> {
    let hooks = Hook::all(review, VALIDATING);
    if hooks.is_empty() {
        return Ok(());
    }
    let pod = template::new_pod(review, object);
    let of_pod = pod.as_ref().map(|(target, pod)| (review.creating(target), pod));
    let mut questions = Vec::new();
    for hook in &hooks {
        questions.push(ask(hook, review, object).boxed());
        if let Some((review, pod)) = &of_pod {
            questions.push(ask(hook, review, pod).boxed());
        }
    }
    for answer in join_all(questions).await {
        warnings.extend(answer?.unwrap_or_default().warnings);
    }
    Ok(())
}

/// The warning for a new policy about pods, in a cluster with users to whom it may be meant to apply.
pub(crate) fn limit_of(review: &Review<'_>, new: &Value) -> Option<String> {
    if review.target.resource.kind() != VALIDATING || review.old.is_some() {
        return None;
    }
    let rules = items(&new["webhooks"]).iter().flat_map(|it| items(&it["rules"]));
    let mut resources = rules.flat_map(|it| items(&it["resources"])).map(text);
    let has_users =
        review.node.0.backend().access().accounts().values().any(|it| it.name.namespace.is_none());
    let warning = "webhooks see neither native services nor `swarm exec`: confine users with a tenant, or with \
        `swarm namespace update --level`";
    (has_users
        && resources.any(|it| matches!(it.split('/').next(), Some("pods" | "deployments" | "*"))))
    .then(|| warning.to_owned())
}

/// Reviews a request that stores no object: a session, or an eviction. Other requests pass.
pub(crate) async fn check_action(call: &Call, target: &Target) -> Result<(), Error> {
    let (operation, kind) = match target.part.as_str() {
        "exec" => (Operation::Connect, "PodExecOptions".to_owned()),
        "attach" => (Operation::Connect, "PodAttachOptions".to_owned()),
        "portforward" => (Operation::Connect, "PodPortForwardOptions".to_owned()),
        "proxy" => (Operation::Connect, format!("{}ProxyOptions", target.resource.kind())),
        "eviction" => (Operation::Create, "Eviction".to_owned()),
        _ => return Ok(()),
    };
    let mut object = json!({"kind": kind, "apiVersion": "v1"});
    if operation == Operation::Create {
        object["apiVersion"] = "policy/v1".into();
        object["metadata"] = json!({"name": target.name, "namespace": target.namespace});
    } else if matches!(target.part.as_str(), "exec" | "attach") {
        object["container"] = call.get("container").into();
        object["command"] = call.all("command").into();
        for stream in ["stdin", "stdout", "stderr", "tty"] {
            object[stream] = call.is(stream).into();
        }
    }
    let is_dry_run = operation == Operation::Create && call.get("dryRun") == "All";
    let review = Review { node: &call.node, target, operation, old: None, is_dry_run };
    // The action follows the request, so the validating webhooks must see that, and not a changed copy.
    mutate(&review, &mut object.clone(), &mut Vec::new()).await?;
    validate(&review, &object, &mut Vec::new()).await
}
