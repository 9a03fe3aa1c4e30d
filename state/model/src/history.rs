//! History: the earlier specs of a service, and the choice of the rollback target for a failed update.

use std::sync::Arc;

use serde::{Deserialize, Serialize};

use crate::actor::Actor;
use crate::meta::Version;
use crate::service::{Service, ServiceMode, ServiceSpec};
use crate::units::Timestamp;

/// Maximum number of specs that are kept for one service.
pub const HISTORY_MAX: usize = 10;
/// Maximum total size of the strings in a service's kept specs, in bytes. The limit never reduces a history to
/// fewer than two specs.
pub const HISTORY_BYTES_MAX: usize = 1 << 20;

/// Why a spec became the service's current spec.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(utoipa::ToSchema))]
pub enum Cause {
    /// The service had this spec before its first update.
    Created,
    /// A user updated the service.
    Updated,
    /// The service returned to an earlier spec.
    RolledBack {
        /// The version of that spec.
        #[serde(rename = "To")]
        to: Version,
    },
}

/// The current or an earlier spec of a service.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct SpecRecord {
    /// The service's version when it got this spec; identifies the record.
    pub version: Version,
    /// The version of the spec's template.
    pub template_version: Version,
    /// The spec.
    pub spec: Arc<ServiceSpec>,
    /// When the service got this spec.
    pub at: Timestamp,
    /// The user who asked for this spec; `None` if unknown.
    pub by: Option<Actor>,
    /// Why the service got this spec.
    pub cause: Cause,
    /// Whether the spec's template once ran in all slots, which makes the spec a possible rollback target.
    pub proven: bool,
}

impl SpecRecord {
    /// The record for the creation of a `service` that was never updated. The record uses the template's version,
    /// because the service's version may have changed since the creation, for example through scaling or a
    /// manually started run.
    pub fn of_creation(service: &Service) -> Self {
        Self {
            version: service.template_version,
            template_version: service.template_version,
            spec: service.spec.clone(),
            at: service.meta.created_at,
            by: service.created_by.clone(),
            cause: Cause::Created,
            proven: false,
        }
    }
}

/// The specs of one service, oldest first.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
#[serde(transparent)]
pub struct History(Vec<SpecRecord>);

impl History {
    /// The specs, for a copy of the history that shows less of them.
    pub fn specs_mut(&mut self) -> impl Iterator<Item = &mut Arc<ServiceSpec>> {
        self.0.iter_mut().map(|record| &mut record.spec)
    }

    /// Moves all specs into `namespace`.
    pub fn move_to(&mut self, namespace: &crate::namespace::Namespace) {
        for record in &mut self.0 {
            Arc::make_mut(&mut record.spec).namespace = namespace.clone();
        }
    }

    /// All records, oldest first.
    pub fn records(&self) -> &[SpecRecord] {
        &self.0
    }

    /// The record of that version.
    pub fn find(&self, version: Version) -> Option<&SpecRecord> {
        self.0.iter().find(|record| record.version == version)
    }

    /// The newest record whose template has run in all slots and is not the current template. `current` is the
    /// version of the current template. A failed update rolls back to this record.
    pub fn proven(&self, current: Version) -> Option<&SpecRecord> {
        self.0.iter().rev().find(|record| record.proven && record.template_version != current)
    }

    /// The record of the spec from before the current update. Slots that are not updated yet get their new tasks
    /// from this record's template, and a failed update rolls back to this record. `None` if `service` is not
    /// being updated, or if the new template once ran in all slots.
    pub fn former(&self, service: &Service) -> Option<&SpecRecord> {
        let (current, open) = (service.template_version, service.update.as_ref()?.is_open());
        let proven = |record: &SpecRecord| record.proven && record.template_version == current;
        if open && !self.0.iter().any(proven) { self.proven(current) } else { None }
    }

    /// The target of a rollback that names no version. `current` is the version of the service's current template.
    ///
    /// A template is proven once it has run in all slots. If any template is proven, only proven templates are
    /// candidates, so a version that failed is never the target. The target is the newest spec with a proven
    /// template other than `current`. If only `current` is proven, the target is the newest earlier spec with the
    /// same template but different settings.
    ///
    /// If no template is proven, the target is the newest earlier spec with another template, or else the previous
    /// spec.
    pub fn before(&self, current: Version) -> Option<&SpecRecord> {
        let another = |record: &&SpecRecord| record.template_version != current;
        let earlier = || self.0.iter().rev().skip(1);
        let newest = self.0.last()?;
        let scaled = |record: &&SpecRecord| !another(record) && record.spec != newest.spec;
        if self.0.iter().any(|record| record.proven) {
            return self.proven(current).or_else(|| earlier().find(scaled));
        }
        earlier().find(another).or_else(|| earlier().next())
    }

