//! Registry logins for all nodes. Each login is a secret with a label that names the registry.
//!
//! Managers decrypt these secrets. A worker asks a manager for a login, and does not store the login.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use serde::{Deserialize, Serialize};
use swarm_images::{Credentials, Reference};
use swarm_model::config::Data;
use swarm_model::feature::Feature;
use swarm_model::id::{NodeId, ObjectId};
use swarm_model::node::Role;
use swarm_model::object::Declaration as _;
use swarm_model::secret::SecretSpec;
use swarm_model::view::View;
use swarm_net::frame;
use swarm_net::rpc::{Method, Refusal, RefusalCode};
use swarm_net::transport::Peer;

use crate::core::Core;
use crate::membership::key_distribution::other_managers;
use crate::membership::sealing;

/// Deadline of a call to a manager.
const DEADLINE: Duration = Duration::from_secs(5);

/// A request for a login.
#[derive(Serialize, Deserialize)]
struct LoginAsk {
    registry: String,
}

/// Finds the cluster's login for the registry of `image`. If there is none, or the registry refuses it, the node
/// uses its local `docker login` credentials.
pub(super) async fn find(core: &Core, image: &Reference) -> Option<Credentials> {
    let registry = image.registry();
    let (id, sealed) = stored(&core.consensus.view(), registry)?;
    let opened = match core.keys.keys() {
        Some(_manager) => sealing::open(core, id, &sealed).await,
        None => ask(core, registry).await,
    };
    let read = opened.and_then(|text| {
        Credentials::in_docker(&String::from_utf8_lossy(text.as_slice()), registry)
    });
    read.unwrap_or_else(|error| {
        tracing::warn!(registry, error, "the cluster's login cannot be used");
        None
    })
}

/// The stored login for a registry, still encrypted.
fn stored(view: &View, registry: &str) -> Option<(ObjectId, Data)> {
    // Avoids the search in clusters without secrets.
    view.cluster.as_ref()?.sealing_key?;
    view.objects_with(Feature::Registry(registry)).find_map(|object| {
        let secret = SecretSpec::of(&object.spec)?;
        let is_it = secret.registry.as_deref() == Some(registry);
        is_it.then(|| (object.id, secret.data.clone()))
    })
}

async fn ask(core: &Core, registry: &str) -> Result<Data, String> {
    let body = frame::encode(&LoginAsk { registry: registry.to_owned() });
    let mut last = "no manager is known".to_owned();
    for manager in other_managers(core) {
        match core.transport.call(manager, Method::RegistryLogin, body.clone(), DEADLINE).await {
            Ok(login) => return frame::decode(&login).map_err(|error| error.to_string()),
            Err(error) => last = error.to_string(),
        }
    }
    Err(last)
}

/// Answers [`Method::RegistryLogin`].
///
/// # Errors
/// When the cluster has no login for the registry, the login cannot be decrypted, or the caller is a worker
/// without an active task that uses an image from that registry.
pub(crate) async fn serve(core: Arc<Core>, from: Peer, body: Bytes) -> Result<Bytes, Refusal> {
    let LoginAsk { registry } = frame::decode(&body)
        .map_err(|error| Refusal::new(RefusalCode::Malformed, error.to_string()))?;
    let view = core.consensus.view();
    if from.role != Role::Manager && !needs(&view, from.node_id, &registry) {
        let message = format!("no active task of this node uses an image from {registry}");
        return Err(Refusal::new(RefusalCode::NotAllowed, message));
    }
    let absent = || Refusal::new(RefusalCode::NotFound, format!("no login for {registry}"));
    let (id, sealed) = stored(&view, &registry).ok_or_else(absent)?;
    let login = sealing::open(&core, id, &sealed).await;
    let login = login.map_err(|error| Refusal::new(RefusalCode::Unavailable, error))?;
    Ok(frame::encode(&login))
}

/// Whether a task that runs or will run on the node uses an image from the registry. Finished tasks do not count:
/// they stay in the view only as history, and need no image.
fn needs(view: &View, node: NodeId, registry: &str) -> bool {
    let active = view.tasks_on(node).filter(|task| task.is_active());
    let mut images = active.flat_map(|task| task.template.runtime.images());
    images.any(|image| image.parse::<Reference>().is_ok_and(|it| it.registry() == registry))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::dispatch::assignments::testing::{NODE, task};

    use swarm_model::container::ContainerSpec;
    use swarm_model::runtime::RuntimeSpec;
    use swarm_model::task_state::{DesiredState, ObservedState};

    #[test]
    fn a_worker_gets_the_logins_that_its_active_tasks_need() {
        let mut view = View::default();
        let mut user = task(1, "x");
        let image = "registry.example:5000/app:1".to_owned();
        let container = ContainerSpec { image, ..ContainerSpec::default() };
        Arc::make_mut(&mut user.template).runtime = RuntimeSpec::Container(container.into());
        view.put_task(user.clone());
        assert!(needs(&view, NODE, "registry.example:5000"));
        assert!(!needs(&view, NODE, "docker.io"));
        assert!(!needs(&view, NodeId::from_raw(9), "registry.example:5000"));
        for (state, desired) in [
            (ObservedState::Failed, DesiredState::Running),
            (ObservedState::Complete, DesiredState::Running),
            (ObservedState::Running, DesiredState::Shutdown),
            (ObservedState::Orphaned, DesiredState::Remove),
        ] {
            let mut ended = user.clone();
            (ended.status.state, ended.desired) = (state, desired);
            view.put_task(ended);
            assert!(!needs(&view, NODE, "registry.example:5000"), "{state:?}, {desired:?}");
        }
    }
}
