//! An attacker who has the key of the cluster's CA, and signs certificates for any node.

use std::sync::Arc;
use std::time::Duration;

use swarm_model::clock::Clock as _;
use swarm_model::id::NodeId;
use swarm_model::node::Role;
use swarm_net::ca::{Identity, NodeKey, Root};
use swarm_net::sim::Certificate;
use swarm_net::transport::{LateHandler, Transport};
use swarm_node::members::ReplicaMembers;

use super::Cluster;

/// The file with the CA in a manager's data directory.
const CA_FILE: &str = "ca.pem";
/// Validity of the certificates.
const VALIDITY: Duration = Duration::from_secs(24 * 3600);

impl Cluster {
    /// The CA with its key, from the data directory of a manager.
    ///
    /// # Errors
    /// When the machine is not a manager.
    pub fn steal_ca(&self, number: u32) -> anyhow::Result<Root> {
        Ok(Root::load(&self.machine(number)?.dir.join(CA_FILE))?)
    }

    /// Joins the network as the manager `id`, with a new key and a certificate signed by `root`. If a machine has
    /// that id, the machine must be off.
    ///
    /// # Errors
    /// When the certificate cannot be signed.
    pub fn impersonate(&self, root: &Root, id: NodeId) -> anyhow::Result<Arc<dyn Transport>> {
        let (key, now) = (NodeKey::generate()?, self.world.clock.now());
        let certificate = root.issue(&key.request()?, id, Role::Manager, now, VALIDITY)?;
        let identity = Identity::new(key, certificate, root.cert_der().to_vec())?;
        let clock = Arc::new(self.world.clock.another());
        self.network.certify(id, Certificate::of(&identity), clock);
        let (members, handler) = (Arc::new(ReplicaMembers::default()), LateHandler::new());
        let transport = self.network.node(id, Role::Manager, members, Arc::new(handler));
        for machine in self.machines.values().filter(|machine| machine.id != id) {
            if let Some(addr) = self.network.address(machine.id) {
                transport.set_address(machine.id, addr);
            }
        }
        self.world.count("fault: certificate forged");
        self.world.note(&format!("an impostor appears as {id}"));
        Ok(transport)
    }
}
