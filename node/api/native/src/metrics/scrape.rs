//! `/metrics` and `/metrics/cluster`: the series that Prometheus scrapes.

use axum::extract::State;
use axum::response::{IntoResponse as _, Response};
use http::{HeaderMap, header};
use swarm_gate::remote::metrics::{Answer, Question};
use swarm_metrics::{Exposition, Format};

use super::{containers, federation, objects};
use crate::budget;
use crate::errors::ApiError;
use crate::serving::request::Params;
use crate::serving::resolve;
use crate::state::Api;

/// The series of one node and its tasks, read at this moment.
#[cfg_attr(test, utoipa::path(get, path = "/metrics", tag = "metrics", operation_id = "node_metrics",
    params(("node" = Option<String>, Query, description = "another node, which this node asks"),
        ("machine" = Option<bool>, Query, description = "false leaves out the series of node_exporter")),
    responses((status = 200, description = "the series", body = String, content_type = "text/plain"))))]
pub(crate) async fn of_node(
    State(api): State<Api>,
    params: Params,
    headers: HeaderMap,
) -> Result<Response, ApiError> {
    let with_machine = params.allow(&["node", "machine"])?.switch("machine")?.unwrap_or(true);
    scrape(api, params.text("node"), with_machine, move |series| respond(&headers, series)).await
}

/// Asks `node`, or else this node, for its series. `finish` may take long.
pub(crate) async fn scrape<T: Send + 'static>(
    api: Api,
    node: Option<&str>,
    with_machine: bool,
    finish: impl FnOnce(Exposition) -> T + Send + 'static,
) -> Result<T, ApiError> {
    let (view, this) = (api.backend.view(), api.backend.node_id());
    let node = node.map_or(Ok(this), |it| resolve::node(&view, it, this).map(|it| it.id))?;
    let tasks = view.tasks_on(node).filter(|it| it.holds_node()).map(|it| it.id).collect();
    let silent = |why: &str| {
        ApiError::unavailable(format!("node {} has sent no metrics: {why}", node.short()))
    };
    let answer =
        api.backend.metrics(node, Question::Scrape { tasks, with_node: true, with_machine }).await;
    let Answer::Scrape(mut out, counters) = answer.map_err(|why| silent(&why))? else {
        return Err(silent("it has answered another question"));
    };
    let pass = api.backend.clone();
    let complete = move || {
        containers::expose(&mut out, &api.backend, &view, node, &counters);
        finish(out)
    };
    Ok(budget::blocking(&pass, complete).await)
}

/// The series of nodes, services and tasks in this node's replica. Scrape only one node for them.
#[cfg_attr(test, utoipa::path(get, path = "/metrics/cluster", tag = "metrics", operation_id = "cluster_metrics",
    params(("current" = Option<bool>, Query, description = "true returns no series without a quorum")),
    responses((status = 200, description = "the series", body = String, content_type = "text/plain"))))]
pub(crate) async fn of_cluster(
    State(api): State<Api>,
    params: Params,
    headers: HeaderMap,
) -> Result<Response, ApiError> {
    // The parameters of a job go to all of its targets.
    let must_be_current = params.allow(&["machine", "current"])?.switch("current")? == Some(true);
    if must_be_current && api.barrier().await.is_err() {
        return Ok(respond(&headers, Exposition::default()));
    }
    let pass = api.backend.clone();
    let collect = move || {
        let mut out = objects::expose(&api.backend);
        federation::expose(&mut out, &api);
        respond(&headers, out)
    };
    Ok(budget::blocking(&pass, collect).await)
}

fn respond(headers: &HeaderMap, series: Exposition) -> Response {
    let accepted = headers.get(header::ACCEPT).and_then(|it| it.to_str().ok()).unwrap_or_default();
    let format = if accepted.contains("application/openmetrics-text") {
        Format::OpenMetrics
    } else {
        Format::Classic
    };
    ([(header::CONTENT_TYPE, format.content_type())], series.render(format)).into_response()
}
