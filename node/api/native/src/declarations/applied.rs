//! The command for a declaration, and the description of what it does to each object.

use serde_json::Value;
use swarm_control::declare::{Step, Steps};
use swarm_kube::links::is_load_balancer;
use swarm_model::access::AccessEdit;
use swarm_model::command::Op;
use swarm_model::edit::{Edit, Query};
use swarm_model::id::{ObjectId, ServiceId};
use swarm_model::kind::Kind;
use swarm_model::meta::{Revision, Version};
use swarm_model::object::NEWEST;
use swarm_model::resource::{ResourceKey, ResourceSpec};
use swarm_model::service::ServiceSpec;
use swarm_model::view::View;

use crate::errors::ApiError;
use crate::services::updates::differences;
use crate::types::{AppliedObject, ApplyAnswer, ObjectChange};

/// The changes of resources in a declaration.
#[derive(Default)]
pub(crate) struct Records {
    /// The resources to store, each with the id that it gets if it is new.
    pub(crate) stored: Vec<(ObjectId, ResourceSpec)>,
    pub(crate) removed: Vec<ResourceKey>,
    /// The changes of accounts, roles and grants that follow from the resources.
    pub(crate) access: Vec<AccessEdit>,
    /// The changes of namespaces that follow from the resources.
    pub(crate) settings: Vec<Edit>,
    pub(crate) premises: Vec<(Query, u64)>,
}

fn change_of(view: &View, new: &ResourceSpec) -> ObjectChange {
    match view.resources.get(&new.key).map(|it| &it.spec) {
        None => ObjectChange::Created,
        Some(old)
            if old.body == new.body
                && old.waits == new.waits
                && (view.floating().is_empty()
                    || is_load_balancer(old) == is_load_balancer(new))
                && swarm_kube::binding::is_same(old, new) =>
        {
            ObjectChange::Unchanged
        }
        Some(_) => ObjectChange::Updated,
    }
}

impl Records {
    /// The command for these changes and `steps`; `None` if nothing changes.
    pub(crate) fn op(&self, view: &View, steps: &Steps) -> Option<Op> {
        let changed =
            self.stored.iter().filter(|(_, it)| change_of(view, it) != ObjectChange::Unchanged);
        let mut edits: Vec<Edit> = changed
            .map(|(id, spec)| Edit::PutResource { id: *id, spec: Box::new(spec.clone()) })
            .collect();
        edits.extend(self.removed.iter().map(|key| Edit::RemoveResource { key: key.clone() }));
        edits.extend(steps.steps.iter().filter_map(|step| step.edit.clone()));
        edits.extend(self.access.iter().map(|it| Edit::Access(Box::new(it.clone()))));
        edits.extend(self.settings.iter().cloned());
        if edits.is_empty() {
            return None;
        }
        if !self.premises.is_empty() {
            edits.insert(0, Edit::Require { premises: self.premises.clone() });
        }
        Some(Op::EditAll { edits })
    }

    fn describe(&self, view: &View, version: Option<Version>) -> Vec<AppliedObject> {
        let stored = self.stored.iter().filter(|(_, it)| it.owner.is_none());
        let stored = stored.map(|(id, it)| (*id, &it.key, change_of(view, it)));
        let removed =
            self.removed.iter().map(|key| (ObjectId::default(), key, ObjectChange::Removed));
        let entry = |(id, key, change): (ObjectId, &ResourceKey, ObjectChange)| {
            let old = view.resources.get(key);
            let version = match change {
                ObjectChange::Created | ObjectChange::Updated => version,
                ObjectChange::Unchanged | ObjectChange::Ending => old.map(|it| it.meta.version),
                ObjectChange::Removed => None,
            };
            AppliedObject {
                kind: Kind::Resource.to_string(),
                name: key.to_string().replacen("//", "/", 1),
                id: old.map_or(id, |it| it.id).to_string(),
                version,
                change,
                differences: Vec::new(),
            }
        };
        stored.chain(removed).map(entry).collect()
    }
}

/// Describes the effect of `steps` on the objects of `view`. Changed objects get `version`.
pub(crate) fn describe(
    view: &View,
    records: &Records,
    steps: &Steps,
    revision: Revision,
    version: Option<Version>,
) -> Result<ApplyAnswer, ApiError> {
    let describe = |step: &Step| {
        let mut found = Vec::new();
        let (change, version) = match &step.edit {
            Some(Edit::CreateObject { .. } | Edit::CreateService { .. }) => {
                (ObjectChange::Created, version)
            }
            Some(Edit::UpdateObject { .. }) => (ObjectChange::Updated, version),
            Some(Edit::UpdateService { id, spec, .. }) => {
                if let Some(service) = view.services.get(id) {
                    found = differences(&service.spec, &with_versions(view, steps, spec, version))?;
                    let values = found.iter_mut().filter_map(|difference| difference.to.as_mut());
                    values.for_each(name_new_versions);
                }
                (ObjectChange::Updated, version)
            }
            Some(Edit::RemoveObject { .. } | Edit::RemoveService { .. }) => {
                (ObjectChange::Removed, None)
            }
            None if step.is_ending => (ObjectChange::Ending, current_version(view, step)),
            Some(_) | None => (ObjectChange::Unchanged, current_version(view, step)),
        };
        let (kind, name) = (step.kind.to_string(), step.name.to_string());
        Ok(AppliedObject { kind, name, id: step.id.clone(), version, change, differences: found })
    };
    let records = records.describe(view, version).into_iter().map(Ok);
    let objects =
        records.chain(steps.steps.iter().map(describe)).collect::<Result<_, ApiError>>()?;
    Ok(ApplyAnswer { revision, objects, warnings: steps.notes.clone(), plan: None })
}

/// The spec with the versions that its configs and secrets have after the change. Changed configs and secrets get
/// `version`, or [`NEWEST`] if the version is not known yet.
fn with_versions(
    view: &View,
    steps: &Steps,
    spec: &ServiceSpec,
    version: Option<Version>,
) -> ServiceSpec {
    let changed = |id| {
        steps.steps.iter().any(|step| match &step.edit {
            Some(Edit::CreateObject { id: it, .. } | Edit::UpdateObject { id: it, .. }) => {
                *it == id
            }
            _ => false,
        })
    };
    let mut spec = spec.clone();
    let versions = spec.task_template.runtime.program_mut().versions_mut();
    for (id, used) in versions.filter(|(_id, used)| **used == Some(NEWEST)) {
        let kept = view.objects.get(&id).filter(|_| !changed(id));
        *used = kept.map(|object| object.meta.version).or(version).or(Some(NEWEST));
    }
    spec
}

/// Replaces version numbers that do not exist yet with the word `new`.
fn name_new_versions(value: &mut Value) {
    match value {
        Value::Array(items) => items.iter_mut().for_each(name_new_versions),
        Value::Object(fields) => {
            if let Some(version) = fields.get_mut("Version").filter(|it| **it == NEWEST.0) {
                *version = "new".into();
            }
        }
        Value::Null | Value::Bool(_) | Value::Number(_) | Value::String(_) => {}
    }
}

/// The version of an unchanged object.
fn current_version(view: &View, step: &Step) -> Option<Version> {
    let id: ObjectId = step.id.parse().ok()?;
    let service = || view.services.get(&ServiceId::from_raw(id.raw())).map(|it| it.meta.version);
    view.objects.get(&id).map(|it| it.meta.version).or_else(service)
}
