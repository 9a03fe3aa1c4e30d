//! Passes proposals to openraft in batches. A batch is one append, one sync and one message for each member.

use std::collections::VecDeque;
use std::time::Duration;

use futures::{FutureExt as _, StreamExt as _};
use openraft::async_runtime::watch::WatchReceiver as _;
use openraft::raft::{WriteOption, WriteResult};
use tokio::sync::oneshot;

use crate::batches::Batches;
use crate::burst::Burst;
use crate::machine::Raft;
use crate::types::{Encoded, Fatal, Types};

/// Maximum number of batches under way. It suffices for a round trip of 20 s.
const UNDER_WAY: usize = 1024;
/// See [`Batches::start`]. A sync takes about as long.
const LINGER: Duration = Duration::from_millis(1);

type Written = Result<WriteResult<Types>, Fatal>;
type Proposal = (Encoded, oneshot::Sender<Written>);

/// The proposals of this node.
pub(crate) struct WriteRounds {
    batches: Batches<Proposal>,
    pub(crate) burst: Burst,
}

impl WriteRounds {
    pub(crate) fn start(raft: Raft, burst: Burst) -> Self {
        let shared = burst.clone();
        let run = move |batch: Vec<Proposal>| round(raft.clone(), shared.clone(), batch).boxed();
        Self { batches: Batches::start(UNDER_WAY, LINGER, run), burst }
    }

    /// Waits until `command` is applied or refused. Dropping the future does not withdraw the command.
    pub(crate) async fn write(&self, command: Encoded) -> Written {
        let (tell, told) = oneshot::channel();
        self.batches.add((command, tell)).await;
        told.await.unwrap_or(Err(Fatal::Stopped))
    }
}

async fn round(raft: Raft, burst: Burst, batch: Vec<Proposal>) {
    let members = raft.server_metrics().borrow_watched().membership_config.clone();
    burst.begin(members);
    let (commands, mut proposers): (Vec<Encoded>, VecDeque<oneshot::Sender<Written>>) =
        batch.into_iter().unzip();
    if let Ok(mut results) = raft.client_write_many(commands, WriteOption::default()).await {
        while let Some(Ok(result)) = results.next().await {
            if let Some(proposer) = proposers.pop_front() {
                proposer.send(Ok(result)).ok();
            }
        }
    }
    burst.end();
    if !proposers.is_empty() {
        // The results do not say why openraft has stopped, but any further call does.
        let fatal = raft.with_raft_state(|_state| ()).await.err().unwrap_or(Fatal::Stopped);
        for proposer in proposers {
            proposer.send(Err(fatal.clone())).ok();
        }
    }
}
