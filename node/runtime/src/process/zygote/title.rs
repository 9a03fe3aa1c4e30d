//! The command line that `ps` shows for this process. It has unsafe code, because the kernel reads it from the
//! memory of the process.

use std::ffi::OsStr;
use std::fs;
use std::os::unix::ffi::OsStrExt as _;
use std::ptr::with_exposed_provenance_mut;

/// Fields of `/proc/PID/stat` after the name: where the arguments begin and end.
const ARGUMENTS: [usize; 2] = [45, 46];

/// The memory with the arguments of this process.
#[derive(Debug, Clone, Copy)]
pub(super) struct Title {
    start: usize,
    length: usize,
}

impl Title {
    /// Finds the memory. `None` if the kernel does not tell its address.
    pub(super) fn find() -> Option<Self> {
        let stat = fs::read("/proc/self/stat").ok()?;
        let (_name, fields) = str::from_utf8(&stat).ok()?.rsplit_once(')')?;
        let fields: Vec<&str> = fields.split_whitespace().collect();
        let [start, end] = ARGUMENTS.map(|field| fields.get(field)?.parse::<usize>().ok());
        let (start, length) = (start?, end?.checked_sub(start?)?);
        (start > 0).then_some(Self { start, length })
    }

    /// Replaces the arguments. Those that are longer than the first ones of this process are cut off.
    #[expect(unsafe_code, reason = "the kernel reads the arguments from this memory")]
    pub(super) fn set(self, arguments: &[&OsStr]) {
        let mut text = Vec::with_capacity(self.length);
        for argument in arguments {
            text.extend_from_slice(argument.as_bytes());
            text.push(0);
        }
        text.resize(self.length, 0);
        if let Some(last) = text.last_mut() {
            // The kernel takes another last byte for an unlimited text.
            *last = 0;
        }
        let to = with_exposed_provenance_mut(self.start);
        // SAFETY: the kernel has put the arguments there, in memory that stays writable until the end of the
        // process. This process has one thread. std may read them again, and finds texts that end with a NUL,
        // because the last byte is one.
        unsafe { std::ptr::copy_nonoverlapping(text.as_ptr(), to, text.len()) };
    }
}
