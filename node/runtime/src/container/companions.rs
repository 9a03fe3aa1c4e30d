//! Mounts with a special meaning: mounts of companions, shared directories, and environment variables.

use std::collections::BTreeMap;
use std::ffi::{OsStr, OsString};
use std::os::unix::ffi::OsStrExt;
use std::path::Path;

use rustix::fs::ResolveFlags;
use swarm_model::companion::{COMPANIONS, VARIABLES};
use swarm_model::inputs::VALUES;
use swarm_model::ordering::IntoMap as _;

use super::contents;
use super::setup_error::{self, Of as _, Part};
use super::spec::{Mount, Source};

/// If the source of a bind mount is a relative path with this prefix, it names a directory that all containers of
/// the task share. The directory starts empty, and is removed with the task.
pub const SHARED: &str = "shared-";

/// Whether a bind source names a [`SHARED`] directory. Such a path is relative to the container's directory on the
/// host.
pub(super) fn is_shared(path: &Path) -> bool {
    let name = path.strip_prefix("..").unwrap_or(path).to_str();
    name.is_some_and(|name| name.starts_with(SHARED) && !name.contains('/'))
}

/// Whether a mount belongs to a companion. Such a mount is listed in the spec of the task's main container, but is
/// not mounted in that container.
pub(super) fn is_for_companion(mount: &Mount) -> bool {
    mount.target.starts_with(COMPANIONS)
}

/// Selects a companion's mounts: those whose targets have the prefix `start`. The prefix is removed from the
/// targets.
pub(crate) fn mounts_below(mounts: &[Mount], start: &str) -> Vec<Mount> {
    let own = |mount: &Mount| {
        let target = mount.target.strip_prefix(start).filter(|rest| rest.starts_with('/'))?;
        let mut source = mount.source.clone();
        if let Source::Bind { path, .. } = &mut source
            && is_shared(path)
        {
            // A companion's directory is a subdirectory of its task's directory.
            *path = Path::new("..").join(&path);
        }
        Some(Mount { target: target.to_owned(), source })
    };
    mounts.iter().filter_map(own).collect()
}

/// Maximum bytes that `$(NAME)` may insert in one container. The kernel starts no program with more.
const INSERTED_MAX: usize = 6 << 20;

/// Names and values of variables.
type Variables = Vec<(String, String)>;

/// Adds the variables from files below [`VARIABLES`] to the environment, and expands `$(NAME)` in the arguments
/// and the other variables. This process must be in the container.
pub(crate) fn with_variables(
    mounts: &[Mount],
    arguments: &[String],
    env: &[(String, String)],
) -> setup_error::Result<(Vec<String>, Variables)> {
    let mut inserted = 0;
    let read = |(index, mount): (usize, &Mount)| {
        let is_file = matches!(mount.source, Source::File { .. });
        let name = mount.target.strip_prefix(VARIABLES).filter(|_name| is_file)?.to_owned();
        let value = value(&mount.target).and_then(|value| {
            let (reference, values) = (format!("$({name})"), env.iter().map(|(_, text)| text));
            let uses = arguments.iter().chain(values).map(|text| text.matches(&reference).count());
            inserted = uses.sum::<usize>().saturating_mul(value.len()).saturating_add(inserted);
            if inserted > INSERTED_MAX { Err(rustix::io::Errno::TOOBIG.into()) } else { Ok(value) }
        });
        let value = value.of(Part::Mount(setup_error::place(index)));
        Some(value.map(|value| (name, value)))
    };
    let variables = mounts.iter().enumerate().filter_map(read);
    let variables = variables.collect::<setup_error::Result<Variables>>()?;
    let others = env.iter().filter(|(name, _)| variables.iter().all(|(own, _)| own != name));
    let mut env: Vec<_> =
        others.map(|(name, text)| (name.clone(), replaced(text, &variables))).collect();
    let arguments = arguments.iter().map(|text| replaced(text, &variables)).collect();
    env.extend(variables);
    Ok((arguments, env))
}

