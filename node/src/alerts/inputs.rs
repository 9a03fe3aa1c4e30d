//! The ConfigMaps and Secrets that running pods need for their next start.

use std::collections::{BTreeMap, BTreeSet};

use swarm_alerts::Obstacle;
use swarm_model::catalog::Catalog;
use swarm_model::id::TaskId;
use swarm_model::namespace::Namespace;
use swarm_model::restart::RestartCondition;
use swarm_model::view::View;

/// The services of `tasks` that lack a required source or key. Parses each source once, which can take long.
pub(super) fn missing(
    catalog: Catalog,
    view: &View,
    tasks: &[TaskId],
) -> Vec<(Namespace, String, Obstacle)> {
    let (mut keys, mut seen) = (BTreeMap::new(), BTreeSet::new());
    let found = tasks.iter().filter_map(|id| {
        let task = view.tasks.get(id).filter(|it| it.takes_work())?;
        let service = view.services.get(&task.service)?;
        // A rollout replaces the pods of a former template, whose sources it may have deleted.
        let restarts = task.template_version == service.template_version
            && service.restart_policy().condition != RestartCondition::None;
        let inputs = task.template.inputs().filter(|_| restarts && seen.insert(service.id))?;

        let namespace = &service.spec.namespace;
        let mut required = inputs.variables().chain(inputs.files()).filter(|it| !it.optional);
        let gone = required.find_map(|item| {
            let source =
                item.source.as_ref().filter(|it| matches!(&*it.kind, "ConfigMap" | "Secret"))?;
            let read = || Some(Vec::from_iter(catalog(view, task, source)?.into_keys()));
            let title = format!("{} {}", source.kind, source.name);
            match (&*keys.entry(source.key(namespace)).or_insert_with(read), &item.key) {
                (None, _) => Some(title),
                (Some(all), Some(key)) if !all.contains(key) => {
                    Some(format!("key {key} of {title}"))
                }
                (Some(_), _) => None,
            }
        })?;
        Some((namespace.clone(), service.spec.name.to_string(), Obstacle::MissingPath(gone)))
    });
    found.collect()
}
