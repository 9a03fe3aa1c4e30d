//! Reads a node's certificate: node id, role, cluster, validity. TLS has already verified the certificate.

use std::time::Duration;

use swarm_model::id::{ClusterId, NodeId};
use swarm_model::node::Role;
use swarm_model::public_key::PublicKey;
use swarm_model::units::Timestamp;
use x509_parser::certificate::X509Certificate;
use x509_parser::extensions::GeneralName;
use x509_parser::prelude::FromDer;
use x509_parser::x509::AttributeTypeAndValue;

use crate::Error;

/// The largest allowed clock skew between two nodes. Certificates are backdated by this much.
pub const CLOCK_SKEW: Duration = Duration::from_secs(3600);

const WHAT: &str = "node certificate";

/// The contents of a node's certificate.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct NodeCertificate {
    pub(crate) cluster_id: ClusterId,
    pub(crate) node_id: NodeId,
    pub(crate) role: Role,
    pub(crate) issued_at: Timestamp,
    pub(crate) expires_at: Timestamp,
    pub(crate) public_key: PublicKey,
}

/// The text for `role` in a certificate's subject.
pub(crate) fn role_word(role: Role) -> &'static str {
    match role {
        Role::Worker => "swarm-worker",
        Role::Manager => "swarm-manager",
        Role::Witness => "swarm-witness",
    }
}

pub(crate) fn parse(der: &[u8]) -> Result<X509Certificate<'_>, Error> {
    match X509Certificate::from_der(der) {
        Ok(([], certificate)) => Ok(certificate),
        Ok(_) => Err(Error::certificate("certificate", "it has trailing bytes")),
        Err(error) => Err(Error::certificate("certificate", error)),
    }
}

/// The length of the certificate (DER) at the start of `der`.
pub(super) fn length(der: &[u8]) -> Result<usize, Error> {
    let (rest, _certificate) =
        X509Certificate::from_der(der).map_err(|error| Error::certificate("certificate", error))?;
    Ok(der.len() - rest.len())
}

/// Whether `issuer` has signed `certificate`. Both are certificates in DER encoding.
pub fn is_signed_by(certificate: &[u8], issuer: &[u8]) -> bool {
    let (Ok(certificate), Ok(issuer)) = (parse(certificate), parse(issuer)) else { return false };
    certificate.verify_signature(Some(issuer.public_key())).is_ok()
}

/// When the first certificate in a PEM file becomes valid, and when it expires. `None` for other content, and for
/// a bundle of CAs, which may well have expired ones.
pub fn validity(file: &[u8]) -> Option<(Timestamp, Timestamp)> {
    let blocks = pem::parse_many(file).ok()?;
    let mut all = blocks.iter().filter(|it| it.tag() == "CERTIFICATE");
    let first = parse(all.next()?.contents()).ok()?;
    let (start, end) = (first.validity().not_before, first.validity().not_after);
    (!first.is_ca() || all.next().is_none())
        .then(|| (stamp(start.timestamp()), stamp(end.timestamp())))
}

impl NodeCertificate {
    pub(crate) fn read(der: &[u8]) -> Result<Self, Error> {
        let certificate = parse(der)?;
        let subject = certificate.subject();
        let node_id: NodeId = only(subject.iter_common_name(), "node id")?
            .parse()
            .map_err(|error| Error::certificate(WHAT, error))?;
        let cluster_id = cluster_of(&certificate)?;
        let word = only(subject.iter_organizational_unit(), "role")?;
        let role = Role::ALL
            .into_iter()
            .find(|role| role_word(*role) == word)
            .ok_or_else(|| Error::certificate(WHAT, format!("unknown role {word:?}")))?;
        let name = super::server_name(node_id);
        let names = certificate.subject_alternative_name().ok().flatten();
        let named = names.is_some_and(|names| {
            names.value.general_names.iter().any(|known| *known == GeneralName::DNSName(&name))
        });
        if !named {
            return Err(Error::certificate(WHAT, "its name does not match its node id"));
        }
        let validity = certificate.validity();
        Ok(Self {
            cluster_id,
            node_id,
            role,
            issued_at: issued_at(&certificate),
            expires_at: stamp(validity.not_after.timestamp()),
            public_key: ed25519(&certificate.public_key().subject_public_key.data)?,
        })
    }
}

/// The Ed25519 public key with these bytes. The CA signs certificates only for Ed25519 keys.
pub(super) fn ed25519(bytes: &[u8]) -> Result<PublicKey, Error> {
    let bytes = bytes.try_into();
    let bytes = bytes.map_err(|_length| Error::certificate(WHAT, "its key is not Ed25519"))?;
    Ok(PublicKey::from_bytes(bytes))
}

/// The time at which a certificate of a node or of the CA was signed. The validity period is backdated, so it
/// begins before this time.
pub(crate) fn issued_at(certificate: &X509Certificate<'_>) -> Timestamp {
    stamp(certificate.validity().not_before.timestamp()).after(CLOCK_SKEW)
}

/// When a CA (DER) was created.
fn created(ca: &[u8]) -> Result<Timestamp, Error> {
    Ok(issued_at(&parse(ca)?))
}

/// Whether the first CA (`ca`) was created before the second (`than`). Both are DER certificates of the same
/// cluster.
pub fn is_older(ca: &[u8], than: &[u8]) -> bool {
    matches!((created(ca), created(than)), (Ok(ca), Ok(than)) if ca < than)
}

/// The cluster named in a certificate of a node or of the CA.
pub(crate) fn cluster_of(certificate: &X509Certificate<'_>) -> Result<ClusterId, Error> {
    only(certificate.subject().iter_organization(), "cluster id")?
        .parse()
        .map_err(|error| Error::certificate("certificate", error))
}

/// The single value of an attribute that must be present.
fn only<'a>(
    mut attributes: impl Iterator<Item = &'a AttributeTypeAndValue<'a>>,
    what: &str,
) -> Result<&'a str, Error> {
    match (attributes.next(), attributes.next()) {
        (Some(attribute), None) => {
            attribute.as_str().map_err(|error| Error::certificate("certificate", error))
        }
        _ => Err(Error::certificate("certificate", format!("it does not name exactly one {what}"))),
    }
}

fn stamp(seconds: i64) -> Timestamp {
    let seconds = u64::try_from(seconds).unwrap_or(0);
    Timestamp::default().after(Duration::from_secs(seconds))
}
