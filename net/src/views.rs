//! Follows the views of a replica.

use std::sync::Arc;

use swarm_model::view::View;
use tokio::sync::watch::{self, error::RecvError};

/// Like a receiver of a `watch` channel, but it never keeps a lock, and may wake only for some of the views.
#[derive(Debug, Clone)]
pub struct Views {
    newest: watch::Receiver<Arc<View>>,
    only: Option<watch::Receiver<()>>,
}

impl From<watch::Receiver<Arc<View>>> for Views {
    fn from(newest: watch::Receiver<Arc<View>>) -> Self {
        Self { newest, only: None }
    }
}

impl Views {
    /// The same views, but only `signal` counts as a change. It must follow the view that it announces.
    #[must_use]
    pub fn woken_by(&self, signal: watch::Receiver<()>) -> Self {
        Self { newest: self.newest.clone(), only: Some(signal) }
    }

    /// The newest view.
    pub fn peek(&self) -> Arc<View> {
        self.newest.borrow().clone()
    }

    /// The newest view, which then counts as seen.
    pub fn newest(&mut self) -> Arc<View> {
        self.only.iter_mut().for_each(watch::Receiver::mark_unchanged);
        self.newest.borrow_and_update().clone()
    }

    /// Waits for a change that was not seen yet. Fails when the replica has stopped. Safe to cancel.
    pub async fn changed(&mut self) -> Result<(), RecvError> {
        match &mut self.only {
            Some(signal) => signal.changed().await,
            None => self.newest.changed().await,
        }
    }

    /// Waits for a view that `is_wanted`. Fails when the replica has stopped. Safe to cancel.
    pub async fn wait_for(
        &mut self,
        mut is_wanted: impl FnMut(&Arc<View>) -> bool,
    ) -> Result<Arc<View>, RecvError> {
        tokio::task::consume_budget().await;
        loop {
            if let Some(view) = Some(self.newest()).filter(&mut is_wanted) {
                return Ok(view);
            }
            self.changed().await?;
        }
    }
}
