//! `swarm service pause` and `swarm service resume`: pause and resume an update.

use clap::Args;
use swarm_model::update::UpdateKind;
use swarm_native::types::{ServiceEntry, Written};

use super::{Expect, WaitOptions, path, wait_for_update};
use crate::args::Global;
use crate::client::Client;
use crate::commands::guard::Guard;
use crate::exit::Failure;
use crate::output;

/// Pause the update of a service
///
/// Replacements in progress are completed, and no further tasks are replaced. `swarm service resume` continues the
/// update, `swarm service rollback` undoes the update, and another `swarm service update` supersedes it.
#[derive(Debug, Args)]
#[command(after_help = "Examples:\n  swarm service pause web")]
pub(crate) struct Pause {
    /// Name or id
    service: String,
    #[command(flatten)]
    guard: Guard,
}

/// Resume a paused update and wait until it is complete
#[derive(Debug, Args)]
#[command(after_help = "Examples:\n  swarm service resume web")]
pub(crate) struct Resume {
    /// Name or id
    service: String,
    #[command(flatten)]
    wait: WaitOptions,
    #[command(flatten)]
    guard: Guard,
}

async fn write(
    client: &Client,
    service: &str,
    paused: &str,
    guard: &Guard,
) -> Result<Written, Failure> {
    let target = format!("{}/pause", path(service));
    let written = client.post(&target, &guard.query(&[("paused", paused)]), &()).await?;
    output::line(service)?;
    Ok(written)
}

impl Pause {
    /// Pauses the update.
    ///
    /// # Errors
    /// When no update is in progress.
    pub(super) async fn run(self, client: &Client) -> Result<(), Failure> {
        write(client, &self.service, "true", &self.guard).await.map(drop)
    }
}

impl Resume {
    /// Resumes the update and waits until it is complete.
    ///
    /// # Errors
    /// When no update is paused, or the update fails.
    pub(super) async fn run(self, client: &Client, global: &Global) -> Result<(), Failure> {
        let before: ServiceEntry = client.get(&path(&self.service), &[]).await?;
        let update = before.service.update.as_ref();
        let back = update.is_some_and(|update| update.kind == UpdateKind::Rollback);
        let written = write(client, &self.service, "false", &self.guard).await?;
        if self.wait.detach {
            return Ok(());
        }
        wait_for_update(client, global, &written.id, &self.wait, Expect::resumed(back)).await
    }
}

#[cfg(test)]
mod tests {
    use std::sync::{Arc, Mutex};

    use crate::commands::fake_node::{FakeNode, progress, service, written};

    #[tokio::test]
    async fn resuming_a_rollback_waits_for_the_rollback() {
        for (kind, wants_back) in [("Update", false), ("Rollback", true)] {
            let asked = Arc::<Mutex<String>>::default();
            let question = asked.clone();
            let node = FakeNode::new(move |request| {
                if request.contains("/progress?") {
                    request.clone_into(&mut question.lock().expect("nobody panicked"));
                    return progress("done", "converged", "converged: 3 of 3 tasks run", &[]);
                }
                match request {
                    "POST /v1/services/web/pause?paused=false" => written(11),
                    _ => service(kind, "Paused", "1 of 3 failed"),
                }
            });
            assert_eq!(node.run("service resume --timeout 10s web").await, Ok(()));
            let asked = asked.lock().expect("nobody panicked");
            assert!(asked.contains("version=0"), "{asked}");
            assert_eq!(asked.contains("rollback=true"), wants_back, "{asked}");
        }
    }
}
