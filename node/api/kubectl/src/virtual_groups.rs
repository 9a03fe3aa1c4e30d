//! The API groups and subresources that have no stored objects: metrics, the operations on pods, and the reviews
//! with which `kubectl auth` asks about the user's identity and permissions.

use futures::FutureExt as _;
use http::{Method, StatusCode};

use crate::call::Call;
use crate::reply::{self, Error, Reply};
use crate::resource::Target;
use crate::reviews::{AUTHENTICATION, AUTHORIZATION};
use crate::{metrics, reviews};

const GROUPS: [&str; 3] = [AUTHENTICATION, AUTHORIZATION, metrics::VERSION];

/// Answers a request for one of the virtual groups; `None` for any other request.
pub(crate) async fn answer(call: &Call, path: &[&str]) -> Option<Result<Reply, Error>> {
    if let (
        &Method::POST,
        ["api", "v1", "namespaces", namespace, "serviceaccounts", name, "token"],
    ) = (&call.method, path)
    {
        return Some(crate::tokens::request(call, namespace, name).boxed().await);
    }
    if let Some(document) = call.node.0.gate().token_document(call.head.uri.path()) {
        return Some(Ok(reply::ok(&document)));
    }
    let ["apis", group, version, rest @ ..] = path else { return None };
    let version = GROUPS.into_iter().find(|it| it.split_once('/') == Some((group, version)))?;
    Some(match (call.method.clone(), version, rest) {
        (Method::GET, metrics::VERSION, _) if call.is("watch") => {
            Err(Error::unsupported("metrics cannot be watched"))
        }
        (Method::GET, metrics::VERSION, _) => {
            let is_measured =
                |it: &Target| matches!(it.resource.kind(), "Pod" | "Node") && it.part.is_empty();
            let target = Target::of("v1", rest).filter(is_measured)?;
            metrics::answer(call, &target).boxed().await
        }
        (Method::POST, ..) if !call.accepts_objects() => {
            let message = "the resource does not support being converted to a Table";
            Err(Error::new(StatusCode::NOT_ACCEPTABLE, message))
        }
        (Method::POST, AUTHENTICATION, ["tokenreviews"]) => crate::tokens::check(call),
        (Method::POST, AUTHENTICATION, ["selfsubjectreviews"]) => Ok(reviews::user(call)),
        (Method::POST, AUTHORIZATION, ["selfsubjectaccessreviews"]) => reviews::access(call),
        (Method::POST, AUTHORIZATION, ["selfsubjectrulesreviews"]) => reviews::rules(call),
        (Method::POST, AUTHORIZATION, ["subjectaccessreviews"]) => reviews::of_subject(call, None),
        (Method::POST, AUTHORIZATION, ["namespaces", namespace, "localsubjectaccessreviews"]) => {
            reviews::of_subject(call, Some(namespace))
        }
        _ => return None,
    })
}
