//! A route of a service, and the rules for it.

use serde::{Deserialize, Serialize};

use crate::port::Protocol;
use crate::service::ServiceSpec;
use crate::spec_error::SpecError;
use crate::traffic::AddressRange;

const FIELD: &str = "Routes";
/// Maximum number of routes of a service, and of address ranges in a route.
const LIST_MAX: usize = 64;
/// Maximum length of a host, and of a path.
const TEXT_MAX: usize = 253;
const TIMEOUT_MS_MAX: u64 = 7 * 24 * 3_600_000;

/// Leads the HTTP and HTTPS requests for a host and path to the tasks of a service.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(utoipa::ToSchema))]
#[serde(rename_all = "PascalCase", default)]
pub struct RouteSpec {
    /// A name like shop.example.org, *.example.org for any one label, or an IPv4 address.
    pub host: String,
    /// Limits the route to a path like /api, and those below it.
    pub path: String,
    /// The port of the tasks. The default is the target of the only published TCP port, or else 80.
    pub port: u16,
    /// Whether the tasks speak HTTP/2 without TLS, as gRPC servers do.
    pub h2c: bool,
    /// Whether the tasks see the path without the route's own part.
    pub strip_path: bool,
    /// Whether HTTP is redirected to HTTPS. By default it is, once the host has a certificate from ACME.
    pub redirect: Option<bool>,
    /// The only clients, like [{"First": "192.0.2.0", "Last": "192.0.2.255"}].
    pub clients: Vec<AddressRange>,
    /// Maximum size of a request's body.
    pub max_body_bytes: Option<u64>,
    /// Maximum number of requests in a minute, for each client on each node.
    pub rate_per_minute: Option<u32>,
    /// Whether a cookie leads each client back to its task.
    pub sticky: bool,
    /// Whether text is compressed.
    pub gzip: bool,
    /// How long a request may be silent. The default is a minute, and an hour for streams.
    pub timeout_ms: Option<u64>,
}

impl RouteSpec {
    /// Host and path, which name the route.
    pub fn address(&self) -> String {
        format!("{}{}", self.host, self.path)
    }

    /// Whether both take the same requests.
    pub fn has_address_of(&self, other: &Self) -> bool {
        (&self.host, &self.path) == (&other.host, &other.path)
    }

    /// Its share of a spec's size, in bytes.
    pub(crate) fn weight(&self) -> usize {
        self.host.len() + self.path.len() + size_of_val(&self.clients[..])
    }

    /// Gives host and path their only valid spelling.
    pub(super) fn normalise(&mut self) {
        self.host = self.host.trim_end_matches('.').to_ascii_lowercase();
        self.path.truncate(self.path.trim_end_matches('/').len());
    }

    /// Why the route is not valid, apart from its port.
    pub(super) fn fault(&self) -> Option<&'static str> {
        let has_only = |text: &str, marks: &[u8]| {
            !text.is_empty()
                && text.bytes().all(|it| it.is_ascii_alphanumeric() || marks.contains(&it))
        };
        let is_label =
            |it: &str| it.len() < 64 && has_only(it, b"-_") && it == it.to_ascii_lowercase();
        let is_segment = |it: &str| has_only(it, b"-._~@+") && it != "." && it != "..";
        let name = self.host.strip_prefix("*.").unwrap_or(&self.host);
        let is_path = self.path.strip_prefix('/').is_some_and(|it| it.split('/').all(is_segment));
        let is_range =
            |it: &AddressRange| it.first <= it.last && it.first.is_ipv4() == it.last.is_ipv4();
        Some(if self.host.len() > TEXT_MAX || !name.split('.').all(is_label) {
            "the host must be like shop.example.org or *.example.org, with international names as xn--…"
        } else if self.path.len() > TEXT_MAX || !(is_path || self.path.is_empty()) {
            "the path must be like /api/v1, with only letters, digits and - . _ ~ @ +"
        } else if self.clients.len() > LIST_MAX || !self.clients.iter().all(is_range) {
            "the clients must be at most 64 ranges of addresses, each from its lowest to its highest"
        } else if self.rate_per_minute == Some(0) {
            "the rate must be at least 1"
        } else if self.timeout_ms.is_some_and(|ms| !(1..=TIMEOUT_MS_MAX).contains(&ms)) {
            "the timeout must be from 1ms to 7 days"
        } else {
            return None;
        })
    }
}

