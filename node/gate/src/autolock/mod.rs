//! The requests, keys and states of autolock. See docs/design/unlocking.md.

pub mod hub;
pub mod request;
pub mod status;
pub mod unread;
