//! Docker's short forms of mounts, and file modes. These parsers serve command line options, Compose files and
//! Docker's API.

use swarm_model::mount::{BindSource, Mount, MountSource, Propagation, TmpfsSource, VolumeSource};
use swarm_model::name::Name;

use super::parse_propagation;
use crate::quantity;

/// Reads permission bits like `0755`, `0o755` or `755`.
///
/// # Errors
/// When the text is not octal, or is above 7777.
pub fn file_mode(text: &str) -> Result<u32, String> {
    let digits = text.strip_prefix("0o").unwrap_or(text);
    let mode = u32::from_str_radix(digits, 8).ok().filter(|mode| *mode <= 0o7777);
    mode.ok_or_else(|| format!("\"{text}\" is not a file mode: write it like 0755"))
}

/// Reads `PATH[:OPTIONS]`, like `/run:rw,noexec,nosuid,size=64m`. If two options conflict, the last one wins.
///
/// # Errors
/// The message names the invalid option.
pub fn tmpfs(text: &str) -> Result<Mount, String> {
    let (target, options) = text.split_once(':').unwrap_or((text, ""));
    let mut source = TmpfsSource::default();
    for option in options.split(',').filter(|option| !option.is_empty()) {
        let id = |text: &str| text.parse().map_err(|_text| format!("{option}: expected a number"));
        match option.split_once('=').unwrap_or((option, "")) {
            ("size", size) => source.size = Some(quantity::bytes(size)?),
            ("mode", mode) => source.mode = Some(file_mode(mode)?),
            ("uid", uid) => source.uid = id(uid)?,
            ("gid", gid) => source.gid = id(gid)?,
            ("exec" | "noexec", "") => source.no_exec = option == "noexec",
            // A tmpfs is always mounted with these options.
            ("rw" | "nosuid" | "nodev" | "relatime" | "defaults", "") => {}
            _ => {
                return Err(format!(
                    "the option {option} is not supported: use size, mode, uid, gid, exec, noexec, rw, \
                     nosuid or nodev"
                ));
            }
        }
    }
    Ok(Mount { target: target.to_owned(), source: MountSource::Tmpfs(source) })
}

/// The options after `SOURCE:TARGET:`.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub struct Options {
    /// `ro`.
    pub read_only: bool,
    /// `nocopy`.
    pub no_copy: bool,
    /// `rslave` and the like.
    pub propagation: Option<Propagation>,
}

impl Options {
    /// Parses comma-separated lists of options. Also returns the unknown options.
    pub fn parse<'a>(lists: impl Iterator<Item = &'a str>) -> (Self, Vec<&'a str>) {
        let (mut options, mut unknown) = (Self::default(), Vec::new());
        for option in lists.flat_map(|list| list.split(',')) {
            match (option, parse_propagation(option)) {
                ("ro", _) => options.read_only = true,
                ("nocopy", _) => options.no_copy = true,
                // These options are ignored: SELinux labels are not used, and consistency only matters on macOS.
                ("rw" | "z" | "Z" | "" | "consistent" | "cached" | "delegated", _) => {}
                (_, Ok(found)) => options.propagation = Some(found),
                (_, Err(_unknown)) => unknown.push(option),
            }
        }
        (options, unknown)
    }
}

/// Reads `SOURCE:TARGET[:OPTIONS]` or just `TARGET`. The source is an absolute path or the name of a volume.
///
/// # Errors
/// The message says which part is invalid.
pub fn volume(text: &str) -> Result<Mount, String> {
    let mut parts = text.split(':');
    let (source, target) = match (parts.next(), parts.next()) {
        (Some(source), Some(target)) => (source, target),
        (Some(target), None) if target.starts_with('/') => ("", target),
        _ => return Err("write it like data:/data, /srv/data:/data or data:/data:ro".to_owned()),
    };
    let (Options { read_only, no_copy, propagation }, unknown) = Options::parse(parts);
    if let Some(option) = unknown.first() {
        return Err(format!(
            "\"{option}\" is not one of ro, rw, nocopy, rprivate, rslave, rshared"
        ));
    }
    if no_copy && (source.is_empty() || source.starts_with('/')) {
        return Err("nocopy needs a named volume".to_owned());
    }
    let source = if source.starts_with('/') {
        let path = source.to_owned();
        MountSource::Bind(BindSource { path, read_only, propagation, create: false })
    } else if propagation.is_some() {
        return Err(
            "propagation applies only to bind mounts, not to volumes: leave out the last option"
                .to_owned(),
        );
    } else if source.starts_with(['.', '~']) {
        return Err(format!("\"{source}\" is neither an absolute path nor the name of a volume"));
    } else {
        let name = volume_name(source.to_owned())?;
        MountSource::Volume(VolumeSource { name, read_only, no_copy, ..VolumeSource::default() })
    };
    Ok(Mount { target: target.to_owned(), source })
}

/// Checks the name of a volume. An empty name is valid: each task then gets a new volume.
///
/// # Errors
/// When `name` is a path or is not a valid name.
pub fn volume_name(name: String) -> Result<String, String> {
    if name.starts_with(['/', '.', '~']) {
        return Err(format!(
            "\"{name}\" is a path, not the name of a volume: add type=bind to mount a directory of \
             the nodes"
        ));
    }
    match name.parse::<Name>() {
        Err(error) if !name.is_empty() && !name.contains("{{") => Err(error.to_string()),
        Ok(_) | Err(_) => Ok(name),
    }
}

#[cfg(test)]
mod tests {
    use swarm_model::units::Bytes;

    use super::*;

    #[test]
    fn tmpfs_mounts_take_dockers_options() {
        let source = |text| tmpfs(text).map(|mount| mount.source);
        let usual =
            TmpfsSource { size: Some(Bytes(64 << 20)), no_exec: true, ..Default::default() };
        assert_eq!(source("/run:rw,noexec,nosuid,size=64m"), Ok(MountSource::Tmpfs(usual)));
        let owned = TmpfsSource { mode: Some(0o700), uid: 7, gid: 8, ..Default::default() };
        assert_eq!(source("/a:noexec,exec,mode=0700,uid=7,gid=8"), Ok(MountSource::Tmpfs(owned)));
        for (text, said) in
            [("/a:suid", "option suid"), ("/a:uid=me", "number"), ("/a:mode=9", "9")]
        {
            assert!(tmpfs(text).is_err_and(|why| why.contains(said)), "{text}");
        }
    }

    #[test]
    fn file_modes_are_octal_in_every_spelling() {
        assert_eq!(["755", "0755", "0o755"].map(file_mode), [Ok(0o755), Ok(0o755), Ok(0o755)]);
        assert!(["", "8", "17777", "rwx"].into_iter().all(|text| file_mode(text).is_err()));
    }
}
