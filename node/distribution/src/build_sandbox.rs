//! Confines the builds of tenants: one at a time, with the tenant's user ids, and within what its quota has left.

use std::any::Any;
use std::sync::Arc;

use swarm_build::{Caller, Error, Received, Sandbox};
use swarm_file::blocking::Blocking;
use swarm_images::Digest;
use swarm_model::resources::Limits;
use swarm_model::tenant::Confinement;
use swarm_model::units::{Bytes, MilliCpu};
use swarm_runtime::{Launch, Network};

use crate::{Cluster, NodeImages};

/// A step gets at least this fraction of the quota, like an update, so that a full quota blocks no deploy.
const LEAST_SHARE: u64 = 4;

impl NodeImages {
    fn confined(&self) -> Result<(Arc<dyn Cluster>, Confinement), &'static str> {
        let confinement = self.0.tenancy.as_ref().and_then(|it| it.confinement());
        self.cluster().zip(confinement).ok_or("the namespace has been removed")
    }

    /// Builds an image. The build of a tenant waits for its earlier builds, and gets the tenant's sandbox.
    ///
    /// # Errors
    /// Why the build has failed.
    pub async fn build(&self, received: Received, mut caller: Caller) -> Result<Digest, Error> {
        let (images, cancel) = (self.clone(), caller.cancel.clone());
        caller.sandbox = self.tenant().map(|_| Box::new(self.clone()) as Box<dyn Sandbox>);
        let build = move || images.builder().build(received, &caller);
        let Some(tenancy) = &self.0.tenancy else { return Blocking::Threads.run(build).await };
        let in_turn = async {
            let Some(_turn) = cancel.run_until_cancelled(tenancy.turn.acquire()).await else {
                // This removes the files of the context.
                Blocking::Threads.run(move || drop(build)).await;
                return Err(Error::Cancelled);
            };
            Blocking::Threads.run(build).await
        };
        let end_with_tenant = async {
            tenancy.retired.cancelled().await;
            cancel.cancel();
            std::future::pending().await
        };
        tokio::select! {
            biased;
            never = end_with_tenant => never,
            built = in_turn => built,
        }
    }
}

impl Sandbox for NodeImages {
    fn limits(&self) -> Result<Limits, String> {
        let (cluster, Confinement { namespace, limits, .. }) = self.confined()?;
        let view = cluster.view();
        let quota = view.namespaces.get(&namespace).map(|it| it.spec.quota).unwrap_or_default();
        let Limits { cpu, memory, pids } = view.quota_room(&namespace);
        let cpu = cpu.max(quota.cpu.map(|it| MilliCpu(it.0 / LEAST_SHARE)));
        let memory = memory.max(quota.memory.map(|it| Bytes(it.0 / LEAST_SHARE)));
        Ok(Limits { cpu: cpu.or(limits.cpu), memory: memory.or(limits.memory), pids })
    }

    fn confine(&self, launch: &mut Launch) -> Result<Box<dyn Any + Send>, String> {
        let (cluster, confinement) = self.confined()?;
        let (view, namespace) = (cluster.view(), &confinement.namespace);
        let node = view.nodes.get(&cluster.id()).ok_or("this node is not a member")?;
        if let Err(why) = view.namespaces.fence(namespace).check(node) {
            return Err(format!(
                "this node runs no containers of {namespace} ({why}): build on another node, or load the image"
            ));
        }
        launch.limits = self.limits()?;
        launch.confine(&confinement);
        let container = launch.container.as_mut().filter(|_| confinement.is_sandboxed());
        let Some(container) = container.filter(|it| it.network == Network::Host) else {
            return Ok(Box::new(()));
        };
        let (interface, guest) = cluster.admit_guest(launch.task)?;
        container.network = Network::None;
        launch.interface = Some(interface);
        Ok(guest)
    }
}
