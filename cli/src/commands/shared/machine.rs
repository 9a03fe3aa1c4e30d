//! Gives the parsers of Compose files the files and variables of this machine.

use std::fs;
use std::os::unix::fs::PermissionsExt as _;
use std::path::Path;

use swarm_manifest::compose::Host;
use swarm_manifest::compose::project::{Listing, Rights};

use super::{shell_variable, text_file};

/// The most files and directories of one mount.
const ENTRIES_MAX: usize = 100;

/// Gives the Compose parser access to the user's files and environment variables.
pub(crate) struct Machine;

impl Host for Machine {
    fn text(&self, file: &Path) -> Result<String, String> {
        text_file::read(file).map_err(|failure| failure.message)
    }

    fn bytes(&self, file: &Path) -> Result<Vec<u8>, String> {
        text_file::bytes(file).map_err(|failure| failure.message)
    }

    fn has(&self, file: &Path) -> bool {
        file.is_file()
    }

    fn has_content(&self, path: &Path) -> bool {
        path.is_file() || path.read_dir().is_ok_and(|mut entries| entries.next().is_some())
    }

    fn variable(&self, name: &str) -> Option<String> {
        shell_variable::read(name)
    }
}

/// The regular files at or below `source`.
pub(crate) fn list(source: &Path) -> Result<Listing, String> {
    let refuse =
        |path: &Path, why: &str| format!("{} cannot be sent to the cluster: {why}", path.display());
    let (mut all, mut next) = (vec![source.to_owned()], 0);
    while let Some(path) = all.get(next).cloned() {
        next += 1;
        if path.is_symlink() {
            return Err(refuse(&path, "it is a link"));
        }
        if path.is_dir() {
            let entries = fs::read_dir(&path)
                .and_then(|it| it.map(|it| Ok(it?.path())).collect::<std::io::Result<Vec<_>>>());
            all.extend(entries.map_err(|error| refuse(&path, &error.to_string()))?);
        }
        if all.len() > ENTRIES_MAX {
            return Err(refuse(
                source,
                "it has over 100 entries: copy them into the image, or into a volume",
            ));
        }
    }
    let files = all.iter().filter(|it| it.is_file()).map(|file| {
        let mode = fs::metadata(file).map_or(0, |it| it.permissions().mode());
        let rights = Rights { executable: mode & 0o100 != 0, private: mode & 0o004 == 0 };
        (file.strip_prefix(source).unwrap_or(file).display().to_string(), rights)
    });
    Ok(files.collect())
}
