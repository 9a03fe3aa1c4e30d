//! `/v1/services/{ref}/accept-loss`: lets the tasks of a service start without their lost data.

use axum::extract::{Path, State};
use axum::response::Response;
use http::StatusCode;
use swarm_control::node_names::NodeNames;
use swarm_data::guard::judge_loss;
use swarm_model::id::RequestId;
use swarm_model::kind::Kind;
use swarm_model::view::View;

use crate::errors::ApiError;
use crate::serving::request::{Params, Write};
use crate::serving::{answer, resolve, write_response};
use crate::state::Api;
use crate::types::Written;

/// Gives up the lost data of a service, so that its tasks start empty. Data that still exist are never touched.
#[cfg_attr(test, utoipa::path(post, path = "/v1/services/{ref}/accept-loss", tag = "services",
    params(("ref" = String, Path, description = "id, name, or unique prefix of the id"),
        ("slot" = Option<u32>, Query, description = "give up only the data of this slot"),
        ("node" = Option<String>, Query, description = "the node to which the folders were copied")),
    responses((status = 200, description = "the warnings name what was given up", body = Written))))]
pub(crate) async fn accept(
    State(api): State<Api>,
    Path(reference): Path<String>,
    params: Params,
    write: Write,
) -> Result<Response, ApiError> {
    let slot = slot(params.allow(&["slot", "node"])?.text("slot"))?;
    let find = |view: &View| -> Result<_, ApiError> {
        let service = resolve::service(view, &reference)?;
        resolve::certain(Kind::Service, &reference, service.spec.name.as_str())?;
        Ok(service.id)
    };
    let id = api.settle(&reference, find).await?;
    // An old view could show a loss that an import has already made good.
    let no_quorum = |_stale| ApiError::no_quorum(format!("no quorum: {}", api.standing()));
    api.barrier().await.map_err(no_quorum)?;
    let view = api.backend.view();
    let heir = params.text("node").map(|node| resolve::node(&view, node, api.backend.node_id()));
    let heir = heir.transpose()?.map(|node| node.id);
    let verdict = view.services.get(&id).map(|service| judge_loss(&view, service, slot, heir));
    let losses = verdict.transpose().map_err(ApiError::conflict)?.unwrap_or_default();
    let (names, mut written, mut warnings) = (NodeNames::of(&view), None, Vec::new());
    for (number, (loss, op)) in (0..).zip(losses) {
        // The cluster remembers the result of a request id, so each command needs its own id.
        let request = RequestId::from_raw(write.request.raw().wrapping_add(number));
        let applied = api.try_propose(&write, request, op).await.map_err(|it| api.refused(it))?;
        written = Some(write_response::of(&applied, id));
        let (name, node) = (loss.name, names.get(loss.node));
        let warning = match heir.map(|heir| names.get(heir)) {
            Some(heir) => {
                format!("{name} is now used on node {heir}, and no longer on node {node}")
            }
            None => format!("gave up the data of {name} on node {node}"),
        };
        if !warnings.contains(&warning) {
            warnings.push(warning);
        }
    }
    let Some(written) = written else {
        let which = slot.map(|slot| format!("slot {slot} of ")).unwrap_or_default();
        let why = match heir {
            Some(_) => format!(
                "has no folder that can move: if a task uses it, first run `swarm service scale {reference}=0`"
            ),
            None => "has lost no data; data on a node that is down count as lost only after \
                     `swarm node rm --force`"
                .to_owned(),
        };
        return Err(ApiError::conflict(format!("{which}service {reference} {why}")));
    };
    Ok(answer::json(StatusCode::OK, &Written { warnings, ..written }))
}

/// Parses the query parameter `slot`.
pub(crate) fn slot(text: Option<&str>) -> Result<Option<u32>, ApiError> {
    let parse = |text: &str| {
        let number = text.parse::<u32>().ok().filter(|it| *it > 0);
        number.ok_or_else(|| ApiError::invalid("slot must be a number, at least 1"))
    };
    text.map(parse).transpose()
}
