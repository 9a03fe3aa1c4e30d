//! Contexts: the remote clusters that this user has logged in to.
//!
//! Each context is a directory in `~/.config/swarm/contexts`. Its PEM files have the names that Docker expects.

mod code;

use std::fs::{self, DirBuilder};
use std::io::{self, ErrorKind, Write as _};
use std::os::unix::fs::DirBuilderExt as _;
use std::path::{Path, PathBuf};

use serde::{Deserialize, Serialize};
use swarm_model::name::Name;
use swarm_model::ordering::OrderBy as _;
use swarm_native::client_files::PEM_FILES;
use swarm_native::types::PortInfo;
use swarm_net::port::{Connector, KeyAndCertificate};

use crate::exit::{Exit, Failure};

pub(crate) use code::Code;

/// The name that stands for the node of this machine.
pub(crate) const LOCAL: &str = "local";
const SETTINGS: &str = "context.json";
const AUTHORITY: &str = PEM_FILES[0];
const CERTIFICATE: &str = PEM_FILES[1];
const KEY: &str = PEM_FILES[2];
/// The file with the name of the context in use. No context can have this name.
const CURRENT: &str = ".current";

/// The content of [`SETTINGS`].
#[derive(Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase")]
pub(crate) struct Settings {
    pub(crate) subject: String,
    /// The addresses that the user has given. They replace those of the managers.
    pub(crate) addresses: Vec<String>,
    /// The address that answered last.
    pub(crate) preferred: Option<String>,
    /// The credential, unless that is the key.
    pub(crate) token: Option<String>,
    /// What the cluster said last about its port.
    pub(crate) port: PortInfo,
    /// Whether `swarm login` has made the context. Each login replaces its key.
    #[serde(default)]
    pub(crate) is_login: bool,
    /// The site whose addresses these are. Each request names it, since the key is valid on other clusters too.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) site: Option<Name>,
}

impl std::fmt::Debug for Settings {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "Settings({})", self.subject)
    }
}

impl Settings {
    /// The addresses in the order in which they are tried.
    pub(crate) fn candidates(&self) -> Vec<String> {
        let mut all =
            if self.addresses.is_empty() { &self.port.managers } else { &self.addresses }.clone();
        if self.is_login && !self.addresses.is_empty() {
            all.extend(
                self.port.managers.iter().filter(|it| !self.addresses.contains(it)).cloned(),
            );
        }
        let first = all.iter().position(|it| Some(it) == self.preferred.as_ref());
        all.rotate_left(first.unwrap_or(0));
        all
    }
}

/// The files of a context, which need not exist.
#[derive(Debug, Clone)]
pub(crate) struct Context {
    pub(crate) name: String,
    pub(crate) dir: PathBuf,
}

fn root() -> Result<PathBuf, Failure> {
    let path = |name| std::env::var_os(name).map(PathBuf::from).filter(|it| it.is_absolute());
    let base = path("XDG_CONFIG_HOME").or_else(|| Some(path("HOME")?.join(".config")));
    let base = base.ok_or_else(|| Failure::usage("contexts need HOME or XDG_CONFIG_HOME"))?;
    Ok(base.join("swarm/contexts"))
}

fn cannot(verb: &str, path: &Path, error: impl std::fmt::Display) -> Failure {
    Failure::failed(format!("cannot {verb} {}: {error}", path.display()))
}

/// Replaces a file atomically. Only its owner can read it.
fn write(dir: &Path, name: &str, text: &str) -> Result<(), Failure> {
    let replace = || -> io::Result<()> {
        DirBuilder::new().recursive(true).mode(0o700).create(dir)?;
        let mut file = tempfile::NamedTempFile::new_in(dir)?;
        file.write_all(text.as_bytes())?;
        file.as_file().sync_all()?;
        Ok(file.persist(dir.join(name)).map(drop)?)
    };
    replace().map_err(|error| cannot("write", &dir.join(name), error))
}

/// The name that `swarm context use` has stored.
pub(crate) fn current() -> Option<String> {
    Some(fs::read_to_string(root().ok()?.join(CURRENT)).ok()?.trim().to_owned())
}

