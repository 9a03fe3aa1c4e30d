//! `swarm site upgrade`: makes a release of programs, which each site installs node by node.

use std::path::PathBuf;

use clap::Args;
use swarm_fleet::FleetId;
use swarm_fleet::render::{Content, Format, Program};
use swarm_native::types::ImageBlob;

use crate::client::Source;
use crate::commands::fleet::Rollout;
use crate::commands::upgrade::binary::Binary;
use crate::exit::Failure;
use crate::global::Global;

/// Upgrade swarm on sites, in waves
///
/// Each site downloads the programs for its architectures, and upgrades one node after the other. Tasks keep
/// running. A node that does not rejoin its cluster restores its old program, and the site reports a failure.
///
/// The upgrade is the fleet swarm-upgrade, so `swarm fleet status`, `pause` and `resume` work on it. A site with
/// the rights `tenants` installs only programs that are signed with its required key.
#[derive(Debug, Args)]
#[command(after_help = "Examples:\n  \
    swarm site upgrade swarm-0.12.0-x86_64 swarm-0.12.0-arm64 --waves 1,10%,100%")]
pub(crate) struct Upgrade {
    /// Files of the new program, one for each architecture
    #[arg(value_name = "BINARY", required = true)]
    binaries: Vec<PathBuf>,
    #[command(flatten)]
    rollout: Rollout,
}

impl Upgrade {
    pub(super) async fn run(self, global: &Global) -> Result<(), Failure> {
        let fleet = FleetId::upgrade();
        let client = global.client()?.within(Some(&fleet.namespace));
        let mut content = Content { format: Format::Programs, ..Content::default() };
        for binary in Binary::read_all(&self.binaries)? {
            let source = Source::open(&binary.content()).await?;
            let stored: ImageBlob = client.upload("/v1/images/blobs", &[], source, drop).await?;
            if !stored.digest.ends_with(&binary.file.sha256) {
                return Err(Failure::failed(
                    "a program has changed while it was sent: repeat the command",
                ));
            }
            let arch = binary.arch.unwrap_or_default().to_owned();
            content.programs.push(Program {
                arch,
                size: binary.file.size,
                sha256: binary.file.sha256,
            });
        }
        Box::pin(self.rollout.release(global, &fleet.name, content)).await
    }
}
