//! Dependencies between services. A cycle is refused, because no service in the cycle could ever start.
//!
//! A service may depend on a service that does not exist or does not run yet, because that service may start
//! later.

use std::collections::{BTreeMap, VecDeque};

use swarm_model::name::Name;
use swarm_model::service::ServiceSpec;
use swarm_model::spec_error::SpecError;

use super::Change;

impl Change<'_> {
    /// Checks that `spec` would not make a service depend on itself through other services.
    ///
    /// # Errors
    /// The error names one such cycle.
    pub(super) fn check_cycle(&self, spec: &ServiceSpec) -> Result<(), SpecError> {
        // For each visited service, its predecessor in the search.
        let mut by_way_of: BTreeMap<&Name, &Name> = BTreeMap::new();
        let mut next = VecDeque::from([spec]);
        while let Some(waiting) = next.pop_front() {
            for name in &waiting.depends_on {
                if *name == spec.name {
                    return Err(cycle(&spec.name, &waiting.name, &by_way_of));
                }
                if by_way_of.insert(name, &waiting.name).is_none() {
                    next.extend(
                        self.view.service_from(waiting.home(), name).map(|service| &*service.spec),
                    );
                }
            }
        }
        Ok(())
    }
}

/// Describes the cycle that leads from `first` to `last`, which depends on `first` again.
fn cycle(first: &Name, last: &Name, by_way_of: &BTreeMap<&Name, &Name>) -> SpecError {
    let mut names = vec![first.as_str(), last.as_str()];
    let mut at = last;
    while let Some(before) = by_way_of.get(at) {
        names.push(before.as_str());
        at = before;
    }
    names.reverse();
    let reason = format!("services that wait for each other never start: {}", names.join(" → "));
    SpecError::new("DependsOn", reason)
}
