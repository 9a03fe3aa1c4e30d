//! The named volumes of one node. Each volume is a directory that is created on first use. A volume's files can be
//! exported and imported as a tar archive.
//!
//! Other crates decide which tasks use a volume, and when it is removed. Calls block on the disk.

mod entries;
mod error;
mod group;
mod mount;
mod pack;
mod store;
mod subpath;
#[cfg(test)]
mod tests;

pub use error::Error;
pub use group::give_to_group;
pub use mount::{MountError, is_read_only, mount, source, unmount};
pub use pack::SkippedFiles;
pub use store::{Directory, Unused, Volumes};
pub use subpath::create_subpath;
