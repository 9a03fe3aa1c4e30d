//! Several changes to declared objects as one command: either all changes are applied, or none.
//!
//! A new version of a config can cause an update of the services that use the config. These services are updated
//! after all other changes. Each service is therefore updated only once, even if several of its configs change.

use std::collections::BTreeSet;

use swarm_model::edit::{EDITS_MAX, Edit};
use swarm_model::id::ObjectId;
use swarm_model::kind::Kind;
use swarm_model::meta::Version;
use swarm_model::outcome::{Outcome, Rejection};
use swarm_model::spec_error::SpecError;

use super::{Change, DONE};

impl Change<'_> {
    pub(super) fn edit_all(&mut self, edits: &[Edit]) -> Outcome {
        check(edits)?;
        let (view, events) = (self.view.clone(), self.events.len());
        let refused = edits.iter().find_map(|edit| self.edit(edit).err());
        let is_unfinished = !std::mem::take(&mut self.releasing).is_empty();
        let unfinished = || invalid("a service releases its ports without an update".to_owned());
        match refused.or_else(|| is_unfinished.then(unfinished)) {
            None => {
                let renewed = edits.iter().filter_map(|edit| match edit {
                    Edit::UpdateObject { id, .. } => Some(*id),
                    Edit::Access(_)
                    | Edit::CreateObject { .. }
                    | Edit::RemoveObject { .. }
                    | Edit::CreateService { .. }
                    | Edit::UpdateService { .. }
                    | Edit::RemoveService { .. }
                    | Edit::PutResource { .. }
                    | Edit::RemoveResource { .. }
                    | Edit::Namespace(_)
                    | Edit::Amend(_)
                    | Edit::Require { .. } => None,
                });
                self.update_users(&renewed.collect());
                DONE
            }
            Some(refused) => {
                *self.view = view;
                self.events.truncate(events);
                Err(refused)
            }
        }
    }

    fn edit(&mut self, edit: &Edit) -> Outcome {
        match edit {
            Edit::Access(edit) => self.edit_access(edit),
            Edit::Namespace(edit) => self.edit_namespace(edit),
            Edit::CreateObject { id, spec, key } => {
                self.check_key(*key, *id, spec)?;
                self.create_object(*id, spec).map_err(|refused| of(spec.name(), refused))
            }
            Edit::UpdateObject { id, version, spec, key } => {
                self.check_key(*key, *id, spec)?;
                self.renew_object(*id, Some(*version), spec)
                    .map_err(|refused| of(spec.name(), refused))
            }
            Edit::RemoveObject { kind, id, version } => {
                self.check_version(*kind, *id, *version)?;
                self.remove_object(*kind, *id)
            }
            Edit::PutResource { id, spec } => Ok(self.put_resource(*id, spec)),
            Edit::RemoveResource { key } => Ok(self.remove_resource(key)),
            Edit::Amend(edit) => self.amend(edit),
            Edit::Require { premises } => self.require(premises),
            Edit::CreateService { id, spec } => {
                self.create_service(*id, spec).map_err(|refused| of(&spec.name, refused))
            }
            Edit::UpdateService { id, version, spec } => {
                self.releasing.retain(|it| it != id);
                self.update_service(*id, Some(*version), spec, true)
                    .map_err(|refused| of(&spec.name, refused))
            }
            Edit::RemoveService { id, version } => {
                self.service_at(*id, Some(*version))?;
                self.remove_service(*id)
            }
        }
    }

    /// Refuses an edit if its object has changed since version `given`. A missing object passes this check,
    /// because that error is reported when the edit is applied.
    fn check_version(&self, kind: Kind, id: ObjectId, given: Version) -> Result<(), Rejection> {
        match self.view.objects.get(&id).filter(|object| object.meta.version != given) {
            None => Ok(()),
            Some(object) => {
                let (name, have) = (object.spec.name().to_string(), object.meta.version);
                Err(Rejection::VersionConflict { kind, name, have, given })
            }
        }
    }
}

/// Checks the number of changes. Also checks that no object is changed twice, because one command can give an
/// object only one new version.
fn check(edits: &[Edit]) -> Result<(), Rejection> {
    let count = edits.iter().filter(|it| !matches!(it, Edit::Require { .. })).count();
    if count > EDITS_MAX {
        let reason = format!("{count} changes are more than the {EDITS_MAX} allowed at once");
        return Err(invalid(reason));
    }
    let mut subjects = BTreeSet::new();
    if !edits.iter().filter_map(Edit::subject).all(|it| subjects.insert(it)) {
        return Err(invalid("two changes are about the same object".to_owned()));
    }
    Ok(())
}

fn invalid(reason: String) -> Rejection {
    Rejection::Invalid { kind: Kind::Cluster, error: SpecError::new("Edits", reason) }
}

/// Prefixes the name of the invalid field with the object's name.
fn of(name: &impl std::fmt::Display, refused: Rejection) -> Rejection {
    match refused {
        Rejection::Invalid { kind, error: SpecError { field, reason } } => {
            let field = format!("{name}: {field}");
            Rejection::Invalid { kind, error: SpecError { field, reason } }
        }
        other => other,
    }
}
