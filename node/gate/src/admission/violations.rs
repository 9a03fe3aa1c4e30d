//! Finds the objects of a change that violate the policy of their namespace.
//!
//! A service that is older than a stricter policy keeps running. It may have the rights of root, so only an
//! administrator can change it, enter it, or change what it mounts.

use std::collections::BTreeSet;

use imbl::OrdMap;
use imbl::ordmap::DiffItem;
use swarm_access::policy;
use swarm_model::command::Op;
use swarm_model::feature::Feature;
use swarm_model::id::{ObjectId, ServiceId};
use swarm_model::ingress::INGRESS_ID;
use swarm_model::kind::{Kind, ObjectSpec};
use swarm_model::namespace::Namespace;
use swarm_model::resource::ResourceKey;
use swarm_model::service::{Service, ServiceSpec};
use swarm_model::spec_error::SpecError;
use swarm_model::task::Task;
use swarm_model::tenant::Amounts;
use swarm_model::view::View;

use super::standalone;

/// A refusal lists at most this many fields.
const LINES_MAX: usize = 100;

/// The fields of `spec` that its namespace does not permit.
pub(crate) fn of_service(view: &View, spec: &ServiceSpec) -> Vec<SpecError> {
    let Some(record) = view.namespaces.get(&spec.namespace) else { return Vec::new() };
    [policy::of_service(view, record, spec), standalone::check(view, record, spec)].concat()
}

/// Like [`of_service`], for the template that a task runs.
pub(crate) fn of_task(view: &View, task: &Task) -> Vec<SpecError> {
    let Some(service) = view.services.get(&task.service) else { return Vec::new() };
    of_service(
        view,
        &ServiceSpec { task_template: task.template_with_guests(), ..(*service.spec).clone() },
    )
}

/// The violations of the first running task of a service that has some and has ephemeral containers.
pub(crate) fn of_guests(view: &View, service: ServiceId) -> Vec<SpecError> {
    let Some(_) =
        view.services.get(&service).and_then(|it| view.namespaces.get(&it.spec.namespace))
    else {
        return Vec::new();
    };
    let has_guests = |it: &Task| it.amendment.as_ref().is_some_and(|it| !it.guests.is_empty());
    let tasks = view.tasks_of(service).filter(|it| it.holds_node() && has_guests(it));
    tasks.map(|it| of_task(view, it)).find(|it| !it.is_empty()).unwrap_or_default()
}

/// The violations of the earlier templates from which `service` can still get tasks.
fn of_earlier(view: &View, service: &Service) -> Vec<SpecError> {
    let former = view
        .former(service)
        .map(|it| ServiceSpec { task_template: (*it.template).clone(), ..(*it.spec).clone() });
    former.into_iter().chain(view.way_back(service)).flat_map(|it| of_service(view, &it)).collect()
}

/// A running standalone container keeps its limits until a separate request, so lower ones free no quota.
fn check_shrinking(before: &View, old: &ServiceSpec, new: &Service) -> Result<(), String> {
    let Some(record) =
        before.namespaces.get(&old.namespace).filter(|_| new.template.standalone().is_some())
    else {
        return Ok(());
    };
    let [was, is] =
        [old, &new.spec].map(|it| Amounts::of_task(&it.task_template.resources, record.limits()));
    let quota = record.spec.quota;
    let shrinks =
        quota.cpu.is_some() && is.cpu < was.cpu || quota.memory.is_some() && is.memory < was.memory;
    if shrinks && before.tasks_of(new.id).any(|it| it.holds_node()) {
        return Err(format!(
            "the namespace {} has a quota: stop the container to lower its limits",
            old.namespace
        ));
    }
    Ok(())
}

fn of_object(view: &View, spec: &ObjectSpec) -> Vec<SpecError> {
    view.namespaces
        .get(spec.namespace())
        .map(|it| policy::of_object(view, it, spec))
        .unwrap_or_default()
}

/// What a change creates, changes or names.
pub(super) struct Touched<'a> {
    before: &'a View,
    after: &'a View,
    pub(super) services: BTreeSet<ServiceId>,
    pub(super) objects: BTreeSet<ObjectId>,
}

fn changed<K: Ord + Copy, V: PartialEq>(
    before: &OrdMap<K, V>,
    after: &OrdMap<K, V>,
) -> BTreeSet<K> {
    let keys = before.diff(after).map(|it| match it {
        DiffItem::Add(key, _)
        | DiffItem::Update { new: (key, _), .. }
        | DiffItem::Remove(key, _) => *key,
    });
    keys.collect()
}

impl<'a> Touched<'a> {
    pub(super) fn between(before: &'a View, after: &'a View, op: &Op) -> Self {
        let (mut services, mut objects) =
            (changed(&before.services, &after.services), changed(&before.objects, &after.objects));
        // An operation that changes nothing now could undo another one that is committed first.
        match op {
            Op::UpdateService { id, .. } | Op::RollbackService { id, .. } | Op::StartRun { id } => {
                services.extend([id])
            }
            Op::UpdateConfig { id, .. } | Op::UpdateObject { id, .. } => objects.extend([id]),
            // Edits carry their versions.
            _ => {}
        }
        objects.remove(&INGRESS_ID);
        Self { before, after, services, objects }
    }

