//! Follows a move or a restore to its end, and cancels it on Ctrl-C.

use std::fmt::Display;
use std::time::Duration;

use swarm_native::types::TransferStatus;
use tokio::time::{Instant, sleep};

use crate::client::Client;
use crate::exit::{Exit, Failure};
use crate::output::progress::Progress;

const POLL: Duration = Duration::from_millis(200);
const DISCARDED: &str = "if `swarm status` shows the old data as lost, you have to repeat it";
/// How long the command waits for a node that does not answer, and for the tasks to run again.
const PATIENCE: Duration = Duration::from_secs(120);

/// Waits until the tasks run on the new data.
///
/// # Errors
/// When the transfer fails or is cancelled, or its tasks do not start.
pub(crate) async fn follow(client: &Client, id: impl Display) -> Result<(), Failure> {
    follow_with(client, &id.to_string(), Progress::new(false)).await
}

/// Like [`follow`], with a given display.
pub(super) async fn follow_with(
    client: &Client,
    id: &str,
    progress: Progress,
) -> Result<(), Failure> {
    tokio::select! {
        biased;
        _ = tokio::signal::ctrl_c() => {
            let transfer = end(client, id).await?;
            let data = if transfer.discards_old { DISCARDED } else { "the old data stay in service" };
            let message = format!("interrupted: {} is cancelled, and {data}", describe(&transfer));
            Err(Failure::new(Exit::Interrupted, message))
        }
        ended = poll(client, id, progress) => ended,
    }
}

/// Cancels a transfer, and returns its description.
pub(super) async fn cancel(client: &Client, id: &str) -> Result<String, Failure> {
    Ok(describe(&end(client, id).await?))
}

async fn end(client: &Client, id: &str) -> Result<TransferStatus, Failure> {
    let transfer: TransferStatus = client.remove(&format!("/v1/transfers/{id}"), &[]).await?;
    if transfer.state != "failed" {
        let message = format!(
            "{} can no longer be cancelled: the new data are in service",
            describe(&transfer)
        );
        return Err(Failure::new(Exit::Conflict, message));
    }
    Ok(transfer)
}

async fn poll(client: &Client, id: &str, mut progress: Progress) -> Result<(), Failure> {
    let mut deadline = Instant::now() + PATIENCE;
    loop {
        let is_late = Instant::now() > deadline;
        let transfer: TransferStatus = match client.get(&format!("/v1/transfers/{id}"), &[]).await {
            Err(failure) if failure.exit == Exit::Unreachable && !is_late => {
                sleep(POLL).await;
                continue;
            }
            read => read?,
        };
        let (what, to, tasks) = (describe(&transfer), &transfer.to, transfer.tasks.join(", "));
        let text = match transfer.state.as_str() {
            "failed" => {
                let data =
                    if transfer.discards_old { DISCARDED } else { "the old data are unchanged" };
                let message = format!("{what} has failed, and {data}: {}", transfer.error);
                return Err(Failure::new(Exit::Failed, message));
            }
            "complete" if tasks.is_empty() => return Ok(()),
            "complete" if is_late => {
                let message =
                    format!("{what} is complete, but {tasks} did not start: see `swarm status`");
                return Err(Failure::new(Exit::TimedOut, message));
            }
            "complete" => "starting the tasks".to_owned(),
            "copying" => format!("copying {} to {to}", names(&transfer)),
            _pausing => "stopping the tasks, and switching to the new data".to_owned(),
        };
        if transfer.state != "complete" {
            deadline = Instant::now() + PATIENCE;
        }
        progress.say(&text);
        progress.show(&transfer.state);
        sleep(POLL).await;
    }
}

/// The volumes of a transfer, for messages.
pub(super) fn names(transfer: &TransferStatus) -> String {
    let mut names: Vec<_> = transfer.volumes.values().cloned().collect();
    names.sort();
    names.join(", ")
}

fn describe(transfer: &TransferStatus) -> String {
    let kind = if transfer.is_move { "move" } else { "restore" };
    format!("the {kind} of {} to {}", names(transfer), transfer.to)
}
