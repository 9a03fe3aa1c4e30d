//! Serves the requests of the OCI distribution protocol from a node's blobs and image names.

use bytes::Bytes;
use http::{Method, Request, StatusCode, header};
use http_body_util::{BodyExt as _, Either, Limited};
use hyper::body::Incoming;
use serde_json::Value;
use swarm_images::{Digest, Reference};
use swarm_native::types::{ImageBlob, ImageEntry};

use super::reply::{Refusal, Reply, reply};
use super::request::{Target, digest, has_password};
use crate::client::{Client, Query};
use crate::output::note;

const BLOBS: &str = "/v1/images/blobs";
const DIGEST: &str = "docker-content-digest";
/// Size limit of a manifest.
const MANIFEST_MAX: usize = 4 << 20;

/// A running registry.
#[derive(Debug)]
pub(super) struct Registry<'a> {
    pub(super) client: &'a Client,
    /// The digest of the password.
    pub(super) password: Digest,
    pub(super) is_read_only: bool,
}

fn invalid(code: &'static str, message: impl Into<String>) -> Refusal {
    Refusal(StatusCode::BAD_REQUEST, code, message.into())
}

impl Registry<'_> {
    pub(super) async fn answer(&self, request: Request<Incoming>) -> Reply {
        self.route(request).await.unwrap_or_else(Refusal::into_reply)
    }

    async fn route(&self, request: Request<Incoming>) -> Result<Reply, Refusal> {
        let (head, body) = request.into_parts();
        let text =
            |name| head.headers.get(name).and_then(|it| it.to_str().ok()).unwrap_or_default();
        if !has_password(text(header::AUTHORIZATION), self.password) {
            let message = "log in with the password of `swarm registry serve`".to_owned();
            return Err(Refusal(StatusCode::UNAUTHORIZED, "UNAUTHORIZED", message));
        }
        if self.is_read_only && !head.method.is_safe() {
            return Err(Refusal(
                StatusCode::FORBIDDEN,
                "DENIED",
                "the registry is read-only".to_owned(),
            ));
        }
        let mut query = head.uri.query().unwrap_or_default().split('&');
        let named = query.find_map(|pair| digest(pair.strip_prefix("digest=")?));
        match (head.method.as_str(), Target::parse(head.uri.path()), named) {
            ("GET" | "HEAD", Some(Target::Base), _) => Ok(reply(StatusCode::OK, &[], "{}".into())),
            ("GET" | "HEAD", Some(Target::Blob(digest)), _) => self.blob(head.method, digest).await,
            ("GET" | "HEAD", Some(Target::Manifest { repository, reference }), _) => {
                self.manifest(repository, reference).await
            }
            ("PUT", Some(Target::Manifest { repository, reference }), _) => {
                self.push(text(header::HOST), repository, reference, body).await
            }
            ("POST", Some(Target::Upload { repository, .. }), None) => {
                Ok(upload(repository, "new", 0))
            }
            ("PATCH", Some(Target::Upload { repository, stored: None }), _) => {
                let (digest, size) = self.store(&[], body, "BLOB_UPLOAD_INVALID").await?;
                Ok(upload(repository, &digest.hex(), size))
            }
            ("POST" | "PUT", Some(Target::Upload { repository, stored }), Some(named)) => {
                let found = match stored {
                    Some(stored) => stored,
                    None => self.store(&[], body, "BLOB_UPLOAD_INVALID").await?.0,
                };
                created(&format!("{repository}/blobs"), Some(named), found)
            }
            ("PATCH", Some(Target::Upload { .. }), _) => {
                Err(invalid("UNSUPPORTED", "send each blob in one piece"))
            }
            _ => Err(Refusal(
                StatusCode::NOT_FOUND,
                "UNSUPPORTED",
                "only push and pull are supported".to_owned(),
            )),
        }
    }

    async fn blob(&self, method: Method, digest: Digest) -> Result<Reply, Refusal> {
        let found = self.client.relay(method, &format!("{BLOBS}/{digest}"), &[], None).await;
        let (head, body) = found.map_err(Refusal::of("BLOB_UNKNOWN"))?.into_parts();
        let size = head.headers.get(header::CONTENT_LENGTH).and_then(|it| it.to_str().ok());
        let (digest, kind) = (digest.to_string(), "application/octet-stream");
        let headers =
            [(DIGEST, &*digest), ("content-type", kind), ("content-length", size.unwrap_or("0"))];
        Ok(reply(StatusCode::OK, &headers, Bytes::new()).map(|_empty| Either::Right(body)))
    }

    async fn manifest(&self, repository: &str, reference: &str) -> Result<Reply, Refusal> {
        const UNKNOWN: &str = "MANIFEST_UNKNOWN";
        let id = match digest(reference) {
            Some(digest) => digest.to_string(),
            None => {
                let name = format!("{repository}:{reference}");
                let image =
                    self.client.get::<ImageEntry>("/v1/images/inspect", &[("name", &name)]).await;
                image.map_err(Refusal::of(UNKNOWN))?.id
            }
        };
        let found = self.client.relay(Method::GET, &format!("{BLOBS}/{id}"), &[], None).await;
        let body = Limited::new(found.map_err(Refusal::of(UNKNOWN))?.into_body(), MANIFEST_MAX);
        let bytes = body.collect().await.map(|body| body.to_bytes()).unwrap_or_default();
        let whole: Value = serde_json::from_slice(&bytes).unwrap_or_default();
        let kind = match (whole["mediaType"].as_str(), whole["manifests"].is_array()) {
            _ if whole["schemaVersion"] != 2 => {
                return Err(invalid(UNKNOWN, format!("{id} is not a manifest")));
            }
            (Some(kind), _) => kind,
            (None, true) => "application/vnd.oci.image.index.v1+json",
            (None, false) => "application/vnd.oci.image.manifest.v1+json",
        };
        Ok(reply(StatusCode::OK, &[(DIGEST, &id), ("content-type", kind)], bytes))
    }

    /// Stores a manifest. If the manifest is pushed with a tag, the image gets two names: one name with the
    /// registry's address `host` as a prefix, and one name without the prefix.
    async fn push(
        &self,
        host: &str,
        repository: &str,
        reference: &str,
        body: Incoming,
    ) -> Result<Reply, Refusal> {
        let (named, name) = (digest(reference), format!("{repository}:{reference}"));
        let whole = format!("{host}/{name}");
        let has_host = whole.parse::<Reference>().is_ok_and(|it| it.registry() == host);
        let names = [("name", &*name), ("name", &*whole)];
        let count = if named.is_some() { 0 } else { 1 + usize::from(has_host) };
        let (found, _size) = self.store(&names[..count], body, "MANIFEST_INVALID").await?;
        if named.is_none() {
            note(&format!("received {name}@{found}"));
        }
        created(&format!("{repository}/manifests"), named, found)
    }

    /// Stores a body on the node, and returns its digest and size.
    async fn store(
        &self,
        names: Query<'_>,
        body: Incoming,
        code: &'static str,
    ) -> Result<(Digest, u64), Refusal> {
        let stored = self.client.relay(Method::POST, BLOBS, names, Some(body)).await;
        let answer = stored.map_err(Refusal::of(code))?.into_body().collect().await;
        let blob =
            answer.ok().and_then(|body| serde_json::from_slice::<ImageBlob>(&body.to_bytes()).ok());
        blob.and_then(|blob| Some((blob.digest.parse().ok()?, blob.size))).ok_or_else(|| {
            Refusal(
                StatusCode::INTERNAL_SERVER_ERROR,
                "UNKNOWN",
                "the node's answer is incomplete or invalid".to_owned(),
            )
        })
    }
}

/// The response for an upload that has received `size` bytes so far.
fn upload(repository: &str, id: &str, size: u64) -> Reply {
    let (place, range) =
        (format!("/v2/{repository}/blobs/uploads/{id}"), format!("0-{}", size.saturating_sub(1)));
    reply(
        StatusCode::ACCEPTED,
        &[("location", &place), ("range", &range), ("docker-upload-uuid", id)],
        Bytes::new(),
    )
}

/// The response to a request that stored content with the digest `found` under `path`. Fails if the client gave a
/// digest (`named`) that differs from `found`.
fn created(path: &str, named: Option<Digest>, found: Digest) -> Result<Reply, Refusal> {
    if named.is_some_and(|named| named != found) {
        return Err(invalid("DIGEST_INVALID", format!("the content has the digest {found}")));
    }
    let headers = [("location", &*format!("/v2/{path}/{found}")), (DIGEST, &found.to_string())];
    Ok(reply(StatusCode::CREATED, &headers, Bytes::new()))
}
