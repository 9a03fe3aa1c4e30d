//! `swarm registry mirror`: alternative addresses at which all nodes reach a registry.

use clap::Args;
use swarm_images::Mirrors;
use swarm_model::config::ConfigSpec;
use swarm_model::encoding::Format;
use swarm_model::kind::Kind;
use swarm_model::name::Name;
use swarm_model::released_labels::REGISTRY_LABEL;
use swarm_native::types::{NodeEntry, Written};

use super::{host, object_name};
use crate::client::Client;
use crate::commands::object::{self, Entry};
use crate::exit::{Exit, Failure};
use crate::output;

/// Set the mirrors that all nodes try before a registry
///
/// Without an address, the command shows the mirrors. To use a registry without TLS, declare it as its own mirror,
/// with http://. That address is then also used for `swarm image push`.
#[derive(Debug, Args)]
#[command(after_help = "Examples:\n  \
    swarm registry mirror docker.io https://mirror.example\n  \
    swarm registry mirror 10.0.0.5:5000 http://10.0.0.5:5000\n  \
    swarm registry mirror --rm docker.io")]
pub(crate) struct Mirror {
    /// Host and port of the registry, as in the names of its images
    registry: String,
    /// Addresses of mirrors, like https://mirror.example, in the order in which they are tried
    #[arg(value_name = "ADDRESS", conflicts_with = "rm", value_parser = Mirrors::check)]
    addresses: Vec<String>,
    /// Remove the mirrors
    #[arg(long)]
    rm: bool,
}

impl Mirror {
    /// Shows, sets or removes the mirrors.
    ///
    /// # Errors
    /// When there are no mirrors to show or remove, or the node refuses the change.
    pub(super) async fn run(self, client: &Client) -> Result<(), Failure> {
        let registry = host(&self.registry);
        let path = object::path(Kind::Config, &object_name(registry));
        let none = || Failure::new(Exit::NotFound, format!("{registry} has no mirrors"));
        if self.rm {
            return match client.delete(&path, &[]).await {
                Err(failure) if failure.is_not_found() => Err(none()),
                removed => removed.map(drop),
            };
        }
        let known = match client.get::<Entry<ConfigSpec>>(&path, &[]).await {
            Err(failure) if failure.is_not_found() => None,
            known => Some(known?),
        };
        if self.addresses.is_empty() {
            let config = known.ok_or_else(none)?;
            return output::line(&String::from_utf8_lossy(config.spec.data.as_slice()));
        }
        let name = object_name(registry).parse::<Name>().map_err(|error| {
            Failure::usage(format!("{registry} is not the name of a registry: {error}"))
        })?;
        if self.addresses.iter().any(|address| address.matches('/').count() > 2) {
            check_paths_are_read(client).await?;
        }
        let labels = [(REGISTRY_LABEL.to_owned(), registry.to_owned())].into();
        let data = self.addresses.join("\n").into_bytes().into();
        let target = known.map_or("/v1/configs/create".to_owned(), |_old| format!("{path}/update"));
        let spec = ConfigSpec::new(name, labels, data);
        let _written: Written = client.post(&target, &[], &spec).await?;
        output::note(&format!("all nodes use this mirror setting for images of {registry}"));
        Ok(())
    }
}

/// Fails if a node is too old for a mirror with a path. Such a node would refuse every pull from the registry.
async fn check_paths_are_read(client: &Client) -> Result<(), Failure> {
    let nodes: Vec<NodeEntry> = client.get("/v1/nodes", &[]).await?;
    let mut all = nodes.iter().map(|entry| &entry.node.description);
    match all.find(|node| node.predates(Format::Eighth)) {
        Some(old) => Err(Failure::failed(format!(
            "a mirror with a path needs version 0.7 on all nodes: upgrade {} first",
            old.hostname
        ))),
        None => Ok(()),
    }
}
