//! `/v1/services/{ref}/runs`, `run` and `stop-run`: runs of jobs.

use std::collections::BTreeMap;
use std::sync::Arc;

use axum::extract::Path;
use axum::response::Response;
use http::StatusCode;
use swarm_control::schedule::Schedule;
use swarm_control::waits_for;
use swarm_model::command::Op;
use swarm_model::job::{Run, RunPhase};
use swarm_model::outcome::Rejection;
use swarm_model::service::{Service, ServiceSpec};
use swarm_model::spec_error::SpecError;
use swarm_model::task_state::ObservedState;
use swarm_model::view::View;

use crate::errors::ApiError;
use crate::serving::change::Change;
use crate::serving::consistency::Read;
use crate::serving::filters::Filters;
use crate::serving::request::{GUARD, Params};
use crate::serving::{answer, resolve};
use crate::types::RunEntry;
#[cfg(test)]
use crate::{serving::guards::IfRevision, types::Written};

/// Data about a job's runs. The data is collected in one pass over the job's tasks.
pub(crate) struct Tally {
    /// Number of running tasks per run.
    running: BTreeMap<u64, u32>,
    /// The reason why active runs wait; may be empty.
    waits: String,
}

impl Tally {
    pub(crate) fn of(view: &View, service: &Service) -> Self {
        let mut running = BTreeMap::new();
        let tasks = view.tasks_of(service.id);
        for task in tasks.filter(|task| task.status.state == ObservedState::Running) {
            task.slot.run().into_iter().for_each(|run| *running.entry(run).or_default() += 1);
        }
        let waits = waits_for(view, service).map(|whom| format!("waits for {whom}"));
        Self { running, waits: waits.unwrap_or_default() }
    }

    /// A run in the API's format.
    pub(crate) fn entry(&self, run: &Run) -> RunEntry {
        let reason = if run.is_active() { &self.waits } else { run.phase.reason() };
        RunEntry {
            number: run.number,
            began: run.began,
            state: run.phase.word().to_owned(),
            reason: reason.to_owned(),
            completions: run.completions,
            succeeded: run.succeeded.count(),
            running: self.running.get(&run.number).copied().unwrap_or_default(),
            failures: run.failures,
            template_version: run.template_version,
            started_at: run.started_at,
            ended_at: run.ended_at,
            due: run.due,
        }
    }
}

/// Refuses an unknown time zone.
///
/// # Errors
/// When the schedule's time zone does not exist. The error lists the most similar names.
pub(crate) fn check_zone(spec: &ServiceSpec) -> Result<(), SpecError> {
    let Some(schedule) = &spec.schedule else { return Ok(()) };
    Schedule::new(schedule).map(drop).map_err(|unknown| {
        let (given, near) = (&schedule.time_zone, unknown.nearest.join(", "));
        let reason = format!("there is no time zone \"{given}\"; similar names: {near}");
        SpecError::new("Schedule.TimeZone", reason)
    })
}

/// Lists the runs of a job, newest first.
#[cfg_attr(test, utoipa::path(get, path = "/v1/services/{ref}/runs", tag = "services",
    params(("ref" = String, Path, description = "id, name, or unique prefix of the id"),
        ("filters" = Option<String>, Query, description = "key: state"),
        ("stale" = Option<bool>, Query)),
    responses((status = 200, description =
            "the active runs, and the last `Job.KeepRuns` ended ones", body = [RunEntry]))))]
pub(crate) async fn list(
    Path(reference): Path<String>,
    params: Params,
    read: Read,
) -> Result<Response, ApiError> {
    let filters = params.allow(&["filters", "stale"])?.text("filters");
    let filters = Filters::parse(filters, &["state"])?;
    filters.only("state", &RunPhase::WORDS)?;
    let service = read.found(resolve::service(&read.view, &reference))?;
    if !service.spec.mode.is_job() {
        return Err(Rejection::NotAJob { service: service.spec.name.to_string() }.into());
    }
    let tally = Tally::of(&read.view, service);
    let wanted = |run: &&Arc<Run>| filters.any("state", |word| word == run.phase.word());
    let runs = read.view.runs_of(service.id).rev().filter(wanted);
    Ok(read.answer(&runs.map(|run| tally.entry(run)).collect::<Vec<_>>()))
}

/// Starts a run of a job. The response is sent when the run is committed, before its tasks start. In the list of
/// runs, the new run is the one whose field `Began` equals the `Revision` in this response.
#[cfg_attr(test, utoipa::path(post, path = "/v1/services/{ref}/run", tag = "services",
    params(("ref" = String, Path, description = "id, name, or unique prefix of the id"),
        IfRevision),
    responses((status = 200, description = "started", body = Written))))]
pub(crate) async fn start(change: Change, params: Params) -> Result<Response, ApiError> {
    params.allow(&[GUARD])?;
    let done = change.service(|id| Op::StartRun { id }).await?;
    Ok(answer::json(StatusCode::OK, &done))
}

/// Stops a run of a job, or all active runs of the job. The tasks of these runs get their stop signal.
#[cfg_attr(test, utoipa::path(post, path = "/v1/services/{ref}/stop-run", tag = "services",
    params(("ref" = String, Path, description = "id, name, or unique prefix of the id"),
        ("run" = Option<u64>, Query, description = "number of the run; default: all active runs"),
        IfRevision),
    responses((status = 200, description = "stopped", body = Written))))]
pub(crate) async fn stop(change: Change, params: Params) -> Result<Response, ApiError> {
    let run = params.allow(&["run", GUARD])?.run()?;
    let done = change.service(|id| Op::StopRun { id, run }).await?;
    Ok(answer::json(StatusCode::OK, &done))
}
