//! The borders of tenants, and their default networks.
//!
//! A tenant's container that names no network joins the tenant's network [`NAME`], never the node's network or the
//! shared ingress network. The cluster creates that network when a service needs it, unless a user has done so.

use core::net::Ipv4Addr;
use std::sync::Arc;

use crate::id::ObjectId;
use crate::ingress::{self, INGRESS, INGRESS_ID};
use crate::kind::Kind;
use crate::kind::network::NetworkSpec;
use crate::namespace::{Home, Namespace};
use crate::object::Object;
use crate::reference::NetworkReference;
use crate::service::ServiceSpec;
use crate::subnet::Subnet;
use crate::tenant::{Allowance, NamespaceRecord, NamespaceSpec};
use crate::view::View;

/// The name of a tenant's default network.
pub const NAME: &str = "default";

impl NamespaceSpec {
    /// The numbers of the ports that may be published.
    pub fn ports(&self) -> impl Iterator<Item = u16> + Clone {
        let range = |it: &Allowance| {
            if let Allowance::Ports(first, last) = *it { Some(first..=last) } else { None }
        };
        self.allow.iter().filter_map(range).flatten()
    }

    /// Whether a port may be published.
    pub fn has_port(&self, number: u16) -> bool {
        self.allow.iter().any(
            |it| matches!(*it, Allowance::Ports(first, last) if (first..=last).contains(&number)),
        )
    }

    /// Whether a route may have this host.
    pub fn has_host(&self, host: &str) -> bool {
        self.allow.iter().any(|it| {
            let Allowance::Host(allowed) = it else { return false };
            allowed.strip_prefix('*').map_or(host == allowed, |domain| host.ends_with(domain))
        })
    }

    /// Why users may not choose a subnet or an address; `None` if they may.
    pub fn subnet_refusal(&self, wanted: Subnet) -> Option<String> {
        let covers = |it: &Allowance| {
            let Allowance::Address(all) = *it else { return false };
            all.overlaps(wanted) && all.prefix() <= wanted.prefix()
        };
        (!self.allow.iter().any(covers))
            .then(|| format!("leave it out, or ask an administrator for --allow address={wanted}"))
    }

    /// Why a published port may not be bound to an address of the nodes; `None` if it may.
    pub fn listen_refusal(&self, address: Ipv4Addr) -> Option<String> {
        let is_common = [Ipv4Addr::UNSPECIFIED, Ipv4Addr::LOCALHOST].contains(&address);
        self.subnet_refusal(Subnet::one(address)).filter(|_| !is_common)
    }

    /// Names the ports that may be published, and how to get more. It is worded to end a sentence.
    pub fn port_advice(&self) -> String {
        let ranges = self.allow.iter().filter(|it| matches!(it, Allowance::Ports(..)));
        let ranges: Vec<String> = ranges.map(ToString::to_string).collect();
        let own = if ranges.is_empty() { "no ports".to_owned() } else { ranges.join(", ") };
        format!(
            "the namespace {} has {own}, and an administrator adds ports with --allow port=FIRST-LAST",
            self.name
        )
    }
}

impl View {
    /// Whether a namespace is a tenant.
    pub fn is_tenant(&self, namespace: &Namespace) -> bool {
        self.namespaces.tenant(namespace).is_some()
    }

    /// See [`NamespaceRecord::is_sandboxed`].
    pub fn is_sandboxed(&self, namespace: &Namespace) -> bool {
        self.sandbox(namespace).is_some()
    }

    /// The settings of a sandboxed tenant, whose ports and subnets need allowances.
    pub fn sandbox(&self, namespace: &Namespace) -> Option<&NamespaceSpec> {
        self.namespaces
            .get(namespace)
            .filter(|it| NamespaceRecord::is_sandboxed(it))
            .map(|it| &it.spec)
    }

    /// Whether a spec finds the global specs of other namespaces, and is found by them. Nothing of a tenant does.
    pub fn is_global(&self, home: Home<'_>) -> bool {
        home.is_global && !self.is_tenant(home.namespace)
    }

    /// Whether the border of a tenant lies between two namespaces.
    pub fn separates(&self, one: &Namespace, other: &Namespace) -> bool {
        one != other && (self.is_tenant(one) || self.is_tenant(other))
    }

    /// Whether the border of a tenant lies between a namespace and a network that it uses.
    pub fn is_borrowed(&self, user: &Namespace, network: ObjectId) -> bool {
        self.objects.get(&network).is_some_and(|it| self.separates(user, it.spec.namespace()))
    }

    /// The networks of `default` that a namespace may join. Its own network of the same name hides such a network.
    pub fn lent_networks(&self, namespace: &Namespace) -> Vec<&Arc<Object>> {
        let find = |allowance: &Allowance| {
            let Allowance::Network(name) = allowance else { return None };
            let [lent, own] = [&Namespace::default(), namespace]
                .map(|it| self.object_names.get(&(Kind::Network, name.clone(), it.clone())));
            self.objects
                .get(lent.filter(|_| own.is_none() && ![INGRESS, NAME].contains(&name.as_str()))?)
        };
        self.namespaces
            .get(namespace)
            .into_iter()
            .flat_map(|it| &it.spec.allow)
            .filter_map(find)
            .collect()
    }

    /// The network that the cluster creates for the services of a namespace, with the id that it then has.
    pub fn implicit_network(&self, namespace: &Namespace) -> (ObjectId, NetworkSpec) {
        let Some(tenant) = self.namespaces.tenant(namespace) else {
            return (INGRESS_ID, ingress::network());
        };
        let id = crate::fnv::hash128(
            tenant.0.to_le_bytes().into_iter().chain(*b"the default network of a tenant"),
        );
        let (name, namespace) = (NAME.parse().expect("a valid name"), namespace.clone());
        (ObjectId::from_raw(id), NetworkSpec { name, namespace, ..ingress::network() })
    }

    /// The [implicit network](Self::implicit_network), if `spec` joins it and it does not exist yet.
    pub fn missing_network(&self, spec: &ServiceSpec) -> Option<(ObjectId, NetworkSpec)> {
        let networks = &spec.task_template.runtime.program().networks;
        let mut missing = networks.iter().filter(|it| !self.objects.contains_key(&it.network));
        missing.find_map(|it| {
            Some(self.implicit_network(&spec.namespace)).filter(|(id, _)| *id == it.network)
        })
    }

    /// Puts a tenant's service into the tenant's default network, if it names no network or the ingress network.
    pub fn choose_tenant_network(&self, spec: &mut ServiceSpec) {
        if !self.is_tenant(&spec.namespace) {
            return;
        }
        spec.task_template.isolate();
        spec.task_template.settle_ingress();
        let networks = &mut spec.task_template.runtime.program_mut().networks;
        for joined in networks.iter_mut().filter(|it| it.name == INGRESS) {
            *joined = NetworkReference {
                network: ObjectId::default(),
                name: NAME.to_owned(),
                ..joined.clone()
            };
        }
    }
}
