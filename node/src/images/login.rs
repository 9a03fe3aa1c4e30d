//! Registry logins for all nodes. Each login is a secret with a label that names the registry.
//!
//! The logins of a tenant serve only that tenant, and it uses no others.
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
use swarm_model::secret::{ANY_REGISTRY, SecretSpec};
use swarm_model::tenant::Tenant;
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
    #[serde(default)]
    tenant: Option<Tenant>,
}

/// Finds the login of `tenant`, or else of the cluster, for the registry of `image`.
pub(super) async fn find(
    core: &Core,
    tenant: Option<Tenant>,
    image: &Reference,
) -> Option<Credentials> {
    let registry = image.registry();
    let sealed =
        Some(stored(&core.consensus.view(), tenant, registry)).filter(|it| !it.is_empty())?;
    let opened = match core.keys.keys() {
        Some(_manager) => open(core, sealed, registry).await,
        None => ask(core, tenant, registry).await,
    };
    opened.and_then(|text| read(&text, registry)).unwrap_or_else(|error| {
        tracing::warn!(registry, error, "a stored login cannot be used");
        None
    })
}

fn read(text: &Data, registry: &str) -> Result<Option<Credentials>, String> {
    Credentials::in_docker(&String::from_utf8_lossy(text.as_slice()), registry)
}

/// The secrets that may have a login for a registry, still encrypted. Those that name the registry come first.
fn stored(view: &View, tenant: Option<Tenant>, registry: &str) -> Vec<(ObjectId, Data)> {
    let found = [registry].into_iter().chain(tenant.map(|_| ANY_REGISTRY)).flat_map(|name| {
        view.objects_with(Feature::Registry(name)).filter_map(move |object| {
            let secret = SecretSpec::of(&object.spec)?;
            let is_it = secret.registry.as_deref() == Some(name)
                && view.namespaces.tenant(&secret.namespace) == tenant;
            is_it.then(|| (object.id, secret.data.clone()))
        })
    });
    found.collect()
}

/// The content of the first secret that has a login for `registry`; a configuration without logins if none has.
async fn open(core: &Core, sealed: Vec<(ObjectId, Data)>, registry: &str) -> Result<Data, String> {
    let mut otherwise = Ok(b"{}".to_vec().into());
    for (id, sealed) in sealed {
        let text = sealing::open(core, id, &sealed).await?;
        match read(&text, registry) {
            Ok(Some(_login)) => return Ok(text),
            Ok(None) => {}
            Err(why) => otherwise = Err(why),
        }
    }
    otherwise
}

async fn ask(core: &Core, tenant: Option<Tenant>, registry: &str) -> Result<Data, String> {
    let body = frame::encode(&LoginAsk { registry: registry.to_owned(), tenant });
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
    let LoginAsk { registry, tenant } = frame::decode(&body)
        .map_err(|error| Refusal::new(RefusalCode::Malformed, error.to_string()))?;
    let view = core.consensus.view();
    if from.role != Role::Manager && !needs(&view, from.node_id, tenant, &registry) {
        let message = format!("no active task of this node uses an image from {registry}");
        return Err(Refusal::new(RefusalCode::NotAllowed, message));
    }
    let absent = || Refusal::new(RefusalCode::NotFound, format!("no login for {registry}"));
    let sealed = Some(stored(&view, tenant, &registry)).filter(|it| !it.is_empty());
    let login = open(&core, sealed.ok_or_else(absent)?, &registry).await;
    let login = login.map_err(|error| Refusal::new(RefusalCode::Unavailable, error))?;
    Ok(frame::encode(&login))
}

/// Whether a task that runs or will run on the node uses an image from the registry. Finished tasks do not count:
/// they stay in the view only as history, and need no image.
fn needs(view: &View, node: NodeId, tenant: Option<Tenant>, registry: &str) -> bool {
    let active = view
        .tasks_on(node)
        .filter(|task| task.is_active() && swarm_distribution::tenant_of(view, task) == tenant);
    let mut images = active.flat_map(|task| task.images());
    images.any(|image| image.parse::<Reference>().is_ok_and(|it| it.registry() == registry))
}

#[cfg(test)]
mod tests {
    use super::*;
    use swarm_model::fuzz::assigned::{NODE, task};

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
        assert!(needs(&view, NODE, None, "registry.example:5000"));
        assert!(!needs(&view, NODE, Some(Tenant(1)), "registry.example:5000"));
        assert!(!needs(&view, NODE, None, "docker.io"));
        assert!(!needs(&view, NodeId::from_raw(9), None, "registry.example:5000"));
        for (state, desired) in [
            (ObservedState::Failed, DesiredState::Running),
            (ObservedState::Complete, DesiredState::Running),
            (ObservedState::Running, DesiredState::Shutdown),
            (ObservedState::Orphaned, DesiredState::Remove),
        ] {
            let mut ended = user.clone();
            (ended.status.state, ended.desired) = (state, desired);
            view.put_task(ended);
            assert!(!needs(&view, NODE, None, "registry.example:5000"), "{state:?}, {desired:?}");
        }
    }
}
