//! Tar streams: the reader and the writer for layers, volumes, builds and `cp`. What an archive may contain is
//! decided by those users.

mod extents;
mod pax;
mod read;
mod write;

pub use extents::Extents;
pub use read::{Member, Members};
pub use tar::EntryType;
pub use write::{WriteError, Writer};
