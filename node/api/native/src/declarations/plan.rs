//! `/v1/plan`: simulates changes with the scheduler on a copy of the state.
//!
//! Nothing is changed. Any node can serve the request, and the result is as current as any other read.

use std::sync::Arc;
use std::time::Duration;

use axum::extract::State;
use axum::response::Response;
use swarm_access::{Lens, Selection};
use swarm_control::forecast::{World, forecast};
use swarm_model::actor::Actor;
use swarm_model::command::{Command, Op};
use swarm_model::event::Event;
use swarm_model::id::ServiceId;
use swarm_model::meta::{Meta, Revision, Term};
use swarm_model::object::{Object, ObjectSpec};
use swarm_model::outcome::Outcome;
use swarm_model::place::Place;
use swarm_model::secret::SecretSpec;
use swarm_model::units::Timestamp;
use swarm_model::view::View;
use swarm_net::clock::RandomIds;
use swarm_state::machine::Machine;
use tokio::time::Instant;

use crate::cluster::nodes;
use crate::errors::ApiError;
use crate::objects::ask_for_newest;
use crate::services::{declared, node_ids};
use crate::serving::consistency::Read;
use crate::serving::request::{Json, Params};
use crate::serving::resolve;
use crate::state::Api;
use crate::types::{Forecast, PlanRequest, Planned};
use crate::{admission, warnings};

/// Maximum number of changes in one request.
const CHANGES_MAX: usize = 100;
/// Time limit for a forecast. After that, the results so far are returned.
const PATIENCE: Duration = Duration::from_secs(5);
/// A copy of the state for trying changes.
struct Trial {
    machine: Machine,
    until: Instant,
}

impl World for Trial {
    fn view(&self) -> &View {
        self.machine.view()
    }

    fn apply(&mut self, at: Timestamp, op: Op) -> (Outcome, Vec<Event>) {
        let next = Revision(self.view().revision.0 + 1);
        let actor = Actor::default();
        let command = Command { request: None, at, actor, op, if_revision: None, admission: None };
        self.machine.apply(next, Term::default(), &command)
    }

    fn enough(&self) -> bool {
        Instant::now() >= self.until
    }
}

/// Shows which tasks would start, move, stop and wait if these changes were made now and nothing else happened.
/// The revision in the response can be passed as `if-revision`.
#[cfg_attr(test, utoipa::path(post, path = "/v1/plan", tag = "services", request_body = PlanRequest,
    params(("stale" = Option<bool>, Query)),
    responses((status = 200, body = Forecast, description = "the effects of the changes"))))]
pub(crate) async fn plan(
    State(api): State<Api>,
    params: Params,
    read: Read,
    Json(request): Json<PlanRequest>,
) -> Result<Response, ApiError> {
    params.allow(&["stale"])?;
    let count = request.changes.len();
    if count == 0 || count > CHANGES_MAX {
        let message = format!("Changes: a plan needs 1 to {CHANGES_MAX} changes, not {count}");
        return Err(ApiError::invalid(message));
    }
    let ops: Result<Vec<Op>, _> =
        request.changes.into_iter().map(|change| op(&api, &read.view, change)).collect();
    let ops = read.found(ops)?;
    let made = read.found(forecast_of(&api, &read.view, ops).await)?;
    Ok(read.answer(&made))
}

/// Forecasts the effects of applying `ops` to `view` now, and the warnings the caller would get.
///
/// # Errors
/// When `ops` would be refused, or the wait for other forecasts takes too long. A node computes one forecast at a
/// time.
pub(crate) async fn forecast_of(
    api: &Api,
    view: &View,
    ops: Vec<Op>,
) -> Result<Forecast, ApiError> {
    for op in &ops {
        admission::check(&api.backend, op).await?;
    }
    // Other namespaces compete for the same nodes. A view that lacks nothing is kept for its reachability.
    let widest = api.backend.widest_view();
    let is_whole =
        (widest.services.len(), widest.objects.len()) == (view.services.len(), view.objects.len());
    let view = if is_whole || *api.backend.lens() == Lens::WHOLE { view } else { &widest };
    let (mut before, planned, now) =
        (with_distinct_history(api, view, &ops), ops.clone(), api.backend.now());
    add_hidden_secrets(api.backend.lens(), &mut before, &ops);
    add_hidden_networks(api, &mut before, &ops);
    let make = move || {
        let until = Instant::now() + PATIENCE;
        let trial = || Trial { machine: Machine::trial(before.clone()), until };
        // The warnings are about the state right after the change, before any task has moved.
        let mut changed = trial();
        for op in &planned {
            let _checked_by_the_forecast = changed.apply(now, op.clone());
        }
        let made = forecast(&mut trial(), planned, now, &mut RandomIds);
        made.map(|made| (made, changed.view().clone()))
    };
    let (mut made, after) =
        api.planning.alone(make).await?.map_err(|it| api.backend.redacted(it))?;
    // The plan of a translation runs on the whole state.
    let readable = Lens::readable(api.backend.rights(), Selection::All);
    let is_shown =
        |id| view.services.get(&id).is_none_or(|it| readable.shows(&Place::of_service(&it.spec)));
    made.services.retain(|it| is_shown(it.id));
    made.steps.retain(|it| is_shown(it.service));
    for op in &ops {
        made.warnings.extend(warnings::of_op(api, [view, &after], op).await);
    }
    Ok(made)
}

