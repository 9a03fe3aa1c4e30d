//! The options shared by the commands that start a node: `init`, `join` and `daemon`.

use std::collections::BTreeMap;
use std::net::SocketAddr;

use clap::Args;
use swarm_model::name::Name;
use swarm_model::node::Availability;
use swarm_model::node_settings::Offers;
use swarm_model::ordering::IntoMap as _;
use swarm_options::address::{self, LocalAddress};
use swarm_options::{generic, key_value};

/// Options for the addresses of a new node, and for its tasks.
#[derive(Debug, Args)]
pub(crate) struct NodeOptions {
    /// Address at which other nodes reach this node [default: the local address of the route to the other nodes]
    #[arg(long, value_name = "IP|IFACE|NAME[:PORT]", value_parser = address::local)]
    pub(crate) advertise_addr: Option<LocalAddress>,
    /// UDP address to listen on for all traffic between nodes [default: 0.0.0.0:2377]
    #[arg(long, value_name = "IP|IFACE[:PORT]", value_parser = address::local)]
    pub(crate) listen_addr: Option<LocalAddress>,
    /// Whether the node accepts tasks: active, pause or drain
    #[arg(long, value_name = "WORD", default_value = "active")]
    pub(crate) availability: Availability,
    /// Label the node, like zone=a; may be repeated. Only for managers; label workers with `swarm
    /// node update`
    #[arg(long = "label", value_name = "KEY=VALUE", value_parser = key_value::label)]
    labels: Vec<(String, String)>,
    #[command(flatten)]
    pub(crate) offers: OfferOptions,
    /// Run the node in this process
    #[arg(long)]
    pub(crate) foreground: bool,
}

/// Options for a node's name, its engine labels, and the resources that it offers besides CPU and memory.
#[derive(Debug, Default, Args)]
pub(crate) struct OfferOptions {
    /// Name of the node instead of the machine's host name
    #[arg(long = "name", value_name = "NAME")]
    name: Option<Name>,
    /// TCP port for nodes and sites that cannot use UDP, usually 443; `none` closes it
    #[arg(long, value_name = "[IP:]PORT", value_parser = address::tcp_port)]
    listen_tcp: Option<SocketAddr>,
    /// The DNS name that `--advertise-addr` has given.
    #[arg(skip)]
    pub(crate) advertise_name: Option<String>,
    /// Offer a generic resource to tasks, like licence=2; 0 removes it; may be repeated
    #[arg(long = "generic-resource", value_name = "KIND=N", value_parser = generic::offer)]
    generic_resources: Vec<(String, u64)>,
    /// Offer a device to tasks by its class, like camera=/dev/video0; may be repeated. Replaces all
    /// devices of that class; `none` removes them
    #[arg(long = "device", value_name = "CLASS=PATH", value_parser = generic::device_path)]
    devices: Vec<(String, Option<String>)>,
    /// Label the machine, for constraints like engine.labels.gpu==yes; KEY= removes the label; may
    /// be repeated
    #[arg(long = "engine-label", value_name = "KEY=VALUE", value_parser = key_value::engine_label)]
    engine_labels: Vec<(String, String)>,
}

impl NodeOptions {
    /// The node's labels.
    pub(crate) fn labels(&self) -> BTreeMap<String, String> {
        self.labels.iter().cloned().into_map()
    }
}

impl OfferOptions {
    /// The offers in the form that the node uses.
    pub(crate) fn offers(&self) -> Offers {
        let generic = self.generic_resources.iter().cloned().collect();
        let labels = self.engine_labels.iter().cloned().collect();
        let name = self.name.as_ref().map(Name::to_string);
        let (listen_tcp, advertise_name) = (self.listen_tcp, self.advertise_name.clone());
        let mut offers =
            Offers { generic, labels, name, listen_tcp, advertise_name, ..Offers::default() };
        for (class, path) in &self.devices {
            offers.devices.entry(class.clone()).or_default().extend(path.clone());
        }
        offers
    }
}
