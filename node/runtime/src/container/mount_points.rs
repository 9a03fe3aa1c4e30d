//! The lowest layer of all containers: the mount points for each container's own directories and files.
//!
//! Without this layer, each container would have to create any missing mount points in its own writable layer.

use std::fs::{self, DirBuilder, File};
use std::io;
use std::os::unix::fs::{DirBuilderExt as _, PermissionsExt as _};
use std::path::{Path, PathBuf};

const DIRECTORIES: [&str; 4] = ["dev", "etc", "proc", "sys"];
/// The last of these files marks the layer as complete. `.dockerenv` is not a mount point: programs test for this
/// file to find out whether they run in a container.
const FILES: [&str; 4] = ["etc/hostname", "etc/hosts", "etc/resolv.conf", ".dockerenv"];

/// Creates the layer in `dir`, unless it exists. If that fails, each container creates its missing mount points
/// itself.
pub(crate) fn make(dir: &Path) -> Option<PathBuf> {
    let is_there = dir.join(FILES[FILES.len() - 1]).exists() || fill(dir).is_ok();
    is_there.then(|| dir.to_owned())
}

fn fill(dir: &Path) -> io::Result<()> {
    DirBuilder::new().recursive(true).mode(0o700).create(dir)?;
    for path in DIRECTORIES.map(|name| dir.join(name)) {
        DirBuilder::new().recursive(true).create(&path)?;
        // Set the mode explicitly, so that it does not depend on the daemon's umask.
        fs::set_permissions(path, fs::Permissions::from_mode(0o755))?;
    }
    for path in FILES.map(|name| dir.join(name)) {
        File::create(&path)?;
        fs::set_permissions(path, fs::Permissions::from_mode(0o644))?;
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_interrupted_layer_is_completed() {
        let home = tempfile::tempdir().unwrap();
        let dir = home.path().join("mount-points");
        fs::create_dir_all(dir.join("etc")).unwrap();
        assert_eq!(make(&dir).as_ref(), Some(&dir));
        let text = |name| fs::read_to_string(dir.join(name)).unwrap();
        assert_eq!(FILES.map(text), [""; 4]);
        assert!(DIRECTORIES.iter().all(|name| dir.join(name).is_dir()));
        assert_eq!(make(Path::new("/dev/null/mount-points")), None);
    }
}
