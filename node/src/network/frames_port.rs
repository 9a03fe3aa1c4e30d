//! The port for frames between data planes.

use std::net::SocketAddr;

/// Frames have their own port, this far above that of the mesh: 4789 for 2377.
const PORT_OFFSET: u16 = 2412;

/// The address for frames of a node whose mesh has this address.
pub(super) fn for_frames(mesh: SocketAddr) -> SocketAddr {
    SocketAddr::new(mesh.ip(), mesh.port().checked_add(PORT_OFFSET).unwrap_or(0))
}
