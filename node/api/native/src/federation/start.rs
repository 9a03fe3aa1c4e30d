//! Starts the running parts of a hub or site, with what they need of the APIs.

use swarm_federation::Apis;

use crate::port::Served;

pub(crate) fn start(served: &Served) {
    let federation = &served.native.api().federation;
    let applier =
        super::applier::ThroughGate { daemon: served.native.clone(), audit: served.audit.clone() };
    swarm_federation::hub::limit_parsers(
        federation,
        crate::declarations::pasted_trial::check_release,
    );
    let apis = Apis { applier: std::sync::Arc::new(applier) };
    federation.spawn("federation", swarm_federation::run(federation.clone(), apis));
}
