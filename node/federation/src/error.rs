//! Why a hub or site does not do what was asked.

use swarm_gate::backend::ProposeError;
use swarm_gate::federation::is_conflict;

/// A failed operation. Nothing was changed, unless [`Error::Propose`] says otherwise.
#[derive(Debug, thiserror::Error)]
pub enum Error {
    /// The request is wrong.
    #[error("{0}")]
    Invalid(String),
    /// The request names something that does not exist.
    #[error("{0}")]
    NotFound(String),
    /// The current state does not allow the request.
    #[error("{0}")]
    Conflict(String),
    /// The caller or this node lacks the permission.
    #[error("{0}")]
    Forbidden(String),
    /// A later attempt may succeed.
    #[error("{0}")]
    Unavailable(String),
    /// The cluster has not confirmed a change.
    #[error(transparent)]
    Propose(#[from] ProposeError),
}

impl Error {
    /// Whether another change came first, so that the caller should read and decide again.
    pub fn is_outdated(&self) -> bool {
        matches!(self, Self::Propose(error) if is_conflict(error))
    }
}

impl From<swarm_fleet::Error> for Error {
    fn from(error: swarm_fleet::Error) -> Self {
        use swarm_fleet::Error as Refusal;
        let message = error.to_string();
        match error {
            Refusal::Invalid(_) => Self::Invalid(message),
            Refusal::NotFound(_) => Self::NotFound(message),
            Refusal::Conflict(_) | Refusal::Unconfirmed { .. } => Self::Conflict(message),
        }
    }
}