impl ServiceSpec {
    /// Completes the routes, and gives containers without a network the one that routes need.
    pub(crate) fn settle_routes(&mut self) {
        let targets = self.task_template.ports.iter().filter(|it| it.protocol == Protocol::Tcp);
        let usual = match Vec::from_iter(targets)[..] {
            [only] => only.target,
            _ => 80,
        };
        for route in &mut self.routes {
            route.normalise();
            route.port = if route.port == 0 { usual } else { route.port };
        }
        if !self.routes.is_empty() {
            self.task_template.isolate();
        }
    }

    pub(crate) fn validate_routes(&self) -> Result<(), SpecError> {
        let refuse = |reason: String| Err(SpecError::new(FIELD, reason));
        if self.routes.len() > LIST_MAX {
            return refuse(format!("{} are more than the {LIST_MAX} allowed", self.routes.len()));
        }
        for (number, route) in self.routes.iter().enumerate() {
            let template = &self.task_template;
            let fault = if self.mode.is_job() {
                Some("a job has no routes")
            } else if template.runtime.container().is_none()
                || template.runtime.program().networks.is_empty()
            {
                Some(
                    "only containers in a network have routes, not programs in the network of their node",
                )
            } else if self.routes[..number].iter().any(|other| other.has_address_of(route)) {
                Some("the route is given twice")
            } else {
                route.fault().or((route.port == 0).then_some("the port must not be 0"))
            };
            if let Some(fault) = fault {
                let address = route.address();
                return refuse(format!(
                    "{:?}: {fault}",
                    &address[..address.floor_char_boundary(2 * TEXT_MAX)]
                ));
            }
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use crate::container::{ContainerSpec, Network};
    use crate::ingress::INGRESS;
    use crate::port::{Port, Protocol, PublishMode};
    use crate::runtime::RuntimeSpec;
    use crate::service::{ServiceMode, ServiceSpec};
    use crate::task_template::TaskTemplate;

    fn spec(routes: &[&str], network: Option<Network>) -> ServiceSpec {
        let container =
            ContainerSpec { image: "web:1".to_owned(), network, ..ContainerSpec::default() };
        let template = TaskTemplate {
            runtime: RuntimeSpec::Container(Box::new(container)),
            ..Default::default()
        };
        let spec = ServiceSpec::new("web".parse().unwrap(), ServiceMode::Global {}, template);
        ServiceSpec { routes: routes.iter().map(|it| it.parse().unwrap()).collect(), ..spec }
    }

    #[test]
    fn a_route_gets_a_network_and_the_only_published_port() {
        let mut spec = spec(&["shop", "shop/api:9000"], None);
        let ports = |spec: &ServiceSpec| {
            Vec::from_iter(spec.clone().declared().unwrap().routes.iter().map(|it| it.port))
        };
        assert_eq!(ports(&spec), [80, 9000]);
        assert_eq!(
            spec.clone().declared().unwrap().task_template.runtime.program().networks[0].name,
            INGRESS
        );
        let port = Port {
            protocol: Protocol::Tcp,
            target: 3000,
            published: 30,
            mode: PublishMode::Ingress,
        };
        spec.task_template.ports.push(port);
        assert_eq!(ports(&spec), [3000, 9000]);
    }

    #[test]
    fn a_route_that_cannot_work_is_refused() {
        let reason = |spec: ServiceSpec| spec.declared().unwrap_err().reason;
        assert!(reason(spec(&["Shop./a/", "shop/a:81"], None)).ends_with("given twice"));
        assert!(
            reason(spec(&["shop"], Some(Network::Host))).contains("only containers in a network")
        );
        assert!(
            reason(spec(&["shop"], Some(Network::None))).contains("only containers in a network")
        );
    }
}
