//! Reads the Compose files of a stack, and substitutes this process's environment variables in them.

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};

use clap::Args;
use swarm_manifest::compose::{self, Build, External, Request, Warning};
use swarm_model::name::Name;
use swarm_native::types::ApplyRequest;

use crate::commands::shared::machine::Machine;
use crate::exit::Failure;
use crate::output;

/// The files that are looked for if the user names no file; the first one that exists is read. Each is paired with
/// its override file.
const DEFAULTS: [(&str, &str); 4] = [
    ("compose.yaml", "compose.override.yaml"),
    ("compose.yml", "compose.override.yml"),
    ("docker-compose.yml", "docker-compose.override.yml"),
    ("docker-compose.yaml", "docker-compose.override.yaml"),
];

// The options that select a stack's files and profiles.
#[derive(Debug, Clone, Args)]
pub(super) struct Sources {
    /// Compose file; - is stdin. Further files are merged into the first. -f is the same
    /// [default: compose.yaml in this directory]
    #[arg(short = 'c', long = "compose-file", value_name = "FILE", value_delimiter = ',')]
    #[arg(short_alias = 'f', alias = "file")]
    files: Vec<PathBuf>,
    /// Also include the services of this profile; may be repeated; '*' is all [default: $COMPOSE_PROFILES]
    #[arg(long = "profile", value_name = "NAME", env = "COMPOSE_PROFILES", hide_env = true)]
    #[arg(value_delimiter = ',')]
    profiles: Vec<String>,
}

/// What the files of a stack declare.
pub(super) struct Content {
    pub(super) request: ApplyRequest,
    pub(super) builds: Vec<Build>,
    pub(super) externals: Vec<External>,
    /// The project directory.
    pub(super) folder: PathBuf,
}

impl Sources {
    /// The content of the files. Prints warnings about keys without effect.
    ///
    /// # Errors
    /// When the files have mistakes. The message lists all mistakes with their lines.
    pub(super) fn objects(&self, stack: &Name) -> Result<Content, Failure> {
        let (translated, folder) =
            self.read(stack, |it| Ok((compose::translate(it, &Machine)?, it.folder.to_owned())))?;
        warn(&translated.warnings);
        let request = ApplyRequest {
            configs: translated.configs,
            secrets: translated.secrets,
            volumes: translated.volumes,
            networks: translated.networks,
            services: translated.services,
            ..ApplyRequest::default()
        };
        Ok(Content { request, builds: translated.builds, externals: translated.externals, folder })
    }

    /// The files merged into one. Variables are only substituted if `replaces` is set.
    ///
    /// # Errors
    /// The same as for [`Self::objects`].
    pub(super) fn merged(&self, replaces: bool) -> Result<String, Failure> {
        let stack = "stack".parse().map_err(|error| Failure::usage(format!("{error}")))?;
        let (text, warnings) =
            self.read(&stack, |request| compose::merged(request, &Machine, replaces))?;
        warn(&warnings);
        Ok(text)
    }

    fn read<T>(
        &self,
        stack: &Name,
        read: impl FnOnce(&Request<'_>) -> Result<T, compose::Error>,
    ) -> Result<T, Failure> {
        let files = if self.files.is_empty() { defaults()? } else { self.files.clone() };
        let first = files.first().filter(|file| file.to_str() != Some("-"));
        let first = first.map_or(Path::new("stdin"), PathBuf::as_path);
        let folder = std::path::absolute(first)
            .map_err(|error| Failure::usage(format!("{}: {error}", first.display())))?;
        let profiles: BTreeSet<String> = self.profiles.iter().cloned().collect();
        let folder = folder.parent().unwrap_or(Path::new("/"));
        let request = Request { stack, files: &files, folder, profiles: &profiles };
        read(&request).map_err(|error| {
            let mut faults = error.faults.iter().map(ToString::to_string);
            let mut failure = Failure::usage(faults.next().unwrap_or_default());
            failure.others.extend(faults);
            failure
        })
    }
}

fn warn(warnings: &[Warning]) {
    warnings.iter().for_each(|warning| output::warning(&warning.to_string()));
}

/// The Compose file of this directory, and its override file.
fn defaults() -> Result<Vec<PathBuf>, Failure> {
    let found = DEFAULTS.iter().find(|(file, _)| Path::new(file).is_file());
    let (file, other) = found.ok_or_else(|| {
        Failure::usage("there is no compose.yaml in this directory: name a file with -c")
    })?;
    let other = Path::new(other).is_file().then_some(*other);
    Ok([*file].into_iter().chain(other).map(PathBuf::from).collect())
}
