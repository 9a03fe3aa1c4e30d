//! The policy of a namespace: what its level and its allowances permit in a spec, for any caller.
//!
//! The checks take each spec apart without `..`, so a new field does not compile until it has a rule.

mod container;
mod network;
mod review;
mod service;
mod storage;

use swarm_model::kind::ObjectSpec;
use swarm_model::service::ServiceSpec;
use swarm_model::spec_error::SpecError;
use swarm_model::tenant::{Level, NamespaceRecord};
use swarm_model::view::View;

use review::Review;

/// The fields of a service that its namespace does not permit. `view` is the whole state.
pub fn of_service(view: &View, record: &NamespaceRecord, spec: &ServiceSpec) -> Vec<SpecError> {
    let mut review = Review { view, record, found: Vec::new() };
    if record.spec.level > Level::Privileged {
        service::check(&mut review, spec);
    }
    storage::references(&mut review, spec.task_template.runtime.program());
    network::service(&mut review, spec);
    review.found
}

/// Like [`of_service`], for a named object.
pub fn of_object(view: &View, record: &NamespaceRecord, spec: &ObjectSpec) -> Vec<SpecError> {
    let mut review = Review { view, record, found: Vec::new() };
    review.labels("Labels", spec.labels());
    match spec {
        ObjectSpec::Config(it) => storage::config(&mut review, it),
        ObjectSpec::Secret(it) => storage::secret(it),
        ObjectSpec::Volume(it) => storage::volume(&mut review, it),
        ObjectSpec::Network(_) | ObjectSpec::Balancer(_) => network::object(&mut review, spec),
    }
    review.found
}
