//! The identity of this node, stored in one file: the node's key, the node's certificate, and the certificate of
//! the issuing CA.

use std::path::Path;

use swarm_model::id::{ClusterId, NodeId};
use swarm_model::node::Role;
use swarm_model::public_key::PublicKey;
use swarm_model::units::Timestamp;
use zeroize::Zeroizing;

use super::certificate::{self, NodeCertificate, is_older};
use super::{Authorities, NodeKey, file};
use crate::Error;

/// The file's name in the directory given to [`Identity::save`].
pub const IDENTITY_FILE: &str = "identity.pem";
const WHAT: &str = "node identity";

/// A node's identity with its key. The debug form does not show the key.
#[derive(Debug, Clone)]
pub struct Identity {
    key: NodeKey,
    certificate: Vec<u8>,
    ca: Vec<u8>,
    contents: NodeCertificate,
    /// The cluster's CAs, as far as this node knows; empty if they were never replaced.
    authorities: Authorities,
}

impl Identity {
    /// Combines a key, its certificate (DER) and the CA's certificate (DER).
    ///
    /// # Errors
    /// When the arguments do not belong together: the certificate is for another key, or from another CA or
    /// cluster.
    pub fn new(key: NodeKey, certificate: Vec<u8>, ca: Vec<u8>) -> Result<Self, Error> {
        let contents = NodeCertificate::read(&certificate)?;
        if contents.public_key != key.public()? {
            return Err(Error::certificate(WHAT, "the certificate is for another key"));
        }
        let issuer = certificate::parse(&ca)?;
        if !issuer.is_ca() || certificate::cluster_of(&issuer)? != contents.cluster_id {
            return Err(Error::certificate(WHAT, "the CA belongs to another cluster"));
        }
        certificate::parse(&certificate)?
            .verify_signature(Some(issuer.public_key()))
            .map_err(|_invalid| Error::certificate(WHAT, "the CA did not sign the certificate"))?;
        Ok(Self { key, certificate, ca, contents, authorities: Authorities::default() })
    }

    /// The same node with a renewed certificate (DER) for the same key. If the CA was replaced, `certificate`
    /// holds the node's certificate followed by the new CA's certificate.
    ///
    /// # Errors
    /// When the certificate is for another key, node or cluster, when the CA did not sign the certificate, or when
    /// the CA is older than this node's current CA.
    pub fn renewed(&self, mut certificate: Vec<u8>) -> Result<Self, Error> {
        let ca = certificate.split_off(certificate::length(&certificate)?);
        let ca = if ca.is_empty() { self.ca.clone() } else { ca };
        if ca != self.ca && !is_older(&self.ca, &ca) {
            return Err(Error::certificate(
                WHAT,
                "the certificate was signed by a CA that was replaced",
            ));
        }
        let renewed = Self::new(self.key.clone(), certificate, ca)?;
        if renewed.node_id() != self.node_id() {
            return Err(Error::certificate(WHAT, "the certificate is for another node"));
        }
        Ok(Self { authorities: self.authorities.clone(), ..renewed })
    }

    /// The same identity in a cluster with these CAs.
    #[must_use]
    pub fn among(self, authorities: Authorities) -> Self {
        Self { authorities, ..self }
    }

    /// The cluster's CAs, as far as this node knows; empty if they were never replaced.
    pub fn authorities(&self) -> &Authorities {
        &self.authorities
    }

    /// The CAs (DER) whose certificates this node accepts. Normally, the result is the node's list of the
    /// cluster's CAs. That list is outdated if the node's own certificate is from a CA that is newer than all
    /// listed CAs, which happens if the node was offline during a CA replacement. In that case, the node accepts
    /// only the newer CA.
    pub(crate) fn roots(&self) -> Vec<Vec<u8>> {
        let Some(present) = self.authorities.trusted.first() else { return vec![self.ca.clone()] };
        if is_older(present, &self.ca) {
            vec![self.ca.clone()]
        } else {
            self.authorities.trusted.clone()
        }
    }

    /// The certificate chain (DER) that this node presents. The chain consists of the node's own certificate, the
    /// CA's certificate, the cross-certificates from earlier CAs to the current CA, and the previous CA's
    /// certificate, if any. The certificates of the two CAs are included for joining nodes, which know only the
    /// digest of a CA.
    pub(crate) fn chain(&self) -> Vec<Vec<u8>> {
        let Authorities { bridges, replaced, .. } = &self.authorities;
        let own = [&self.certificate, &self.ca].into_iter();
        own.chain(bridges).chain(replaced).cloned().collect()
    }

    /// The cluster this node belongs to.
    pub fn cluster_id(&self) -> ClusterId {
        self.contents.cluster_id
    }

    /// The node.
    pub fn node_id(&self) -> NodeId {
        self.contents.node_id
    }

    /// The node's role when the certificate was issued. The member list may have a newer role.
    pub fn role(&self) -> Role {
        self.contents.role
    }

