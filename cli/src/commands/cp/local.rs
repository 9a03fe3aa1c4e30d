//! The local end of a copy: the directory and the file name.

use std::os::fd::OwnedFd;
use std::path::{Path, PathBuf};

use swarm_runtime::archive::enter;

use crate::exit::Failure;

/// The file or directory to copy.
#[derive(Debug)]
pub(super) struct Source {
    /// The source itself if it is a directory; otherwise the directory that contains it.
    pub(super) dir: OwnedFd,
    /// The source's path relative to `dir`, with symbolic links resolved. Empty if the source is a directory.
    pub(super) path: PathBuf,
    /// The name of the copy at the destination: the last part of the argument, or `.` if only the content of a
    /// directory is copied.
    pub(super) name: PathBuf,
}

impl Source {
    /// Finds the file or directory at `path`.
    ///
    /// # Errors
    /// When `path` does not exist.
    pub(super) fn find(path: &str) -> Result<Self, Failure> {
        let whole = std::fs::canonicalize(path)
            .map_err(|error| Failure::failed(format!("{path}: {error}")))?;
        let contents = path.ends_with("/.");
        let name = Path::new(path).file_name().filter(|_name| !contents);
        let name = PathBuf::from(name.unwrap_or(".".as_ref()));
        let (dir, path) = match (whole.parent(), whole.file_name()) {
            (Some(parent), Some(own)) if !whole.is_dir() => (parent, PathBuf::from(own)),
            _ => (&*whole, PathBuf::new()),
        };
        Ok(Self { dir: enter(dir).map_err(failed)?, path, name })
    }
}

/// The destination of a copy.
#[derive(Debug)]
pub(super) struct Target {
    /// The directory to write to.
    pub(super) dir: OwnedFd,
    /// The new name in that directory; `.` keeps the original name.
    pub(super) name: String,
}

impl Target {
    /// Finds the destination for `path`.
    ///
    /// # Errors
    /// When the destination directory does not exist.
    pub(super) fn find(path: &str) -> Result<Self, Failure> {
        let whole = Path::new(path);
        if whole.is_dir() {
            return Ok(Self { dir: enter(whole).map_err(failed)?, name: ".".to_owned() });
        }
        if path.ends_with('/') {
            return Err(Failure::failed(format!("{path}: no such directory")));
        }
        let name = whole.file_name().and_then(|name| name.to_str());
        let name =
            name.ok_or_else(|| Failure::usage(format!("{path} is not the name of a file")))?;
        let parent = whole.parent().filter(|parent| *parent != Path::new(""));
        let dir = enter(parent.unwrap_or(Path::new("."))).map_err(failed)?;
        Ok(Self { dir, name: name.to_owned() })
    }
}

fn failed(error: swarm_runtime::archive::ArchiveError) -> Failure {
    Failure::failed(error.to_string())
}

#[cfg(test)]
mod tests {
    use std::os::unix::fs::{PermissionsExt as _, symlink};

    use swarm_runtime::archive::{Naming, pack_as, unpack};

    use super::*;

    /// Copies `path` into an empty directory, and returns the names in that directory.
    fn copied(path: &Path) -> Vec<String> {
        let Source { dir, path, name } = Source::find(&path.to_string_lossy()).expect("is there");
        let mut archive = Vec::new();
        pack_as(dir, &path, &name, &mut archive).expect("is packed");
        let home = tempfile::tempdir().expect("a directory");
        let root = enter(home.path()).expect("is there");
        unpack(root, "", Naming::Copied, &archive[..]).expect("is unpacked");
        let names = std::fs::read_dir(home.path()).expect("is readable").flatten();
        names.map(|entry| entry.file_name().to_string_lossy().into_owned()).collect()
    }

    #[test]
    fn a_copy_has_the_name_that_the_user_wrote() {
        let home = tempfile::tempdir().expect("a directory");
        let at = |path: &str| home.path().join(path);
        std::fs::create_dir_all(at("release/inner")).expect("is made");
        std::fs::write(at("release/a"), "x").expect("is written");
        symlink("release", at("current")).expect("is linked");
        symlink("release/a", at("b")).expect("is linked");
        assert_eq!(copied(&at("release/a")), ["a"]);
        assert_eq!(copied(&at("b")), ["b"]);
        assert_eq!(copied(&at("release")), ["release"]);
        assert_eq!(copied(&at("current")), ["current"]);
        assert_eq!(copied(&at("current/")), ["current"]);
        for contents in ["current/.", "release/.", "release/inner/.."] {
            let mut names = copied(&at(contents));
            names.sort();
            assert_eq!(names, ["a", "inner"], "{contents}");
        }
        assert!(Source::find(&at("c").to_string_lossy()).is_err());
    }

    #[test]
    fn files_are_copied_from_and_to_a_directory_that_cannot_be_listed() {
        let home = tempfile::tempdir().expect("a directory");
        let file = home.path().join("a");
        std::fs::write(&file, "x").expect("is written");
        let secret = std::fs::Permissions::from_mode(0o311);
        std::fs::set_permissions(home.path(), secret).expect("the mode is set");
        assert_eq!(copied(&file), ["a"]);
        assert_eq!(Target::find(&file.to_string_lossy()).expect("is there").name, "a");
        let open = std::fs::Permissions::from_mode(0o700);
        std::fs::set_permissions(home.path(), open).expect("the mode is set");
    }

    #[test]
    fn a_copy_gets_a_new_name_or_keeps_its_own_in_a_directory() {
        let home = tempfile::tempdir().expect("a directory");
        let found = |path: &str| Target::find(&home.path().join(path).to_string_lossy());
        assert_eq!(found("").expect("is there").name, ".");
        assert_eq!(found("new").expect("its parent exists").name, "new");
        assert!(found("new/").is_err());
        assert!(found("no/new").is_err());
    }
}
