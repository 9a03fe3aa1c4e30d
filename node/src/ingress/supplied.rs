//! Opens the secrets that the routes of a host name.

use std::collections::BTreeMap;

use swarm_certificates::{Certificate, Host, Identity, Secret};
use swarm_model::route::RouteCertificate;

use super::wishes::{Sealed, Wish};
use crate::core::Core;
use crate::membership::sealing;

/// What the users have supplied for a host.
#[derive(Default)]
pub(super) struct Supplied {
    pub(super) certificate: Option<Certificate>,
    /// Why their certificate is not used.
    fault: Option<String>,
    pub(super) passwords: BTreeMap<String, String>,
}

async fn text(core: &Core, (id, sealed): &Sealed) -> Result<String, String> {
    Ok(String::from_utf8_lossy(sealing::open(core, *id, sealed).await?.as_slice()).into_owned())
}

impl Supplied {
    pub(super) async fn open(core: &Core, host: &str, wish: Option<&Wish>) -> Result<Self, String> {
        let (mut this, Some(wish)) = (Self::default(), wish) else { return Ok(Self::default()) };
        for (key, sealed) in &wish.passwords {
            this.passwords.insert(key.clone(), text(core, sealed).await?);
        }

        let mut pem = String::new();
        for part in &wish.certificate {
            let Some(sealed) = part else {
                return Ok(Self {
                    fault: Some("its secret is gone, or has more than 16 KiB".to_owned()),
                    ..this
                });
            };
            pem = pem + &text(core, sealed).await? + "\n";
        }
        if !pem.is_empty() {
            // Each reader takes only the blocks of its kind.
            let identity = Identity { chain: pem.clone(), key: Secret(pem) };
            match Host::parse(host).and_then(|host| Certificate::read(identity, &host)) {
                Ok(certificate) => this.certificate = Some(certificate),
                Err(error) => this.fault = Some(error.to_string()),
            }
        }
        Ok(this)
    }

    /// Adds the fault of the supplied certificate to the state of the one that is served instead.
    pub(super) fn explain(&self, state: RouteCertificate) -> RouteCertificate {
        let Some(fault) = &self.fault else { return state };
        RouteCertificate {
            problem: format!("the supplied certificate is not used: {fault}"),
            advice: "put the host's certificate and its key into the secret".to_owned(),
            ..state
        }
    }
}
