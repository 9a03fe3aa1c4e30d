//! Downloads the signatures of an image from one registry or mirror.

use std::collections::{BTreeMap, VecDeque};

use swarm_signature::PublicKey;

use super::artifact::{Artifact, CONTENT_MAX, ENTRIES_MAX, tag_for};
use super::set::{Format, Signature};
use crate::Digest;
use crate::registry::Session;

/// Where a registry may list signatures.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Listing {
    Referrers,
    Tag(Format),
}

/// The tag for bundles is read in any case, since it may be older than the registry's referrers API.
pub(super) const LISTINGS: [Listing; 3] =
    [Listing::Referrers, Listing::Tag(Format::Bundle), Listing::Tag(Format::Payload)];

/// The answer of one source.
#[derive(Debug, Default)]
pub(super) struct Found {
    pub(super) signatures: Vec<Signature>,
    /// Why signatures may be missing. One damaged signature does not hide the others.
    pub(super) failure: Option<String>,
    pub(super) lacks_referrers: bool,
}

/// Ends at the first signature of one of `keys`, so that a long list does not use up the time on a slow link.
pub(super) async fn download(
    place: &Session,
    image: Digest,
    listing: Listing,
    keys: &[PublicKey],
) -> Found {
    let mut found = Found::default();
    let lists = match listing {
        Listing::Referrers => place.referrers(image).await,
        Listing::Tag(format) => place.tagged(&tag_for(image, format)).await.map(Vec::from_iter),
    };
    let lists = match lists {
        Ok(lists) => lists,
        Err(error) => return Found { failure: Some(error.to_string()), ..found },
    };
    found.lacks_referrers = listing == Listing::Referrers && lists.is_empty();
    let (mut manifests, mut listed) = (VecDeque::new(), VecDeque::new());
    for bytes in lists.iter().rev() {
        let list = Artifact::read(bytes);
        manifests.extend(list.manifests());
        listed.extend(list.signatures());
    }
    // The payloads of several keys are the same blob.
    let mut contents = BTreeMap::<Digest, Vec<u8>>::new();
    for _request in 0..2 * ENTRIES_MAX {
        let Some((blob, one)) = listed.pop_front() else {
            let Some(digest) = manifests.pop_front() else { break };
            match place.manifest(&digest.to_string()).await {
                Ok((_, bytes)) if bytes.len() as u64 > CONTENT_MAX => {}
                Ok((_, bytes)) => listed.extend(Artifact::read(&bytes).signatures()),
                Err(error) => found.failure = Some(error.to_string()),
            }
            continue;
        };
        let content = match contents.remove(&blob) {
            Some(known) => Ok(known),
            None => place.document("signature", blob).await,
        };
        match content {
            Ok(bytes) if bytes.len() as u64 > CONTENT_MAX => {}
            Ok(bytes) => {
                found.signatures.push(Signature { content: bytes.clone().into(), ..one });
                contents.insert(blob, bytes);
                if found.signatures.last().is_some_and(|it| it.verify(keys, image).is_ok()) {
                    break;
                }
            }
            Err(error) => found.failure = Some(error.to_string()),
        }
    }
    found
}
