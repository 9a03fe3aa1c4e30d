//! Reads the ready IPv4 addresses of the Endpoints and EndpointSlices that clients write.

use std::net::{IpAddr, Ipv4Addr};

use swarm_model::resource::ResourceKey;
use swarm_model::traffic::{Backend, Meaning};

use super::field::Field;
use crate::names::is_dns;

/// The label of an EndpointSlice that names its Service.
pub const SERVICE_NAME_LABEL: &str = "kubernetes.io/service-name";
/// The most addresses of an object, and the most ports of an address.
const MOST: (usize, usize) = (1000, 100);

/// Says why an address is not allowed.
type Refusal<'a> = &'a dyn Fn(Ipv4Addr) -> Option<String>;

/// `None` if the object belongs to no Service.
pub(super) fn read(key: &ResourceKey, root: &Field<'_>, refusal: Refusal<'_>) -> Option<Meaning> {
    let (mut all, mut service) = (Vec::new(), key.name.as_str());
    let mut add =
        |ip: &Field<'_>, endpoint: &Field<'_>, ports: &[(String, u16)], is_ready: bool| {
            let name = endpoint.get("hostname");
            let hostname = Some(name.str().to_owned()).filter(|it| !it.is_empty());
            if hostname.as_ref().is_some_and(|it| !is_dns(it, 63) || it.contains('.')) {
                name.refuse("must have at most 63 lower-case letters, digits and '-'");
            } else if all.len() == MOST.0 {
                endpoint.refuse(format!("an object has at most {} addresses", MOST.0));
            } else if let Some(address) = address(ip, refusal).filter(|_| is_ready) {
                all.push(Backend { address, hostname, ports: ports.to_vec() });
            }
        };
    if key.kind == "Endpoints" {
        for subset in root.get("subsets").items() {
            let ports = ports(&subset);
            for (list, is_ready) in [("addresses", true), ("notReadyAddresses", false)] {
                subset
                    .get(list)
                    .items()
                    .iter()
                    .for_each(|it| add(&it.get("ip"), it, &ports, is_ready));
            }
        }
    } else {
        service = root.get("metadata").get("labels").get(SERVICE_NAME_LABEL).str();
        if !matches!(root.get("addressType").str(), "IPv4" | "IPv6") {
            root.get("addressType")
                .refuse("must be IPv4 or IPv6: for a name, use a Service of type ExternalName");
        }
        let ports = ports(root);
        for endpoint in root.get("endpoints").items() {
            // Only the first address of an endpoint has a meaning.
            let mut is_ready =
                endpoint.get("conditions").get("ready").value.as_bool() != Some(false);
            for ip in endpoint.get("addresses").items() {
                add(&ip, &endpoint, &ports, std::mem::take(&mut is_ready));
            }
        }
    }
    (!service.is_empty())
        .then(|| Meaning::Backends(ResourceKey::new("Service", &key.namespace, service), all))
}

/// Proxies that serve several namespaces trust these addresses, so the rules also hold for those without a route
/// (CVE-2021-25737, CVE-2021-25740).
fn address(at: &Field<'_>, refusal: Refusal<'_>) -> Option<Ipv4Addr> {
    /// Stands for an IPv6 address outside of the cluster.
    const OUTSIDE: Ipv4Addr = Ipv4Addr::new(192, 0, 2, 0);
    let (found, reason) = match at.str().parse::<IpAddr>().map(|it| it.to_canonical()) {
        Ok(IpAddr::V4(it)) => (Some(it), refusal(it)),
        Ok(IpAddr::V6(it)) if matches!(it.segments()[0], 0 | 0xfe80..) => {
            (None, refusal(Ipv4Addr::LOCALHOST))
        }
        Ok(IpAddr::V6(_)) => {
            (None, refusal(OUTSIDE).map(|_| "must be an IPv4 address in a tenant".to_owned()))
        }
        Err(_invalid) => {
            (None, Some("must be a valid IP address, (e.g. 10.9.8.7 or 2001:db8::ffff)".to_owned()))
        }
    };
    reason.into_iter().for_each(|it| at.refuse(it));
    found
}

fn ports(owner: &Field<'_>) -> Vec<(String, u16)> {
    let all = owner.get("ports").items();
    if all.len() > MOST.1 || all.iter().any(|it| it.get("name").str().len() > 63) {
        owner.get("ports").refuse(format!(
            "must be at most {} ports, with names of at most 63 characters",
            MOST.1
        ));
        return Vec::new();
    }
    let port = |it: &Field<'_>| {
        it.get("protocol")
            .protocol()
            .and(Some((it.get("name").str().to_owned(), it.get("port").port()?)))
    };
    all.iter().filter_map(port).collect()
}
