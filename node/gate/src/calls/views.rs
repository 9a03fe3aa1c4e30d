//! Follows the filtered view of a request, like a `watch` channel.

use std::sync::Arc;

use swarm_model::view::View;
use tokio::sync::watch::error::RecvError;

use crate::pass::Pass;

/// The views of one pass. The events of a revision are available before its view.
#[derive(Debug, Clone)]
pub struct Views {
    pass: Arc<Pass>,
    whole: swarm_net::views::Views,
}

impl Pass {
    /// Follows [`Pass::view`].
    pub fn views(self: &Arc<Self>) -> Views {
        Views { pass: self.clone(), whole: self.gate.backend.views() }
    }

    /// Like [`Self::views`], for a loop that ignores configs.
    pub fn task_views(self: &Arc<Self>) -> Views {
        Views { pass: self.clone(), whole: self.gate.backend.task_views() }
    }
}

impl Views {
    /// The newest view, which then counts as seen.
    pub fn newest(&mut self) -> Arc<View> {
        let whole = self.whole.newest();
        if self.pass.lens().hides_nothing(&whole) { whole } else { self.pass.view() }
    }

    /// Waits for a view that has not been seen. Cancel-safe.
    ///
    /// # Errors
    /// When the node has stopped.
    pub async fn changed(&mut self) -> Result<(), RecvError> {
        self.whole.changed().await
    }

    /// Waits for a view that satisfies `is_wanted`. Cancel-safe.
    ///
    /// # Errors
    /// When the node has stopped.
    pub async fn wait_for(
        &mut self,
        mut is_wanted: impl FnMut(&Arc<View>) -> bool,
    ) -> Result<Arc<View>, RecvError> {
        loop {
            if let Some(view) = Some(self.newest()).filter(&mut is_wanted) {
                return Ok(view);
            }
            self.changed().await?;
        }
    }
}
