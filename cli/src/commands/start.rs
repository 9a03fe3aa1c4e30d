//! `swarm start`: starts the stopped node of this machine in the background.

use std::path::Path;

use clap::Args;
use serde_json::Value;
use swarm_node::config::{ConfigError, NodeConfig};

use super::recover;
use crate::client::{Client, Endpoint};
use crate::exit::{Exit, Failure};
use crate::hosting::{backend, serving};
use crate::output::{line, note};

/// Start this machine's node again
///
/// For machines without systemd, where a node does not start by itself after a reboot. The node runs
/// in the background, as after `init` and `join`, and takes over the tasks that still run.
#[derive(Debug, Args)]
#[command(after_help = "Examples:\n  \
    swarm start\n  \
    @reboot /usr/local/bin/swarm start            # a line for crontab")]
pub(crate) struct Start {}

impl Start {
    /// Starts the node and shows its id.
    ///
    /// # Errors
    /// When there is no node, or its daemon does not start. The message has the last error in the daemon's log.
    pub(crate) async fn run(self, data_dir: &Path) -> Result<(), Failure> {
        let config = NodeConfig::load(data_dir).map_err(|error| {
            let exit = match error {
                ConfigError::NoNode { .. } => Exit::NotFound,
                ConfigError::Io { .. }
                | ConfigError::Malformed { .. }
                | ConfigError::Offer { .. } => Exit::Failed,
            };
            Failure::new(exit, backend::chain(&error))
        })?;
        let client = Client::new(Endpoint::of_data_dir(data_dir));
        if client.get::<Value>("/v1/ping", &[]).await.is_ok() {
            note("the node is already running");
        } else {
            serving::until_ready(&recover::start(data_dir).await?).await;
        }
        if super::unlock::is_locked(&client).await == Ok(true)
            && let Err(locked) = client.get::<Value>("/v1/info", &[]).await
        {
            crate::output::warning(&locked.message);
        }
        line(&config.node_id.to_string())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn a_directory_without_a_node_is_named() {
        let dir = tempfile::tempdir().expect("a directory");
        let failure = Start {}.run(dir.path()).await.expect_err("the directory has no node");
        assert_eq!(failure.exit, Exit::NotFound);
        assert!(failure.message.starts_with("there is no node in "), "{failure}");
    }
}
