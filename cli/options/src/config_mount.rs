//! Parses `--config NAME` and `--config source=NAME,target=FILE,uid=N,gid=N,mode=0444`, and the same for
//! `--secret`.

/// A config or secret that a service mounts as a file. Its name has not been resolved to an id yet.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ConfigMount {
    /// Name or id.
    pub source: String,
    /// File name below the task's directory of configs or secrets.
    pub target: String,
    /// User id of the owner.
    pub uid: Option<u32>,
    /// Group id.
    pub gid: Option<u32>,
    /// Permission bits.
    pub mode: u32,
}

/// The default permission bits: everyone may read the file.
const DEFAULT_MODE: u32 = 0o444;

/// Parses the value of `--config`, or of another option that names a config to mount.
///
/// # Errors
/// The message says which part is invalid.
pub fn parse(text: &str) -> Result<ConfigMount, String> {
    read("config", text)
}

/// Parses the value of `--config` or `--secret`. `kind` names the kind of object in error messages.
///
/// # Errors
/// The message says which part is wrong.
pub fn read(kind: &str, text: &str) -> Result<ConfigMount, String> {
    let mut mount = ConfigMount {
        source: String::new(),
        target: String::new(),
        uid: None,
        gid: None,
        mode: DEFAULT_MODE,
    };
    if !text.contains('=') && !text.contains(',') {
        text.clone_into(&mut mount.source);
    } else {
        for part in text.split(',') {
            let (key, value) = part
                .split_once('=')
                .ok_or_else(|| format!("\"{part}\" in \"{text}\" is not KEY=VALUE"))?;
            let number = || value.parse().map_err(|_nan| format!("{key}={value}: not a number"));
            match key {
                "source" | "src" => value.clone_into(&mut mount.source),
                "target" => value.clone_into(&mut mount.target),
                "uid" => mount.uid = Some(number()?),
                "gid" => mount.gid = Some(number()?),
                "mode" => mount.mode = swarm_manifest::docker::mounts::file_mode(value)?,
                _ => return Err(format!("\"{key}\" is not one of source, target, uid, gid, mode")),
            }
        }
    }
    if mount.source.is_empty() {
        return Err(format!("\"{text}\" names no {kind}: write NAME or source=NAME,target=FILE"));
    }
    if mount.target.is_empty() {
        mount.target.clone_from(&mount.source);
    }
    Ok(mount)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn short_and_long_forms_are_read() {
        let short = parse("app").expect("is valid");
        assert_eq!(
            (short.source.as_str(), short.target.as_str(), short.mode),
            ("app", "app", 0o444)
        );
        let long = parse("source=app,target=etc/app.conf,uid=1,gid=2,mode=0400").expect("is valid");
        assert_eq!(long.target, "etc/app.conf");
        assert_eq!((long.uid, long.gid, long.mode), (Some(1), Some(2), 0o400));
    }

    #[test]
    fn mistakes_are_named() {
        for text in
            ["", "target=x", "source=a,mode=9", "source=a,uid=x", "source=a,color=red", "a,b"]
        {
            assert!(parse(text).is_err(), "{text}");
        }
    }
}
