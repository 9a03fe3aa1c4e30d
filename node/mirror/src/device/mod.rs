//! Makes a volume a file system: ext4 on a loop device on a FUSE file.
//!
//! The mirror process serves the file. Its owner mounts it, because a process that waits for its own FUSE file
//! cannot end.

mod file_system;
mod fuse;

pub use self::file_system::{
    check_machine, detach, format, grow, grow_unmounted, mount, mount_image, sync, unmount,
};
pub(crate) use self::fuse::serve;

/// What a front needs of a volume. A request that fails is an I/O error for the file system.
pub(crate) trait Blocks: Send + Sync + 'static {
    /// The size in bytes. It can grow.
    fn size(&self) -> u64;
    fn read(&self, offset: u64, into: &mut [u8]) -> bool;
    fn write(&self, offset: u64, data: &[u8]) -> bool;
    /// Calls `done` when all earlier writes are durable, or cannot become so. It waits only for this disk.
    fn flush(&self, done: Box<dyn FnOnce(bool) + Send>);
}
