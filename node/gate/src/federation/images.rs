//! The image stores from which a hub sends releases, and into which a site receives them.

use swarm_distribution::NodeImages;
use swarm_model::tenant::Tenant;

use super::host::Host;

impl Host {
    /// The images of `tenant`, or those of the cluster.
    ///
    /// # Errors
    /// Why this node has no such store.
    pub fn images(&self, tenant: Option<Tenant>) -> Result<NodeImages, String> {
        self.backend().images().ok_or("this node cannot store images")?.of_tenant(tenant)
    }
}
