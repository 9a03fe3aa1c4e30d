//! The options of `swarm update` for all HTTP routes.

use clap::Args;
use swarm_model::route::RoutingSpec;

use crate::commands::text_file;
use crate::exit::Failure;

/// An absent option changes nothing.
#[derive(Debug, Args)]
pub(super) struct RoutingOptions {
    /// Get the certificates of routes by ACME with this contact, and accept the terms of the CA; or off
    #[arg(long, value_name = "ADDRESS")]
    acme_email: Option<String>,
    /// URL of the ACME directory; "" is that of Let's Encrypt
    #[arg(long, value_name = "URL")]
    acme_directory: Option<String>,
    /// PEM file with the CA of that URL; "" trusts the CAs of the managers' machines
    #[arg(long, value_name = "FILE")]
    acme_ca: Option<String>,
    /// Port of the nodes at which routes answer HTTP, at first 80
    #[arg(long, value_name = "PORT")]
    http_port: Option<u16>,
    /// Port of the nodes at which routes answer HTTPS, at first 443
    #[arg(long, value_name = "PORT")]
    https_port: Option<u16>,
    /// Replace the local CA of routes, the ACME account and the keys of all hosts
    #[arg(long)]
    rotate_route_keys: bool,
}

impl RoutingOptions {
    /// The settings after the options; `None` if all have their defaults.
    pub(super) fn applied(
        &self,
        old: Option<&RoutingSpec>,
    ) -> Result<Option<Box<RoutingSpec>>, Failure> {
        let old = old.cloned().unwrap_or_default();
        let new = RoutingSpec {
            http_port: self.http_port.or(old.http_port).filter(|port| *port != 80),
            https_port: self.https_port.or(old.https_port).filter(|port| *port != 443),
            acme_email: match self.acme_email.as_deref() {
                None => old.acme_email,
                Some("off") => String::new(),
                Some(address) => address.to_owned(),
            },
            key_generation: old.key_generation.wrapping_add(self.rotate_route_keys.into()),
            acme_directory: self.acme_directory.clone().unwrap_or(old.acme_directory),
            acme_authorities: match self.acme_ca.as_deref() {
                None => old.acme_authorities,
                Some("") => String::new(),
                Some(file) => text_file::read(file.as_ref())?,
            },
        };
        Ok((new != RoutingSpec::default()).then(|| Box::new(new)))
    }
}
