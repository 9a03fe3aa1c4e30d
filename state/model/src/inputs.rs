//! Inputs: the variables, files and images that a task's node looks up by name.
//!
//! A template names its sources and has none of their values, so a changed source replaces no task. Files change
//! in place, and a container gets the variables that are current at its start.

use std::collections::{BTreeMap, BTreeSet};

use serde::{Deserialize, Serialize};

use crate::name::Name;
use crate::namespace::Namespace;
use crate::resource::ResourceKey;
use crate::spec_error::SpecError;
use crate::units::Bytes;

/// Maximum size of one container's variables and expanded arguments. The kernel accepts no more by default.
pub const VALUES_BYTES_MAX: usize = 2 << 20;

/// A file with this target has names and values of variables, each followed by a NUL. A name like `=WORD` gives
/// the replacement for the argument `WORD`.
pub const VALUES: &str = "/.swarm/values";

const SOURCES_MAX: usize = 256;

/// The inputs of a task.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(utoipa::ToSchema))]
#[serde(rename_all = "PascalCase", default)]
pub struct InputsSpec {
    /// The variables of each container, by its name. In the command of such a container,
    /// `$(NAME)` is the value of a variable, and `$$` is `$`.
    pub containers: BTreeMap<String, EnvironmentSpec>,
    /// The settings of anonymous volumes, by their keys.
    pub directories: BTreeMap<Name, DirectorySpec>,
    /// The group that owns the files of volumes, and may write to them.
    pub group: Option<u32>,
    /// Whether the files of a volume stay as they are if its directory already belongs to the group.
    pub trusts_root: bool,
    /// When the nodes ask a registry, by the name of the image.
    pub pull: BTreeMap<String, PullPolicy>,
    /// Sources with logins for registries, in the format of Docker's `config.json`.
    pub logins: Vec<SourceSpec>,
    /// The task fails if its writable layers and anonymous volumes exceed this size.
    #[serde(rename = "DiskLimitBytes")]
    pub disk_limit: Option<Bytes>,
    /// Annotations that the task can read.
    pub annotations: BTreeMap<String, String>,
}

/// When a node asks the registry for an image.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(utoipa::ToSchema))]
#[serde(rename_all = "lowercase")]
pub enum PullPolicy {
    /// If the cluster lacks the image.
    #[default]
    Missing,
    /// For each new task.
    Always,
    /// The task waits until the cluster has the image.
    Never,
}

/// A table of values in the task's namespace: a resource, or facts that the catalog derives.
#[derive(Debug, Clone, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(utoipa::ToSchema))]
#[serde(rename_all = "PascalCase", default)]
pub struct SourceSpec {
    /// The kind, like `ConfigMap`.
    pub kind: String,
    /// The name.
    pub name: String,
}

/// One variable or file, or one for each key of a source.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(utoipa::ToSchema))]
#[serde(rename_all = "PascalCase", default)]
pub struct ItemSpec {
    /// The name of the variable or the path of the file; a prefix if the item stands for all keys.
    pub name: String,
    /// The value, if there is no source. In a variable, `$(NAME)` is the value of an earlier variable.
    pub text: String,
    /// Where the value comes from.
    pub source: Option<SourceSpec>,
    /// The key in the source; all keys when unset.
    pub key: Option<String>,
    /// Whether the source or the key may be missing. Otherwise the task waits.
    pub optional: bool,
    /// The permission bits of a file.
    pub mode: u32,
}

/// The variables of one container. A later variable replaces an earlier one of the same name.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(utoipa::ToSchema))]
#[serde(rename_all = "PascalCase", default)]
pub struct EnvironmentSpec {
    /// These come before the container's `Env`.
    pub defaults: Vec<ItemSpec>,
    /// These come after it.
    pub variables: Vec<ItemSpec>,
    /// Paths with `$(NAME)` that are appended to the sources of mounts, by the target in the container.
    pub subpaths: BTreeMap<String, String>,
    /// What the sources of bind mounts have to be, by the target in the container.
    pub kinds: BTreeMap<String, FileKind>,
}

/// The type of a file of the node. A container waits until its file has the type.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(utoipa::ToSchema))]
#[serde(rename_all = "kebab-case")]
pub enum FileKind {
    /// A directory.
    Directory,
    /// A regular file.
    File,
    /// A regular file, which is created if it is missing.
    NewFile,
    /// A Unix socket.
    Socket,
    /// A character device.
    CharacterDevice,
    /// A block device.
    BlockDevice,
}

/// An anonymous volume.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(utoipa::ToSchema))]
#[serde(rename_all = "PascalCase", default)]
pub struct DirectorySpec {
    /// If set, the volume is read-only and has these files, which change together.
    pub files: Option<Vec<ItemSpec>>,
    /// Whether a writable volume is in memory.
    pub in_memory: bool,
    /// The size of a volume in memory. A task fails if a volume on the disk exceeds it.
    #[serde(rename = "SizeBytes")]
    pub size: Option<Bytes>,
}

impl SourceSpec {
    /// The resource that the source names for a task of `namespace`.
    pub fn key(&self, namespace: &Namespace) -> ResourceKey {
        ResourceKey::new(&self.kind, namespace.as_str(), &self.name)
    }
}

