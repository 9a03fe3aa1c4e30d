//! Compares the folders of a task with the cluster's record of them. It never changes the files in a folder.

use std::path::PathBuf;

use swarm_data::lost_data;
use swarm_model::anchor::{self, Folder, StoreName, slot_number};
use swarm_model::id::{ObjectId, TaskId};
use swarm_model::labels::Labelled as _;
use swarm_model::namespace::Namespace;
use swarm_model::service::Service;
use swarm_model::task::Task;
use swarm_model::template::{self, Context};
use swarm_model::tenant::Level;
use swarm_model::view::View;
use swarm_runtime::blocking::Blocking;
use swarm_volumes::exact;
use swarm_volumes::marks::{claim, renew_mark};

/// The template fields that give a new task, or a new deploy, a new path.
const UNIQUE: [&str; 3] = [".Task.ID", ".Task.Name", ".Service.ID"];

/// The keys of the folders that hold the slot of `task` but have no record yet. Call it on the task's node.
///
/// # Errors
/// When the slot's folder is recorded on another node; the reason is for users.
pub async fn unrecorded(
    view: &View,
    task: TaskId,
    work: Blocking,
) -> Result<Vec<ObjectId>, String> {
    let mut ids = Vec::new();
    let Some(task) = view.tasks.get(&task) else { return Ok(ids) };
    let found = view.services.get(&task.service).zip(slot_number(&task.template, task.slot));
    let Some((service, number)) = found else { return Ok(ids) };
    let folders: Vec<_> = anchor::folders(&service.spec, &task.template).collect();
    for folder in folders {
        let store = folder.store(&service.spec, number);
        match store.node(view) {
            Some(node) if Some(node) == task.node => {}
            Some(_) => return Err(elsewhere(store.name)),
            None => {
                let path = template::expand(folder.path, &context(view, service, task));
                let (path, is_declared) =
                    (PathBuf::from(path.unwrap_or_default()), folder.is_declared);
                let is_exact = is_confined(view, &service.spec.namespace);
                let holds = move || exact::passes(&path, is_exact, |it| claim(it, is_declared));
                if work.run(holds).await {
                    ids.push(store.id);
                }
            }
        }
    }
    Ok(ids)
}

/// Why a task cannot start with the folders on its node. The texts are for users.
#[derive(Debug)]
pub(crate) enum Missing {
    /// A recorded folder has vanished from this node.
    Vanished(String),
    /// A folder is not here, and is recorded on another node.
    Moved(String),
}

/// The first recorded folder of `task` that this node lacks. Call it on the task's node, before folders are
/// created.
pub(crate) async fn missing(view: &View, task: TaskId, work: Blocking) -> Option<Missing> {
    let task = view.tasks.get(&task)?;
    let service = view.services.get(&task.service)?;
    let number = slot_number(&task.template, task.slot)?;
    let folders: Vec<_> = anchor::folders(&service.spec, &task.template).filter(lasts).collect();
    for folder in folders {
        let store = folder.store(&service.spec, number);
        let Some(node) = store.node(view) else { continue };
        let path = template::expand(folder.path, &context(view, service, task));
        let Ok(path) = path.map(PathBuf::from) else { continue };
        let is_exact = is_confined(view, &service.spec.namespace);
        if work.run(move || exact::passes(&path, is_exact, renew_mark)).await {
            continue;
        }
        return Some(if Some(node) == task.node {
            Missing::Vanished(lost_data::vanished_folder(
                &service.spec.namespace,
                folder.path,
                service.spec.name.as_str(),
            ))
        } else {
            Missing::Moved(elsewhere(store.name))
        });
    }
    None
}

fn elsewhere(name: StoreName<'_>) -> String {
    format!("the data in {name} are on another node")
}

/// Whether a slot's next task expects to find `folder`. A reboot may empty `/tmp`.
fn lasts(folder: &Folder<'_>) -> bool {
    (folder.is_declared || !folder.path.starts_with("/tmp/"))
        && !UNIQUE.iter().any(|field| folder.path.contains(*field))
}

fn context(view: &View, service: &Service, task: &Task) -> Context {
    let mut context = Context::of(service.id, service.spec.name.as_str(), task.id, task.slot);
    context.service_labels.clone_from(&service.spec.all_labels());
    if let Some(node) = task.node.and_then(|node| view.nodes.get(&node)) {
        context.node_id = node.id.to_string();
        context.node_hostname.clone_from(&node.description.hostname);
        context.node_labels.clone_from(&node.spec.all_labels());
    }
    context
}

/// Whether the services of `namespace` may mount only the paths that it is allowed.
pub fn is_confined(view: &View, namespace: &Namespace) -> bool {
    view.namespaces.get(namespace).is_some_and(|it| it.spec.level > Level::Privileged)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn temporary_folder_and_folder_of_one_task_may_vanish() {
        let check = |path, is_declared| lasts(&Folder { path, is_declared });
        assert!(check("/srv/{{.Task.Slot}}", false) && check("/tmp/shop/data", true));
        assert!(!check("/srv/{{.Task.ID}}", true) && !check("/tmp/cache", false));
    }
}
