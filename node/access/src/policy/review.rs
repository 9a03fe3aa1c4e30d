//! Collects the offending fields of one spec.

use swarm_model::labels::Labels;
use swarm_model::spec_error::SpecError;
use swarm_model::tenant::{Allowance, NamespaceRecord};
use swarm_model::view::View;

/// The labels with the prefix `swarm.` that only describe or select.
const DESCRIPTIVE: [&str; 4] =
    ["swarm.service", "swarm.docker.name", "swarm.docker.network", "swarm.docker.sent"];

/// The check of one spec.
pub(super) struct Review<'a> {
    pub(super) view: &'a View,
    pub(super) record: &'a NamespaceRecord,
    pub(super) found: Vec<SpecError>,
}

impl Review<'_> {
    pub(super) fn refuse(&mut self, field: &str, reason: impl Into<String>) {
        self.found.push(SpecError::new(field, reason.into()));
    }

    /// Refuses `what`, which no allowance can permit.
    pub(super) fn refuse_if(&mut self, is_used: bool, field: &str, what: &str) {
        if is_used {
            self.refuse(field, format!("the level {} forbids {what}", self.record.spec.level));
        }
    }

    /// Refuses a field that `allowance` would permit.
    pub(super) fn lacks(&mut self, field: &str, allowance: &Allowance) {
        self.refuse(
            field,
            format!("needs `swarm namespace update {} --allow {allowance}`", self.record.spec.name),
        );
    }

    /// Refuses a field unless the namespace has exactly this allowance.
    pub(super) fn require(&mut self, field: &str, allowance: &Allowance) {
        if !self.record.spec.allow.contains(allowance) {
            self.lacks(field, allowance);
        }
    }

    /// The labels that stand for fields are no longer in `labels`. Others may get an effect in a later version.
    pub(super) fn labels(&mut self, field: &str, labels: &Labels) {
        let reserved = labels
            .keys()
            .filter(|it| it.starts_with("swarm.") && !DESCRIPTIVE.contains(&it.as_str()));
        for key in reserved.filter(|_| self.record.is_sandboxed()) {
            self.found
                .push(SpecError::new(field, format!("{key:?} has the reserved prefix \"swarm.\"")));
        }
    }
}
