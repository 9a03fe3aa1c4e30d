//! `swarm start`: starts the stopped node of this machine in the background.

use std::path::Path;

use clap::Args;
use serde_json::Value;
use swarm_model::node_settings::Offers;
use swarm_native::types::Info;
use swarm_node::config::{ConfigError, NodeConfig};

use super::node_options::OfferOptions;
use super::recover;
use crate::client::{Client, Endpoint};
use crate::exit::{Exit, Failure};
use crate::hosting::{backend, launch, serving, upgrade};
use crate::output::{line, note};

/// Start this machine's node again
///
/// For machines without systemd, where a node does not start by itself after a reboot. The node runs
/// in the background, as after `init` and `join`, and takes over the tasks that still run.
///
/// The options change the node's stored settings, also with systemd. If the node is running, its daemon restarts
/// with them, and its tasks continue.
#[derive(Debug, Args)]
#[command(after_help = "Examples:\n  \
    swarm start\n  \
    swarm start --generic-resource licence=2      # what the node offers from now on\n  \
    @reboot /usr/local/bin/swarm start            # a line for crontab")]
pub(crate) struct Start {
    #[command(flatten)]
    offers: OfferOptions,
}

impl Start {
    /// Starts the node and shows its id.
    ///
    /// # Errors
    /// When there is no node, or its daemon does not start. The message has the last error in the daemon's log.
    pub(crate) async fn run(self, data_dir: &Path) -> Result<(), Failure> {
        let config = NodeConfig::load(data_dir).map_err(|error| failure(&error))?;
        let changes = self.offers.offers();
        let wanted = config.offers.changed(&changes);
        wanted.validate().map_err(|error| Failure::usage(error.to_string()))?;
        let client = Client::new(Endpoint::of_data_dir(data_dir));
        if client.get::<Value>("/v1/ping", &[]).await.is_err() {
            store(data_dir, &changes)?;
            serving::until_ready(&recover::start(data_dir).await?).await;
        } else if wanted == config.offers {
            note("the node is already running");
        } else {
            serving::until_ready(&restart(&client, data_dir, &changes).await?).await;
        }
        if super::unlock::is_locked(&client).await == Ok(true)
            && let Err(locked) = client.get::<Value>("/v1/info", &[]).await
        {
            crate::output::warning(&locked.message);
        }
        line(&config.node_id.to_string())
    }
}

/// Restarts the running daemon with the same program and with changed settings.
async fn restart(client: &Client, data_dir: &Path, changes: &Offers) -> Result<Client, Failure> {
    let info: Info = client.get("/v1/info", &[]).await?;
    let data_dir = upgrade::spelling(data_dir, info.daemon_pid);
    let (program, _running) = upgrade::program(info.daemon_pid, &data_dir)?;
    upgrade::check_idle(&data_dir, "swarm")?;
    // A running daemon writes its settings, too.
    upgrade::stop(&data_dir).await?;
    let stored = store(&data_dir, changes);
    let mut daemon = upgrade::restart(&program, &data_dir).await?;
    stored?;
    launch::wait_until_serving(&mut daemon, &data_dir).await
}

/// Changes the settings of a stopped node.
fn store(data_dir: &Path, changes: &Offers) -> Result<(), Failure> {
    let stored = NodeConfig::load(data_dir).and_then(|config| config.offering(data_dir, changes));
    stored.map(drop).map_err(|error| failure(&error))
}

fn failure(error: &ConfigError) -> Failure {
    let exit = match error {
        ConfigError::NoNode { .. } => Exit::NotFound,
        ConfigError::Io { .. } | ConfigError::Malformed { .. } | ConfigError::Offer { .. } => {
            Exit::Failed
        }
    };
    Failure::new(exit, backend::chain(error))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn a_directory_without_a_node_is_named() {
        let dir = tempfile::tempdir().expect("a directory");
        let start = Start { offers: OfferOptions::default() };
        let failure = start.run(dir.path()).await.expect_err("the directory has no node");
        assert_eq!(failure.exit, Exit::NotFound);
        assert!(failure.message.starts_with("there is no node in "), "{failure}");
    }
}
