//! Headers that tell how current a response is.

use http::HeaderName;

/// The revision that the response is based on.
pub(crate) const REVISION: HeaderName = HeaderName::from_static("swarm-revision");
/// Whether newer changes may be missing.
pub(crate) const STALE: HeaderName = HeaderName::from_static("swarm-stale");
/// Time since the leader was last heard, in milliseconds.
pub(crate) const LEADER_SILENT: HeaderName = HeaderName::from_static("swarm-leader-silent-ms");
