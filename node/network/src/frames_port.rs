//! The port for frames between data planes.

use std::net::SocketAddr;

/// The offset from the mesh port to the port for frames. For example, mesh port 2377 gives port 4789.
const PORT_OFFSET: u16 = 2412;

/// The address at which a node receives frames, given the node's mesh address. If the mesh port is too high to add
/// the offset, the offset is subtracted.
pub fn for_frames(mesh: SocketAddr) -> SocketAddr {
    let port = mesh.port().checked_add(PORT_OFFSET).unwrap_or_else(|| mesh.port() - PORT_OFFSET);
    SocketAddr::new(mesh.ip(), port)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_mesh_port_has_a_port_for_frames() {
        let frames = |port: u16| for_frames(SocketAddr::from(([10, 0, 0, 1], port))).port();
        assert_eq!([2377, 63123, 63124, 65535].map(frames), [4789, 65535, 60712, 63123]);
    }
}
