//! Services whose slot numbers have a meaning. The pods of a Kubernetes StatefulSet are numbered without gaps, and
//! a database usually has its primary in the first pod. Updates and scale-downs therefore begin at the last slot.

use swarm_model::labels::KUBE_OBJECT_LABEL;
use swarm_model::service::Service;

/// Whether the slots of `service` are replaced and freed from the highest number down.
pub(super) fn goes_downwards(service: &Service) -> bool {
    service.spec.labels.get(KUBE_OBJECT_LABEL).is_some_and(|it| it.starts_with("StatefulSet/"))
}