/// Stores the name for [`current`].
pub(crate) fn set_current(name: &str) -> Result<(), Failure> {
    write(&root()?, CURRENT, name)
}

impl Context {
    pub(crate) fn named(name: &str) -> Result<Self, Failure> {
        let is_plain = name.starts_with(|it: char| it.is_ascii_alphanumeric())
            && name.chars().all(|it| it.is_ascii_alphanumeric() || "-_.".contains(it));
        if !is_plain || name.len() > 63 || name == LOCAL {
            return Err(Failure::usage(format!(
                "the name of a context has up to 63 letters, digits and - _ . and is not \"{LOCAL}\""
            )));
        }
        Ok(Self { name: name.to_owned(), dir: root()?.join(name) })
    }

    /// All contexts, by name.
    pub(crate) fn all() -> Result<Vec<Self>, Failure> {
        let root = root()?;
        let entries = match fs::read_dir(&root) {
            Err(error) if error.kind() == ErrorKind::NotFound => return Ok(Vec::new()),
            entries => entries.map_err(|error| cannot("read", &root, error))?,
        };
        let named = entries.flatten().filter_map(|it| Self::named(it.file_name().to_str()?).ok());
        let mut all: Vec<_> = named.filter(Self::exists).collect();
        all.order_by(|a, b| a.name.cmp(&b.name));
        Ok(all)
    }

    pub(crate) fn exists(&self) -> bool {
        self.dir.join(SETTINGS).exists()
    }

    fn require(&self) -> Result<(), Failure> {
        let message = format!("there is no context {}: see `swarm context ls`", self.name);
        if self.exists() { Ok(()) } else { Err(Failure::new(Exit::NotFound, message)) }
    }

    fn read(&self, name: &str) -> Result<String, Failure> {
        let path = self.dir.join(name);
        fs::read_to_string(&path).map_err(|error| cannot("read", &path, error))
    }

    pub(crate) fn settings(&self) -> Result<Settings, Failure> {
        self.require()?;
        serde_json::from_str(&self.read(SETTINGS)?)
            .map_err(|error| cannot("read", &self.dir.join(SETTINGS), error))
    }

    pub(crate) fn save(&self, settings: &Settings) -> Result<(), Failure> {
        write(&self.dir, AUTHORITY, &settings.port.certificate)?;
        write(&self.dir, SETTINGS, &format!("{:#}\n", serde_json::json!(settings)))
    }

    pub(crate) fn key(&self) -> Result<KeyAndCertificate, Failure> {
        Ok(KeyAndCertificate { key: self.read(KEY)?, certificate: self.read(CERTIFICATE)? })
    }

    pub(crate) fn create_key(&self) -> Result<KeyAndCertificate, Failure> {
        let own =
            KeyAndCertificate::for_client().map_err(|error| Failure::failed(error.to_string()))?;
        self.store_key(&own).map(|()| own)
    }

    pub(crate) fn store_key(&self, own: &KeyAndCertificate) -> Result<(), Failure> {
        write(&self.dir, KEY, &own.key)?;
        write(&self.dir, CERTIFICATE, &own.certificate)
    }

    /// The files with the client's certificate and its key.
    pub(crate) fn key_files(&self) -> [String; 2] {
        [CERTIFICATE, KEY].map(|it| self.dir.join(it).to_string_lossy().into_owned())
    }

    pub(crate) fn connector(&self, settings: &Settings) -> Result<Connector, Failure> {
        Connector::new(&settings.port.certificate, Some(&self.key()?))
            .map_err(|error| cannot("use", &self.dir, error))
    }

    pub(crate) fn remove(&self) -> Result<(), Failure> {
        self.require()?;
        if current().as_ref() == Some(&self.name) {
            let path = root()?.join(CURRENT);
            fs::remove_file(&path).map_err(|error| cannot("remove", &path, error))?;
        }
        fs::remove_dir_all(&self.dir).map_err(|error| cannot("remove", &self.dir, error))
    }
}