    /// Adds the newest record, and drops the oldest records that exceed the limits. The rollback target is never
    /// dropped.
    pub fn push(&mut self, record: SpecRecord) {
        let current = record.template_version;
        self.0.push(record);
        while self.0.len() > 2 && self.is_too_large() {
            let kept = self.proven(current).map(|record| record.version);
            let oldest = self.0.iter().position(|record| Some(record.version) != kept);
            match oldest {
                Some(oldest) if oldest + 1 < self.0.len() => drop(self.0.remove(oldest)),
                Some(_) | None => break,
            }
        }
    }

    fn is_too_large(&self) -> bool {
        let bytes: usize = self.0.iter().map(|record| record.spec.weight()).sum();
        self.0.len() > HISTORY_MAX || bytes > HISTORY_BYTES_MAX
    }

    /// Records that the template of that version ran in all slots.
    pub fn note_proven(&mut self, template_version: Version) {
        for record in &mut self.0 {
            record.proven |= record.template_version == template_version;
        }
    }
}

impl History {
    /// The mode after the last change of scale since `version`, unless that change also replaced the template.
    pub fn scaled_since(&self, version: Version) -> Option<ServiceMode> {
        let since: Vec<_> = self.0.iter().filter(|it| it.version >= version).collect();
        let pair = since.windows(2).rev().find(|pair| pair[0].spec.mode != pair[1].spec.mode)?;
        (pair[0].template_version == pair[1].template_version).then_some(pair[1].spec.mode)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::fuzz::sample;
    use crate::service::ServiceMode;

    fn record(number: u64, proven: bool) -> SpecRecord {
        SpecRecord {
            version: Version(number),
            template_version: Version(number),
            spec: Arc::new(sample::service(ServiceMode::Replicated { replicas: 1 })),
            at: Timestamp::default(),
            by: None,
            cause: Cause::Updated,
            proven,
        }
    }

    fn versions(history: &History) -> Vec<u64> {
        history.records().iter().map(|record| record.version.0).collect()
    }

    #[test]
    fn history_is_limited_and_keeps_the_target_of_a_rollback() {
        let mut history = History::default();
        history.push(record(1, true));
        for number in 2..30 {
            history.push(record(number, false));
            assert_eq!(history.proven(Version(number)), Some(&record(1, true)));
        }
        assert_eq!(versions(&history), [1, 21, 22, 23, 24, 25, 26, 27, 28, 29]);
        history.note_proven(Version(29));
        history.push(record(30, false));
        assert_eq!(versions(&history), [21, 22, 23, 24, 25, 26, 27, 28, 29, 30]);
        assert_eq!(history.before(Version(30)).map(|record| record.version), Some(Version(29)));
    }

    #[test]
    fn large_specs_push_out_older_ones_until_two_are_left() {
        let large = |number| {
            let mut record = record(number, false);
            let spec = Arc::make_mut(&mut record.spec);
            for at in 0..120 {
                spec.labels.insert(format!("k{at}"), "x".repeat(4000));
            }
            record
        };
        let mut history = History::default();
        (1..6).for_each(|number| history.push(large(number)));
        assert_eq!(versions(&history), [4, 5]);
    }

    #[test]
    fn without_a_proven_spec_a_rollback_chooses_another_template_or_the_previous_spec() {
        let mut history = History::default();
        assert_eq!(history.before(Version(1)), None);
        history.push(record(1, false));
        history.push(record(2, false));
        assert_eq!(history.before(Version(2)).map(|record| record.version), Some(Version(1)));
        let mut same = History::default();
        same.push(record(1, true));
        let mut scaled = SpecRecord { version: Version(2), ..record(1, true) };
        Arc::make_mut(&mut scaled.spec).mode = ServiceMode::Replicated { replicas: 5 };
        same.push(scaled);
        assert_eq!(same.before(Version(1)).map(|record| record.version), Some(Version(1)));
        assert_eq!(same.proven(Version(1)), None);
    }

    #[test]
    fn failed_version_is_no_target_for_a_rollback() {
        let mut history = History::default();
        history.push(record(1, true));
        history.push(record(2, false));
        history.push(SpecRecord { version: Version(3), ..record(1, true) });
        assert_eq!(history.before(Version(1)), None);
    }
}
