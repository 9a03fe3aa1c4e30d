//! Fills an empty volume whose files are on a server. The tasks of several nodes may do so at the same time.
//!
//! No lock reaches across nodes. Each task therefore copies the image's files into a staging directory of its own,
//! and then moves those entries into the volume that are not there yet.

use std::ffi::CString;
use std::hash::{BuildHasher as _, RandomState};
use std::io;
use std::os::fd::{AsFd, OwnedFd};

use rustix::fs::{AtFlags, Mode, fstat, fstatfs, mkdirat, openat, renameat, statat};
use rustix::io::Errno;
use swarm_file::DiskReserve;

use super::copy_up::{DIRECTORY, UNFINISHED, copy_all, copy_attributes, has_files, names};
use super::remove;

/// The types in `statfs` of NFS, SMB (two) and Ceph.
const SHARES: [u32; 4] = [0x6969, 0xfe53_4d42, 0xff53_4d42, 0x00c3_6400];

/// Whether `file` is on a server.
pub(super) fn is_on_share(file: impl AsFd) -> bool {
    // The field is signed, and has 32 bits on some architectures.
    let kind = fstatfs(file).map(|about| i128::from(about.f_type) & 0xffff_ffff);
    kind.is_ok_and(|kind| SHARES.map(i128::from).contains(&kind))
}

/// Copies everything in `from` to the empty `volume`.
pub(super) fn fill(from: &OwnedFd, volume: &OwnedFd, room: &mut DiskReserve) -> io::Result<()> {
    if has_files(from)? {
        let number = RandomState::new().hash_one(0);
        let name = CString::new(format!("{}-{number:x}", UNFINISHED.to_string_lossy()))?;
        mkdirat(volume, &*name, Mode::RWXU)?;
        let copied = openat(volume, &*name, DIRECTORY, Mode::empty())
            .map_err(io::Error::from)
            .and_then(|staging| copy_through(from, &staging, volume, room));
        copied.and(remove::remove_at(volume, &name))?;
    }
    // Many servers let no client change the top directory of a share.
    copy_attributes(volume, from, &fstat(from)?).ok();
    Ok(())
}

fn copy_through(
    from: &OwnedFd,
    staging: &OwnedFd,
    volume: &OwnedFd,
    room: &mut DiskReserve,
) -> io::Result<()> {
    copy_all(from, staging, room)?;
    for name in names(staging)? {
        // NFS has no rename that refuses to replace a file.
        if statat(volume, &*name, AtFlags::SYMLINK_NOFOLLOW).is_err() {
            match renameat(staging, &*name, volume, &*name) {
                Err(Errno::EXIST | Errno::NOTEMPTY) => {}
                moved => moved?,
            }
        }
    }
    Ok(())
}
