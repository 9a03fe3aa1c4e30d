//! `swarm stack deploy`: runs the services of Compose files.

use clap::{Args, ValueEnum};
use swarm_model::name::Name;

use super::builds::Builds;
use super::sources::Sources;
use crate::args::Global;
use crate::client::Client;
use crate::commands::apply::{Change, ChangeOptions, Digest};
use crate::commands::service::with_registry_auth;
use crate::exit::Failure;

/// Create or update the services of Compose files
///
/// Creates missing services, networks, volumes, configs and secrets, and updates objects that differ from the
/// files, in one atomic step. Then waits until the services run. If no object differs, the command changes
/// nothing. Names are prefixed with the stack's name, like shop_web. Images of services with `build` and without
/// `image` are built first.
///
/// If a file has an error, the command shows the line and changes nothing. Keys that have no effect get a warning
/// with their line.
///
/// JSON fields: Revision Objects Warnings Plan.
#[derive(Debug, Args)]
#[command(after_help = "Examples:\n  \
    swarm stack deploy -c compose.yaml shop\n  \
    swarm stack deploy -c compose.yaml -c production.yaml --prune shop\n  \
    swarm stack deploy --dry-run -c compose.yaml shop")]
pub(crate) struct Deploy {
    #[command(flatten)]
    options: DeployOptions,
    #[command(flatten)]
    change: ChangeOptions,
}

// The options that describe what is deployed.
#[derive(Debug, Args)]
#[command(arg(with_registry_auth()))]
pub(crate) struct DeployOptions {
    #[command(flatten)]
    sources: Sources,
    #[command(flatten)]
    builds: Builds,
    /// Remove the stack's objects that the files no longer declare, except volumes
    #[arg(long)]
    prune: bool,
    /// When the tags of images are looked up: at each deployment, or only if the name of the image has changed
    #[arg(long, value_enum, default_value = "always", hide_possible_values = true)]
    #[arg(value_name = "always|changed|never")]
    resolve_image: Resolve,
    #[command(flatten)]
    digest: Digest,
    /// Name of the stack
    stack: Name,
}

/// When the tag of an image is looked up.
#[derive(Debug, Clone, Copy, PartialEq, Eq, ValueEnum)]
enum Resolve {
    Always,
    Changed,
    /// Acts like `changed`. A tag must be looked up at least once, because all nodes have to run the same image.
    Never,
}

impl Deploy {
    /// Deploys the stack, prints the changes, and waits until the services run.
    ///
    /// # Errors
    /// When a file has mistakes, the node refuses, or the timeout expires.
    pub(super) async fn run(self, client: &Client, global: &Global) -> Result<(), Failure> {
        self.options.make(client, global, &self.change).await
    }
}

impl DeployOptions {
    /// Makes or plans the deployment.
    ///
    /// # Errors
    /// When a file has mistakes, the change would be refused, or a task would not run.
    pub(crate) async fn make(
        &self,
        client: &Client,
        global: &Global,
        how: &ChangeOptions,
    ) -> Result<(), Failure> {
        let (mut content, project, rendered) = self.sources.collect(&self.stack)?;
        let digest = self.digest.of_stack(&rendered.objects)?;
        self.builds.run(client, rendered, &mut content, how.dry_run).await?;
        project.upload(client, &content).await?;
        let pull = self.resolve_image == Resolve::Always;
        let switches = [("prune", self.prune), ("pull", pull), ("dry-run", how.dry_run)];
        let switches = switches.into_iter().filter(|(_, is_set)| *is_set);
        let query: Vec<_> = switches.map(|(name, _)| (name, "true")).collect();
        let ChangeOptions { format, wait, guard, .. } = how;
        let request = crate::commands::apply::Declaration::Stack(&self.stack, &content);
        let change = Change { request, query: &query, guard, digest: Some(&digest), format, wait };
        change.make(client, global).await
    }
}
