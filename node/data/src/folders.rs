//! Folders as the subjects of backups.
//!
//! Each slot has its own record of a folder. Of the records for one path on one node, only one gets a plan.

use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;
use std::sync::Arc;

use swarm_model::anchor::{self, Folder};
use swarm_model::backup::BackupFolder;
use swarm_model::failover::ALL_DATA;
use swarm_model::feature::Feature;
use swarm_model::id::{NodeId, ObjectId};
use swarm_model::ordering::{IntoMap as _, OrderBy as _};
use swarm_model::service::{Service, ServiceMode, ServiceSpec};
use swarm_model::view::View;

/// The folder that the plan `id` saves.
pub fn of_plan(view: &View, id: ObjectId) -> Option<&BackupFolder> {
    view.backups.get(&id)?.policy.folder()
}

/// The folders that have plans.
pub fn planned(view: &View) -> impl Iterator<Item = (ObjectId, &BackupFolder)> {
    view.backups.iter().filter_map(|(id, plan)| Some((*id, plan.policy.folder()?)))
}

/// The services that write to `path`.
pub fn writers<'a>(view: &'a View, path: &'a str) -> impl Iterator<Item = &'a Arc<Service>> {
    view.services_with(Feature::Binds(path)).filter(move |service| {
        !service.removing
            && anchor::folders(&service.spec, &service.template).any(|it| it.path == path)
    })
}

/// The plans of the folders to which `service` writes, on any node.
pub fn plans_of<'a>(view: &'a View, service: &'a Service) -> impl Iterator<Item = ObjectId> + 'a {
    anchor::folders(&service.spec, &service.template).flat_map(move |own| {
        planned(view)
            .filter(move |(_, it)| it.path == own.path && it.namespace == service.spec.namespace)
            .map(|(id, _)| id)
    })
}

/// A slot's record of a folder.
struct Record {
    id: ObjectId,
    slot: u32,
    node: NodeId,
}

/// The records of `service` for `path`, including those of slots that were scaled away.
fn records(view: &View, service: &Service, path: &str) -> Vec<Record> {
    let replicas =
        if let ServiceMode::Replicated { replicas } = service.spec.mode { replicas } else { 1 };
    let mut found = Vec::new();
    for slot in 1..u32::MAX {
        let store = Folder { path, is_declared: true }.store(&service.spec, slot);
        match store.node(view) {
            Some(node) => found.push(Record { id: store.id, slot, node }),
            None if slot >= replicas => break,
            None => {}
        }
    }
    found
}

fn services(view: &View) -> impl Iterator<Item = &Arc<Service>> {
    view.services.values().filter(|it| !it.removing)
}

/// The written directories that no slot records, so that no plan can save them: the folders of global services,
/// and the PersistentVolumes of StatefulSets. Those whose service has turned their backups off are left out.
pub fn unrecorded(view: &View) -> Vec<(&ServiceSpec, &str)> {
    let mut found = Vec::new();
    for service in services(view) {
        let (spec, rules) = (&*service.spec, &service.spec.failover.backups);
        let is_wanted =
            |name: &str| rules.get(name).or(rules.get(ALL_DATA)).is_none_or(|it| !it.is_off);
        if matches!(spec.mode, ServiceMode::Global {} | ServiceMode::GlobalJob {})
            && is_wanted(ALL_DATA)
        {
            let declared = anchor::folders(spec, &service.template).filter(|it| it.is_declared);
            let mut paths = anchor::loose_binds(spec);
            paths.retain(|path| {
                !["/tmp", "/var/tmp"].iter().any(|it| Path::new(path).starts_with(it))
            });
            found.extend(declared.map(|it| it.path).chain(paths).map(|path| (spec, path)));
        }
        let bound = spec.slot_volumes.iter().filter(|it| is_wanted(&it.volume));
        let written = bound.filter_map(|it| it.directory.as_ref()).filter(|it| !it.read_only);
        found.extend(written.map(|it| (spec, it.path.as_str())));
    }
    found
}

/// The records of all folders, each with its service and path.
fn recorded(view: &View) -> impl Iterator<Item = (Record, &ServiceSpec, &str)> {
    services(view).flat_map(move |service| {
        anchor::folders(&service.spec, &service.template).flat_map(
            move |Folder { path, .. }| {
                records(view, service, path)
                    .into_iter()
                    .map(move |record| (record, &*service.spec, path))
            },
        )
    })
}

/// The ids and paths of the records on `node`.
pub fn records_on(view: &View, node: NodeId) -> impl Iterator<Item = (ObjectId, &Path)> {
    recorded(view)
        .filter(move |(record, ..)| record.node == node)
        .map(|(record, _, path)| (record.id, Path::new(path)))
}

/// The folders that services have data in, by the ids of their present or possible plans.
pub fn all(view: &View) -> BTreeMap<ObjectId, BackupFolder> {
    let mut found = Vec::from_iter(recorded(view));
    // A user can steer the hash of a path to the id of an object or of a default.
    found.retain(|(record, ..)| {
        !view.objects.contains_key(&record.id) && record.id.raw() >> 64 != 0
    });
    found.order_by_key(|(record, ..)| (!view.backups.contains_key(&record.id), record.slot));
    let mut seen = BTreeSet::new();
    found.retain(|&(ref record, spec, path)| seen.insert((&spec.namespace, path, record.node)));
    let folders = found.into_iter().map(|(Record { id, slot, .. }, spec, path)| {
        (
            id,
            BackupFolder {
                namespace: spec.namespace.clone(),
                service: spec.name.clone(),
                slot,
                path: path.to_owned(),
            },
        )
    });
    folders.into_map()
}

/// Whether the folder can have backups. Only a task knows the path behind a template.
pub fn can_be_saved(folder: &BackupFolder) -> bool {
    !folder.path.contains("{{")
}

/// The folder that `reference` names: `PATH`, or `SERVICE.SLOT:PATH`.
///
/// # Errors
/// If it names none or several, for users.
pub fn find(view: &View, reference: &str) -> Result<(ObjectId, BackupFolder), String> {
    let mut found = all(view);
    found.extend(planned(view).map(|(id, it)| (id, it.clone())));
    let is_named = |name: &str| Path::new(name) == Path::new(reference);
    found.retain(|_, it| can_be_saved(it) && (is_named(&it.path) || is_named(&it.to_string())));
    if found.len() > 1 {
        let names = Vec::from_iter(found.values().map(BackupFolder::to_string)).join(", ");
        return Err(format!(
            "several nodes or namespaces have a folder {reference}: write one of {names}"
        ));
    }
    found.pop_first().ok_or_else(|| {
        format!(
            "no service has data in a folder {reference}: check the absolute path and the namespace"
        )
    })
}
