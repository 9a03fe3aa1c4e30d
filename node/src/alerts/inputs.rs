//! The ConfigMaps and Secrets that a running pod needs for its next start.

use swarm_model::catalog::Catalog;
use swarm_model::task::Task;
use swarm_model::view::View;

/// The name of a required source or key of `task` that is gone.
pub(super) fn missing(catalog: Catalog, view: &View, task: &Task) -> Option<String> {
    let inputs = task.template.inputs()?;
    let required = || inputs.variables().chain(inputs.files()).filter(|it| !it.optional);
    let mut stored = inputs.sources();
    stored.retain(|it| ["ConfigMap", "Secret"].contains(&it.kind.as_str()));
    stored.into_iter().find_map(|source| {
        let (table, title) =
            (catalog(view, task, source), format!("{} {}", source.kind, source.name));
        let mut items = required().filter(|it| it.source.as_ref() == Some(source));
        items.find_map(|item| match (&table, &item.key) {
            (None, _) => Some(title.clone()),
            (Some(table), Some(key)) if !table.contains_key(key) => {
                Some(format!("key {key} of {title}"))
            }
            (Some(_), _) => None,
        })
    })
}
