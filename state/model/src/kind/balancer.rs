//! Balancers: names and virtual addresses for the containers that match a label selector, across services.

use core::net::Ipv4Addr;
use std::collections::{BTreeMap, BTreeSet};

use serde::{Deserialize, Serialize};

use crate::endpoint::{Balance, EndpointMode};
use crate::kind::Named;
use crate::labels::Labelled as _;
use crate::labels::validate_labels;
use crate::name::Name;
use crate::namespace::Namespace;
use crate::owner::Owner;
use crate::port::{HostPort, PORTS_MAX, Port, Protocol, PublishMode};
use crate::route::RouteSpec;
use crate::spec_error::SpecError;
use crate::traffic::AddressRange;

/// Maximum length of a host name. The limit leaves room for adding the names of a task and of the network.
const HOSTNAME_MAX: usize = 160;
/// Maximum length of a DNS name, and of the key of a label.
const TEXT_MAX: usize = 253;
/// Maximum number of ranges of clients.
const CLIENTS_MAX: usize = 256;

/// The spec of a balancer.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(utoipa::ToSchema))]
#[serde(rename_all = "PascalCase")]
#[serde(remote = "Self")]
pub struct BalancerSpec {
    /// Unique among balancers.
    pub name: Name,
    /// Labels, for information and for filtering.
    #[serde(default)]
    pub labels: BTreeMap<String, String>,
    /// The name of the balancer's network.
    pub network: String,
    /// The DNS name in the network; the balancer's name when unset.
    #[serde(default)]
    pub hostname: Option<String>,
    /// The labels that a container must have, like {"app": "web"}.
    pub selector: BTreeMap<String, String>,
    /// The ports, like [{"Port": 80, "TargetPort": 8080, "PublishedPort": 30080}].
    #[serde(default)]
    pub ports: Vec<BalancerPort>,
    /// Whether the balancer's name resolves to one virtual address (vip) or to the addresses of the tasks (dnsrr).
    #[serde(default)]
    pub mode: EndpointMode,
    /// How a task is chosen for a connection: random, client or near.
    #[serde(default)]
    pub balance: Balance,
    /// Whether tasks that are not ready get connections, too.
    #[serde(default)]
    pub include_unready: bool,
    /// The namespace. It cannot change.
    #[serde(default, skip_serializing_if = "Namespace::is_default")]
    pub namespace: Namespace,
    /// Another DNS name. The balancer's name is then only an alias of that name.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub alias_of: Option<String>,
    /// The only clients of the published ports, like [{"First": "192.0.2.0", "Last": "192.0.2.255"}].
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub clients: Vec<AddressRange>,
    /// Whether the virtual address routes only to the tasks on the client's node.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub local_only: bool,
    /// A floating IPv4 address. There, each Port leads to its PublishedPort.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[cfg_attr(feature = "schema", schema(value_type = Option<String>))]
    pub address: Option<Ipv4Addr>,
    /// The HTTP routes that lead to the containers. Each names one of the balancer's ports.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub routes: Vec<RouteSpec>,
    /// Who manages it.
    #[serde(skip)]
    pub owner: Owner,
}

/// A port of a balancer.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(utoipa::ToSchema))]
#[serde(rename_all = "PascalCase")]
pub struct BalancerPort {
    /// Its protocol.
    #[serde(default)]
    pub protocol: Protocol,
    /// The port of the virtual address.
    pub port: u16,
    /// The port on which the containers listen.
    pub target_port: u16,
    /// A port that is also published on all nodes.
    #[serde(default)]
    pub published_port: Option<u16>,
    /// Its name in SRV records.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub name: String,
    /// A label whose value replaces the target port for each container. Containers without it are left out.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub target_label: Option<String>,
}

impl BalancerPort {
    /// The port at the balancer's own addresses.
    pub fn front(&self) -> HostPort {
        HostPort { number: self.port, protocol: self.protocol }
    }
}

impl BalancerSpec {
    /// The balancer or its owner, as messages name it.
    pub fn title(&self) -> String {
        match &self.owner.resource {
            Some(key) => format!("{} {}/{}", key.kind, key.namespace, key.name),
            None => format!("balancer {}", self.name),
        }
    }

