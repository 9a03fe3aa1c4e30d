//! The policy for ports, addresses, networks and balancers.

use swarm_model::kind::ObjectSpec;
use swarm_model::service::ServiceSpec;

use super::review::Review;

pub(super) fn service(review: &mut Review<'_>, spec: &ServiceSpec) {
    let publishes = review.record.is_sandboxed() && !spec.task_template.ports.is_empty();
    review.refuse_if(publishes, "Ports", "a published port");
}

pub(super) fn object(review: &mut Review<'_>, spec: &ObjectSpec) {
    review.refuse_if(
        review.view.namespaces.tenant(spec.namespace()).is_some(),
        "Kind",
        "a network or balancer",
    );
}