/// The content of a variable's file. Links are refused: this process still has all privileges, and the container
/// may have put a link to `/proc` in the path.
fn value(path: &str) -> std::io::Result<String> {
    let value = contents::read(path, ResolveFlags::NO_SYMLINKS)?;
    Ok(String::from_utf8_lossy(&value).into_owned())
}

/// Replaces each `$(NAME)` in the text with the variable's value. Inserted values are not expanded again.
///
/// In the run of dollar signs before the `(NAME)` of a variable, each pair stands for one literal sign. `$$(NAME)`
/// therefore becomes `$(NAME)`. All other dollar signs stay.
fn replaced(text: &str, variables: &[(String, String)]) -> String {
    let mut parts = text.split("$(");
    let mut previous = parts.next().unwrap_or_default();
    let mut out = previous.to_owned();
    for part in parts {
        let found = variables
            .iter()
            .find_map(|(name, value)| Some([value, part.strip_prefix(name)?.strip_prefix(')')?]));
        let signs = previous.len() - previous.trim_end_matches('$').len();
        if found.is_some() {
            out.truncate(out.len() - signs.div_ceil(2));
        }
        out.extend(found.filter(|_| signs.is_multiple_of(2)).unwrap_or(["$(", part]));
        previous = part;
    }
    out
}

/// The arguments and variables of a program, with the bytes of the file [`VALUES`] if the container has one.
pub(crate) fn with_values(
    mounts: &[Mount],
    arguments: Vec<String>,
    env: Variables,
) -> setup_error::Result<(Vec<OsString>, BTreeMap<OsString, OsString>)> {
    let mut env: BTreeMap<OsString, OsString> =
        env.into_iter().map(|it| (it.0.into(), it.1.into())).into_map();
    if let Some(index) = mounts.iter().position(|it| it.target == VALUES) {
        let file = contents::read(VALUES, ResolveFlags::NO_SYMLINKS)
            .of(Part::Mount(setup_error::place(index)))?;
        let mut texts = file.split(|it| *it == 0).map(|it| OsStr::from_bytes(it).to_owned());
        env.extend(std::iter::from_fn(|| texts.next().zip(texts.next())));
    }
    let replaced = |word: String| {
        env.get(OsStr::new(&format!("={word}"))).cloned().unwrap_or_else(|| word.into())
    };
    let arguments = arguments.into_iter().map(replaced).collect();
    env.retain(|name, _| !name.as_bytes().starts_with(b"="));
    Ok((arguments, env))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_known_variables_are_replaced_and_only_once() {
        let variables =
            [("A", "$(B)"), ("B", "b")].map(|(name, value)| (name.into(), value.into()));
        assert_eq!(replaced("$(A) $(B)$(AB) $(date) $(", &variables), "$(B) b$(AB) $(date) $(");
    }

    #[test]
    fn a_doubled_dollar_sign_escapes_a_known_variable() {
        let variables = [("A".to_owned(), "a$".to_owned())];
        for (text, want) in [
            ("$$(A) $$$(A) $$$$(A)", "$(A) $a$ $$(A)"),
            ("$(A)$(A)$$(A)", "a$a$$(A)"),
            ("$$ $$(B)", "$$ $$(B)"),
        ] {
            assert_eq!(replaced(text, &variables), want, "{text}");
        }
    }

    #[test]
    fn a_variable_is_not_read_through_a_link() {
        let dir = tempfile::tempdir().unwrap();
        let dir = dir.path().canonicalize().unwrap();
        std::fs::write(dir.join("file"), "value").unwrap();
        std::os::unix::fs::symlink("file", dir.join("link")).unwrap();
        let read = |name: &str| value(dir.join(name).to_str().unwrap()).ok();
        assert_eq!([read("file"), read("link")], [Some("value".to_owned()), None]);
    }

    #[test]
    fn a_companion_gets_only_its_own_mounts() {
        let mount = |target: &str| Mount { target: target.to_owned(), source: Source::Own {} };
        let all = ["/data", "/.swarm/containers/a/data", "/.swarm/containers/ab/logs"].map(mount);
        assert_eq!(mounts_below(&all, "/.swarm/containers/a"), [mount("/data")]);
    }
}
