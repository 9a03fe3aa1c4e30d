//! A lock on a file that ends with its owner. It is not for locks that a child process has to inherit.

use std::fs::File;
use std::ops::Deref;

/// A file whose `flock`, if it has one, is released on drop.
///
/// Closing the file is not enough. While another thread spawns a program, the child has a copy of each descriptor,
/// and that copy keeps the lock until the child executes its program.
#[derive(Debug)]
pub struct FileLock(File);

impl From<File> for FileLock {
    fn from(file: File) -> Self {
        Self(file)
    }
}

impl Deref for FileLock {
    type Target = File;

    fn deref(&self) -> &File {
        &self.0
    }
}

impl Drop for FileLock {
    fn drop(&mut self) {
        self.0.unlock().ok();
    }
}
