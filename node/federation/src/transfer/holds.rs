//! Tells the image stores of this node what the releases need, on a hub and on a site.

use swarm_fleet::store;
use swarm_model::access::hub::HubTerms;
use swarm_model::view::View;
use swarm_node::federation::Host;
use swarm_node::images::Hold;

use super::ledger::Ledger;
use super::payload::Payload;
use crate::tenants::is_hub;

/// Protects the images and programs of releases from pruning, from now on.
pub(crate) fn protect(host: &Host) {
    if let Some(images) = host.backend().images() {
        images.hold(holds);
    }
}

fn holds(view: &View) -> Vec<Hold> {
    let mut all = Vec::new();
    let mut add = |payload: &Payload, is_from_hub| {
        let tenant = view.namespaces.tenant(&payload.namespace);
        all.extend(payload.digests().map(|digest| Hold { tenant, digest, is_from_hub }));
    };
    for (key, record) in store::under(&view.records, "release/") {
        let namespace = key.split('/').next().and_then(|it| it.parse().ok());
        if let Some((namespace, release)) = namespace.zip(store::decode(record)) {
            add(&Payload::of_release(&namespace, &release), false);
        }
    }
    if view.records.contains_key(HubTerms::KEY) {
        Ledger::of(view).releases.iter().for_each(|it| add(&it.payload, !is_hub(view)));
    }
    all
}
