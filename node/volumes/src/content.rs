//! Finds out which folders of this node have files.

use std::collections::BTreeMap;
use std::path::Path;
use std::time::Duration;

use serde::{Deserialize, Serialize};
use swarm_runtime::blocking::Blocking;
use tokio::time::timeout;

use crate::marks::local_content;

/// How long a node waits for its file system. A network file system may never answer.
pub const PATIENCE: Duration = Duration::from_secs(2);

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