    /// When the certificate was signed.
    pub fn issued_at(&self) -> Timestamp {
        self.contents.issued_at
    }

    /// When the CA that signed the certificate was created.
    pub fn ca_created_at(&self) -> Timestamp {
        // `new` has parsed the CA's certificate, so the default is never used.
        certificate::parse(&self.ca).map(|ca| certificate::issued_at(&ca)).unwrap_or_default()
    }

    /// When the certificate stops being accepted.
    pub fn expires_at(&self) -> Timestamp {
        self.contents.expires_at
    }

    /// The node's key pair; renewals keep it.
    pub fn key(&self) -> &NodeKey {
        &self.key
    }

    /// The public key. The other members use it to recognise the node.
    pub fn public_key(&self) -> PublicKey {
        self.contents.public_key
    }

    /// The node's certificate (DER).
    pub fn cert_der(&self) -> &[u8] {
        &self.certificate
    }

    /// The CA's certificate (DER).
    pub fn ca_der(&self) -> &[u8] {
        &self.ca
    }

    /// Writes the identity into `dir` atomically, with mode 0600. The cluster's CAs, if any, go into a separate
    /// file. Blocks on the disk.
    ///
    /// # Errors
    /// When the file cannot be written.
    pub fn save(&self, dir: &Path) -> Result<(), Error> {
        let key = Zeroizing::new(pem::encode(&pem::Pem::new("PRIVATE KEY", self.key.pkcs8())));
        let certificate = pem::encode(&pem::Pem::new("CERTIFICATE", &self.certificate[..]));
        let ca = pem::encode(&pem::Pem::new("CERTIFICATE", &self.ca[..]));
        let text = Zeroizing::new(format!("{}{certificate}{ca}", *key));
        if self.authorities != Authorities::default() {
            self.authorities.save(dir)?;
        }
        file::replace(&dir.join(IDENTITY_FILE), &text)
    }

    /// Reads the identity in `dir`. Blocks on the disk.
    ///
    /// # Errors
    /// When the file is missing or damaged.
    pub fn load(dir: &Path) -> Result<Self, Error> {
        let identity = file::read(&dir.join(IDENTITY_FILE), Self::from_pem)?;
        Ok(identity.among(Authorities::load(dir)?))
    }

