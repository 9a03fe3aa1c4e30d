//! Steps of autoscaling: the leader's measurements of a service's CPU use, and the resulting number of tasks.
//! Updates and rollbacks of an autoscaled service never restore an earlier number of tasks.

use std::sync::Arc;

use swarm_model::autoscale::{ScaleState, ScaleStep};
use swarm_model::event::Action;
use swarm_model::id::ServiceId;
use swarm_model::meta::Version;
use swarm_model::service::{Service, ServiceMode, ServiceSpec};

use super::Change;

impl Change<'_> {
    /// Applies a step. Returns `None` if the service has changed since the decision, or if the new number of tasks
    /// is outside the service's limits or equals the current number.
    ///
    /// The new number of tasks is stored in the spec. The service's history of specs does not record the change,
    /// because no user made it. A step that only records a measurement does not raise the service's version, so
    /// such a step never conflicts with a user's change.
    pub(super) fn step_scaling(
        &mut self,
        id: ServiceId,
        version: Version,
        step: &ScaleStep,
    ) -> Option<()> {
        let mut service = Service::clone(self.view.services.get(&id)?);
        if service.meta.version != version || service.removing {
            return None;
        }
        let bounds = service.spec.autoscale?;
        let mut state = service.scaling.take().unwrap_or_default();
        match step {
            ScaleStep::Low { most } => {
                state.low_since.get_or_insert(self.now);
                state.low_most = state.low_most.max(*most);
            }
            ScaleStep::Needed => (state.low_since, state.low_most) = (None, 0),
            ScaleStep::Scale { replicas, reason } => {
                let mode = ServiceMode::Replicated { replicas: *replicas };
                if bounds.nearest(*replicas) != *replicas || service.spec.mode == mode {
                    return None;
                }
                let (scaled_at, reason) = (Some(self.now), reason.clone());
                service.scaling = Some(ScaleState { scaled_at, reason, ..ScaleState::default() });
                Arc::make_mut(&mut service.spec).mode = mode;
                service.meta.touch(self.at, self.now);
                self.put_service(service, Action::Update);
                return Some(());
            }
        }
        service.scaling = Some(state).filter(|state| *state != ScaleState::default());
        self.view.put_service(service);
        Some(())
    }

    /// Whether `step` reduces the number of tasks of the service.
    pub(super) fn shrinks(&self, id: ServiceId, step: &ScaleStep) -> bool {
        let now = self.view.services.get(&id).map(|service| service.spec.mode);
        match (step, now) {
            (
                ScaleStep::Scale { replicas, .. },
                Some(ServiceMode::Replicated { replicas: now }),
            ) => *replicas < now,
            (ScaleStep::Scale { .. } | ScaleStep::Low { .. } | ScaleStep::Needed, _) => false,
        }
    }
}

/// The spec for a rollback of `service` to `spec`. The result keeps the autoscaled number of tasks, clamped to the
/// limits of `spec`. Otherwise a rollback under full load could stop tasks that are needed.
pub(super) fn keep_scale(service: &Service, spec: &Arc<ServiceSpec>) -> Arc<ServiceSpec> {
    let ServiceMode::Replicated { replicas: now } = service.spec.mode else { return spec.clone() };
    let replicas = match (&spec.autoscale, &service.spec.autoscale) {
        (Some(bounds), _) => bounds.nearest(now),
        (None, Some(_)) => now,
        (None, None) => return spec.clone(),
    };
    let mode = ServiceMode::Replicated { replicas };
    if spec.mode == mode {
        return spec.clone();
    }
    Arc::new(ServiceSpec { mode, ..ServiceSpec::clone(spec) })
}

/// Resets the measurements of `service` if its number of tasks or its scaling rules differ from `before`.
pub(super) fn scale_anew(service: &mut Service, before: &ServiceSpec) {
    let said = |spec: &ServiceSpec| (spec.mode, spec.autoscale);
    if said(before) != said(&service.spec) {
        service.scaling = None;
    }
}
