//! A request, with its query and its body.

use std::collections::BTreeMap;

use bytes::Bytes;
use http::{Method, Request, StatusCode, header};
use hyper::body::Incoming;
use swarm_model::percent::{decode, decode_query};
use swarm_native::Weight;

use crate::node::Node;
use crate::reply::Error;
use crate::resource::Target;

/// Size limit of a body, as in Kubernetes.
const BODY_MAX: usize = 3 << 20;
/// A stored object up to this size is not weighed.
const TINY_BYTES: usize = 2 << 10;

/// A request.
#[derive(Debug)]
pub(crate) struct Call {
    pub(crate) node: Node,
    pub(crate) method: Method,
    /// The segments of the path, percent-decoded.
    pub(crate) path: Vec<String>,
    query: BTreeMap<String, String>,
    /// The media type of the body.
    pub(crate) media: String,
    /// The name of the client's program, like `kubectl`.
    pub(crate) program: String,
    pub(crate) body: Bytes,
    /// The request head, exactly as the client sent it.
    pub(crate) head: http::request::Parts,
}

impl Call {
    /// Reads a request.
    ///
    /// # Errors
    /// When the body is too large or cannot be read, or the client impersonates another user.
    pub(crate) async fn read(node: Node, request: Request<Incoming>) -> Result<Self, Error> {
        let (head, body) = request.into_parts();
        if head.headers.contains_key("impersonate-user") && !serves_can_i(head.uri.path()) {
            return Err(Error::new(
                StatusCode::FORBIDDEN,
                "impersonation is not supported, except in `auth can-i`",
            ));
        }
        let body = node.0.receive(body, BODY_MAX).await?;
        let text =
            |name| head.headers.get(name).and_then(|it| it.to_str().ok()).unwrap_or_default();
        let pairs =
            head.uri.query().unwrap_or_default().split('&').filter_map(|it| it.split_once('='));
        let mut call = Self {
            node,
            path: head.uri.path().split('/').filter(|it| !it.is_empty()).map(decode).collect(),
            query: pairs.map(|(name, value)| (name.to_owned(), decode_query(value))).collect(),
            media: text(header::CONTENT_TYPE).split(';').next().unwrap_or_default().to_owned(),
            program: text(header::USER_AGENT).chars().take_while(|c| *c != '/').take(128).collect(),
            method: head.method.clone(),
            body,
            head,
        };
        // Older clients ask for a watch with a segment after the version.
        let at = if call.path.first().is_some_and(|it| it == "api") { 2 } else { 3 };
        if call.method == Method::GET && call.path.len() > at + 1 && call.path[at] == "watch" {
            call.path.remove(at);
            call.query.insert("watch".to_owned(), "true".to_owned());
        }
        if let Some(weight) = crate::edit::weigh(&call.media, &call.body) {
            call.node.0.check_weight(weight)?;
            call.node.0.reserve(weight).await?;
        }
        Ok(call)
    }

    /// Reserves the memory for the stored object of `target`. A small request can be about a large object.
    ///
    /// # Errors
    /// When the caller's other requests leave no room.
    pub(crate) async fn reserve_stored(&self, target: &Target) -> Result<(), Error> {
        let view = self.node.0.backend().view();
        let stored = view.resources.get(&target.key()).filter(|it| it.spec.body.len() > TINY_BYTES);
        let Some(weight) = stored.map(|it| Weight::of_json(it.spec.body.as_bytes())) else {
            return Ok(());
        };
        drop(view);
        Ok(self.node.0.reserve(weight).await?)
    }

    /// A parameter of the query; empty if it is missing.
    pub(crate) fn get(&self, name: &str) -> &str {
        self.query.get(name).map_or("", String::as_str)
    }

    /// All values of a parameter that may be repeated.
    pub(crate) fn all(&self, name: &str) -> Vec<String> {
        let pairs = self.head.uri.query().unwrap_or_default().split('&');
        let values = pairs.filter_map(|it| it.strip_prefix(name)?.strip_prefix('='));
        values.map(decode_query).collect()
    }

    /// Whether the client accepts an answer that is no table.
    pub(crate) fn accepts_objects(&self) -> bool {
        let accepted = self.head.headers.get(header::ACCEPT).and_then(|it| it.to_str().ok());
        accepted.unwrap_or_default().split(',').any(|it| !it.contains("as=Table"))
    }

    /// Whether the request is a dry run.
    pub(crate) fn is_dry(&self) -> Result<bool, Error> {
        match self.get("dryRun") {
            "" => Ok(false),
            "All" => Ok(true),
            other => Err(Error::bad_option("dryRun", other, "All")),
        }
    }

    pub(crate) fn is(&self, name: &str) -> bool {
        matches!(self.get(name), "true" | "True" | "1")
    }
}

/// Whether `kubectl auth can-i --as` needs this path: discovery, which is the same for all, and the question.
fn serves_can_i(path: &str) -> bool {
    matches!(
        path.split('/').skip(1).collect::<Vec<_>>()[..],
        ["api" | "apis"]
            | ["api", _]
            | ["apis", _, _]
            | [
                "apis",
                "authorization.k8s.io",
                "v1",
                "selfsubjectaccessreviews" | "selfsubjectrulesreviews"
            ]
    )
}
