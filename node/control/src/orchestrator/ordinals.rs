//! Services whose slot numbers have a meaning. The pods of a Kubernetes StatefulSet are numbered without gaps, and
//! a database usually has its primary in the first pod. Updates and scale-downs therefore begin at the last slot.

use swarm_model::service::Service;

/// The label that names the Kubernetes object of a service, like `StatefulSet/default/db`.
const OWNER_LABEL: &str = "kubernetes.io/object";

/// Whether the slots of `service` are replaced and freed from the highest number down.
pub(super) fn goes_downwards(service: &Service) -> bool {
    service.spec.labels.get(OWNER_LABEL).is_some_and(|it| it.starts_with("StatefulSet/"))
}
