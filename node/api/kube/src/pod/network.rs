//! The network of a pod: its host name, ports and name resolution.

use swarm_model::container::{ContainerSpec, Dns, HostEntry, Network};
use swarm_model::id::ObjectId;
use swarm_model::listen::ListenAddress;
use swarm_model::port::{Port, Protocol, PublishMode};
use swarm_model::runtime::NetworkReference;
use swarm_model::task_template::TaskTemplate;
use swarm_model::template::literal;
use swarm_model::traffic::NODE_DNS_ADDRESS;

use super::draft::Pod;
use crate::cursor::Cursor;
use crate::names::{NETWORK, Names, is_dns, port_label};

/// The protocol of a port of a container or a Service.
pub(crate) fn protocol(port: &Cursor<'_>) -> Protocol {
    if port.get("protocol").str() == "UDP" { Protocol::Udp } else { Protocol::Tcp }
}

/// The number of the port that has this `name` in `container`.
pub(crate) fn named_port(container: &Cursor<'_>, name: &str) -> Option<u16> {
    let ports = container.get("ports").items();
    ports.iter().find(|it| it.get("name").str() == name)?.get("containerPort").port()
}

impl Pod<'_> {
    pub(super) fn network(&self, container: &mut ContainerSpec, task: &mut TaskTemplate) {
        let is_on_host = self.spec.get("hostNetwork").is_true();
        if is_on_host {
            container.network = Some(Network::Host);
        } else {
            let (network, name, aliases) =
                (ObjectId::default(), self.root.key().network(self.world.view), Vec::new());
            container.program.networks.push(NetworkReference {
                network,
                name,
                aliases,
                address: None,
            });
            let given = self
                .spec
                .get("hostname")
                .non_empty()
                .filter(|_| self.root.key().kind != "StatefulSet");
            container.program.hostname = Some(given.map_or_else(|| self.name(), literal));
        }
        let mut dns = self.dns(is_on_host);
        if self.spec.get("setHostnameAsFQDN").is_true()
            && let Some((name, domain)) = container.program.hostname.as_mut().zip(dns.domain.take())
        {
            *name = format!("{name}.{domain}");
        }
        container.dns = Some(dns).filter(|dns| *dns != Dns::default());
        for alias in self.spec.get("hostAliases").items() {
            for name in alias.get("hostnames").texts() {
                match HostEntry::new(name, alias.get("ip").str()) {
                    Ok(entry) => container.hosts.push(entry),
                    Err(_invalid) => alias.get("ip").refuse("is not an IP address"),
                }
            }
        }
        for port in ["containers", "initContainers"]
            .iter()
            .flat_map(|it| self.spec.get(it).items())
            .flat_map(|it| it.get("ports").items())
        {
            let (name, number) = (port.get("name").str(), port.get("containerPort").port());
            if let Some(number) = number.filter(|_| is_dns(name, 63)) {
                container.labels.entry(port_label(name)).or_insert_with(|| number.to_string());
            }
        }
        self.publish(task, is_on_host);
    }

    fn publish(&self, task: &mut TaskTemplate, is_on_host: bool) {
        for port in self.containers().iter().flat_map(|it| it.get("ports").items()) {
            let (published, address) = (port.get("hostPort"), port.get("hostIP"));
            let Some(target) = port.get("containerPort").port() else { continue };
            match (address.str().parse::<std::net::Ipv4Addr>(), published.port()) {
                (Ok(address), Some(published)) if !address.is_unspecified() && !is_on_host => {
                    task.listen_addresses.push(ListenAddress {
                        address,
                        protocol: protocol(&port),
                        target,
                        published,
                    });
                }
                (Err(_invalid), _) if !address.is_empty() => {
                    address.refuse("must be an IPv4 address")
                }
                _ => {}
            }
            if published.port().is_none() && !published.is_empty() {
                published.refuse("must be a port from 1 to 65535");
            }
            // With `hostNetwork`, every container port counts as published, because two pods on the node's network
            // cannot listen on the same port.
            if let Some(published) = published.port().or(is_on_host.then_some(target)) {
                task.ports.push(Port {
                    protocol: protocol(&port),
                    target,
                    published,
                    mode: PublishMode::Host,
                });
            }
        }
    }

    fn dns(&self, is_on_host: bool) -> Dns {
        let (policy, config) = (self.spec.get("dnsPolicy"), self.spec.get("dnsConfig"));
        let mut dns = Dns::default();
        let own = format!("{}.svc.{NETWORK}", self.root.key().namespace);
        let subdomain = self
            .root
            .get("spec.serviceName")
            .non_empty()
            .or(self.spec.get("subdomain").non_empty());
        dns.domain = subdomain.filter(|_| !is_on_host).map(|it| format!("{it}.{own}"));
        match (policy.str(), is_on_host) {
            ("Default" | "None", _) | ("" | "ClusterFirst", true) => {}
            (_, true) if self.world.view.is_tenant(&self.root.key().home()) => {
                policy.warn("has no effect: nodes do not reach the network of a tenant")
            }
            _ => {
                dns.servers.extend(is_on_host.then_some(std::net::IpAddr::V4(NODE_DNS_ADDRESS)));
                dns.search = vec![own, format!("svc.{NETWORK}"), NETWORK.to_owned()];
                dns.options.push("ndots:5".to_owned());
            }
        }
        for server in config.get("nameservers").items() {
            match server.str().parse() {
                Ok(address) => dns.servers.push(address),
                Err(_invalid) => server.refuse("is not an IP address"),
            }
        }
        dns.search.extend(config.get("searches").texts().into_iter().map(str::to_owned));
        for option in config.get("options").items() {
            let name = option.get("name").str();
            dns.options.retain(|it| it.split(':').next() != Some(name));
            dns.options.push(
                option
                    .get("value")
                    .non_empty()
                    .map_or(name.to_owned(), |it| format!("{name}:{it}")),
            );
        }
        dns
    }
}