    /// Reads the file's contents.
    ///
    /// # Errors
    /// When the contents are damaged, or the key and the certificates do not match.
    pub(crate) fn from_pem(text: &str) -> Result<Self, Error> {
        let parts = pem::parse_many(text.as_bytes()).map_err(|e| Error::certificate(WHAT, e))?;
        match &parts[..] {
            [key, node, ca] => Self::new(
                NodeKey::from_pkcs8(key.contents())?,
                node.contents().to_vec(),
                ca.contents().to_vec(),
            ),
            _ => Err(Error::certificate(WHAT, "it must be a private key and two certificates")),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::super::{CLOCK_SKEW, Root, digest};
    use super::*;
    use std::time::Duration;

    const NOW: Timestamp = Timestamp::from_millis(1_800_000_000_000);
    const DAY: Duration = Duration::from_secs(86_400);

    fn identity(root: &Root, raw: u128, role: Role) -> Identity {
        let key = NodeKey::generate().expect("randomness");
        let request = key.request().expect("signed");
        let node = NodeId::from_raw(raw);
        let certificate = root.issue(&request, node, role, NOW, DAY).expect("issued");
        Identity::new(key, certificate, root.cert_der().to_vec()).expect("they belong together")
    }

    fn root(raw: u128) -> Root {
        Root::create(ClusterId::from_raw(raw), NOW).expect("created")
    }

    #[test]
    fn a_certificate_contains_node_role_cluster_and_validity() {
        let identity = identity(&root(5), 9, Role::Manager);
        assert_eq!(identity.cluster_id(), ClusterId::from_raw(5));
        assert_eq!(identity.node_id(), NodeId::from_raw(9));
        assert_eq!(identity.role(), Role::Manager);
        assert_eq!(identity.issued_at(), NOW);
        assert_eq!(identity.expires_at(), NOW.after(DAY));
        assert_eq!(CLOCK_SKEW, Duration::from_secs(3600));
    }

    #[test]
    fn keys_and_certificates_of_a_kind_are_equally_long() {
        let length = |_| {
            let root = root(5);
            let node = identity(&root, 9, Role::Worker);
            (root.cert_der().len(), node.cert_der().len(), node.key().pkcs8().len())
        };
        let lengths: std::collections::BTreeSet<_> = (0..200).map(length).collect();
        assert_eq!(
            lengths.len(),
            1,
            "the lengths must be constant, so that simulations can be replayed: {lengths:?}"
        );
    }

    #[test]
    fn an_identity_survives_its_file() {
        let dir = tempfile::tempdir().expect("a temporary directory");
        let saved = identity(&root(5), 9, Role::Worker);
        saved.save(dir.path()).expect("saved");
        let loaded = Identity::load(dir.path()).expect("loaded");
        assert_eq!(loaded.cert_der(), saved.cert_der());
        assert_eq!(loaded.key().pkcs8(), saved.key().pkcs8());
        std::fs::write(dir.path().join(IDENTITY_FILE), "-----BEGIN").expect("damaged");
        assert!(Identity::load(dir.path()).is_err());
    }

    #[test]
    fn a_ca_survives_its_file_and_signs_as_before() {
        let dir = tempfile::tempdir().expect("a temporary directory");
        let path = dir.path().join("ca.pem");
        let saved = root(5);
        saved.save(&path).expect("saved");
        let loaded = Root::load(&path).expect("loaded");
        assert_eq!(loaded.digest(), saved.digest());
        assert_eq!(loaded.digest(), digest(saved.cert_der()));
        identity(&loaded, 3, Role::Worker);
        let other = root(6);
        let mixed = format!(
            "{}{}",
            pem::encode(&pem::Pem::new("PRIVATE KEY", saved.to_pem().as_bytes())),
            pem::encode(&pem::Pem::new("CERTIFICATE", other.cert_der()))
        );
        assert!(Root::from_pem(&mixed).is_err());
    }

    #[test]
    fn parts_that_do_not_belong_together_are_refused() {
        let (one, two) = (root(5), root(5));
        let node = identity(&one, 9, Role::Worker);
        let other = NodeKey::generate().expect("randomness");
        let mixed = |key: &NodeKey, ca: &Root| {
            Identity::new(key.clone(), node.cert_der().to_vec(), ca.cert_der().to_vec())
        };
        assert!(mixed(node.key(), &one).is_ok());
        assert!(mixed(&other, &one).is_err(), "another key");
        assert!(mixed(node.key(), &two).is_err(), "a CA of the same name that did not sign");
    }

    #[test]
    fn a_renewal_keeps_key_and_node() {
        let root = root(5);
        let node = identity(&root, 9, Role::Worker);
        let request = node.key().request().expect("signed");
        let issue = |raw| {
            let node = NodeId::from_raw(raw);
            root.issue(&request, node, Role::Manager, NOW.after(DAY), DAY).expect("issued")
        };
        let renewed = node.renewed(issue(9)).expect("the same node");
        assert_eq!(renewed.role(), Role::Manager);
        assert_eq!(renewed.expires_at(), NOW.after(2 * DAY));
        assert!(node.renewed(issue(10)).is_err(), "another node");
    }

    #[test]
    fn a_renewal_by_a_newer_ca_brings_that_ca_and_an_older_one_is_refused() {
        let first = root(5);
        // The clock has been set back in the meantime.
        let second = first.successor(Timestamp::default()).expect("created");
        let node = identity(&first, 9, Role::Worker);
        let request = node.key().request().expect("signed");
        let issue = |root: &Root| {
            let certificate = root.issue(&request, node.node_id(), Role::Worker, NOW, DAY);
            [certificate.expect("issued"), root.cert_der().to_vec()].concat()
        };
        let renewed = node.renewed(issue(&second)).expect("the successor");
        assert_eq!(
            (renewed.ca_der(), renewed.roots()),
            (second.cert_der(), vec![second.cert_der().to_vec()])
        );
        let refused = renewed.renewed(issue(&first)).expect_err("it was replaced").to_string();
        assert!(refused.contains("a CA that was replaced"), "{refused}");
        assert!(node.renewed(issue(&root(6))).is_err(), "another cluster");

        // The node's replica is behind at first; later it knows both CAs.
        let [old, new] = [&first, &second].map(|root| root.cert_der().to_vec());
        let known = |trusted: &[&Vec<u8>]| Authorities {
            trusted: trusted.iter().copied().cloned().collect(),
            ..Authorities::default()
        };
        assert_eq!(renewed.clone().among(known(&[&old])).roots(), std::slice::from_ref(&new));
        assert_eq!(renewed.among(known(&[&new, &old])).roots(), [new.clone(), old.clone()]);
        // The node was offline when the old CA was retired.
        assert_eq!(node.among(known(&[&new])).roots(), [new]);
    }

    #[test]
    fn a_damaged_request_is_refused() {
        let root = root(5);
        let mut request = NodeKey::generate().expect("randomness").request().expect("signed");
        let issue = |request: &[u8]| {
            root.issue(request, NodeId::from_raw(1), Role::Worker, NOW, DAY).map(drop)
        };
        assert!(issue(&request).is_ok());
        assert!(issue(b"hello").is_err());
        let last = request.len() - 1;
        request[last] ^= 1;
        assert!(issue(&request).is_err(), "the signature is invalid");
    }

    #[test]
    fn debug_forms_show_no_key() {
        let root = root(5);
        let shown = format!("{root:?} {:?}", identity(&root, 9, Role::Worker).key());
        assert!(shown.contains("NodeKey(redacted)"), "{shown}");
    }
}
