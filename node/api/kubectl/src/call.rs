//! A request, with its query and its body.

use std::collections::BTreeMap;

use bytes::Bytes;
use http::{Method, Request, StatusCode, header};
use http_body_util::{BodyExt as _, LengthLimitError, Limited};
use hyper::body::Incoming;
use swarm_model::percent::{decode, decode_query};

use crate::node::Node;
use crate::reply::Error;

/// Size limit of a body, as in Kubernetes.
const BODY_MAX: usize = 3 << 20;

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
    /// Whether the client asks for a table, as `kubectl get` does.
    pub(crate) wants_table: bool,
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
        let body = Limited::new(body, BODY_MAX).collect().await;
        let body = body.map_err(|error| unreadable(&*error))?.to_bytes();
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
            wants_table: text(header::ACCEPT).contains("as=Table"),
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
        Ok(call)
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

/// The refusal of a request whose body could not be read.
fn unreadable(error: &(dyn std::error::Error + Send + Sync + 'static)) -> Error {
    if error.is::<LengthLimitError>() {
        return Error::new(StatusCode::PAYLOAD_TOO_LARGE, "the request body is larger than 3 MiB");
    }
    Error::bad(format!("cannot read the request body: {error}"))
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

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn only_a_body_over_the_limit_is_too_large() {
        let body = http_body_util::Full::new(Bytes::from_static(b"ab"));
        let long = Limited::new(body, 1).collect().await.map(drop).expect_err("is too long");
        assert_eq!(unreadable(&*long).code, StatusCode::PAYLOAD_TOO_LARGE);
        let broken = std::io::Error::other("invalid chunk");
        assert_eq!(unreadable(&broken).code, StatusCode::BAD_REQUEST);
    }
}
