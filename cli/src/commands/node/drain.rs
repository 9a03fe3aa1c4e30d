//! `swarm node drain`: moves all tasks off a node and waits until it has none.

use std::time::Duration;

use clap::Args;
use swarm_manifest::duration;
use swarm_model::node::Availability;
use swarm_native::types::NodeUpdate;
use tokio::time::{Instant, timeout};

use super::change::change_with;
use super::path;
use crate::client::Client;
use crate::commands::guard::Guard;
use crate::commands::progress_watch::{Late, Watch};
use crate::commands::volume::move_to;
use crate::exit::{Exit, Failure};
use crate::interrupt;
use crate::output::line;
use crate::output::progress::Progress;

/// Move all tasks off a node and wait until the node is empty
///
/// Each task stops after its replacement runs on another node, but the only writer of a share or a bind mount
/// stops first. Shows which tasks cannot move, and why. A task
/// whose data are on the node keeps running, and the command fails, unless --move-volumes or --deadline is given.
/// The node accepts no new tasks until `swarm node update --availability active`.
///
/// Run the command on a manager. To drain a worker, give the worker's name; `self` would refer to the manager.
#[derive(Debug, Args)]
#[command(after_help = "Examples:\n  \
    swarm node drain NODE\n  \
    swarm node drain --deadline 5m --timeout 10m self && sudo reboot     # this manager")]
pub(crate) struct Drain {
    /// Id, host name, or self
    node: String,
    /// Stop tasks after this time even if their replacements do not run yet, as far as
    /// --min-available allows
    #[arg(long, value_name = "DURATION", value_parser = duration::parse)]
    deadline: Option<Duration>,
    /// Move the node's volumes with their tasks, one after the other, as `swarm volume move` does
    #[arg(long, conflicts_with = "detach")]
    move_volumes: bool,
    /// Return at once instead of waiting until the node has no task
    #[arg(short, long)]
    detach: bool,
    /// Time limit of the wait; after it, the command exits with 124 and the drain continues
    #[arg(long, value_name = "DURATION", value_parser = duration::parse)]
    timeout: Option<Duration>,
    /// Show no progress
    #[arg(short, long)]
    quiet: bool,
    #[command(flatten)]
    guard: Guard,
}

impl Drain {
    /// Drains the node, and waits until its last task has ended.
    ///
    /// # Errors
    /// When the node refuses, or the timeout expires. The timeout message lists the remaining tasks.
    pub(super) async fn run(self, client: &Client) -> Result<(), Failure> {
        let update = NodeUpdate {
            availability: Some(Availability::Drain),
            drain_deadline_ms: self.deadline.map(duration::millis),
            ..NodeUpdate::default()
        };
        let mut guard = self.guard;
        let applies =
            |it: &str| !(self.move_volumes && it.contains("only a deadline stops it: volume"));
        let node = change_with(client, &self.node, &update, &mut guard, applies).await?.before;
        if self.detach {
            return line(&node.id.to_string());
        }
        let began = Instant::now();
        if self.move_volumes {
            let moves = Box::pin(move_to::empty_node(client, node.id, self.quiet));
            let late = "not drained in time: the current move continues, but no further one begins";
            let moved = timeout(self.timeout.unwrap_or(Duration::MAX), moves).await;
            moved.map_err(|_elapsed| Failure::new(Exit::TimedOut, late.to_owned()))??;
        }
        let left = self
            .timeout
            .map(|it| it.saturating_sub(Duration::from_secs(began.elapsed().as_secs())));
        let hint = format!("see `swarm node ps {}`", node.id);
        let rest = format!("the drain continues without this command: {hint}");
        let progress = Progress::new(self.quiet);
        let mut watch = Watch::new(path(&node.id.to_string()), Vec::new(), &hint, progress);
        match interrupt::watch(watch.run_within(client, left), &rest).await?? {
            Ok(end) => {
                drop(watch);
                line(&format!("Drained: {end}."))
            }
            Err(Late { span, state, .. }) => {
                let message = format!("not drained after {span}: {state}; {rest}");
                Err(Failure::new(Exit::TimedOut, message))
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;
    use crate::commands::fake_node::{self, FakeNode, progress};
    use crate::output::notes;

    const WHY: &str = "web.1 cannot move yet: no suitable node";

    /// A fake node whose drain ends with the state, code and message in `end`. With `None`, the drain never ends.
    fn node(end: Option<(&'static str, &'static str, &'static str)>) -> FakeNode {
        FakeNode::new(move |request| match request.split_once(' ') {
            Some(("POST", _)) => fake_node::written(11),
            Some((_, target)) if target.ends_with("/progress") => {
                let mut lines = vec![progress("draining", "", "1 task is left", &[WHY])];
                lines.extend(end.map(|(state, code, message)| progress(state, code, message, &[])));
                json!(lines)
            }
            _ => fake_node::node(),
        })
    }

    #[tokio::test]
    async fn the_wait_for_a_drain_names_tasks_that_cannot_move() {
        notes::take();
        let drained = node(Some(("done", "drained", "no task runs on n1")));
        assert_eq!(drained.run("node drain self").await, Ok(()));
        assert!(notes::take().contains(&WHY.to_owned()));
        let undone = node(Some(("failed", "not_drained", "n1 is not being drained")));
        let failure = undone.run("node drain self").await.expect_err("it is active again");
        assert_eq!(failure.exit, Exit::Conflict);
    }

    #[tokio::test]
    async fn a_timeout_reports_the_remaining_work() {
        let late = node(None).run("node drain --timeout 1s self").await.expect_err("times out");
        assert_eq!(late.exit, Exit::TimedOut);
        let want = format!("not drained after 1s: 1 task is left ({WHY}); the drain continues");
        assert!(late.message.starts_with(&want), "{late}");
        let node = node(None);
        assert_eq!(node.run("node drain --detach --deadline 5s self").await, Ok(()));
        assert_eq!(node.changes().len(), 1);
    }
}