/// A grant in one namespace does not show the network of all pods, but the trial needs it.
fn add_hidden_networks(api: &Api, view: &mut View, ops: &[Op]) {
    for op in ops {
        let (Op::UpdateService { id, .. } | Op::RollbackService { id, .. }) = op else { continue };
        for network in api.backend.networks_of(*id) {
            if !view.objects.contains_key(&network.id) {
                view.put_object(Object::clone(&network));
            }
        }
    }
}

/// An operator sees no secrets, but may scale a service that has some. The trial gets an empty secret for each
/// one that the service's stored specs name, which tells the caller nothing new.
fn add_hidden_secrets(lens: &Lens, view: &mut View, ops: &[Op]) {
    for op in ops {
        let (Op::UpdateService { id, .. } | Op::RollbackService { id, .. }) = op else { continue };
        let current = view.services.get(id).map(|it| it.spec.clone());
        let records = view.histories.get(id).into_iter().flat_map(|it| it.records());
        let specs: Vec<_> = current.into_iter().chain(records.map(|it| it.spec.clone())).collect();
        for spec in specs {
            for used in &spec.task_template.runtime.program().secrets {
                let Ok(name) = used.name.parse() else { continue };
                let empty = SecretSpec::new(name, Default::default(), Default::default());
                let mut empty = ObjectSpec::Secret(empty);
                *empty.namespace_mut() = spec.namespace.clone();
                if lens.shows(&Place::of_object(&empty)) {
                    continue;
                }
                let version = used.version.unwrap_or_default();
                if view.objects.contains_key(&used.secret) {
                    view.set_former_object((used.secret, version), Some(Arc::new(empty)));
                } else {
                    let meta = Meta { version, ..Meta::default() };
                    view.put_object(Object { id: used.secret, meta, spec: empty });
                }
            }
        }
    }
}

/// Templates that differ only in hidden values look equal, but a rollback between them replaces the tasks.
fn with_distinct_history(api: &Api, view: &View, ops: &[Op]) -> View {
    let mut view = view.clone();
    for op in ops {
        if let Op::RollbackService { id, .. } = op
            && let Some((service, history)) = view.services.get(id).zip(view.histories.get_mut(id))
            && api.backend.lens().hides_values(&Place::of_service(&service.spec))
        {
            let versions: Vec<_> = history.records().iter().map(|it| it.template_version).collect();
            let specs = Arc::make_mut(history).specs_mut().zip(versions);
            for (spec, version) in specs.filter(|it| it.1 != service.template_version) {
                Arc::make_mut(spec).task_template.force_update = u64::MAX - version.0;
            }
        }
    }
    view
}

/// The command for the change.
fn op(api: &Api, view: &View, change: Planned) -> Result<Op, ApiError> {
    let service = |reference: &str| resolve::service(view, reference).map(|service| service.id);
    let this = api.backend.node_id();
    Ok(match change {
        Planned::CreateService { spec } => {
            let spec = node_ids::completed(view, this, declared(api, view, *spec, None)?, None)?;
            let spec = node_ids::with_objects(view, spec)?;
            let spec = Box::new(ask_for_newest(view, None, spec));
            Op::CreateService { id: ServiceId::from_raw(api.backend.draw_id()), spec }
        }
        Planned::UpdateService { service: reference, version, spec } => {
            let before = resolve::service(view, &reference)?;
            let spec = declared(api, view, *spec, Some(&**before))?;
            let spec = node_ids::completed(view, this, spec, Some(&reference))?;
            let spec = node_ids::with_objects(view, spec)?;
            let mut spec = Box::new(ask_for_newest(view, Some(&reference), spec));
            swarm_control::keep_order(view, &before.spec, &mut spec);
            Op::UpdateService { id: service(&reference)?, version, spec, steered: true }
        }
        Planned::RollbackService { service: reference, to } => {
            Op::RollbackService { id: service(&reference)?, version: None, to }
        }
        Planned::RemoveService { service: reference } => {
            Op::RemoveService { id: service(&reference)? }
        }
        Planned::UpdateNode { node, update } => {
            let node = resolve::node(view, &node, this)?;
            nodes::op(node, &update, api.backend.now(), None)?.0
        }
    })
}
