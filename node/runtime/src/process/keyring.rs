//! Small secrets in the kernel's keyring of this user. They outlive the process, and end with the kernel.

#![expect(unsafe_code, reason = "neither std nor rustix has these calls")]

use std::ffi::{CStr, CString};
use std::io;

use libc::c_long;

// From `include/uapi/linux/keyctl.h`.
const OF_THREAD: c_long = -1;
const OF_USER: c_long = -4;
const SET_PERMISSIONS: c_long = 5;
const LINK: c_long = 8;
const UNLINK: c_long = 9;
const SEARCH: c_long = 10;
const READ: c_long = 11;
const NONE: c_long = 0;
const TYPE: &CStr = c"user";
/// All rights for the possessor and for the user. A systemd service does not possess the keys of its user.
const PERMISSIONS: c_long = 0x3f3f_0000;

fn checked(result: c_long) -> io::Result<c_long> {
    if result < 0 { Err(io::Error::last_os_error()) } else { Ok(result) }
}

fn control(operation: c_long, key: c_long, argument: c_long) -> io::Result<()> {
    // SAFETY: this module passes only operations whose arguments are numbers.
    checked(unsafe { libc::syscall(libc::SYS_keyctl, operation, key, argument) }).map(drop)
}

fn find(name: &str) -> io::Result<c_long> {
    let name = CString::new(name)?;
    // SAFETY: both texts end with a zero and outlive the call.
    checked(unsafe {
        libc::syscall(libc::SYS_keyctl, SEARCH, OF_USER, TYPE.as_ptr(), name.as_ptr(), NONE)
    })
}

/// Stores `secret`, and atomically replaces an earlier one of this name.
///
/// # Errors
/// When the kernel has no keyrings, forbids them, or the user's quota is used up.
pub fn store(name: &str, secret: &[u8]) -> io::Result<()> {
    let (name, bytes, length) = (CString::new(name)?, secret.as_ptr(), secret.len());
    // Only a possessor may set the permissions, so the key begins in the keyring of this thread.
    // SAFETY: both texts end with a zero, and the kernel reads `length` bytes of `secret`.
    let key = checked(unsafe {
        libc::syscall(libc::SYS_add_key, TYPE.as_ptr(), name.as_ptr(), bytes, length, OF_THREAD)
    })?;
    let linked =
        control(SET_PERMISSIONS, key, PERMISSIONS).and_then(|()| control(LINK, key, OF_USER));
    linked.and(control(UNLINK, key, OF_THREAD))
}

/// Reads the secret into `buffer`. `None` if there is none, or if it is too long.
pub fn load<'a>(name: &str, buffer: &'a mut [u8]) -> Option<&'a [u8]> {
    let (key, room) = (find(name).ok()?, buffer.len());
    // SAFETY: the kernel writes at most `room` bytes.
    let length = unsafe { libc::syscall(libc::SYS_keyctl, READ, key, buffer.as_mut_ptr(), room) };
    buffer.get(..usize::try_from(length).ok()?)
}

/// Removes the secret, if there is one.
pub fn remove(name: &str) {
    find(name).and_then(|key| control(UNLINK, key, OF_USER)).ok();
}