    /// The violations of new ephemeral containers. Fails if a task with violations gets other images, or other
    /// labels or annotations, which it can mount.
    fn of_tasks(&self, is_admin: bool) -> Result<Vec<(&'a Namespace, String)>, String> {
        let (before, after, mut lines) = (self.before, self.after, Vec::new());
        for id in changed(&before.tasks, &after.tasks) {
            let Some((former, task)) = before.tasks.get(&id).zip(after.tasks.get(&id)) else {
                continue;
            };
            let Some(spec) = after.services.get(&task.service).map(|it| &it.spec) else { continue };
            let [old, new] = [former, task].map(|it| it.amendment.clone().unwrap_or_default());
            if old.guests.len() != new.guests.len() {
                let found = of_task(after, task).into_iter();
                lines.extend(
                    found.map(|it| (&spec.namespace, format!("a task of {}: {it}", spec.name))),
                );
            } else if !is_admin
                && (old.images != new.images
                    || old.labels != new.labels
                    || old.annotations != new.annotations)
                && let Some(first) = of_task(after, task).first()
            {
                return Err(frozen(spec, first, "change it"));
            }
        }
        Ok(lines)
    }

    /// Refuses the change, with a line for each offending field.
    pub(super) fn check(&self, is_admin: bool) -> Result<(), String> {
        let (before, after, mut lines) = (self.before, self.after, Vec::new());
        let mut written = BTreeSet::new();
        for new in
            self.services.iter().filter_map(|id| after.services.get(id)).filter(|it| !it.removing)
        {
            let old = before.services.get(&new.id).map(|it| &*it.spec);
            let known = old.map(|it| of_service(after, it)).unwrap_or_default();
            if let Some(first) = known.first().filter(|_| !is_admin) {
                return Err(frozen(&new.spec, first, "change it"));
            }
            if let Some(first) = of_earlier(after, new).first().filter(|_| !is_admin) {
                return Err(frozen(
                    &new.spec,
                    first,
                    "make a change that can bring that earlier version back",
                ));
            }
            old.map_or(Ok(()), |old| check_shrinking(before, old, new))?;
            let found = of_service(after, &new.spec).into_iter().filter(|it| !known.contains(it));
            lines.extend(
                found.map(|it| (&new.spec.namespace, format!("service {}: {it}", new.spec.name))),
            );
            written.extend(new.template.changed_volumes().filter_map(|it| it.volume));
        }
        for new in self.objects.iter().filter_map(|id| after.objects.get(id)) {
            let (spec, old) = (&new.spec, before.objects.get(&new.id).filter(|_| is_admin));
            let known = old.map(|it| of_object(after, &it.spec)).unwrap_or_default();
            let found = of_object(after, spec).into_iter().filter(|it| !known.contains(it));
            lines
                .extend(found.map(|it| {
                    (spec.namespace(), format!("{} {}: {it}", spec.kind(), spec.name()))
                }));
            written.extend(matches!(spec.kind(), Kind::Config | Kind::Secret).then_some(new.id));
        }
        lines.extend(self.of_tasks(is_admin)?);
        if let Some((namespace, _)) = lines.first() {
            let all: Vec<&str> = lines.iter().take(LINES_MAX).map(|it| it.1.as_str()).collect();
            return Err(format!(
                "the namespace {namespace} does not permit this, and nothing was changed:\n  {}",
                all.join("\n  ")
            ));
        }
        if is_admin {
            return Ok(());
        }
        for object in written.iter().filter_map(|id| after.objects.get(id)) {
            object.spec.owner().resource.iter().try_for_each(|it| check_readers(before, it))?;
        }
        for record in after.resources.changed_since(&before.resources) {
            let key = &record.spec.key;
            let [old, new] = [before, after].map(|it| Some(&it.resources.get(key)?.spec.body));
            if new.is_some() && new != old {
                check_readers(before, key)?;
            }
        }
        written.into_iter().try_for_each(|id| check_users(before, id))
    }
}

/// Like [`check_users`], for a ConfigMap or Secret that pods read by its name.
fn check_readers(view: &View, key: &ResourceKey) -> Result<(), String> {
    let feature = Feature::Reads(&key.kind, &key.name);
    let mut ids: BTreeSet<_> = view.services_with(feature).map(|it| it.id).collect();
    ids.extend(view.tasks_with(feature).map(|it| it.service));
    ids.iter()
        .filter_map(|id| view.services.get(id))
        .filter(|it| it.spec.namespace.as_str() == key.namespace)
        .try_for_each(|it| check_user(view, it))
}

/// Refuses a write to an object that a service with violations mounts.
pub(crate) fn check_users(view: &View, id: ObjectId) -> Result<(), String> {
    view.services_with(Feature::Uses(id)).try_for_each(|it| check_user(view, it))
}

fn check_user(view: &View, user: &Service) -> Result<(), String> {
    let older = view
        .tasks_of(user.id)
        .filter(|it| it.holds_node() && it.template_version != user.template_version);
    let mut found = of_service(view, &user.spec)
        .into_iter()
        .chain(of_earlier(view, user))
        .chain(of_guests(view, user.id))
        .chain(older.flat_map(|it| of_task(view, it)));
    found.next().map_or(Ok(()), |first| Err(frozen(&user.spec, &first, "change what it mounts")))
}

/// The refusal of an action on a service that has violations.
pub(crate) fn frozen(spec: &ServiceSpec, first: &SpecError, action: &str) -> String {
    let ServiceSpec { name, namespace, .. } = spec;
    format!(
        "service {name} violates the policy of the namespace {namespace} ({first}), so only an \
         administrator may {action}: ask one, or remove the service"
    )
}
