//! Deletes the files of standalone containers that the cluster has removed. Also unpauses a container if the
//! previous daemon paused it for `docker commit` and did not finish the commit.

use std::sync::Arc;
use std::time::Duration;

use swarm_gate::backend::Containers as _;
use swarm_model::event::Subject;
use swarm_model::feature::Feature;
use swarm_model::id::{NodeId, ServiceId};
use swarm_model::standalone::StandaloneSpec;
use swarm_raft::News;
use swarm_runtime::process::KeptFiles;
use swarm_runtime::standalone_options::StandaloneOptions;
use tokio::sync::broadcast::error::RecvError;

use crate::core::Core;

use crate::propose;
use crate::standalone::OwnContainers;
use crate::worker::Worker;

/// Pause before a failed deletion is repeated.
const RETRY: Duration = Duration::from_secs(2);

/// Deletes the files of removed containers, until the daemon exits.
pub(crate) async fn run(worker: Arc<Worker>) {
    OwnContainers(worker.clone()).end_commit().await;
    let mut news = worker.consensus.news();
    let follow = async {
        loop {
            while !sweep(&worker).await {
                tokio::time::sleep(RETRY).await;
            }
            loop {
                match news.recv().await {
                    Ok(news) if !may_free_files(&worker, &news) => {}
                    Ok(_) | Err(RecvError::Lagged(_)) => break,
                    Err(RecvError::Closed) => return,
                }
            }
            // The next sweep covers the news that have arrived so far.
            news = news.resubscribe();
        }
    };
    let _stopped = worker.tasks.token().run_until_cancelled(follow).await;
}

/// Whether a service is gone, or a standalone container has changed.
fn may_free_files(core: &Core, news: &News) -> bool {
    let News::Applied { events, .. } = news else { return true };
    events.iter().any(|event| {
        let Subject::Service(id) = event.subject else { return false };
        core.consensus.view().services.get(&id).is_none_or(|it| it.template.standalone().is_some())
    })
}

/// Whether `container` might mount a volume of the container `owner` on `node`. A container with unreadable
/// settings is assumed to mount every volume on its node.
fn may_borrow(container: &StandaloneSpec, node: NodeId, owner: ServiceId) -> bool {
    match StandaloneOptions::read(Some(container)) {
        Ok(options) => options.borrowed.iter().any(|volume| volume.owner == owner),
        Err(_unreadable) => container.node == node,
    }
}

/// Deletes the files of containers that no longer exist, unless another container uses their volumes. Returns true
/// if nothing remains to be deleted.
async fn sweep(core: &Core) -> bool {
    let files = KeptFiles::of(&core.data_dir);
    let listing = files.clone();
    let mut gone = core.work.run(move || listing.list()).await;
    let is_gone = |id: &ServiceId| {
        let view = core.consensus.view();
        let mut containers =
            view.services_with(Feature::Standalone).filter_map(|it| it.template.standalone());
        !view.services.contains_key(id) && !containers.any(|it| may_borrow(it, core.id, *id))
    };
    gone.retain(is_gone);
    if gone.is_empty() {
        return true;
    }
    // A replica that is behind or empty does not know all containers, so it could mistake an existing container
    // for a removed one.
    let is_current = propose::read_barrier(core).await.is_ok();
    if !is_current
        || core.consensus.view().cluster.is_none()
        || core.standing.quarantine.borrow().is_some()
    {
        return false;
    }
    gone.retain(is_gone);
    core.work
        .run(move || gone.into_iter().filter(|id| files.remove(*id).is_err()).count() == 0)
        .await
}

/// The logs of a task that is missing from the state are kept for this many checks. The task may be missing only
/// because the replica is behind.
const LOOKS_BEFORE_PURGE: u32 = 3;
/// The pause between two such checks.
const LOG_INTERVAL: Duration = Duration::from_secs(60);

/// Removes the output of tasks that are no longer in the state.
pub(crate) async fn purge_logs(worker: Arc<Worker>) {
    let mut missing = std::collections::BTreeMap::new();
    loop {
        tokio::time::sleep(LOG_INTERVAL).await;
        let Ok(kept) = worker.logs.usage().await else { continue };
        let view = worker.consensus.view();
        // An empty replica does not know the tasks yet, so their logs must stay.
        if view.cluster.is_none() || worker.standing.quarantine.borrow().is_some() {
            continue;
        }
        missing.retain(|task, _| kept.contains_key(task) && view.task_of_run(*task).is_none());
        for task in kept.into_keys().filter(|task| view.task_of_run(*task).is_none()) {
            let looks = missing.entry(task).or_insert(0u32);
            *looks += 1;
            if *looks >= LOOKS_BEFORE_PURGE
                && let Err(error) = worker.logs.remove(task).await
            {
                tracing::debug!(task_id = %task, %error, "cannot remove the output of an old task");
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use swarm_runtime::Borrowed;

    use super::*;

    #[test]
    fn a_container_with_unreadable_settings_keeps_all_volumes_of_its_node() {
        let (node, owner) = (NodeId::from_raw(1), ServiceId::from_raw(1));
        let mut container = StandaloneSpec { node, ..StandaloneSpec::default() };
        assert!(!may_borrow(&container, node, owner));
        let volume = Borrowed { owner, position: 0, target: "/v".to_owned(), read_only: false };
        let options = StandaloneOptions { borrowed: vec![volume], ..StandaloneOptions::default() };
        options.write(&mut container);
        assert!(may_borrow(&container, node, owner));
        assert!(!may_borrow(&container, node, ServiceId::from_raw(2)));
        container.annotations.values_mut().for_each(|text| text.push('?'));
        assert!(may_borrow(&container, node, ServiceId::from_raw(2)));
        assert!(!may_borrow(&container, NodeId::from_raw(2), owner));
    }
}
