//! Programs that a test writes and then starts.

use std::fs::{File, Permissions};
use std::io::{self, Write as _};
use std::os::unix::fs::PermissionsExt as _;
use std::path::Path;

/// Writes an executable file that can be started at once.
///
/// Linux refuses to start a file that is open for writing. If another test forks meanwhile, its child keeps the
/// file open until it starts its own program. The child also keeps the lock, so a second lock waits for that.
pub fn write_program(path: impl AsRef<Path>, content: impl AsRef<[u8]>) -> io::Result<()> {
    let mut file = File::create(&path)?;
    file.lock()?;
    file.write_all(content.as_ref())?;
    file.set_permissions(Permissions::from_mode(0o755))?;
    drop(file);
    File::open(path)?.lock_shared()
}
