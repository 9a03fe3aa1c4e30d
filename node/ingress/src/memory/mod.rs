//! Shares the proxy's memory among connections, routes and clients.
//!
//! Buffers have fixed limits, so a connection or request is charged their sum, and nothing is measured.

mod account;
mod charge;
mod crowd;
mod ledger;

pub(crate) use account::{Account, Expiry, FAREWELL, Memory};
pub(crate) use charge::{Charge, Share, Shares};
pub(crate) use crowd::customer;

/// Maximum size of a head, and of a buffer for a body.
pub(crate) const BUFFER_BYTES: usize = 32 << 10;
/// Maximum size of a body's part that an HTTP/2 peer may send before it is passed on.
pub(crate) const WINDOW_BYTES: u32 = 256 << 10;
/// The charge for a client's connection: a head that is not complete, and its task.
pub(crate) const CONNECTION_BYTES: usize = BUFFER_BYTES + (16 << 10);
/// The charge for TLS on a connection: a record in each direction.
pub(crate) const TLS_BYTES: usize = 32 << 10;
/// The charge for an open request: the connection to its task, and a part of the response.
pub(crate) const REQUEST_BYTES: usize = 2 * BUFFER_BYTES;
