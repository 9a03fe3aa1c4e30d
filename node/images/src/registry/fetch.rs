//! Gets manifests and blobs from a registry.

use http::header::{ACCEPT, CONTENT_RANGE, HeaderMap, RANGE};
use http::{HeaderName, Method, StatusCode};
use swarm_web::exchange::Body;

use super::refusal;
use super::session::Session;
use crate::manifest::{DOCKER_INDEX, DOCKER_MANIFEST, DOCUMENT_MAX, OCI_INDEX, OCI_MANIFEST};
use crate::{Digest, Error};

/// The header in which the registry states the digest of the response body.
const CONTENT_DIGEST: &str = "docker-content-digest";

/// The headers of a request for a manifest.
pub(super) fn manifest_kinds() -> Vec<(HeaderName, String)> {
    vec![(ACCEPT, [OCI_INDEX, DOCKER_INDEX, OCI_MANIFEST, DOCKER_MANIFEST].join(", "))]
}

fn stated_digest(headers: &HeaderMap) -> Option<Digest> {
    headers.get(CONTENT_DIGEST)?.to_str().ok()?.parse().ok()
}

impl Session {
    /// Asks for the digest of a tag with HEAD, which does not count against Docker Hub's pull limit. `None` means
    /// that only a GET can tell the digest, or the reason for a refusal.
    pub(crate) async fn digest_of(&self, tag: &str) -> Result<Option<Digest>, Error> {
        let asked = self.asked(Method::HEAD, &format!("manifests/{tag}"), manifest_kinds())?;
        match self.send(&asked).await {
            Ok(answer) if answer.status() == StatusCode::OK => Ok(stated_digest(answer.headers())),
            Ok(_) | Err(Error::Forbidden { .. }) => Ok(None),
            Err(error) => Err(error),
        }
    }

    /// The manifest or index for a tag or digest, verified.
    pub(crate) async fn manifest(&self, reference: &str) -> Result<(Digest, Vec<u8>), Error> {
        let asked = self.get(&format!("manifests/{reference}"), manifest_kinds())?;
        let answer = self.send(&asked).await?;
        if answer.status() != StatusCode::OK {
            return Err(refusal::of(self, answer).await);
        }
        let told = stated_digest(answer.headers());
        let bytes = answer.into_body().whole(DOCUMENT_MAX).await;
        let bytes =
            bytes.map_err(|error| self.odd(format!("it sent an incomplete manifest: {error}")))?;
        let found = Digest::of(&bytes);
        match reference.parse().ok().or(told) {
            Some(expected) if expected != found => Err(Error::WrongContent {
                registry: self.registry.clone(),
                what: "manifest",
                expected,
                found,
            }),
            _ => Ok((found, bytes)),
        }
    }

    /// Gets a small blob, such as an image's config, and verifies its digest. `what` names the blob in error
    /// messages.
    pub(crate) async fn document(
        &self,
        what: &'static str,
        digest: Digest,
    ) -> Result<Vec<u8>, Error> {
        let (_start, mut body) = self.blob(digest, 0).await?;
        let bytes = body.whole(DOCUMENT_MAX).await;
        let bytes =
            bytes.map_err(|error| self.odd(format!("it sent an incomplete {what}: {error}")))?;
        match Digest::of(&bytes) {
            found if found == digest => Ok(bytes),
            found => Err(Error::WrongContent {
                registry: self.registry.clone(),
                what,
                expected: digest,
                found,
            }),
        }
    }

    /// Requests a blob starting at byte `offset`. The response may start at an earlier offset, so the actual
    /// offset is returned as well.
    pub(crate) async fn blob(&self, digest: Digest, offset: u64) -> Result<(u64, Body), Error> {
        let range = (offset > 0).then(|| (RANGE, format!("bytes={offset}-")));
        let asked = self.get(&format!("blobs/{digest}"), range.into_iter().collect())?;
        let answer = self.send(&asked).await?;
        match answer.status() {
            StatusCode::OK => Ok((0, answer.into_body())),
            StatusCode::PARTIAL_CONTENT => match start(answer.headers()) {
                Some(start) if start <= offset => Ok((start, answer.into_body())),
                _ => Err(self.odd("it sent a different range of a layer than requested")),
            },
            _ => Err(refusal::of(self, answer).await),
        }
    }
}

/// The start offset in the `Content-Range` header, for example 100 in `bytes 100-199/200`.
fn start(headers: &HeaderMap) -> Option<u64> {
    let range = headers.get(CONTENT_RANGE)?.to_str().ok()?;
    range.strip_prefix("bytes ")?.split('-').next()?.trim().parse().ok()
}
