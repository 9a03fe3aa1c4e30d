//! Autolock: where a node gets the key of its encrypted files. See docs/design/unlocking.md.
//!
//! `swarm_file::vault` and the store do the encryption itself.

pub(crate) mod control;
pub(crate) mod grants;
mod hub;
pub(crate) mod keeper;
pub(crate) mod key_file;
pub(crate) mod local;
pub(crate) mod locked;
pub(crate) mod messages;
mod slots;
pub(crate) mod status;
pub(crate) mod tpm;
mod unlock_key;
pub(crate) mod unread;

pub use control::{AutolockRequest, ChangeError};
pub use hub::{AskHub, HubQuestion};
pub use local::{forget, is_locked, is_on, probe_tpm, resume};
pub use locked::Lock;
pub use messages::LockGrant;
pub use status::{AutolockNode, AutolockStatus, FileState};
pub use unlock_key::UnlockKey;
