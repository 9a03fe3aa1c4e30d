//! Autolock: where a node gets the key of its encrypted files. See docs/design/unlocking.md.
//!
//! `swarm_file::vault` and the store do the encryption itself.

pub(crate) mod control;
pub(crate) mod grants;
pub(crate) mod key_file;
pub(crate) mod local;
pub(crate) mod locked;
pub mod messages;
pub(crate) mod slots;
pub(crate) mod tpm;
pub mod unlock_key;
pub(crate) mod unread;

pub use local::{forget, is_locked, is_on, probe_tpm, resume};
pub use locked::Lock;