    /// The first of `ports` that the balancer has, too.
    pub fn common_port(&self, mut ports: impl Iterator<Item = HostPort>) -> Option<HostPort> {
        ports.find(|port| self.ports.iter().any(|it| it.front() == *port))
    }

    /// The index of the port that a route leads to.
    pub fn port_of(&self, route: &RouteSpec) -> Option<usize> {
        self.ports.iter().position(|it| (it.protocol, it.port) == (Protocol::Tcp, route.port))
    }

    fn validate_routes(&self) -> Result<(), SpecError> {
        crate::route::validate(&self.routes)?;
        let stray = self.routes.iter().find(|it| self.port_of(it).is_none());
        stray.map_or(Ok(()), |it| {
            Err(SpecError::new("Routes", format!("the balancer has no TCP port {}", it.port)))
        })
    }

    /// The ports that are published on all nodes.
    pub fn published(&self) -> impl Iterator<Item = Port> {
        self.ports.iter().filter_map(|it| {
            let (protocol, target) = (it.protocol, it.target_port);
            Some(Port {
                protocol,
                target,
                published: it.published_port?,
                mode: PublishMode::Ingress,
            })
        })
    }
}

impl Named for BalancerSpec {
    const ABOUT: &'static str = "names and ports that route to containers selected by labels\n\n\
        `swarm apply` creates a balancer for each Service of Kubernetes.";

    fn name(&self) -> &Name {
        &self.name
    }

    fn labels(&self) -> &BTreeMap<String, String> {
        &self.labels
    }

    fn validate(&self) -> Result<(), SpecError> {
        if self.selector.is_empty() {
            return Err(SpecError::new("Selector", "needs at least one label"));
        }
        validate_labels("Selector", &self.selector)?;
        let is_host = |name: &String| {
            name.len() <= HOSTNAME_MAX && name.split('.').all(|part| part.parse::<Name>().is_ok())
        };
        if !self.hostname.iter().all(is_host) {
            return Err(SpecError::new("Hostname", "is not a host name like db.shop"));
        }
        if self.alias_of.as_ref().is_some_and(|it| it.is_empty() || it.len() > TEXT_MAX) {
            return Err(SpecError::new("AliasOf", "is not a host name like db.example.com"));
        }
        let is_range =
            |it: &AddressRange| it.first <= it.last && it.first.is_ipv4() == it.last.is_ipv4();
        if self.clients.len() > CLIENTS_MAX || !self.clients.iter().all(is_range) {
            let reason = format!(
                "must be at most {CLIENTS_MAX} ascending ranges, each of one address family"
            );
            return Err(SpecError::new("Clients", reason));
        }
        let refuse = |reason: String| Err(SpecError::new("Ports", reason));
        if self.address.is_some() && self.published().count() < self.ports.len() {
            return refuse("with an Address, each port needs a PublishedPort".to_owned());
        }
        if self.ports.len() > PORTS_MAX {
            return refuse(format!("a balancer has at most {PORTS_MAX} ports"));
        }
        let (mut targets, mut published) = (BTreeMap::new(), BTreeSet::new());
        for &BalancerPort {
            protocol,
            port,
            target_port,
            published_port,
            ref name,
            ref target_label,
        } in &self.ports
        {
            if target_label.iter().chain([name]).any(|it| it.len() > TEXT_MAX) {
                return refuse(format!("a name has at most {TEXT_MAX} characters"));
            }
            if port == 0 || target_port == 0 || published_port == Some(0) {
                return refuse("a port is a number from 1 to 65535".to_owned());
            }
            if *targets.entry((protocol, port)).or_insert(target_port) != target_port {
                return refuse(format!("port {port}/{protocol} has two targets"));
            }
            if let Some(twice) = published_port.filter(|it| !published.insert((protocol, *it))) {
                return refuse(format!("port {twice}/{protocol} is published twice"));
            }
        }
        self.validate_routes()?;
        validate_labels("Labels", &self.all_labels())
    }
}
