//! Something that a test needs, and how to find out whether this machine has it.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};
use std::sync::{Mutex, PoisonError};

/// Where `.ci/install` puts tools that do not belong in `PATH`.
const INSTALLED: &str = "/usr/local/lib/swarm-tests";

/// Something that a test needs.
#[derive(Debug, Clone, Copy)]
pub enum Need {
    /// A program in `PATH`.
    Program(&'static str),
    /// A program of at least this major and minor version, and the shell command that prints its version.
    Version(&'static str, [u32; 2], &'static str),
    /// A file or directory.
    File(&'static str),
    /// A file or directory of `.ci/install`. The first part of its path is the argument that installs it.
    Installed(&'static str),
    /// A description, and a shell command that succeeds if the need is met.
    Script(&'static str, &'static str),
    /// A description, and a function that tells whether the need is met.
    Probe(&'static str, fn() -> bool),
    /// Several needs. Each is only checked if those before it are met.
    All(&'static [Need]),
    /// A need that no installation meets, such as an architecture. Without it, even CI ignores the test.
    Optional(&'static Need),
}

impl Need {
    /// Whether the need is met. A test may use this to check more, but never to check nothing.
    pub fn is_met(self) -> bool {
        self.missing().is_none()
    }

    /// The place of the first [`Self::Installed`] part.
    ///
    /// # Panics
    /// If there is no such part.
    pub fn path(self) -> PathBuf {
        self.installed().expect("the need names an installed tool")
    }

    fn installed(self) -> Option<PathBuf> {
        match self {
            Self::Installed(name) => Some(Path::new(INSTALLED).join(name)),
            Self::All(parts) => parts.iter().find_map(|part| part.installed()),
            Self::Optional(need) => need.installed(),
            _ => None,
        }
    }

    /// The description of the first optional part that is not met.
    pub(crate) fn excuse(self) -> Option<String> {
        match self {
            Self::All(parts) => parts.iter().find_map(|part| part.excuse()),
            Self::Optional(need) => need.missing(),
            _ => None,
        }
    }

    /// The description of the first part that is not met.
    pub fn missing(self) -> Option<String> {
        match self {
            Self::Program(name) => (!is_in_path(name)).then(|| name.to_owned()),
            Self::Version(name, least @ [major, minor], command) => {
                let found = output_of(command).and_then(|text| first_version(&text));
                (found < Some(least)).then(|| format!("{name} {major}.{minor} or later"))
            }
            Self::File(path) => (!Path::new(path).exists()).then(|| path.to_owned()),
            Self::Installed(name) => {
                (!self.path().exists()).then(|| format!("{INSTALLED}/{name} (see .ci/install)"))
            }
            Self::Script(what, command) => output_of(command).is_none().then(|| what.to_owned()),
            Self::Probe(what, is_met) => (!is_met()).then(|| what.to_owned()),
            Self::All(parts) => parts.iter().find_map(|part| part.missing()),
            Self::Optional(need) => need.missing(),
        }
    }
}

fn is_in_path(program: &str) -> bool {
    let path = std::env::var_os("PATH").unwrap_or_default();
    std::env::split_paths(&path).any(|dir| dir.join(program).is_file())
}

/// The output of a shell command, if it succeeds. Each command runs once.
fn output_of(command: &'static str) -> Option<String> {
    static KNOWN: Mutex<BTreeMap<&str, Option<String>>> = Mutex::new(BTreeMap::new());
    let run = || {
        let done =
            Command::new("/bin/sh").args(["-c", command]).stdin(Stdio::null()).output().ok()?;
        done.status.success().then(|| String::from_utf8_lossy(&done.stdout).into_owned())
    };
    KNOWN.lock().unwrap_or_else(PoisonError::into_inner).entry(command).or_insert_with(run).clone()
}

fn first_version(text: &str) -> Option<[u32; 2]> {
    text.split(|c: char| !c.is_ascii_digit() && c != '.').find_map(|word| {
        let mut numbers = word.split('.').map(str::parse);
        Some([numbers.next()?.ok()?, numbers.next()?.ok()?])
    })
}
