//! The checksums of the files in an unpacked layer.

use std::os::fd::AsFd;

use rustix::fs::{XattrFlags, fgetxattr, fsetxattr};

/// The attribute with the checksum of a file's content. overlayfs hides the attribute from containers, and does
/// not copy the attribute to a container's writable layer.
const SUM: &[u8] = b"trusted.overlay.swarm";

/// Stores the CRC-32C of the file's content. If the file system cannot store the attribute, the file gets no
/// checksum.
pub(crate) fn set_sum(file: impl AsFd, sum: u32) {
    if let Err(error) = fsetxattr(file, SUM, &sum.to_le_bytes(), XattrFlags::empty()) {
        tracing::trace!(%error, "cannot store the checksum of a file");
    }
}

/// The stored CRC-32C of the file's content. Layers that were unpacked before version 0.4 get their checksums
/// during their first scrub, which is a check for damaged files.
pub(crate) fn sum(file: impl AsFd) -> Option<u32> {
    let mut stored = [0; 4];
    let length = fgetxattr(file, SUM, &mut stored[..]).ok()?;
    (length == stored.len()).then(|| u32::from_le_bytes(stored))
}
