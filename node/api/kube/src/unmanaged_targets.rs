//! Reports Services, autoscalers and budgets that aim at services without a manifest. kubectl shows such services
//! as workloads, but the translation never changes them.

use std::collections::BTreeMap;

use crate::cursor::Cursor;
use crate::names::{DEFAULT, SERVICE_LABEL};
use crate::object_index::ObjectIndex;

/// Reports the first service without a manifest for which `is_meant` accepts the labels of its pods. `option` is
/// the option of `swarm service update` to use instead. Returns whether there is such a service.
///
/// The object is refused if it names the service and has no other target. A match of other labels only gets a
/// warning, because the workload that is meant may be applied later.
pub(crate) fn check(
    world: &ObjectIndex<'_>,
    at: &Cursor<'_>,
    has_other_target: bool,
    option: &str,
    is_meant: impl Fn(&BTreeMap<String, String>) -> bool,
) -> bool {
    if at.key().namespace != DEFAULT {
        return false;
    }
    for service in world.view.services_owned_by(None).map(|it| &it.spec) {
        let (name, task) = (&service.name, &service.task_template);
        if !service.namespace.is_default() || task.standalone().is_some() {
            continue;
        }
        let mut labels = task.runtime.container().map(|it| it.labels.clone()).unwrap_or_default();
        let is_named = !is_meant(&labels);
        labels.insert(SERVICE_LABEL.to_owned(), name.as_str().to_owned());
        if !is_meant(&labels) {
            continue;
        }
        let reason = format!(
            "has no effect on the native service {name}: use `swarm service update {name}` with `{option}`"
        );
        if is_named && !has_other_target && !at.is_recorded() {
            at.refuse(reason);
        } else {
            at.warn(reason);
        }
        return true;
    }
    false
}
