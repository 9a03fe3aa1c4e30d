//! Gives each copy that this node makes a greater [`Position`] than all earlier ones, also across restarts.

use std::path::Path;
use std::sync::{Mutex, PoisonError};

use swarm_data::copies::Position;
use swarm_model::view::View;
use tokio::time::Instant;

/// The file with the last position, in the data directory.
const FILE: &str = "backup-state/position";

#[derive(Debug)]
pub(crate) struct Positions {
    /// The last position once it is loaded, and when it was drawn or this process began.
    last: Mutex<(Option<Position>, Instant)>,
}

impl Default for Positions {
    fn default() -> Self {
        Self { last: Mutex::new((None, Instant::now())) }
    }
}

impl Positions {
    /// Blocking.
    pub(crate) fn draw(&self, data_dir: &Path, view: &View) -> Position {
        let (mut last, path) =
            (self.last.lock().unwrap_or_else(PoisonError::into_inner), data_dir.join(FILE));
        let (known, since) = *last;
        let stored = || serde_json::from_slice(&swarm_file::read(&path).ok()?).ok();
        let before: Position = known.or_else(stored).unwrap_or_default();
        let passed_ms = u64::try_from(since.elapsed().as_millis()).unwrap_or(0);
        let position = before.next(view, before.run_ms.saturating_add(passed_ms));
        *last = (Some(position), Instant::now());

        // A full disk must not prevent a backup. The revision still orders the copies around a restart.
        let text = serde_json::to_vec(&position).unwrap_or_default();
        let dir = path.parent().unwrap_or(data_dir);
        std::fs::create_dir_all(dir).and_then(|()| swarm_file::write(&path, &text)).ok();
        position
    }
}
