//! `swarm service rollback`: rolls a service back to an earlier version.

use clap::Args;
use swarm_model::service::ServiceMode;
use swarm_native::types::{HistoryEntry, Written};

use super::{Expect, WaitOptions, path, wait_for_update};
use crate::args::Global;
use crate::client::Client;
use crate::commands::guard::Guard;
use crate::commands::shared::dry_run::DryRun;
use crate::exit::Failure;
use crate::output::{self, secret};

/// Roll a service back to an earlier version and wait until it runs
///
/// Without --to, goes back to the last version that ran. Running tasks of that version are kept. All other tasks
/// are replaced according to the --rollback-... options.
#[derive(Debug, Args)]
#[command(after_help = "Examples:\n  \
    swarm service rollback web\n  \
    swarm service history web\n  \
    swarm service rollback --to 42 web")]
pub(crate) struct Rollback {
    #[command(flatten)]
    pub(crate) options: RollbackOptions,
    #[command(flatten)]
    wait: WaitOptions,
    #[command(flatten)]
    guard: Guard,
    #[command(flatten)]
    pub(crate) dry_run: DryRun,
}

// The service and the version.
#[derive(Debug, Args)]
pub(crate) struct RollbackOptions {
    /// Name or id
    pub(crate) service: String,
    /// A version from `swarm service history`
    #[arg(long, value_name = "VERSION")]
    pub(crate) to: Option<u64>,
}

impl Rollback {
    /// Rolls the service back, prints the name or id that the user gave, and waits until the version runs.
    ///
    /// # Errors
    /// When the version does not exist, the node refuses, or the version does not run.
    pub(super) async fn run(self, client: &Client, global: &Global) -> Result<(), Failure> {
        let RollbackOptions { service, to } = self.options;
        let target = format!("{}/rollback", path(&service));
        let to = to.map(|version| version.to_string());
        let query: Vec<_> = to.iter().map(|version| ("to", version.as_str())).collect();
        let written: Written = client.post(&target, &self.guard.query(&query), &()).await?;
        output::line(&service)?;
        written.warnings.iter().for_each(|warning| output::warning(warning));
        if !self.wait.quiet {
            note_target(client, &written).await;
        }
        if self.wait.detach {
            return Ok(());
        }
        let expect = Expect::rollback(written.version);
        wait_for_update(client, global, &written.id, &self.wait, expect).await
    }
}

/// Prints the version that the rollback has restored. The rollback is already committed, so a failure to read the
/// history is not an error.
async fn note_target(client: &Client, written: &Written) {
    let target = format!("{}/history", path(&written.id));
    let entries: Vec<HistoryEntry> = client.get(&target, &[]).await.unwrap_or_default();
    let Some(entry) = entries.iter().find(|entry| entry.version == written.version) else { return };
    let Some(version) = entry.cause.strip_prefix("rolled back to ") else { return };
    let mut what = secret::command(&entry.spec.task_template.runtime.command_line());
    if let ServiceMode::Replicated { replicas } = entry.spec.mode {
        what = format!("{what} (replicas: {replicas})");
    }
    output::note(&format!("{} returns to version {version}: {what}", entry.spec.name));
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use crate::commands::fake_node::{FakeNode, service, written};
    use crate::output;

    #[tokio::test]
    async fn a_rollback_names_the_version_that_it_restores() {
        let node = FakeNode::new(|request| match request {
            _ if request.contains("/history") => json!([{
                "Version": 7, "TemplateVersion": 3, "At": "2026-01-01T00:00:00Z", "By": "",
                "Cause": "rolled back to 3", "Ran": true, "Current": true,
                "Spec": service("Rollback", "Rolling", "")["Spec"]
            }]),
            _ => written(11),
        });
        output::notes::take();
        assert_eq!(node.run("service rollback --detach web").await, Ok(()));
        assert_eq!(output::notes::take(), ["web returns to version 3: x (replicas: 0)"]);
    }
}
