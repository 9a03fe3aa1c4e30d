//! The fleets that a change of the hub's rights has cut off from their releases.

use swarm_model::access::hub::{HubRights, HubTerms};
use swarm_model::view::View;

use super::records;

/// A warning for each fleet that runs where the hub can no longer deploy it.
pub fn stranded(view: &View) -> Vec<String> {
    let Some(terms) = HubTerms::of(view) else { return Vec::new() };
    let warnings = records::load(view).fleets.into_keys().filter_map(|id| {
        let (namespace, rights) = (records::home(view, &id)?.namespace, terms.rights);
        (rights == HubRights::View || namespace != terms.namespace(&id.namespace)).then(|| {
            format!(
                "fleet {} gets no releases with --rights {rights}: its services and volumes stay in \
                 namespace {namespace}. With the earlier rights, it continues",
                id.name
            )
        })
    });
    warnings.collect()
}
