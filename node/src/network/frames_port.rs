//! The port for frames between data planes.

use std::net::SocketAddr;

/// The offset from the mesh port to the port for frames. For example, mesh port 2377 gives port 4789.
const PORT_OFFSET: u16 = 2412;

/// The address at which a node receives frames, given the node's mesh address. The port is 0 if adding the offset
/// overflows.
pub fn for_frames(mesh: SocketAddr) -> SocketAddr {
    SocketAddr::new(mesh.ip(), mesh.port().checked_add(PORT_OFFSET).unwrap_or(0))
}
