//! `/v1/deploy`: plans or applies a pasted file, as `swarm stack deploy` and `swarm apply` do.

use axum::extract::State;
use axum::response::Response;
use http::StatusCode;
use serde::Serialize;
use swarm_control::declare::Set;
use swarm_model::name::Name;

use super::apply::{self, Options};
use super::pasted::{Content, FILE, FileFormat, PastedFile};
use super::pasted_trial;
use crate::errors::ApiError;
use crate::serving::answer;
use crate::serving::consistency::Read;
use crate::serving::request::{GUARD, Json, Params, Write};
use crate::stacks::deploy::{Release, perform};
use crate::stacks::history::History;
use crate::state::Api;
use crate::types::ApplyAnswer;

#[cfg(test)]
use crate::serving::guards::IfRevision;

const BODY_MAX: usize = 1 << 20;
/// A message may quote the whole file.
const MESSAGE_MAX: usize = 600;

/// What a file does, or why it is refused.
#[derive(Debug, Serialize)]
#[cfg_attr(test, derive(utoipa::ToSchema))]
#[serde(rename_all = "PascalCase")]
pub(crate) struct Deployed {
    format: FileFormat,
    /// The stack or set.
    name: Option<Name>,
    /// Only a dry run lists refusals here. Otherwise they are errors of the request.
    errors: Vec<Mistake>,
    /// Missing if there are errors.
    result: Option<ApplyAnswer>,
}

/// A reason why a file is refused.
#[derive(Debug, Serialize)]
#[cfg_attr(test, derive(utoipa::ToSchema))]
#[serde(rename_all = "PascalCase")]
pub(crate) struct Mistake {
    /// Counts from 1.
    line: Option<u32>,
    message: String,
}

/// Deploys a Compose file, Kubernetes manifests, or a file for `swarm apply`.
#[cfg_attr(test, utoipa::path(post, path = "/v1/deploy", tag = "services", request_body = PastedFile,
    params(("prune" = Option<bool>, Query, description = "remove what the file no longer declares"),
        ("dry-run" = Option<bool>, Query, description = "change nothing, and return a plan"), IfRevision),
    responses((status = 200, body = Deployed, description = "the result"))))]
pub(crate) async fn deploy(
    State(api): State<Api>,
    params: Params,
    write: Write,
    read: Read,
    Json(mut file): Json<PastedFile, BODY_MAX>,
) -> Result<Response, ApiError> {
    params.allow(&["dry-run", "prune", GUARD])?;
    let (is_dry, prune) =
        (params.switch("dry-run")? == Some(true), params.switch("prune")? == Some(true));
    let earlier = match file.name.as_ref().zip(file.release) {
        Some((name, number)) => {
            Some(History::of(&api, &read.view, name).open(&api, number).await?.1)
        }
        None => None,
    };
    let parse = move || {
        pasted_trial::check(&file, earlier.as_ref()).map(|()| (file.read(earlier), file.name))
    };
    let parsed = api.reading.expanding(parse, |parsed| match parsed {
        Ok(((_, Ok(Content::Objects(request))), _)) => super::pasted::weight(request),
        Ok(_) | Err(_) => Default::default(),
    });
    let ((format, content), name) = parsed.await?.map_err(ApiError::too_large)?;
    let is_compose = format == FileFormat::Compose;
    let set = name.clone().map(if is_compose { Set::Stack } else { Set::Named });
    let options = Options { set, prune, pull: is_compose, is_dry, ..Options::default() };
    let result = match content {
        Err(mistakes) => Err(ApiError::invalid(mistakes)),
        Ok(_) if prune && name.is_none() => {
            Err(ApiError::invalid("pruning needs the name of a set"))
        }
        Ok(Content::Manifests(sent)) => {
            Box::pin(super::manifest_files::perform(&api, &options, write, sent))
                .await
                .map(|it| it.0)
        }
        Ok(Content::Objects(request)) => {
            Box::pin(apply::perform(&api, options, write, &read, *request)).await
        }
        Ok(Content::Stack(name, content)) => {
            let release = Release { name, content: *content, earlier: None };
            Box::pin(perform(&api, options, write, &read, release)).await
        }
    };
    let answer =
        |errors, result| answer::json(StatusCode::OK, &Deployed { format, name, errors, result });
    match result {
        Ok(done) => Ok(answer(Vec::new(), Some(done))),
        Err(error) if is_dry && (error.status.is_client_error() || error.code == "unavailable") => {
            Ok(answer::refused(
                error.status,
                answer(error.message.lines().map(mistake).collect(), None),
            ))
        }
        Err(error) => Err(error),
    }
}

/// Splits a line of an error. All parsers begin it with `FILE, line N: `.
fn mistake(text: &str) -> Mistake {
    let parts = text.strip_prefix(FILE).and_then(|it| it.strip_prefix(", line ")?.split_once(": "));
    let (line, message) = parts.unwrap_or(("", text));
    Mistake { line: line.parse().ok(), message: message.chars().take(MESSAGE_MAX).collect() }
}
