//! Recognises the file systems of the kernel that several machines share. Those in user space all have one type.

use rustix::fs::StatFs;

/// NFS, SMB (three), Ceph, AFS (two), Coda, OCFS2, GFS2, Lustre, GPFS and BeeGFS.
const SHARED: [u32; 13] = [
    0x6969,
    0x517b,
    0xfe53_4d42,
    0xff53_4d42,
    0x00c3_6400,
    0x5346_414f,
    0x6b41_4653,
    0x7375_7245,
    0x7461_636f,
    0x0116_1970,
    0x0bd0_0bd0,
    0x4750_4653,
    0x1983_0326,
];

/// The type of a file system. The field has another width and sign on each architecture.
pub fn kind(about: &StatFs) -> u32 {
    u32::try_from(i128::from(about.f_type) & 0xffff_ffff).unwrap_or_default()
}

/// Whether several machines share a file system of this [`kind`].
pub fn is_shared(kind: u32) -> bool {
    SHARED.contains(&kind)
}
