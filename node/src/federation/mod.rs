//! This node's side of the connections that a hub or site uses. Nothing here knows sites or fleets.

pub(crate) mod own_mesh;
pub(crate) mod part;
pub(crate) mod streams;
