//! The configs in which releases before 0.8.0 keep records. A cluster has them until all its members are upgraded.
//! This module reads them for the migration, and writes them while a member could not read a resource.

use std::sync::Arc;

use swarm_model::config::ConfigSpec;
use swarm_model::id::ObjectId;
use swarm_model::kind::{Declaration as _, Kind};
use swarm_model::name::Name;
use swarm_model::namespace::Namespace;
use swarm_model::owner::Owner;
use swarm_model::resource::{Resource, ResourceSpec};
use swarm_model::view::View;

use crate::cursor::Cursor;
use crate::names::{HISTORY, Key, Names as _, POD_METADATA, valid_name};
use crate::object_index::ObjectIndex;
use crate::state::Changes;
use crate::{object, pod_metadata, record};

const RECORD_LABEL: &str = "kubernetes.io/record";
const WAITING_LABEL: &str = "kubernetes.io/waiting";

/// The name of the config for the record of `owner`, or for one of its annexes.
fn name(owner: &Key, suffix: &str) -> Name {
    let infix = match suffix {
        HISTORY => "history.",
        POD_METADATA => "pods.",
        _ => "",
    };
    valid_name(&format!("kube.{infix}{}.{}", owner.kind.to_lowercase(), owner.full_name()))
}

/// Whether a config is a record, as the `swarm apply` of those releases declares it.
pub fn is_record(config: &ConfigSpec) -> bool {
    config.labels.contains_key(RECORD_LABEL)
        && config.owner.resource.as_ref().is_some_and(|it| config.name == name(it, ""))
}

/// The resources that the configs of `view` hold, without their bodies, each with the id of its config.
pub fn resources(view: &View) -> Vec<(ObjectId, ResourceSpec)> {
    let (mut world, mut all) = (ObjectIndex::new(view), Vec::new());
    for object in view.object_owners.iter().filter_map(|(_, id)| view.objects.get(id)) {
        let Some(spec) = ConfigSpec::of(&object.spec).and_then(|it| read(&world, it)) else {
            continue;
        };
        let (id, meta, spec) =
            (object.id, object.meta, ResourceSpec { body: Arc::default(), ..spec });
        all.push((id, spec.clone()));
        world.resources.put(Arc::new(Resource { id, meta, spec }));
    }
    all
}

fn read(world: &ObjectIndex<'_>, config: &ConfigSpec) -> Option<ResourceSpec> {
    let owner = config.owner.resource.as_deref().filter(|_| config.namespace.is_default())?;
    let body = str::from_utf8(config.data.as_slice()).ok()?;
    if is_record(config) {
        let object = object::recorded(owner, body)?;
        let spec = record::indexed(
            world,
            &Cursor::root(&object, &world.findings),
            config.owner.set.clone(),
        );
        Some(ResourceSpec { waits: config.labels.contains_key(WAITING_LABEL), ..spec })
    } else if config.name == name(owner, POD_METADATA) {
        Some(pod_metadata::record(owner, serde_json::from_str(body).unwrap_or_default()))
    } else {
        (config.name == name(owner, HISTORY)).then(|| record::annex(owner, HISTORY, body))
    }
}

fn config(spec: &ResourceSpec) -> ConfigSpec {
    let owner = spec.owner.as_ref().unwrap_or(&spec.key);
    let suffix = spec.key.kind.strip_prefix(&owner.kind).unwrap_or_default();
    let title = spec.owner.is_none().then(|| (RECORD_LABEL.to_owned(), owner.title()));
    let labels =
        title.into_iter().chain(spec.waits.then(|| (WAITING_LABEL.to_owned(), String::new())));
    let config = ConfigSpec::new(
        name(owner, suffix),
        labels.collect(),
        spec.body.as_bytes().to_vec().into(),
    );
    ConfigSpec { owner: Owner::of(owner), ..config }
}

/// Rewrites changes for `view`, which is not migrated: resources become configs, and all objects are in `default`.
///
/// # Errors
/// A name is taken there by an object with another owner.
pub fn lower(view: &View, mut changes: Changes) -> Result<Changes, String> {
    let default = Namespace::default();
    changes.premises.clear();
    changes.objects.extend(changes.resources.drain(..).map(|it| config(&it).into()));
    for key in changes.removed_resources.drain(..) {
        let configs = view.objects_owned_by(&key).filter(|it| it.spec.kind() == Kind::Config);
        changes.removed.extend(configs.map(|it| it.id.raw()));
    }
    let check = |kind: Kind, name: &Name, new: &Owner, old: Option<&Owner>| match old {
        Some(old) if old.resource != new.resource => Err(format!(
            "{kind} {name} exists and has another owner: choose another name, or upgrade all nodes"
        )),
        Some(_) | None => Ok(()),
    };
    for spec in &mut changes.objects {
        spec.namespace_mut().clone_from(&default);
        let old = view.object_in(&default, spec.kind(), spec.name());
        check(spec.kind(), spec.name(), spec.owner(), old.map(|it| it.spec.owner()))?;
    }
    for spec in &mut changes.services {
        spec.namespace.clone_from(&default);
        let old = view.service_in(&default, &spec.name);
        check(Kind::Service, &spec.name, &spec.owner, old.map(|it| &it.spec.owner))?;
    }
    Ok(changes)
}
