//! The global options, which select the node that a command talks to.

use std::path::{Path, PathBuf};

use clap::builder::{OsStringValueParser, TypedValueParser as _};

use crate::client::{Client, Endpoint};
use crate::data_dir::{SYSTEM_DATA_DIR, users_data_dir};
use crate::exit::Failure;

/// Environment variable with the data directory, used if the option is not given.
const DATA_DIR: &str = "SWARM_DATA_DIR";

/// Options of every command.
#[derive(Debug, Clone, clap::Args)]
pub(crate) struct Global {
    /// The node's data directory [default: /var/lib/swarm for root, else ~/.local/share/swarm]
    #[arg(long, env = DATA_DIR, hide_env_values = true, global = true, value_name = "DIR")]
    #[arg(value_parser = OsStringValueParser::new().map(PathBuf::from))]
    #[arg(help_heading = "Global options")]
    data_dir: Option<PathBuf>,
    /// The node to talk to, unix:///PATH/swarm.sock [default: the socket in the data directory]
    #[arg(long, env = "SWARM_HOST", hide_env_values = true, global = true, value_name = "HOST")]
    #[arg(help_heading = "Global options")]
    host: Option<String>,
}

impl Global {
    /// The data directory as an absolute path.
    ///
    /// # Errors
    /// When the given path is empty or not a directory, or when no path was given and there is no home directory.
    pub(crate) fn data_dir(&self) -> Result<PathBuf, Failure> {
        let dir = match self.given_dir() {
            Some(dir) if dir.as_os_str().is_empty() => {
                return Err(Failure::usage("--data-dir is empty: name a directory"));
            }
            Some(dir) => dir.to_owned(),
            None if rustix::process::geteuid().is_root() => PathBuf::from(SYSTEM_DATA_DIR),
            None => users_data_dir().ok_or_else(|| {
                Failure::usage("HOME is not set: name a directory with --data-dir")
            })?,
        };
        if dir.exists() && !dir.is_dir() {
            let message = format!("--data-dir {} is not a directory", dir.display());
            return Err(Failure::usage(message));
        }
        std::path::absolute(&dir)
            .map_err(|error| Failure::usage(format!("--data-dir {}: {error}", dir.display())))
    }

    /// The data directory from the option or the variable. An empty variable counts as unset.
    fn given_dir(&self) -> Option<&Path> {
        let is_unset = || std::env::var_os(DATA_DIR).is_some_and(|dir| dir.is_empty());
        self.data_dir.as_deref().filter(|dir| !dir.as_os_str().is_empty() || !is_unset())
    }

    /// The address of the node that the command talks to.
    ///
    /// # Errors
    /// When `--host` is invalid. If `--host` is not given, the errors of [`Self::data_dir`].
    pub(crate) fn endpoint(&self) -> Result<Endpoint, Failure> {
        match self.host.as_deref() {
            Some(host) if !host.is_empty() => Endpoint::parse(host),
            _ => Ok(Endpoint::of_data_dir(&self.data_dir()?)),
        }
    }

    /// A client of the node that the command talks to.
    ///
    /// # Errors
    /// The same as for [`Self::endpoint`].
    pub(crate) fn client(&self) -> Result<Client, Failure> {
        self.endpoint().map(Client::new)
    }

    /// Whether `--host` or `SWARM_HOST` names a node. An empty value counts as unset.
    pub(crate) fn names_host(&self) -> bool {
        self.host.as_deref().is_some_and(|host| !host.is_empty())
    }

    /// The command `swarm`, followed by `--data-dir` if a data directory was given. It is used in hints.
    pub(crate) fn invocation(&self) -> String {
        let quoted = |path: &Path| format!("swarm --data-dir {}", path.display());
        self.given_dir().map_or_else(|| "swarm".to_owned(), quoted)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_file_is_refused_as_data_directory() {
        let file = tempfile::NamedTempFile::new().expect("is made");
        let global = Global { data_dir: Some(file.path().to_owned()), host: None };
        let failure = global.data_dir().expect_err("is a file");
        assert!(failure.message.contains("is not a directory"), "{failure}");
    }
}
