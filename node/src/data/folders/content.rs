//! Finds out which folders have files on a node: both ends of [`Method::FolderContent`].
//!
//! The answer has no names of files, and only managers may ask.

use bytes::Bytes;
use swarm_model::id::NodeId;
use swarm_net::frame;
use swarm_net::rpc::{Method, Refusal, RefusalCode};
use swarm_volumes::content::{Contents, PATIENCE, look};

use crate::core::Core;

/// The content of `paths` on another node; `None` if that node does not answer.
pub(crate) async fn ask(core: &Core, node: NodeId, paths: Vec<String>) -> Option<Contents> {
    let deadline = core.consensus.timing().stretch(PATIENCE);
    let answer = core.transport.call(node, Method::FolderContent, frame::encode(&paths), deadline);
    answer.await.ok().and_then(|answer| frame::decode(&answer).ok()).flatten()
}

/// Answers another node.
pub(crate) async fn serve(body: &Bytes) -> Result<Bytes, Refusal> {
    let paths: Vec<String> = frame::decode(body)
        .map_err(|error| Refusal::new(RefusalCode::Malformed, error.to_string()))?;
    Ok(frame::encode(&look(paths).await))
}

/// The messages, for the fuzz driver.
#[cfg(any(test, feature = "testing"))]
pub(crate) mod fuzz {
    use swarm_model::fuzz::Target;
    use swarm_net::fuzz::message;
    use swarm_volumes::content::Content;

    use super::*;

    /// The request.
    pub(crate) const ASK: Target = Target::new("node.folders-ask", message::<Vec<String>>, || {
        vec![frame::encode(&vec!["/srv/data".to_owned()]).to_vec()]
    });

    /// The answer.
    pub(crate) const ANSWER: Target =
        Target::new("node.folders", message::<Option<Contents>>, || {
            let found = Contents::from([("/srv/data".to_owned(), Content::Data)]);
            vec![frame::encode(&Some(found)).to_vec()]
        });
}
