//! HTTP/2 as clients and tasks both need it. It uses h2 without hyper, which would leave received frames in h2's
//! queue while the other side is slow. Each of them holds a read buffer, and too many small ones end the
//! connection.

mod inbox;
mod paced;
mod sending;

pub(crate) use inbox::{Inbox, receive};
pub(crate) use paced::Paced;
pub(crate) use sending::send;

/// Maximum size of a head.
pub(crate) const HEAD_BYTES: u32 = 32 << 10;
/// What h2 may count for small frames that were not yet taken. [`Paced`] stays below a quarter of it.
pub(crate) const FRAME_BUDGET: usize = 512 << 10;
