//! Updates and rollbacks of services: start, steps, end, and the history.
//!
//! The leader decides which step is due; this module decides whether that step is still possible.

use std::sync::Arc;

use swarm_model::event::Action;
use swarm_model::history::{Cause, History, SpecRecord};
use swarm_model::id::ServiceId;
use swarm_model::meta::Version;
use swarm_model::outcome::{Done, Outcome, Rejection};
use swarm_model::schedule::ScheduleState;
use swarm_model::service::{Service, ServiceSpec};
use swarm_model::task_template::TaskTemplate;
use swarm_model::update::{
    Canary, NO_WAY_BACK, PAUSED_BY_USER, UpdateKind, UpdatePhase, UpdateState, UpdateStep,
};

use super::Change;
use super::autoscale::{keep_scale, scale_anew};

impl Change<'_> {
    /// Changes the spec of `service` by the rules of updates: a new template starts an update, and the old spec is
    /// kept in the history.
    pub(super) fn steer(&mut self, service: &mut Service, spec: &ServiceSpec) {
        self.note_proven_template(service);
        if service.spec.task_template != spec.task_template {
            let (to, template) = self.known_template(service.id, &spec.task_template);
            let canary = spec.update.canary.map(|_share| Canary::Trying);
            self.begin(service, UpdateKind::Update, to, template, canary, String::new());
        }
        self.renew(service, Arc::new(spec.clone()), Cause::Updated);
    }

    /// Resumes a paused update. The update gets a new id and start time, so that earlier failures no longer count.
    /// Does nothing if no update is paused.
    pub(super) fn resume(&mut self, mut service: Service) -> Done {
        match &mut service.update {
            Some(update) if update.phase == UpdatePhase::Paused => {
                update.id = self.at;
                update.phase = UpdatePhase::Rolling;
                update.started_at = self.now;
                update.reason.clear();
            }
            Some(_) | None => return Done::Service(service.id, service.meta.version),
        }
        service.meta.touch(self.at, self.now);
        self.put_service(service, Action::Update)
    }

    pub(super) fn rollback_service(
        &mut self,
        id: ServiceId,
        given: Option<Version>,
        to: Option<Version>,
    ) -> Outcome {
        let mut service = self.service_at(id, given)?;
        let history = self.view.histories.get(&id);
        let found = history.and_then(|history| match to {
            Some(version) => history.find(version),
            None => history.before(service.template_version),
        });
        let Some(record) = found.cloned() else {
            let kept = history.map(|history| history.records()).unwrap_or_default();
            // A service that never changed has only its current spec, so there are no earlier versions to list.
            let kept = if kept.len() < 2 { &[] } else { kept };
            return Err(Rejection::NoSuchVersion {
                service: service.spec.name.to_string(),
                given: to,
                kept: kept.iter().map(|record| record.version).collect(),
            });
        };
        self.check_identity(&service, &record.spec)?;
        self.check_spec(id, &record.spec)?;
        self.declare_network(&record.spec)?;
        if keep_scale(&service, &record.spec) == service.spec {
            return Ok(self.resume(service));
        }
        self.note_proven_template(&service);
        self.go_back(&mut service, record, String::new());
        Ok(self.put_renewed(service))
    }

    pub(super) fn pause_update(&mut self, id: ServiceId, paused: bool) -> Outcome {
        let mut service = self.service_at(id, None)?;
        let name = service.spec.name.to_string();
        let state = service.update.as_ref().map_or("there was none yet", UpdateState::word);
        let verb = if paused { "stop" } else { "go on" };
        let (verb, state) = (verb.to_owned(), state.to_owned());
        let unfit = Rejection::NoUpdate { service: name, verb, state };
        let Some(update) = &mut service.update else { return Err(unfit) };
        match (update.phase, paused) {
            (UpdatePhase::Rolling, true) => {
                update.phase = UpdatePhase::Paused;
                PAUSED_BY_USER.clone_into(&mut update.reason);
            }
            (UpdatePhase::Paused, false) => return Ok(self.resume(service)),
            (UpdatePhase::Rolling | UpdatePhase::Paused | UpdatePhase::Completed, _) => {
                return Err(unfit);
            }
        }
        service.meta.touch(self.at, self.now);
        Ok(self.put_service(service, Action::Update))
    }

    /// Promotes a successful canary: the other slots are updated, too.
    pub(super) fn promote_update(&mut self, id: ServiceId) -> Outcome {
        let mut service = self.service_at(id, None)?;
        match &mut service.update {
            Some(update) if update.awaits_promotion() => {
                update.canary = Some(Canary::Promoted);
            }
            other => {
                let state = other.as_ref().map_or("there was none yet", UpdateState::word);
                let (verb, state) = ("be promoted".to_owned(), state.to_owned());
                let service = service.spec.name.to_string();
                return Err(Rejection::NoUpdate { service, verb, state });
            }
        }
        service.meta.touch(self.at, self.now);
        Ok(self.put_service(service, Action::Update))
    }

    /// Takes the update one step further. Returns `None` if the service has changed since the leader decided on
    /// the step, or if the step is not possible.
    pub(super) fn step_update(
        &mut self,
        id: ServiceId,
        version: Version,
        step: &UpdateStep,
    ) -> Option<()> {
        let found = self.view.services.get(&id)?;
        let mut service = Service::clone(found);
        let update = service.update.as_mut().filter(|it| it.phase == UpdatePhase::Rolling)?;
        if service.meta.version != version || service.removing {
            return None;
        }
        match step {
            UpdateStep::Pause { reason } => pause(update, reason.clone()),
            UpdateStep::Complete { reason } => {
                update.phase = UpdatePhase::Completed;
                update.ended_at = Some(self.now);
                if reason.is_empty() {
                    let stands = update.to;
                    self.edit_history(id, |it| it.note_proven(stands));
                } else {
                    let before = if update.reason.is_empty() { "" } else { "; " };
                    update.reason = format!("{}{before}{reason}", update.reason);
                }
            }
            UpdateStep::Prove { .. } if update.canary != Some(Canary::Trying) => return None,
            UpdateStep::Prove { promoted } => {
                let on = if *promoted { Canary::Promoted } else { Canary::Waiting };
                update.canary = Some(on);
            }
            UpdateStep::RollBack { .. } if update.kind == UpdateKind::Rollback => return None,
            UpdateStep::RollBack { reason } => {
                let proven = self.view.histories.get(&id);
                let proven = proven.and_then(|history| history.proven(service.template_version));
                match proven.cloned().map(|record| (self.check_spec(id, &record.spec), record)) {
                    Some((Ok(()), mut record)) => {
                        self.keep_number(id, &mut record);
                        self.go_back(&mut service, record, reason.clone());
                        self.put_renewed(service);
                        return Some(());
                    }
                    Some((Err(refused), _)) => {
                        pause(update, format!("{reason}; it cannot go back: {refused}"));
                    }
                    None => pause(update, format!("{reason}; {NO_WAY_BACK}")),
                }
            }
        }
        service.meta.touch(self.at, self.now);
        self.put_service(service, Action::Update);
        Some(())
    }

    /// Restores the spec of `record`, including its template version. Tasks that were created from that template
    /// then count as up to date again.
    fn go_back(&mut self, service: &mut Service, record: SpecRecord, reason: String) {
        if record.template_version != service.template_version {
            let template = self.known_template(service.id, &record.spec.task_template).1;
            let to = record.template_version;
            self.begin(service, UpdateKind::Rollback, to, template, None, reason);
        }
        let mut spec = keep_scale(service, &record.spec);
        // A rollback gives no slot other data, and does not change who manages the tasks.
        let now = &service.spec;
        if spec.slot_volumes != now.slot_volumes || spec.is_orphaned != now.is_orphaned {
            let spec = Arc::make_mut(&mut spec);
            (spec.slot_volumes, spec.is_orphaned) = (now.slot_volumes.clone(), now.is_orphaned);
        }
        self.renew(service, spec, Cause::RolledBack { to: record.version });
    }

    /// Adjusts the spec in `back`, which an automatic rollback is about to restore. If the number of tasks was
    /// last changed separately from the template, the rollback keeps the current number, because that number is
    /// unrelated to the failed version.
    fn keep_number(&self, id: ServiceId, back: &mut SpecRecord) {
        if let Some(mode) =
            self.view.histories.get(&id).and_then(|it| it.scaled_since(back.version))
        {
            Arc::make_mut(&mut back.spec).mode = mode;
        }
    }

    /// Stores a service with its new spec. A job with a new template starts a run, unless the job has a schedule.
    /// A standalone container starts only if the update is forced.
    pub(super) fn put_renewed(&mut self, service: Service) -> Done {
        let old = self.view.services.get(&service.id);
        let before = old.map(|old| old.template_version);
        let is_forced =
            old.is_some_and(|it| it.template.force_update < service.template.force_update);
        let anew = service.spec.mode.is_job() && service.schedule.is_none();
        let anew = anew && (is_forced || service.template.standalone().is_none());
        let anew = anew && before != Some(service.template_version);
        let done = self.put_service(service.clone(), Action::Update);
        if anew {
            self.run_anew(&service);
        }
        // The new spec may keep fewer runs.
        self.forget_runs(&service);
        done
    }

    /// Gives the service another template, whose version is `to`. If the service has tasks, also starts an update
    /// that replaces them. A job gets no such update: its tasks keep their template, and its runs are replaced
    /// instead.
    fn begin(
        &mut self,
        service: &mut Service,
        kind: UpdateKind,
        to: Version,
        template: Arc<TaskTemplate>,
        canary: Option<Canary>,
        reason: String,
    ) {
        let has_tasks = self.view.tasks_of(service.id).next().is_some();
        let replaces = has_tasks && !service.spec.mode.is_job();
        service.update = replaces.then_some(UpdateState {
            id: self.at,
            kind,
            phase: UpdatePhase::Rolling,
            from: service.template_version,
            to,
            started_at: self.now,
            ended_at: None,
            reason,
            canary,
        });
        service.template_version = to;
        service.template = template;
    }

    /// The version of `template`, and a shared copy of the template. If the history already has the same template,
    /// that template's version is reused. Otherwise the template gets a new version.
    fn known_template(
        &self,
        id: ServiceId,
        template: &TaskTemplate,
    ) -> (Version, Arc<TaskTemplate>) {
        let history = self.view.histories.get(&id);
        let records = history.map(|history| history.records()).unwrap_or_default();
        let known = records.iter().rev().find(|record| record.spec.task_template == *template);
        let version = known.map_or(self.at.into(), |record| record.template_version);
        (version, self.view.shared_template(id, version, template))
    }

    /// Replaces the spec of the service, and records the new spec in the history.
    fn renew(&mut self, service: &mut Service, spec: Arc<ServiceSpec>, cause: Cause) {
        let before = std::mem::replace(&mut service.spec, spec);
        scale_anew(service, &before);
        service.previous_spec = Some(before);
        retry_canary(service);
        let before = service.previous_spec.as_ref().and_then(|spec| spec.schedule.as_ref());
        service.schedule = match (&service.spec.schedule, before) {
            (None, _) => None,
            (Some(now), Some(before)) if now.is_at(before) => service.schedule,
            // A new schedule starts now, so that earlier times do not count as missed. The cursor is the time up
            // to which the schedule has been handled. If a wrong clock has moved the cursor into the future, it
            // stays there.
            (Some(_), _) => {
                let before = service.schedule.map(|schedule| schedule.cursor);
                Some(ScheduleState { cursor: before.map_or(self.now, |it| it.max(self.now)) })
            }
        };
        service.meta.touch(self.at, self.now);
        let by = Some(self.actor.clone());
        let (spec, template_version) = (service.spec.clone(), service.template_version);
        let (version, at) = (service.meta.version, self.now);
        self.edit_history(service.id, |history| {
            let mut records = history.records().iter();
            let proven =
                records.any(|record| record.proven && record.template_version == template_version);
            history.push(SpecRecord { version, template_version, spec, at, by, cause, proven });
        });
    }

    /// Called before the spec changes. If the service has no history yet, starts the history with the current
    /// spec. If the current template has proved to work, marks the template as a target for automatic rollbacks.
    fn note_proven_template(&mut self, service: &Service) {
        let runs = self.view.is_proven(service);
        if !self.view.histories.contains_key(&service.id) {
            self.edit_history(service.id, |it| it.push(SpecRecord::of_creation(service)));
        }
        if runs {
            self.edit_history(service.id, |it| it.note_proven(service.template_version));
        }
    }

    pub(super) fn edit_history(&mut self, id: ServiceId, edit: impl FnOnce(&mut History)) {
        let mut history = self.view.histories.get(&id).cloned().unwrap_or_default();
        edit(Arc::make_mut(&mut history));
        self.view.put_history(id, history);
    }
}

/// Restarts the canary phase if the new spec changes the canary settings. Does nothing if the remaining tasks are
/// already being updated.
fn retry_canary(service: &mut Service) {
    let canary = |spec: &ServiceSpec| (spec.update.canary, spec.update.auto_promote);
    if service.previous_spec.as_deref().map(canary) == Some(canary(&service.spec)) {
        return;
    }
    let share = service.spec.update.canary;
    if let Some(update) = &mut service.update
        && update.kind == UpdateKind::Update
        && update.is_open()
        && update.canary != Some(Canary::Promoted)
    {
        update.canary = share.map(|_| Canary::Trying);
    }
}

fn pause(update: &mut UpdateState, reason: String) {
    update.phase = UpdatePhase::Paused;
    update.reason = reason;
}
