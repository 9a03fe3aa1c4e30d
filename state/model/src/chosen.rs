//! Addresses that users choose: for a service in a network, and for a published port on its node.
//!
//! They are stored in labels and annotations. Older programs would ignore them without an error, so the cluster
//! accepts them only if all members [know](is_known_by) them.

use core::net::Ipv4Addr;
use std::collections::BTreeMap;

use crate::port::Port;
use crate::service::ServiceSpec;
use crate::standalone::StandaloneSpec;
use crate::task_template::TaskTemplate;
use crate::view::View;

/// Followed by the name of a network, this is the key of the address in that network. It is a label of a service,
/// and an annotation of a standalone container.
pub const ADDRESS: &str = "swarm.address.";
/// The prefix of [`listen_label`].
const LISTEN: &str = "swarm.listen.";
/// The first version that honours these keys.
const SINCE: [u32; 3] = [0, 5, 3];

/// The key of the address in the network with this name.
pub fn address_key(network: &str) -> String {
    format!("{ADDRESS}{network}")
}

/// The container label with the addresses at which a port in host mode answers. Commas separate them.
pub fn listen_label(port: &Port) -> String {
    format!("{LISTEN}{}:{}/{}", port.published, port.target, port.protocol)
}

/// Whether a program of this version honours chosen addresses.
pub fn is_known_by(version: &str) -> bool {
    let mut numbers = version.split(['.', '-']).map(|number| number.parse().unwrap_or(0));
    SINCE.map(|_| numbers.next().unwrap_or(0)) >= SINCE
}

fn address_in(keys: &BTreeMap<String, String>, network: &str) -> Option<Ipv4Addr> {
    keys.get(&address_key(network))?.parse().ok()
}

impl View {
    /// Whether all members know chosen addresses. Until then, the state machine ignores them as older programs do,
    /// because an older leader may have stored such labels.
    pub fn honours_chosen(&self) -> bool {
        self.nodes.values().all(|node| is_known_by(&node.description.version))
    }
}

impl StandaloneSpec {
    /// The address that the container has chosen in the network with this name.
    pub fn chosen_address(&self, network: &str) -> Option<Ipv4Addr> {
        address_in(&self.annotations, network)
    }
}

impl ServiceSpec {
    fn address_keys(&self) -> &BTreeMap<String, String> {
        self.task_template.standalone().map_or(&self.labels, |it| &it.annotations)
    }

    /// The address that was chosen in the network with this name: the virtual address of a service, or the
    /// address of a standalone container.
    pub fn chosen_address(&self, network: &str) -> Option<Ipv4Addr> {
        address_in(self.address_keys(), network)
    }

    /// The names of the networks with a chosen address, each with the unchecked text of the address.
    pub fn chosen_addresses(&self) -> impl Iterator<Item = (&str, &str)> {
        let all = self.address_keys().iter();
        all.filter_map(|(key, text)| Some((key.strip_prefix(ADDRESS)?, text.as_str())))
    }

    /// Whether it chooses an address in a network, or for a port.
    pub fn chooses_addresses(&self) -> bool {
        self.chosen_addresses().next().is_some()
            || self.task_template.listen_addresses() != Ok(Vec::new())
    }
}

impl TaskTemplate {
    /// The published ports that answer only at some addresses of their node. A port occurs once for each address.
    /// The labels of a standalone container are ignored, because they include those of its image.
    ///
    /// # Errors
    /// When a label is invalid, or its port cannot be bound. The message is for users.
    pub fn listen_addresses(&self) -> Result<Vec<(Port, Ipv4Addr)>, String> {
        let mut all = Vec::new();
        let container = self.runtime.container().filter(|it| it.standalone.is_none());
        let Some(container) = container else { return Ok(all) };
        for port in &self.ports {
            let label = listen_label(port);
            let Some(texts) = container.labels.get(&label) else { continue };
            if port.is_ingress() || container.program.networks.is_empty() {
                return Err(format!("the label {label} needs a network, and a port in host mode"));
            }
            for text in texts.split(',') {
                let invalid = |_text| format!("{label}: \"{text}\" is not an IPv4 address");
                all.push((*port, text.parse().map_err(invalid)?));
            }
        }
        Ok(all)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::container::ContainerSpec;
    use crate::port::{Protocol, PublishMode};
    use crate::runtime::RuntimeSpec;

    #[test]
    fn labels_do_not_bind_the_ports_of_a_standalone_container() {
        let mode = PublishMode::Host;
        let port = Port { protocol: Protocol::Tcp, target: 80, published: 8080, mode };
        let read = |standalone| {
            let labels = [(listen_label(&port), "no address".to_owned())].into();
            let container = ContainerSpec { labels, standalone, ..ContainerSpec::default() };
            let runtime = RuntimeSpec::Container(Box::new(container));
            TaskTemplate { runtime, ports: vec![port], ..TaskTemplate::default() }
                .listen_addresses()
        };
        assert!(read(None).is_err());
        assert_eq!(read(Some(StandaloneSpec::default())), Ok(Vec::new()));
    }

    #[test]
    fn only_this_and_later_versions_know_chosen_addresses() {
        for version in [env!("CARGO_PKG_VERSION"), "0.5.3", "0.5.10", "0.6.0", "1.0.0-rc.1"] {
            assert!(is_known_by(version), "{version}");
        }
        for version in ["", "0.4.9", "0.5.0", "0.5.2"] {
            assert!(!is_known_by(version), "{version}");
        }
    }
}
