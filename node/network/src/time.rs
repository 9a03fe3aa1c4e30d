//! The clock of this process.

use std::time::Instant;

/// The present moment.
#[expect(
    clippy::disallowed_methods,
    reason = "a data plane forwards real packets and is not simulated"
)]
pub(crate) fn now() -> Instant {
    Instant::now()
}
