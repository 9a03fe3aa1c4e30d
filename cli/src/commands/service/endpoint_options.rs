//! The options that say how clients reach the tasks of a service.

use clap::Args;
use swarm_model::endpoint::{Balance, EndpointMode, EndpointSpec};

/// An absent option changes nothing.
#[derive(Debug, Clone, Copy, Default, Args)]
#[command(next_help_heading = "Network")]
pub(super) struct EndpointOptions {
    /// What the service's name resolves to in networks: vip (one virtual address for all ready tasks) or dnsrr
    /// (the addresses of the tasks) [default: vip]
    #[arg(long, value_name = "MODE")]
    endpoint_mode: Option<EndpointMode>,
    /// Which task gets a connection: random, client (always the same task for a client address) or near (a task on
    /// the node that received the connection, if possible) [default: random]
    #[arg(long, value_name = "MODE")]
    balance: Option<Balance>,
}

impl EndpointOptions {
    /// Applies the options.
    pub(super) fn apply(self, spec: &mut EndpointSpec) {
        spec.mode = self.endpoint_mode.unwrap_or(spec.mode);
        spec.balance = self.balance.unwrap_or(spec.balance);
    }
}
