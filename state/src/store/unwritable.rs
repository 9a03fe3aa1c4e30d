//! Recognises the errors of a full or read-only disk.

use std::error::Error;
use std::io::{self};

/// Whether something failed only because the disk is full or mounted read-only.
pub fn is_unwritable(error: &(dyn Error + 'static)) -> bool {
    let mut next = Some(error);
    while let Some(error) = next {
        if let Some(super::Error::DiskFull { .. }) = error.downcast_ref() {
            return true;
        }
        next = match error.downcast_ref::<io::Error>() {
            Some(error) if is_refusal(error.kind()) => return true,
            // `io::Error::source` skips the wrapped error, so get that error with `get_ref`.
            Some(error) => error.get_ref().map(|inner| inner as &(dyn Error + 'static)),
            None => error.source(),
        };
    }
    false
}

fn is_refusal(kind: io::ErrorKind) -> bool {
    use io::ErrorKind::{QuotaExceeded, ReadOnlyFilesystem, StorageFull};
    matches!(kind, QuotaExceeded | ReadOnlyFilesystem | StorageFull)
}
