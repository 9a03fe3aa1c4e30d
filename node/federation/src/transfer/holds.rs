//! Tells the image stores of this node what the releases need, on a hub and on a site.

use std::collections::BTreeSet;

use swarm_distribution::Hold;
use swarm_fleet::store;
use swarm_gate::federation::Host;
use swarm_images::Digest;
use swarm_model::access::hub::HubTerms;
use swarm_model::feature::{Feature, base_name};
use swarm_model::view::View;

use super::ledger::{Entry, Ledger};
use super::payload::Payload;
use crate::site::records;
use crate::tenants::is_hub;

/// Protects the images and programs of releases from pruning, from now on.
pub(crate) fn protect(host: &Host) {
    if let Some(images) = host.backend().images() {
        images.hold(holds);
    }
}

fn holds(view: &View) -> Vec<Hold> {
    let mut all = Vec::new();
    let mut add = |payload: &Payload, is_from_hub: &dyn Fn(Digest) -> bool| {
        let tenant = view.namespaces.tenant(&payload.namespace);
        all.extend(payload.digests().map(|digest| Hold {
            tenant,
            digest,
            is_from_hub: is_from_hub(digest),
        }));
    };
    for (key, record) in store::under(&view.records, "release/") {
        let namespace = key.split('/').next().and_then(|it| it.parse().ok());
        if let Some((namespace, release)) = namespace.zip(store::decode(record)) {
            add(&Payload::of_release(&namespace, &release), &|_| false);
        }
    }
    if view.records.contains_key(HubTerms::KEY) {
        let releases = Ledger::of(view).releases;
        let from_hub =
            if is_hub(view) { BTreeSet::new() } else { only_for_fleets(view, &releases) };
        releases.iter().for_each(|it| add(&it.payload, &|digest| from_hub.contains(&digest)));
    }
    all
}

/// The images that no service outside the fleets uses. The site's own services must not depend on the hub.
fn only_for_fleets(view: &View, releases: &[Entry]) -> BTreeSet<Digest> {
    let homes: Vec<_> = releases.iter().filter_map(|it| records::home(view, &it.fleet)).collect();
    let images = releases.iter().flat_map(|it| &it.payload.images);
    let mut all: BTreeSet<_> = images.clone().filter_map(|it| it.digest()).collect();
    for service in
        view.services_with_any(images.map(|it| Feature::Image(base_name(it.repository()))))
    {
        if !homes.iter().any(|it| it.has(&service.spec.namespace, &service.spec.owner)) {
            let names = service.spec.images();
            for digest in names.filter_map(|it| it.split_once('@')?.1.parse::<Digest>().ok()) {
                all.remove(&digest);
            }
        }
    }
    all
}
