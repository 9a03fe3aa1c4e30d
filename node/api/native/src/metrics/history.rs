//! `/v1/history`: asks the nodes for their histories, and adds them up.

use std::collections::{BTreeMap, BTreeSet};

use axum::extract::State;
use axum::response::Response;
use http::StatusCode;
use swarm_gate::remote::metrics::{Answer, Curve, POINTS_MAX, Question, Subjects, unix_seconds};
use swarm_metrics::{Gauges, Key, Window};
use swarm_model::id::{NodeId, ServiceId};
use swarm_model::view::View;

use super::survey;
use crate::errors::ApiError;
use crate::serving::request::Params;
use crate::serving::{answer, resolve};
use crate::state::Api;
use crate::types::{UsageHistory, UsageMetric, UsageSeries};

/// Series by service, slot, node and metric.
type Sums = BTreeMap<(Option<ServiceId>, Option<u32>, Option<NodeId>, UsageMetric), UsageSeries>;

/// The resource use of services, slots or nodes during up to 30 days.
#[cfg_attr(test, utoipa::path(get, path = "/v1/history", tag = "metrics", operation_id = "usage_history",
    params(("range" = Option<u32>, Query, description = "seconds before now, from 60 to 2592000; default 3600"),
        ("points" = Option<u32>, Query, description = "the most periods, up to 720; default 60"),
        ("by" = Option<String>, Query, description = "service (default), slot or node"),
        ("service" = Option<Vec<String>>, Query, description = "only these services"),
        ("node" = Option<Vec<String>>, Query, description = "only these nodes")),
    responses((status = 200, description = "also if nodes are missing", body = UsageHistory))))]
pub(crate) async fn history(State(api): State<Api>, params: Params) -> Result<Response, ApiError> {
    params.allow(&["range", "points", "by", "service", "node", "stale"])?;
    let (view, now) = (api.backend.view(), unix_seconds(api.backend.now()));
    let (subjects, count) = subjects(&view, &params)?;
    let range = params.count("range", 60..=Window::RANGE_MAX as usize)?.unwrap_or(3600);
    let points = params.count("points", 1..=Window::POINTS_MAX as usize)?.unwrap_or(60);
    let [range, points] =
        [range, points.min(POINTS_MAX / count.max(1))].map(|it| u32::try_from(it).unwrap_or(1));
    let mut nodes = BTreeSet::new();
    for reference in params.texts("node") {
        nodes.extend(resolve::nodes(&view, reference, api.backend.node_id())?);
    }
    let nodes =
        view.nodes.keys().copied().filter(|it| nodes.is_empty() || nodes.contains(it)).collect();
    let (window, by_slot) =
        (Window::last(range, points, now), matches!(subjects, Subjects::Slots(_)));
    let mut sums = Sums::new();
    let take = |node, answer| {
        if let Answer::History(curves) = answer {
            curves.iter().for_each(|it| add(&mut sums, window, node, by_slot, it));
        }
    };
    let missing =
        survey::ask(&api, &view, nodes, &Question::History { subjects, window, now }, take).await;
    let (start, step, series) = (window.start(), window.step(), sums.into_values().collect());
    Ok(answer::json(
        StatusCode::OK,
        &UsageHistory { start, step, points: window.points(), series, missing },
    ))
}

/// What the request asks for, and the expected number of its series.
fn subjects(view: &View, params: &Params) -> Result<(Subjects, usize), ApiError> {
    let named =
        params.texts("service").into_iter().map(|it| resolve::service(view, it).map(|it| it.id));
    let named = Vec::from_iter(named.collect::<Result<BTreeSet<_>, _>>()?);
    let (services, tasks) = (named.len(), named.iter().flat_map(|it| view.tasks_of(*it)).count());
    match (params.text("by").unwrap_or("service"), services) {
        ("service", 0) => {
            Ok((Subjects::Services(view.services.keys().copied().collect()), view.services.len()))
        }
        ("service", _) => Ok((Subjects::Services(named), services)),
        ("slot", 0) => Err(ApiError::invalid("by=slot needs the parameter service")),
        ("slot", _) => Ok((Subjects::Slots(named), tasks)),
        ("node", 0) => Ok((
            Subjects::Node,
            if params.text("node").is_some() { 1 } else { 3 * view.nodes.len() },
        )),
        ("node", _) => {
            Err(ApiError::invalid("by=node shows whole machines: leave out the parameter service"))
        }
        (other, _) => Err(ApiError::invalid(format!(
            "parameter by: \"{other}\" is not service, slot or node"
        ))),
    }
}

fn add(sums: &mut Sums, window: Window, from: NodeId, by_slot: bool, (key, points): &Curve) {
    let (metrics, zero): (&[UsageMetric], f32) = match key {
        Key::Machine | Key::Slot(..) => (&[UsageMetric::Cpu, UsageMetric::Memory], 0.0),
        Key::Disk => (&[UsageMetric::Disk], 0.0),
        Key::Temperature => (&[UsageMetric::Temperature], Gauges::KELVINS),
        Key::Network => (&[UsageMetric::Receive, UsageMetric::Transmit], 0.0),
    };
    let (service, number, node) = match *key {
        Key::Slot(service, number) if by_slot => {
            (Some(service), Some(number), (number == 0).then_some(from))
        }
        Key::Slot(service, _) => (Some(service), None, None),
        Key::Machine | Key::Disk | Key::Temperature | Key::Network => (None, None, Some(from)),
    };
    for (column, &metric) in metrics.iter().enumerate() {
        let series = sums.entry((service, number, node, metric)).or_insert_with(|| {
            let slot =
                number.map(|number| node.map_or_else(|| number.to_string(), |it| it.to_string()));
            let gaps = vec![None; window.points()];
            UsageSeries { service, slot, node, metric, mean: gaps.clone(), max: gaps }
        });
        for ((mean, max), point) in series.mean.iter_mut().zip(&mut series.max).zip(points) {
            let Some(point) = point else { continue };
            *mean.get_or_insert(0.0) += point.mean[column].value() - zero;
            *max.get_or_insert(0.0) += point.max[column].value() - zero;
        }
    }
}
