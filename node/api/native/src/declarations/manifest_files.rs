//! `/v1/manifests`: reads files of Kubernetes objects, and applies or deletes those.

use axum::extract::State;
use axum::response::Response;
use http::StatusCode;
use swarm_manifest::weight::Weight;

use super::apply::BODY_MAX;
use super::manifests::{Removal, refused};
use super::options::{Occasion, Options};
use crate::budget::Limit;
use crate::errors::ApiError;
use crate::serving::answer;
use crate::serving::consistency::Read;
use crate::serving::request::{GUARD, Json, Params, Write};
use crate::state::Api;
use crate::types::{ApplyAnswer, ManifestRequest};

#[cfg(test)]
use crate::{serving::guards::IfRevision, types::ErrorBody};

const NAME_BYTES_MAX: usize = 4096;

/// Applies or deletes Kubernetes objects, all or none.
#[cfg_attr(test, utoipa::path(post, path = "/v1/manifests", tag = "services", request_body = ManifestRequest,
    params(("set" = Option<String>, Query, description = "name of the set that new objects belong to"),
        ("prune" = Option<bool>, Query, description = "remove the objects of the set that are not declared"),
        ("pull" = Option<bool>, Query, description = "resolve the tags of images again"),
        ("dry-run" = Option<bool>, Query, description = "change nothing, and return a plan"), IfRevision),
    responses((status = 200, body = ApplyAnswer, description = "the result for each object"),
        (status = 400, body = ErrorBody, description = "the message has a line for each mistake"))))]
pub(crate) async fn apply(
    State(api): State<Api>,
    params: Params,
    write: Write,
    Json(sent): Json<ManifestRequest, BODY_MAX>,
) -> Result<Response, ApiError> {
    let options = Options::of(params.allow(&["set", "prune", "pull", "dry-run", GUARD])?)?;
    let (done, read) = Box::pin(perform(&api, &options, write, sent)).await?;
    Ok(if options.is_dry { read.answer(&done) } else { answer::json(StatusCode::OK, &done) })
}

/// Applies or plans `sent`. Also returns the state that was compared with it.
pub(crate) async fn perform(
    api: &Api,
    options: &Options,
    write: Write,
    sent: ManifestRequest,
) -> Result<(ApplyAnswer, Read), ApiError> {
    let home = api.backend.selection().namespace().unwrap_or_default();
    let (files, namespace) = (sent.files, sent.namespace.unwrap_or_else(|| home.to_string()));
    // Each object gets a copy of both.
    if namespace.len() > NAME_BYTES_MAX || files.iter().any(|it| it.name.len() > NAME_BYTES_MAX) {
        return Err(ApiError::invalid("the namespace or the name of a file is too long"));
    }
    let (prunes, limit) = (options.prune, Limit::of(&api.backend));
    let objects = api.reading.alone(move || read_all(&files, &namespace, prunes, limit)).await??;
    let removal = if sent.delete { Removal::Named } else { Removal::Pruned };
    let occasion = if sent.delete { Occasion::Removal } else { Occasion::Deploy };
    super::hooks::apply(api, &Options { occasion, ..options.clone() }, write, objects, removal)
        .await
}

fn read_all(
    files: &[crate::types::ManifestFile],
    namespace: &str,
    prunes: bool,
    limit: Limit,
) -> Result<Vec<swarm_kube::Object>, ApiError> {
    let (mut all, mut weight) = (Vec::new(), Weight::default());
    for file in files {
        // An object without the name of a file would count as one that the cluster stores.
        let name = if file.name.is_empty() { "request" } else { &file.name };
        limit.check(Weight::of_json(file.text.as_bytes()))?;
        let objects = swarm_kube::read(name, &file.text, namespace).map_err(|it| refused(&[it]))?;
        if objects.is_empty() && prunes && files.len() > 1 {
            return Err(ApiError::invalid(format!(
                "{name} has no objects: to prune those that it had, delete the file"
            )));
        }
        objects.iter().for_each(|it| weight += it.weight());
        limit.check(weight)?;
        all.extend(objects);
    }
    Ok(all)
}
