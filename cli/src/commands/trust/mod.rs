//! `swarm trust`: the keys that must have signed images and upgrades.

mod images;
mod ls;
mod sign;
mod upgrades;

use std::path::PathBuf;

use clap::{ArgGroup, Subcommand};
use swarm_images::{image_pattern, signature_repository};

use crate::args::Global;
use crate::commands::shared::scope::Scope;
use crate::exit::Failure;
use crate::output::list::ShowOptions;

/// Manage the keys that must have signed images and upgrades
#[derive(Debug, Subcommand)]
#[command(after_help = "Examples:\n  \
    swarm trust add cosign.pub --images 'registry.example/shop/*' -n shop\n  \
    swarm trust ls")]
pub(crate) enum Trust {
    /// Trust a public key of cosign
    ///
    /// With its first key for images, a namespace starts only signed images. Running containers are not stopped.
    #[command(group = ArgGroup::new("purpose").required(true))]
    #[command(after_help = "Examples:\n  \
        swarm trust add cosign.pub --images 'registry.example/shop/*' -n shop\n  \
        swarm trust add release.pub --upgrades")]
    Add {
        /// The file with the public key
        key: PathBuf,
        /// The key signs the images of this repository; a final * matches any rest; may be repeated
        #[arg(long, value_name = "PATTERN", value_parser = image_pattern, group = "purpose")]
        images: Vec<String>,
        /// Also look for the signatures in this repository, like `COSIGN_REPOSITORY`
        #[arg(long, value_name = "REPOSITORY", value_parser = signature_repository)]
        #[arg(conflicts_with = "upgrades")]
        signatures: Option<String>,
        /// The key signs the programs to which this node is upgraded
        #[arg(long, group = "purpose")]
        upgrades: bool,
    },
    /// List the keys for images, and those for upgrades of this node
    #[command(visible_alias = "list", after_help = "Example:\n  swarm trust ls -n shop")]
    Ls {
        #[command(flatten)]
        scope: Scope,
        #[command(flatten)]
        show: ShowOptions,
    },
    /// Stop trusting a key; lists the services that depend on it, and stops none
    #[command(
        visible_alias = "remove",
        after_help = "Example:\n  swarm trust rm cosign.pub -n shop"
    )]
    Rm {
        /// The file with the public key, or its fingerprint in `swarm trust ls`
        key: String,
        /// Only for this pattern; may be repeated [default: all patterns of the key]
        #[arg(long, value_name = "PATTERN", value_parser = image_pattern)]
        images: Vec<String>,
        /// Remove a key for upgrades of this node
        #[arg(long, conflicts_with = "images")]
        upgrades: bool,
    },
    Sign(sign::Sign),
}

impl Trust {
    pub(crate) async fn run(self, global: &Global) -> Result<(), Failure> {
        match self {
            Self::Add { key, upgrades: true, .. } => upgrades::add(global, &key).await,
            Self::Add { key, images, signatures, .. } => {
                images::add(global, &key, &images, signatures).await
            }
            Self::Sign(command) => command.run(),
            Self::Ls { scope, show } => ls::run(global, scope, &show).await,
            Self::Rm { key, upgrades: true, .. } => upgrades::remove(global, &key),
            Self::Rm { key, images, .. } => images::remove(global, &key, &images).await,
        }
    }
}
