//! Converts custom objects between the versions of their kind, through the definition's webhook if it has one.

use std::time::Duration;

use serde_json::{Value, json};

use crate::node::Node;
use crate::reply::Error;
use crate::resource::Resource;
use crate::stored::{entries, items, text};
use crate::{admission, custom};

const TIMEOUT: Duration = Duration::from_secs(30);
/// A review is full at this size.
const REVIEW_BYTES: usize = 512 << 10;

/// Converts objects to the version of `wanted`. Each first gets the present defaults of its own version.
///
/// # Errors
/// When the webhook fails.
pub(crate) async fn convert(
    node: &Node,
    wanted: &Resource,
    objects: &mut [Value],
) -> Result<(), Error> {
    let webhook =
        wanted.definition().map(|it| &it.webhook).filter(|it| it["clientConfig"].is_object());
    let (mut batch, mut bytes) = (Vec::new(), 0);
    for object in objects {
        let Some(version) = object["apiVersion"].as_str() else { continue };
        if let Some(own) = wanted.in_version(version) {
            custom::prune(&own, object);
            custom::default(&own, object);
        }
        match webhook {
            _ if object["apiVersion"] == wanted.version() => {}
            None => {
                object["apiVersion"] = wanted.version().into();
                custom::prune(wanted, object);
            }
            Some(webhook) => {
                bytes += object.to_string().len();
                batch.push(object);
                if bytes > REVIEW_BYTES {
                    review(node, wanted, webhook, std::mem::take(&mut batch)).await?;
                    bytes = 0;
                }
            }
        }
    }
    match webhook {
        Some(webhook) if !batch.is_empty() => review(node, wanted, webhook, batch).await,
        _ => Ok(()),
    }
}

async fn review(
    node: &Node,
    wanted: &Resource,
    webhook: &Value,
    batch: Vec<&mut Value>,
) -> Result<(), Error> {
    let about = format!(
        "conversion webhook for {}, Kind={}",
        text(&batch[0]["apiVersion"]),
        wanted.object_kind()
    );
    let failed = |why: &str| Error::internal(format!("{about} failed: {why}"));
    let version = items(&webhook["conversionReviewVersions"])
        .iter()
        .map(text)
        .find(|it| matches!(*it, "v1" | "v1beta1"));
    let uid = format!("{:032x}", node.0.backend().draw_id());
    let request = json!({
        "apiVersion": format!("apiextensions.k8s.io/{}", version.unwrap_or("v1")), "kind": "ConversionReview",
        "request": {"uid": uid, "desiredAPIVersion": wanted.version(), "objects": batch},
    });
    let answer = Box::pin(admission::call(node, &webhook["clientConfig"], &request, TIMEOUT)).await;
    let response = &answer.map_err(|it| failed(&it))?["response"];
    let converted = items(&response["convertedObjects"]);
    if response["result"]["status"] != "Success" {
        return Err(failed(
            response["result"]["message"]
                .as_str()
                .unwrap_or("response.result.status is not Success"),
        ));
    } else if response["uid"] != uid || converted.len() != batch.len() {
        return Err(failed("the response has another uid or number of objects than the request"));
    }
    for (old, new) in batch.into_iter().zip(converted) {
        *old = accepted(wanted, old, new).map_err(|it| failed(&it))?;
    }
    Ok(())
}

/// A webhook may change only the labels and annotations of the metadata.
fn accepted(wanted: &Resource, old: &Value, new: &Value) -> Result<Value, String> {
    if new["apiVersion"] != wanted.version() {
        return Err(format!("invalid groupVersion: expected {}", wanted.version()));
    }
    for pointer in ["/kind", "/metadata/name", "/metadata/namespace", "/metadata/uid"] {
        if new.pointer(pointer) != old.pointer(pointer) {
            return Err(format!(
                "a converted object must have the same {}",
                pointer[1..].replace('/', ".")
            ));
        }
    }
    let mut metadata = old["metadata"].as_object().cloned().unwrap_or_default();
    for name in ["labels", "annotations"] {
        let given = &new["metadata"][name];
        if entries(given).any(|it| !it.1.is_string()) {
            return Err(format!("metadata.{name} must have only strings"));
        }
        metadata.remove(name);
        metadata.extend(entries(given).next().map(|_| (name.to_owned(), given.clone())));
    }
    let mut new = new.clone();
    new["metadata"] = metadata.into();
    custom::prune(wanted, &mut new);
    Ok(new)
}
