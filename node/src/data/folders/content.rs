//! Finds out which folders have files on a node: both ends of [`Method::FolderContent`].
//!
//! The answer has no names of files, and only managers may ask.

use std::collections::BTreeMap;
use std::path::Path;
use std::time::Duration;

use bytes::Bytes;
use serde::{Deserialize, Serialize};
use swarm_model::id::NodeId;
use swarm_net::frame;
use swarm_net::rpc::{Method, Refusal, RefusalCode};
use swarm_runtime::blocking::Blocking;
use tokio::time::timeout;

use super::marks::local_content;
use crate::core::Core;

/// How long a node waits for its file system. A network file system may never answer.
const PATIENCE: Duration = Duration::from_secs(2);

/// What a folder has, the weaker claim first.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum Content {
    /// Files that no task is known to have used, such as those of a checkout.
    Files,
    /// The files of a folder that has held a slot.
    Data,
}

/// The folders of one node that have content, by path.
pub type Contents = BTreeMap<String, Content>;

/// The content of `paths` on this node; `None` if a file system does not answer.
pub async fn look(paths: Vec<String>) -> Option<Contents> {
    let with_content = |path: String| local_content(Path::new(&path)).map(|it| (path, it));
    let look = move || paths.into_iter().filter_map(with_content).collect();
    timeout(PATIENCE, Blocking::Threads.run(look)).await.ok()
}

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
pub(crate) mod fuzz {
    use swarm_model::fuzz::Target;
    use swarm_net::fuzz::message;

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
