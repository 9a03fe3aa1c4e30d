//! Dynamic updates (RFC 2136) that are signed with TSIG (RFC 8945), for BIND, Knot and PowerDNS.

use std::net::SocketAddr;
use std::{fmt, io};

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use domain::base::Rtype;
use domain::base::iana::{Class, Opcode};
use domain::rdata;
use domain::rdata::tsig::Time48;
use domain::tsig::{ClientTransaction, Key};
use futures::future::BoxFuture;
use swarm_model::units::Timestamp;

use super::provider::Provider;
use super::wire::{builder, name, over_tcp};
use crate::error::Error;
use crate::record::Txt;
use crate::secret::Secret;

const TTL_SECONDS: u32 = 60;

/// The primary server of a zone.
pub struct Rfc2136 {
    server: SocketAddr,
    key: Key,
}

impl fmt::Debug for Rfc2136 {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Rfc2136").field("server", &self.server).finish_non_exhaustive()
    }
}

impl Rfc2136 {
    /// A provider with the key as the server's configuration has it: `algorithm` like `hmac-sha256`, and `secret`
    /// in base64.
    ///
    /// # Errors
    /// When a part of the key is invalid.
    pub fn new(
        server: SocketAddr,
        key_name: &str,
        algorithm: &str,
        secret: &Secret,
    ) -> Result<Self, Error> {
        let invalid = |reason: &str| Error::setting("the TSIG key", reason);
        let algorithm =
            algorithm.parse().or(Err(invalid("use hmac-sha256, -sha384, -sha512 or -sha1")))?;
        let key_name = key_name.parse().or(Err(invalid("its name is not a DNS name")))?;
        let secret =
            STANDARD.decode(secret.0.trim()).or(Err(invalid("its secret is not base64")))?;
        let key = Key::new(algorithm, &secret, key_name, None, None).expect("no length is set");
        Ok(Self { server, key })
    }

    async fn update(&self, txt: &Txt, class: Class, ttl: u32, now: Timestamp) -> io::Result<()> {
        let mut zone = builder().question();
        zone.header_mut().set_opcode(Opcode::UPDATE);
        zone.push((name(&txt.zone)?, Rtype::SOA)).map_err(io::Error::other)?;
        let mut changes = zone.authority();
        let value = rdata::Txt::<Vec<u8>>::build_from_slice(txt.value.as_bytes())
            .or(Err(io::ErrorKind::InvalidInput))?;
        changes.push((name(&txt.name)?, class, ttl, value)).map_err(io::Error::other)?;

        let (mut request, now) = (changes.additional(), Time48::from_u64(now.as_millis() / 1000));
        let signature =
            ClientTransaction::request(&self.key, &mut request, now).map_err(io::Error::other)?;
        let mut answer = over_tcp(self.server, &request.into_message()).await?;

        let code = answer.header().rcode();
        let refusal = match signature.answer(&mut answer, now) {
            Ok(()) if answer.no_error() => return Ok(()),
            Ok(()) => format!("it answers {code} for the zone {}", txt.zone),
            Err(error) => format!("it answers {code}, and TSIG fails: {error}"),
        };
        Err(io::Error::other(refusal))
    }

    fn explain(&self, done: io::Result<()>) -> Result<(), String> {
        done.map_err(|error| format!("server {}: {error}", self.server))
    }
}

impl Provider for Rfc2136 {
    fn add<'a>(&'a self, txt: &'a Txt, now: Timestamp) -> BoxFuture<'a, Result<(), String>> {
        Box::pin(async move { self.explain(self.update(txt, Class::IN, TTL_SECONDS, now).await) })
    }

    /// The class `NONE` deletes one value (RFC 2136, 2.5.4).
    fn remove<'a>(&'a self, txt: &'a Txt, now: Timestamp) -> BoxFuture<'a, Result<(), String>> {
        Box::pin(async move { self.explain(self.update(txt, Class::NONE, 0, now).await) })
    }
}
