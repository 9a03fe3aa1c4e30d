//! A user's request to change autolock.

use serde::{Deserialize, Serialize};
use swarm_model::autolock::UnlockMethods;

use crate::backend::ProposeError;

/// A change of autolock.
#[derive(Clone, Default, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(utoipa::ToSchema))]
#[serde(rename_all = "PascalCase", default)]
#[expect(missing_debug_implementations, reason = "holds the unlock key")]
pub struct AutolockRequest {
    /// `off`, or a list of `key`, `tpm`, `tpm:PCR+PCR`, `peers` and `hub`. Omitted: the methods stay.
    pub methods: Option<String>,
    /// Replace the unlock key by a random one. Unless the cluster starts by itself, the nodes use a random key
    /// only after `GET /v1/unlock-key`.
    pub rotate: bool,
    /// Replace the unlock key by this one: `SWMKEY-1-` and 32 random bytes in base64 without padding. A client
    /// that draws the key has it even if the response is lost.
    pub unlock_key: Option<String>,
    /// Accept that no manager returns from a power cut without a person.
    pub attended: bool,
    /// Only check the request.
    pub dry_run: bool,
}

/// Why autolock was not changed.
#[derive(Debug, thiserror::Error)]
pub enum ChangeError {
    /// The request is invalid.
    #[error("{0}")]
    Invalid(String),
    /// The cluster's state does not allow the request.
    #[error("{0}")]
    Conflict(String),
    /// The cluster cannot decide, or the caller lacks a right.
    #[error(transparent)]
    Propose(#[from] ProposeError),
}

impl AutolockRequest {
    /// The methods after this request, if they are `now` before it.
    ///
    /// # Errors
    /// When the text of the methods is invalid.
    pub fn wanted(&self, now: Option<UnlockMethods>) -> Result<Option<UnlockMethods>, ChangeError> {
        match self.methods.as_deref() {
            None => Ok(now),
            Some("off") => Ok(None),
            Some(text) => text.parse().map(Some).map_err(ChangeError::Invalid),
        }
    }
}