impl InputsSpec {
    /// The items of all directories.
    pub fn files(&self) -> impl Iterator<Item = &ItemSpec> {
        self.directories.values().flat_map(|it| it.files.iter().flatten())
    }

    /// The items of all containers.
    pub fn variables(&self) -> impl Iterator<Item = &ItemSpec> {
        self.containers.values().flat_map(|it| it.defaults.iter().chain(&it.variables))
    }

    /// All sources.
    pub fn sources(&self) -> BTreeSet<&SourceSpec> {
        self.variables().chain(self.files()).flat_map(|it| &it.source).chain(&self.logins).collect()
    }

    /// Total size of the spec's strings, in bytes.
    pub(crate) fn weight(&self) -> usize {
        let source = |it: &SourceSpec| 2 + it.kind.len() + it.name.len();
        let items = self.variables().chain(self.files()).map(|it| {
            let from =
                it.source.as_ref().map_or(0, source) + it.key.as_ref().map_or(0, String::len);
            8 + it.name.len() + it.text.len() + from
        });
        let paths =
            self.containers.values().flat_map(|it| &it.subpaths).flat_map(|it| [it.0, it.1]);
        let paths = paths.chain(self.containers.values().flat_map(|it| it.kinds.keys()));
        let names =
            paths.chain(self.containers.keys()).chain(self.pull.keys()).map(|it| it.len() + 8);
        items.chain(names).chain(self.logins.iter().map(source)).sum::<usize>()
            + 64 * self.directories.len()
            + crate::labels::weight(&self.annotations)
    }

    /// Checks the rules that the types cannot express.
    ///
    /// # Errors
    /// The first invalid field.
    pub(crate) fn validate(&self, is_pod: bool) -> Result<(), SpecError> {
        let refuse =
            |reason: String| Err(SpecError::new("TaskTemplate.Runtime.Container.Inputs", reason));
        if !is_pod || self.group == Some(u32::MAX) {
            return refuse("needs Pod, and a valid group".to_owned());
        }
        if self.sources().len().max(self.directories.len()).max(self.containers.len()) > SOURCES_MAX
        {
            return refuse(format!(
                "at most {SOURCES_MAX} sources, directories and containers are allowed"
            ));
        }
        let is_named =
            |it: &&ItemSpec| it.source.is_none() || it.key.is_some() || !it.name.is_empty();
        if let Some(it) = self.files().filter(is_named).find(|it| !is_file_path(&it.name)) {
            return refuse(format!("{:?} must be a relative path without \"..\"", it.name));
        }
        match self.variables().filter(is_named).find(|it| !is_variable(&it.name)) {
            Some(it) => refuse(format!("{:?} is not the name of an environment variable", it.name)),
            None => Ok(()),
        }
    }
}

/// Whether a file of a directory may have this path. Names that begin with `..` are reserved for its versions.
pub fn is_file_path(path: &str) -> bool {
    let is_name = |name: &str| !matches!(name, "" | "." | "..") && name.len() <= 255;
    !path.starts_with("..")
        && !path.contains('\0')
        && path.split('/').count() <= 32
        && path.split('/').all(is_name)
}

/// Whether a variable may have this name.
pub fn is_variable(name: &str) -> bool {
    !name.is_empty() && !name.contains(['=', '\0'])
}

/// Replaces each `$(NAME)` of a known variable, and `$$` with `$`. `None` if the result is too long for a program.
pub fn expand(text: &str, variables: &BTreeMap<String, Vec<u8>>) -> Option<Vec<u8>> {
    let (mut out, mut rest) = (Vec::new(), text);
    // Only the last bytes of a text can lack a closing parenthesis, so the search for one stays linear.
    let unclosed = text.rsplit(')').next().map_or(0, str::len);
    while let Some((before, after)) = rest.split_once('$') {
        out.extend(before.bytes());
        match after
            .strip_prefix('(')
            .filter(|it| it.len() > unclosed)
            .and_then(|it| it.split_once(')'))
        {
            Some((name, behind)) => {
                match variables.get(name) {
                    Some(value) => out.extend(value),
                    None => out.extend(format!("$({name})").bytes()),
                }
                rest = behind;
            }
            None => {
                out.push(b'$');
                rest = after.strip_prefix('$').unwrap_or(after);
            }
        }
        if out.len() > VALUES_BYTES_MAX {
            return None;
        }
    }
    out.extend(rest.bytes());
    Some(out)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn references_are_expanded_once() {
        let known =
            BTreeMap::from([("A".to_owned(), b"$(B)".to_vec()), ("B".to_owned(), b"b".to_vec())]);
        for (text, expected) in [
            ("$(A)-$(B)", "$(B)-b"),
            ("$$(B) $$$(B) $B $", "$(B) $b $B $"),
            ("$(none$$) $(x$(B)) $()", "$(none$$) $(x$(B)) $()"),
            ("$(B) $(B$$", "b $(B$"),
        ] {
            assert_eq!(expand(text, &known).as_deref(), Some(expected.as_bytes()), "{text}");
        }
        let large = BTreeMap::from([("A".to_owned(), vec![1; 1 << 20])]);
        assert_eq!(expand("$(A)$(A)$(A)", &large), None);
    }
}
