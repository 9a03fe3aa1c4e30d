//! `swarm registry logout`: removes the login for a registry.

use clap::Args;
use swarm_model::kind::Kind;

use super::{host, object_name};
use crate::client::Client;
use crate::commands::object;
use crate::exit::{Exit, Failure};

/// Remove the login that all nodes use for a registry
#[derive(Debug, Args)]
#[command(after_help = "Example:\n  swarm registry logout registry.example")]
pub(crate) struct Logout {
    /// Host and port of the registry, as in the names of its images
    #[arg(default_value = "docker.io")]
    registry: String,
}

impl Logout {
    /// Removes the login.
    ///
    /// # Errors
    /// When no login is stored for the registry.
    pub(super) async fn run(self, client: &Client) -> Result<(), Failure> {
        let registry = host(&self.registry);
        let path = object::path(Kind::Secret, &object_name(registry));
        match client.delete(&path, &[]).await {
            Err(failure) if failure.is_not_found() => {
                let message = format!("the cluster has no login for {registry}");
                Err(Failure::new(Exit::NotFound, message))
            }
            removed => removed.map(drop),
        }
    }
}
