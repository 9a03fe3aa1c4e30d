//! Changes the addresses, certificates and free disk space of machines. A machine may be off or running during the
//! change.

use std::sync::Arc;

use anyhow::{Context as _, ensure};
use swarm_net::sim::Certificate;
use swarm_node::config::NodeConfig;
use swarm_node::node::Node;
use swarm_node::recovery::quarantine::OpenError;
use swarm_state::store::unwritable::is_unwritable;

use super::{Cluster, Kill};

impl Cluster {
    /// Gives a machine another address. A running daemon continues with the new address, as if it had noticed the
    /// change of its network interfaces.
    ///
    /// # Errors
    /// When there is no such machine, or its settings cannot be written.
    pub fn move_machine(&self, number: u32) -> anyhow::Result<()> {
        let machine = self.machine(number)?;
        let addr =
            self.network.readdress(machine.id).context("the machine is not on the network")?;
        self.world.count("fault: address changed");
        self.world.note(&format!("n{number} moves to {addr}"));
        if let Ok(node) = self.node(number) {
            node.core().relocate(addr);
        }
        // A real daemon would detect the new address at its next start. Saving the address in the settings
        // simulates that.
        let config = NodeConfig::load(&machine.dir)?;
        Ok(NodeConfig { advertise: addr, ..config }.save(&machine.dir)?)
    }

    /// Starts the daemon of a machine with only `free` bytes of free disk space. Returns false if the daemon needs
    /// more space to start. In that case, the daemon waits for disk space and does not contact the other nodes.
    ///
    /// # Errors
    /// When the daemon does not start for another reason.
    pub async fn boot_without_room(&mut self, number: u32, free: u64) -> anyhow::Result<bool> {
        self.world.note(&format!("n{number}: room for {free} bytes"));
        self.disk(number)?.set_free(Some(free));
        let Err(error) = self.boot(number).await else { return Ok(true) };
        // Check the store's error directly, because the source chain of an `OpenError` skips the store's error and
        // contains only the underlying cause.
        let reason: &(dyn std::error::Error + 'static) = match error.downcast_ref() {
            Some(OpenError::Store(error)) => error,
            Some(_) | None => error.as_ref(),
        };
        ensure!(is_unwritable(reason), "n{number} does not start on a full disk: {error:#}");
        self.kill(number, Kill::Process).await?;
        Ok(false)
    }

    /// Whenever the node renews its certificate, registers the new certificate with the simulated network.
    pub(super) fn follow_certificate(&self, node: &Node) {
        let (network, core) = (self.network.clone(), node.core().clone());
        let clock = Arc::clone(&core.clock);
        node.core().tasks.spawn("sim certificate", async move {
            let (mut identity, cancel) = (core.identity.subscribe(), core.tasks.token());
            while let Some(Ok(())) = cancel.run_until_cancelled(identity.changed()).await {
                let certificate = Certificate::of(&identity.borrow_and_update());
                network.certify(core.id, certificate, Arc::clone(&clock));
            }
        });
    }
}
