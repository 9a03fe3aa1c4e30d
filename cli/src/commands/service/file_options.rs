//! The options for configs and secrets, which tasks get as files.

use clap::Args;
use swarm_model::config::ConfigSpec;
use swarm_model::id::ObjectId;
use swarm_model::kind::Declaration;
use swarm_model::runtime::{ConfigReference, Program, SecretReference};
use swarm_model::secret::SecretSpec;
use swarm_options::config_mount::{self, ConfigMount};

use super::lists::{remove, replace};
use crate::client::Client;
use crate::commands::object::{self, Entry};
use crate::exit::Failure;

fn secret(text: &str) -> Result<ConfigMount, String> {
    config_mount::read("secret", text)
}

/// Configs and secrets to add. A new file replaces an existing file with the same path.
#[derive(Debug, Clone, Default, Args)]
#[command(next_help_heading = "Process")]
pub(super) struct Files {
    /// Give tasks a config as a file in $SWARM_CONFIGS_DIR; in containers, the file can be at any path, like
    /// target=/etc/app.conf; may be repeated
    #[arg(
        long = "config",
        value_name = "NAME|source=NAME,target=FILE,uid=N,gid=N,mode=0444",
        value_parser = config_mount::parse
    )]
    configs: Vec<ConfigMount>,
    /// Give tasks a secret as a file in $SWARM_SECRETS_DIR (/run/secrets in containers); may be repeated
    #[arg(
        long = "secret",
        value_name = "NAME|source=NAME,target=FILE,uid=N,gid=N,mode=0444",
        value_parser = secret
    )]
    secrets: Vec<ConfigMount>,
}

/// Configs and secrets to remove.
#[derive(Debug, Clone, Default, Args)]
#[command(next_help_heading = "Process")]
pub(super) struct RemovedFiles {
    /// Remove a config by its name; may be repeated
    #[arg(long, value_name = "NAME")]
    config_rm: Vec<String>,
    /// Remove a secret by its name; may be repeated
    #[arg(long, value_name = "NAME")]
    secret_rm: Vec<String>,
}

impl RemovedFiles {
    /// Removes the files from `program`.
    pub(super) fn apply(&self, program: &mut Program) {
        remove("config", &mut program.configs, &self.config_rm, |file, name| {
            file.name == *name || file.config.to_string() == *name
        });
        remove("secret", &mut program.secrets, &self.secret_rm, |file, name| {
            file.name == *name || file.secret.to_string() == *name
        });
    }
}

impl Files {
    /// Adds the files to `program`.
    ///
    /// # Errors
    /// When a config or secret does not exist.
    pub(super) async fn apply(self, client: &Client, program: &mut Program) -> Result<(), Failure> {
        let mut configs = Vec::new();
        for ConfigMount { source, target, uid, gid, mode } in self.configs {
            let (config, name) = find::<ConfigSpec>(client, &source).await?;
            configs.push(ConfigReference { config, name, target, uid, gid, mode, version: None });
        }
        let mut secrets = Vec::new();
        for ConfigMount { source, target, uid, gid, mode } in self.secrets {
            let (secret, name) = find::<SecretSpec>(client, &source).await?;
            secrets.push(SecretReference { secret, name, target, uid, gid, mode, version: None });
        }
        replace(&mut program.configs, configs, |one, other| {
            one.target.trim_start_matches('/') == other.target.trim_start_matches('/')
        });
        replace(&mut program.secrets, secrets, |one, other| one.target == other.target);
        Ok(())
    }
}

/// Id and name of an object.
async fn find<S: Declaration>(
    client: &Client,
    reference: &str,
) -> Result<(ObjectId, String), Failure> {
    let found: Entry<S> = client.get(&object::path(S::KIND, reference), &[]).await?;
    Ok((found.id, found.spec.name().to_string()))
}
