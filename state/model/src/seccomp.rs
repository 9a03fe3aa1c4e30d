//! The system call filter of a container.

use serde::{Deserialize, Serialize};

/// The system call filter.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(utoipa::ToSchema))]
pub enum Seccomp {
    /// No filter.
    Unconfined {},
    /// A profile in Docker's JSON form.
    Profile(String),
}
