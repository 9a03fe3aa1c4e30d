//! The command line that `ps` shows for this process. This module has unsafe code, because the kernel reads the
//! command line from the memory of the process.

use std::ffi::OsStr;
use std::fs;
use std::os::unix::ffi::OsStrExt as _;
use std::ptr::with_exposed_provenance_mut;

/// Indexes of `arg_start` and `arg_end` among the fields that follow the process name in `/proc/PID/stat`.
const ARGUMENTS: [usize; 2] = [45, 46];

/// The memory with the arguments of this process.
#[derive(Debug, Clone, Copy)]
pub(super) struct Title {
    start: usize,
    length: usize,
}

impl Title {
    /// Finds the memory. `None` if the kernel does not report its address.
    pub(super) fn find() -> Option<Self> {
        let stat = fs::read("/proc/self/stat").ok()?;
        let stat = String::from_utf8_lossy(&stat);
        let (_name, fields) = stat.rsplit_once(')')?;
        let fields: Vec<&str> = fields.split_whitespace().collect();
        let [start, end] = ARGUMENTS.map(|field| fields.get(field)?.parse::<usize>().ok());
        let (start, length) = (start?, end?.checked_sub(start?)?);
        (start > 0).then_some(Self { start, length })
    }

    /// Replaces the arguments. The new arguments are truncated if they are longer than the original arguments of
    /// this process.
    #[expect(unsafe_code, reason = "the kernel reads the arguments from this memory")]
    pub(super) fn set(self, arguments: &[&OsStr]) {
        let mut text = Vec::with_capacity(self.length);
        for argument in arguments {
            text.extend_from_slice(argument.as_bytes());
            text.push(0);
        }
        text.resize(self.length, 0);
        if let Some(last) = text.last_mut() {
            // If the last byte is not NUL, the kernel assumes that the text continues beyond this memory.
            *last = 0;
        }
        let to = with_exposed_provenance_mut(self.start);
        // SAFETY: the kernel has put the arguments at this address, in memory that stays writable until the
        // process exits. This process has one thread. If std reads the arguments again, it finds terminated
        // strings, because the last byte is a NUL.
        unsafe { std::ptr::copy_nonoverlapping(text.as_ptr(), to, text.len()) };
    }
}
