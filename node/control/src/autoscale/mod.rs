//! Autoscaling: derives the next change of a service's number of tasks from the measured CPU use.
//!
//! The rules are the same as in Kubernetes' HorizontalPodAutoscaler: scale up immediately, and scale down only
//! after the surplus tasks were not needed for a whole time window. This module measures nothing and stops no
//! task: a step changes the number of replicas in the spec, and `reconcile` starts and stops the tasks.

mod recommendation;
mod window;

use std::collections::BTreeMap;

use swarm_model::autoscale::ScaleStep;
use swarm_model::id::TaskId;
use swarm_model::service::{Service, ServiceMode};
use swarm_model::units::{MilliCpu, Timestamp};
use swarm_model::view::View;

use self::recommendation::Recommendation;
pub use self::window::{Lull, pause};

/// The scaling step for `service`, given the recent CPU use of its tasks. Tasks that are missing from `used` were
/// not measured. Returns `None` if nothing changes, so that a steady service causes no writes. `lull` is the
/// period of low CPU use that this leader has observed but not yet recorded in the replicated state. It is empty
/// on a new leader.
pub fn step(
    view: &View,
    service: &Service,
    used: &BTreeMap<TaskId, MilliCpu>,
    lull: &mut Lull,
    now: Timestamp,
) -> Option<ScaleStep> {
    let scale = service.spec.autoscale.as_ref().filter(|_| !service.removing)?;
    let ServiceMode::Replicated { replicas } = service.spec.mode else { return None };
    let need = recommendation::of(view, service, scale, replicas, used, now);
    if !matches!(need, Recommendation::Fewer { .. } | Recommendation::Unknown) {
        *lull = Lull::default();
    }
    let state = service.scaling.as_ref();
    let recorded = state.and_then(|state| Some((state.low_since?, state.low_most)));
    match need {
        Recommendation::More { replicas, reason } => Some(ScaleStep::Scale { replicas, reason }),
        Recommendation::All => recorded.map(|_| ScaleStep::Needed),
        Recommendation::Fewer { enough } => {
            window::fewer(service, scale, recorded, enough, lull, now)
        }
        Recommendation::Unknown => None,
    }
}
