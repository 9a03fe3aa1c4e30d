//! The certificate authorities (CAs) that a node trusts. A node trusts several CAs while the cluster's CA is being
//! replaced.

use std::path::Path;

use super::certificate::{self, is_older};
use super::file;
use crate::Error;

/// The file's name in the directory given to [`Authorities::save`].
const AUTHORITIES_FILE: &str = "authorities.pem";
const WHAT: &str = "list of authorities";
const TRUSTED: &str = "CERTIFICATE";
const BRIDGE: &str = "CROSS CERTIFICATE";
const REPLACED: &str = "REPLACED CERTIFICATE";

/// The certificates (DER) of a cluster's CAs. All fields are empty until the cluster's first CA is replaced.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Authorities {
    /// The current CA, followed by the earlier CAs that are still trusted. An earlier CA stays trusted while some
    /// members have certificates that it signed.
    pub trusted: Vec<Vec<u8>>,
    /// A cross-certificate for each CA after the first, newest first. Each is signed by the preceding CA. With
    /// these certificates, a node that knows only an earlier CA can verify certificates from the current CA.
    pub bridges: Vec<Vec<u8>>,
    /// The previous CA's certificate. A new node may still have a join token for that CA. This certificate lets
    /// such a node recognise that it has reached the right cluster but has an outdated token.
    pub replaced: Option<Vec<u8>>,
}

impl Authorities {
    /// Whether these CAs should replace `known` on a node. A retired CA never becomes trusted again, even if the
    /// node has just started and its outdated replica still lists that CA.
    pub fn supersede(&self, known: &Self) -> bool {
        match (self.trusted.first(), known.trusted.first()) {
            (None, _) => false,
            (Some(_), None) => true,
            (Some(now), Some(before)) if now == before => self.trusted.len() < known.trusted.len(),
            (Some(now), Some(before)) => is_older(before, now),
        }
    }

    /// Writes the CAs into `dir` atomically. Blocks on the disk.
    ///
    /// # Errors
    /// When the file cannot be written.
    pub fn save(&self, dir: &Path) -> Result<(), Error> {
        file::replace(&dir.join(AUTHORITIES_FILE), &self.to_pem())
    }

    pub(crate) fn to_pem(&self) -> String {
        let trusted = self.trusted.iter().map(|der| (TRUSTED, der));
        let bridges = self.bridges.iter().map(|der| (BRIDGE, der));
        let all = trusted.chain(bridges).chain(self.replaced.iter().map(|der| (REPLACED, der)));
        all.map(|(tag, der)| pem::encode(&pem::Pem::new(tag, der.clone()))).collect()
    }

    /// Reads the CAs from `dir`. There are none if the cluster's first CA was never replaced. Blocks on the disk.
    ///
    /// # Errors
    /// When the file is damaged.
    pub fn load(dir: &Path) -> Result<Self, Error> {
        let path = dir.join(AUTHORITIES_FILE);
        if path.exists() { file::read(&path, Self::from_pem) } else { Ok(Self::default()) }
    }

    pub(crate) fn from_pem(text: &str) -> Result<Self, Error> {
        let parts = pem::parse_many(text).map_err(|error| Error::certificate(WHAT, error))?;
        let mut all = Self::default();
        for part in parts {
            certificate::parse(part.contents())?;
            let der = part.contents().to_vec();
            match part.tag() {
                TRUSTED => all.trusted.push(der),
                BRIDGE => all.bridges.push(der),
                REPLACED => all.replaced = Some(der),
                other => {
                    return Err(Error::certificate(
                        WHAT,
                        format!("unexpected PEM block {other:?}"),
                    ));
                }
            }
        }
        // An empty file is never written, so a file without a trusted CA is damaged.
        if all.trusted.is_empty() {
            return Err(Error::certificate(WHAT, "it has no authority"));
        }
        Ok(all)
    }
}

#[cfg(test)]
mod tests {
    use super::super::Root;
    use super::*;
    use swarm_model::id::ClusterId;

    #[test]
    fn authorities_survive_their_file() {
        let dir = tempfile::tempdir().expect("a temporary directory");
        assert_eq!(Authorities::load(dir.path()).expect("no file"), Authorities::default());
        let first = Root::create(ClusterId::from_raw(5), Default::default()).expect("created");
        let second = first.successor(Default::default()).expect("created");
        let [old, new] = [&first, &second].map(|root| root.cert_der().to_vec());
        let all = Authorities {
            trusted: vec![new, old.clone()],
            bridges: vec![first.vouch(&second).expect("signed")],
            replaced: Some(old),
        };
        all.save(dir.path()).expect("saved");
        assert_eq!(Authorities::load(dir.path()).expect("readable"), all);
        std::fs::write(dir.path().join(AUTHORITIES_FILE), "-----BEGIN").expect("damaged");
        assert!(Authorities::load(dir.path()).is_err());
    }

    #[test]
    fn a_retired_ca_is_never_trusted_again() {
        let first = Root::create(ClusterId::from_raw(5), Default::default()).expect("created");
        let second = first.successor(Default::default()).expect("created");
        let third = second.successor(Default::default()).expect("created");
        let among = |trusted: &[&Root]| Authorities {
            trusted: trusted.iter().map(|root| root.cert_der().to_vec()).collect(),
            ..Authorities::default()
        };
        let steps = [
            Authorities::default(),
            among(&[&second, &first]),
            among(&[&second]),
            among(&[&third, &second]),
            among(&[&third]),
        ];
        for (at, now) in steps.iter().enumerate() {
            for (before, known) in steps.iter().enumerate() {
                assert_eq!(now.supersede(known), at > before, "{at} after {before}");
            }
        }
    }
}
