//! Fuzz targets for certificates, certificate requests, key files and join tokens.
//!
//! The keys in this directory are used nowhere else. They are fixed so that a seed reproduces a run.

use std::time::Duration;

use swarm_model::fuzz::Target;
use swarm_model::id::NodeId;
use swarm_model::node::Role;
use swarm_model::units::Timestamp;

use crate::ca::certificate::NodeCertificate;
use crate::ca::{Authorities, Identity, JoinToken, Root};

/// The file of a CA.
pub const ROOT_PEM: &str = include_str!("ca.pem");
const IDENTITY_PEM: &str = include_str!("identity.pem");

/// A peer's certificate.
pub(super) const CERTIFICATE: Target = Target::new(
    "net.certificate",
    |bytes| NodeCertificate::read(bytes).is_ok(),
    || vec![identity().cert_der().to_vec(), identity().ca_der().to_vec()],
);
/// An unknown node's request for a certificate.
pub(super) const REQUEST: Target = Target::new("net.certificate-request", issue, || {
    vec![identity().key().request().expect("signed")]
});
/// The CA's file, which managers also send to each other.
pub(super) const ROOT: Target = Target::new("net.ca-file", root_file, || vec![ROOT_PEM.into()]);
/// The file with the CAs that may replace the current CA.
pub(super) const ROOTS: Target = Target::new(
    "net.ca-next-file",
    |bytes| std::str::from_utf8(bytes).is_ok_and(|text| Root::all_from_pem(text).is_ok()),
    || vec![ROOT_PEM.repeat(2).into()],
);
/// The file with the certificates of all trusted CAs.
pub(super) const AUTHORITIES: Target =
    Target::new("net.authorities-file", authorities_file, || {
        let ca = identity().ca_der().to_vec();
        let all = Authorities {
            trusted: vec![ca.clone()],
            bridges: vec![ca.clone()],
            replaced: Some(ca),
        };
        vec![all.to_pem().into()]
    });
/// A node's identity file.
pub(super) const IDENTITY: Target =
    Target::new("net.identity-file", identity_file, || vec![IDENTITY_PEM.into()]);
/// A join token as people paste it.
pub(super) const TOKEN: Target = Target::new("net.token", token, || {
    vec![JoinToken::new([0xab; 32], [0xcd; 16]).to_string().into_bytes()]
});

fn root() -> Root {
    Root::from_pem(ROOT_PEM).expect("is a CA")
}

fn identity() -> Identity {
    Identity::from_pem(IDENTITY_PEM).expect("is an identity")
}

fn issue(bytes: &[u8]) -> bool {
    thread_local!(static ROOT: Root = root());
    let now = Timestamp::from_millis(1_800_000_000_000);
    let (node, validity) = (NodeId::from_raw(9), Duration::from_secs(3600));
    let Ok(issued) = ROOT.with(|root| root.issue(bytes, node, Role::Worker, now, validity)) else {
        return false;
    };
    let read = NodeCertificate::read(&issued).expect("was just issued");
    assert_eq!(
        (read.node_id, read.role),
        (node, Role::Worker),
        "the issuer, not the request, must decide the id and the role"
    );
    true
}

fn root_file(bytes: &[u8]) -> bool {
    std::str::from_utf8(bytes).is_ok_and(|text| Root::from_pem(text).is_ok())
}

fn authorities_file(bytes: &[u8]) -> bool {
    std::str::from_utf8(bytes).is_ok_and(|text| Authorities::from_pem(text).is_ok())
}

fn identity_file(bytes: &[u8]) -> bool {
    std::str::from_utf8(bytes).is_ok_and(|text| Identity::from_pem(text).is_ok())
}

fn token(bytes: &[u8]) -> bool {
    let Some(token) = std::str::from_utf8(bytes).ok().and_then(|text| text.parse().ok()) else {
        return false;
    };
    let token: JoinToken = token;
    let again: JoinToken = token.to_string().parse().expect("was just printed");
    assert_eq!((again.ca_digest, again.secret()), (token.ca_digest, token.secret()));
    true
}
