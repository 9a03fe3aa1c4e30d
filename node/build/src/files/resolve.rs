//! Resolves the links in a path as a container would. The links are resolved in user space: the kernel never
//! follows them.

use std::ffi::OsString;
use std::path::{Component, Path, PathBuf};

use swarm_file::tree::DEPTH_MAX;

use crate::error::Error;

/// Maximum number of links in a path, as in the kernel.
const LINKS_MAX: usize = 40;

/// Returns the target of the symlink at a resolved path; `None` for other files and for missing ones.
pub(super) type LinkAt<'a> = &'a mut dyn FnMut(&Path) -> Result<Option<PathBuf>, Error>;

/// Resolves `path` to a path that is relative to the root and contains no symlinks or `..`. The result cannot
/// escape the root: absolute symlinks start at the root, and `..` stops at the root. The result need not exist.
pub(super) fn resolve(path: &Path, link_at: LinkAt<'_>) -> Result<PathBuf, Error> {
    let (mut ahead, mut real, mut links) = (reversed(path), PathBuf::new(), 0);
    while let Some(name) = ahead.pop() {
        if name == ".." {
            real.pop();
            continue;
        }
        real.push(name);
        check_depth(&real)?;
        let Some(target) = link_at(&real)? else { continue };
        links += 1;
        if links > LINKS_MAX {
            return Err(format!("the links in {} form a loop", path.display()).into());
        }
        real.pop();
        if target.is_absolute() {
            real.clear();
        }
        ahead.extend(reversed(&target));
    }
    Ok(real)
}

/// Refuses a path that is nested too deeply for a layer.
pub(super) fn check_depth(path: &Path) -> Result<(), Error> {
    if path.components().count() <= DEPTH_MAX {
        return Ok(());
    }
    let start: PathBuf = path.components().take(3).collect();
    Err(format!("directories are nested more than {DEPTH_MAX} levels deep in {}", start.display())
        .into())
}

fn reversed(path: &Path) -> Vec<OsString> {
    let name = |part: Component<'_>| match part {
        Component::Normal(_) | Component::ParentDir => Some(part.as_os_str().to_owned()),
        Component::RootDir | Component::CurDir | Component::Prefix(_) => None,
    };
    path.components().rev().filter_map(name).collect()
}
