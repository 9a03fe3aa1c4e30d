//! Derives the plans of volumes and folders from the default policy of their namespace, or of the cluster.

use std::collections::BTreeMap;

use swarm_model::backup::{
    BackupFolder, BackupMode, BackupPlan, BackupPolicy, BackupRuleSpec, BackupSubject, Inheritance,
};
use swarm_model::failover::ALL_DATA;
use swarm_model::fnv;
use swarm_model::id::ObjectId;
use swarm_model::kind::Kind;
use swarm_model::namespace::Namespace;
use swarm_model::object::Declaration as _;
use swarm_model::ordering::OrderBy as _;
use swarm_model::service::Service;
use swarm_model::view::View;
use swarm_model::volume::VolumeSpec;

use crate::holders::{is_in_transfer, name};
use crate::{folders, volume_users};

/// The id of the default of a namespace, or of the cluster. Its upper half is zero.
pub fn id(namespace: Option<&Namespace>) -> ObjectId {
    let hash = fnv::hash128(namespace.map_or("", Namespace::as_str).bytes());
    ObjectId::from_raw((hash >> 64 ^ hash) & u128::from(u64::MAX))
}

/// The defaults that cover `namespace`. The first one applies.
pub fn covering<'a>(view: &'a View, namespace: &Namespace) -> Vec<(ObjectId, &'a BackupPlan)> {
    let of = |scope: Option<&Namespace>| {
        let plan = &**view.backups.get(&id(scope))?;
        let BackupSubject::Default { namespace, .. } = &plan.policy.subject else { return None };
        (namespace.as_ref() == scope).then_some((id(scope), plan))
    };
    [Some(namespace), None].into_iter().filter_map(of).collect()
}

/// A change of a derived plan.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Change {
    /// The data get this policy, with keys from the default with this id.
    Derive(Box<BackupPolicy>, ObjectId),
    /// The plan ends. Its backups stay.
    Remove,
}

/// The changes that make the derived plans follow the defaults, the services and the data.
pub fn changes(view: &View) -> BTreeMap<ObjectId, Change> {
    let derived =
        view.backups.iter().filter(|(_, it)| it.policy.inherited.is_some() && !it.is_read_only);
    let mut changes = BTreeMap::from_iter(derived.map(|(id, _)| (*id, Change::Remove)));
    if !view.backups.values().any(|it| matches!(it.policy.subject, BackupSubject::Default { .. })) {
        return changes;
    }
    let volumes = view.objects_of(Kind::Volume).filter_map(|volume| {
        let spec = VolumeSpec::of(&volume.spec).filter(|it| it.file_system.is_none())?;
        Some((volume.id, spec.namespace.clone(), BackupSubject::Object))
    });
    let folders = folders::all(view).into_iter().filter(|(_, it)| folders::can_be_saved(it));
    let folders = folders.map(|(id, it)| (id, it.namespace.clone(), BackupSubject::Folder(it)));
    for (id, namespace, subject) in volumes.chain(folders) {
        let old = view.backups.get(&id).map(|it| &it.policy);
        if old.is_some_and(|it| it.inherited.is_none()) {
            continue;
        }
        match derive(view, id, &namespace, subject) {
            Some((policy, _)) if old == Some(&policy) => changes.remove(&id),
            Some((policy, default)) => {
                changes.insert(id, Change::Derive(Box::new(policy), default))
            }
            None => None,
        };
    }
    // A restore needs the plan that it has begun with.
    changes.retain(|id, _| !is_in_transfer(view, *id));
    changes
}

fn derive(
    view: &View,
    id: ObjectId,
    namespace: &Namespace,
    subject: BackupSubject,
) -> Option<(BackupPolicy, ObjectId)> {
    let defaults = covering(view, namespace);
    let excludes = |plan: &BackupPlan| match &plan.policy.subject {
        BackupSubject::Default { excluded, .. } => excluded.contains(&id),
        BackupSubject::Object | BackupSubject::Folder(_) => false,
    };
    let &(default_id, default) = defaults.first()?;
    let policy = BackupPolicy { subject, ..default.policy.clone() };
    let rule = rule(view, id, policy.folder());
    if default.is_read_only || rule.is_off || defaults.iter().any(|(_, it)| excludes(it)) {
        return None;
    }

    let mut policy = rule.vary(policy.clone()).unwrap_or(policy);
    if policy.folder().is_some() {
        policy.restore_after_ms = None;
        if policy.mode == BackupMode::Stop {
            policy.mode = BackupMode::Freeze;
        }
    }
    let keys = fnv::hash128(default.sealed.as_slice().iter().copied());
    Some((BackupPolicy { inherited: Some(Inheritance { keys, rule }), ..policy }, default_id))
}

/// What the users of a volume or a folder change in the default. A rule that names the volume comes first. Other
/// rules count only from services that write, and turn the backups off only if all of these agree.
pub fn rule(view: &View, id: ObjectId, folder: Option<&BackupFolder>) -> BackupRuleSpec {
    let mut users: Vec<&Service> = match folder {
        Some(folder) => {
            let all = folders::writers(view, &folder.path).map(AsRef::as_ref);
            all.filter(|it: &&Service| it.spec.namespace == folder.namespace).collect()
        }
        None => volume_users::services(view, id).map(AsRef::as_ref).collect(),
    };
    users.retain(|it| !view.is_tenant(&it.spec.namespace));
    users.order_by_key(|it| &it.spec.name);
    if let Some(named) = users.iter().find_map(|it| it.spec.failover.backups.get(name(view, id))) {
        return named.clone();
    }

    let writes =
        |user: &Service| user.template.runtime.program().written_volumes().any(|it| it == id);
    users.retain(|it| it.template.standalone().is_none() && (folder.is_some() || writes(it)));
    let rules =
        users.iter().map(|it| it.spec.failover.backups.get(ALL_DATA).cloned().unwrap_or_default());
    let last = || Some(view.backups.get(&id)?.policy.inherited.as_ref()?.rule.clone());
    rules
        .min_by_key(|it| (it.is_off, *it == BackupRuleSpec::default()))
        .or_else(last)
        .unwrap_or_default()
}
