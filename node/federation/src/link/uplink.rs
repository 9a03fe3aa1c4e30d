//! A site's link to its hub, as the node that dials knows it.

use std::fmt;
use std::sync::Mutex;
use std::sync::atomic::AtomicBool;

use serde::{Deserialize, Serialize};
use swarm_link::Link;
use swarm_model::units::Timestamp;
use tokio::sync::watch;

use crate::lock::lock;

/// The state of a site's link.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub enum LinkState {
    /// This node does not dial: it is not the leader of a site, or the site gets bundles.
    #[default]
    Off,
    /// The site keeps dialing.
    Down {
        /// Why the last attempt or link has ended.
        reason: String,
    },
    /// The site is connected, but the link carries no streams.
    Waiting {
        /// What an operator of the hub must do.
        reason: String,
    },
    /// The link carries streams.
    Up {
        /// The hub's address.
        address: String,
        /// When the link began.
        since: Timestamp,
    },
}

impl LinkState {
    /// Whether the link carries streams.
    pub fn is_up(&self) -> bool {
        matches!(self, Self::Up { .. })
    }
}

impl fmt::Display for LinkState {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Off => f.write_str("none"),
            Self::Down { reason } => write!(f, "offline ({reason})"),
            Self::Waiting { reason } => write!(f, "waiting ({reason})"),
            Self::Up { address, .. } => write!(f, "online ({address})"),
        }
    }
}

#[derive(Default)]
pub(super) struct Uplink {
    pub(super) state: watch::Sender<LinkState>,
    link: Mutex<Option<Link>>,
    /// Whether the hub has refused the last attempt.
    pub(super) is_refused: AtomicBool,
}

impl Uplink {
    pub(super) fn set(&self, state: LinkState, link: Option<Link>) {
        *lock(&self.link) = link;
        let before = self.state.borrow().clone();
        if std::mem::discriminant(&before) != std::mem::discriminant(&state) {
            tracing::info!(%state, "link to the hub");
        }
        if before != state {
            self.state.send_replace(state);
        }
    }

    pub(super) fn link(&self) -> Option<Link> {
        lock(&self.link).clone()
    }
}
