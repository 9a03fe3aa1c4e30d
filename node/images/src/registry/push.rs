//! Sends blobs and manifests to a registry.

use std::time::Duration;

use futures::stream::TryStreamExt as _;
use http::header::{CONTENT_LENGTH, CONTENT_TYPE, LOCATION};
use http::{Method, StatusCode};
use http_body_util::{BodyExt as _, StreamBody};
use hyper::body::Frame;
use swarm_web::address::Address;
use swarm_web::exchange::whole;

use super::fetch::manifest_kinds;
use super::refusal;
use super::session::{Asked, Session, form};
use crate::pull::Chunks;
use crate::{Digest, Error};

/// Minimum upload speed in bytes per second. A slower upload fails.
const SPEED_MIN: u64 = 20 << 10;

impl Session {
    /// Whether the registry has a blob.
    pub(crate) async fn has_blob(&self, digest: Digest) -> Result<bool, Error> {
        self.exists(&self.asked(Method::HEAD, &format!("blobs/{digest}"), Vec::new())?).await
    }

    /// Whether the repository has a manifest.
    pub(crate) async fn has_manifest(&self, digest: Digest) -> Result<bool, Error> {
        let path = format!("manifests/{digest}");
        self.exists(&self.asked(Method::HEAD, &path, manifest_kinds())?).await
    }

    async fn exists(&self, asked: &Asked<'_>) -> Result<bool, Error> {
        let answer = self.send(asked).await?;
        match answer.status() {
            StatusCode::OK => Ok(true),
            StatusCode::NOT_FOUND => Ok(false),
            _ => Err(refusal::of(self, answer).await),
        }
    }

    /// Uploads a blob of `size` bytes; `read` reopens the blob for each attempt.
    pub(crate) async fn upload(
        &self,
        digest: Digest,
        size: u64,
        read: &(dyn Fn() -> Chunks + Send + Sync),
    ) -> Result<(), Error> {
        // Google's servers refuse a POST without a length.
        let empty = vec![(CONTENT_LENGTH, "0".to_owned())];
        let answer = self.send(&self.asked(Method::POST, "blobs/uploads/", empty)?).await?;
        if answer.status() != StatusCode::ACCEPTED {
            return Err(refusal::of(self, answer).await);
        }
        let location = answer.headers().get(LOCATION).and_then(|location| location.to_str().ok());
        let location =
            location.ok_or_else(|| self.odd("it returned no upload address for a layer"))?;
        let separator = if location.contains('?') { '&' } else { '?' };
        let digest = form(&[("digest", &digest.to_string())]);
        let url = self.follow(&self.place, &format!("{location}{separator}{digest}"))?;
        // Log only the server, because the rest of the URL may contain a secret.
        if let Some(server) = Address::of(&url).filter(|server| *server != self.place) {
            tracing::debug!(%server, "uploading a layer to another server");
        }
        let body = || StreamBody::new(read().map_ok(Frame::data)).boxed_unsync();
        let kind = "application/octet-stream".to_owned();
        let asked = Asked {
            method: Method::PUT,
            url,
            headers: vec![(CONTENT_LENGTH, size.to_string()), (CONTENT_TYPE, kind)],
            body: &body,
            extra: Duration::from_secs(size / SPEED_MIN),
        };
        self.created(&asked).await
    }

    /// Uploads a manifest under `reference`.
    pub(crate) async fn put_manifest(
        &self,
        reference: &str,
        kind: &str,
        bytes: &[u8],
    ) -> Result<(), Error> {
        let body = || whole(bytes.to_vec());
        let headers = vec![(CONTENT_TYPE, kind.to_owned())];
        let asked = self.asked(Method::PUT, &format!("manifests/{reference}"), headers)?;
        self.created(&Asked { body: &body, ..asked }).await
    }

    async fn created(&self, asked: &Asked<'_>) -> Result<(), Error> {
        let answer = self.send(asked).await?;
        if answer.status().is_success() { Ok(()) } else { Err(refusal::of(self, answer).await) }
    }
}
