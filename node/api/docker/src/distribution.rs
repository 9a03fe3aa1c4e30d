//! `/distribution`: the digest of an image's name.
//!
//! Docker's Go library asks for the digest before each write of a service. If it gets none, it sends the plain
//! name, and the cluster resolves that name. The service then reads back as it was declared, and keeps its image
//! while the registry is down. The Python library asks only if its caller needs the digest.

use http::header::USER_AGENT;
use serde_json::json;
use swarm_native::types::ImageRequest;

use super::call::Call;
use super::error::Error;
use super::logins;
use super::reply::{self, Reply};

/// Shows the digest of the image `name` to the Python library, and an empty digest to other clients.
pub(crate) async fn inspect(call: &Call, name: &str) -> Result<Reply, Error> {
    let agent = call.headers.get(USER_AGENT).and_then(|it| it.to_str().ok());
    let digest = if agent.is_some_and(|it| it.starts_with("docker-sdk-python/")) {
        let request =
            ImageRequest { name: name.to_owned(), login: logins::sent(&call.headers, name) };
        call.node.ask().resolve_image(request).await?.id
    } else {
        String::new()
    };
    let descriptor = json!({ "mediaType": "", "digest": digest, "size": 0 });
    reply::ok(&json!({ "Descriptor": descriptor, "Platforms": [] }))
}
