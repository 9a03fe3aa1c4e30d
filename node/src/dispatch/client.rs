//! The agent's end of a session with the leader: finds the leader, passes on the leader's messages, and reports
//! statuses.

use std::sync::Arc;
use std::time::Duration;

use futures::future::BoxFuture;
use swarm_agent::status_table::{StatusTable, Urgency};
use swarm_model::assignment::AssignmentMessage;
use swarm_model::backoff::doubled;
use swarm_model::id::NodeId;
use swarm_net::frame;
use swarm_net::transport::{CallError, MessageReceiver, MessageSender, MessageStream};
use swarm_raft::Status;
use tokio::sync::{mpsc, watch};
use tokio::time::Instant;
use tokio_util::sync::CancellationToken;

use crate::dispatch::wire::{REPORTS_PER_MESSAGE, StatusBatch};

/// How long the report of a status that is not urgent is delayed, so that several statuses are reported together.
const LINGER: Duration = Duration::from_millis(50);
/// Initial pause before a session is opened again. The pause doubles after each failure, up to [`RETRY_MAX`].
const RETRY_MIN: Duration = Duration::from_millis(20);
/// Maximum pause before a session is opened again.
const RETRY_MAX: Duration = Duration::from_millis(500);

/// After a session that lasted at least this long, the pause is reset to [`RETRY_MIN`].
const SETTLED: Duration = Duration::from_secs(1);

/// Opens sessions: over the mesh, or directly with this node's own leader loop.
pub trait OpenSession: Send + Sync + 'static {
    /// Opens a session with `leader`.
    fn open(&self, leader: NodeId) -> BoxFuture<'static, Result<MessageStream, CallError>>;

    /// Completes when this node's address or description has changed since the newest session was opened. A new
    /// session is then needed to tell the leader.
    fn outdated(&self) -> BoxFuture<'static, ()> {
        Box::pin(std::future::pending())
    }

    /// Completes when an idle session on a metered link needs a heartbeat. Returns the node's bytes per day.
    fn heartbeat(&self) -> BoxFuture<'_, Option<u64>> {
        Box::pin(std::future::pending())
    }

    /// Sleeps for at least `pause` before the next session.
    fn pause(&self, pause: Duration) -> BoxFuture<'_, ()> {
        Box::pin(tokio::time::sleep(pause))
    }
}

/// Keeps a session with the current leader open until cancelled.
pub async fn run(
    opener: Arc<dyn OpenSession>,
    mut status: watch::Receiver<Status>,
    board: Arc<StatusTable>,
    inputs: mpsc::Sender<AssignmentMessage>,
    cancel: CancellationToken,
) {
    let keep = async {
        let mut failures = 0_u32;
        loop {
            let known = status.wait_for(|status| status.leader.is_some()).await;
            let Ok(Some(now)) = known.map(|status| status.leader) else { return };
            match opener.open(now).await {
                Ok(stream) => {
                    let opened = Instant::now();
                    board.report_all();
                    let (up, down) = stream.split();
                    tokio::select! {
                        () = tell(&board, up, &*opener) => {}
                        () = listen(down, &inputs) => {}
                        () = opener.outdated() => {}
                        _ = status.wait_for(|status| status.leader != Some(now)) => {}
                    }
                    // A session that breaks at once counts as a failure.
                    failures =
                        if opened.elapsed() >= SETTLED { 0 } else { failures.saturating_add(1) };
                }
                Err(error) => {
                    tracing::debug!(peer = %now, %error, "no session with the leader");
                    failures = failures.saturating_add(1);
                }
            }
            opener.pause(doubled((RETRY_MIN, RETRY_MAX), failures)).await;
        }
    };
    tokio::select! {
        () = keep => {}
        () = cancel.cancelled() => {}
    }
}

/// Reports statuses to the leader, until the session breaks.
async fn tell(board: &StatusTable, mut up: MessageSender, opener: &dyn OpenSession) {
    let mut heartbeat = opener.heartbeat();
    loop {
        let mut bytes_per_day = None;
        match board.urgency() {
            Urgency::Idle => tokio::select! {
                biased;
                () = board.changed() => continue,
                bytes = &mut heartbeat => (bytes_per_day, heartbeat) = (bytes, opener.heartbeat()),
            },
            Urgency::Soon => wait_for_more(board).await,
            Urgency::Now => {}
        }
        let reports = board.take(REPORTS_PER_MESSAGE);
        if up.send(frame::encode(&StatusBatch { reports, bytes_per_day })).await.is_err() {
            return;
        }
    }
}

/// Waits for [`LINGER`], or until an urgent status has to be reported.
async fn wait_for_more(board: &StatusTable) {
    let urgent = async {
        while board.urgency() != Urgency::Now {
            board.changed().await;
        }
    };
    // The result is ignored: the statuses are reported whether or not the wait times out.
    drop(tokio::time::timeout(LINGER, urgent).await);
}

/// Passes on the leader's messages, until the session breaks or a message is missing.
async fn listen(mut down: MessageReceiver, inputs: &mpsc::Sender<AssignmentMessage>) {
    let mut expected = 1;
    while let Ok(Some(bytes)) = down.recv().await {
        let message: AssignmentMessage = match frame::decode(&bytes) {
            Ok(message) => message,
            Err(error) => {
                tracing::warn!(%error, "the leader sent an invalid assignment");
                return;
            }
        };
        if message.generation().sequence != expected {
            tracing::warn!(expected, "the leader skipped an assignment message");
            return;
        }
        expected += 1;
        if inputs.send(message).await.is_err() {
            return;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::collections::{BTreeMap, BTreeSet};
    use std::sync::Mutex;

    use futures::FutureExt;
    use swarm_model::assignment::Generation;
    use swarm_model::id::TaskId;
    use swarm_model::meta::{Revision, Term};
    use swarm_model::task::TaskStatus;
    use swarm_model::task_state::ObservedState;
    use swarm_model::units::Timestamp;
    use swarm_raft::Part;

    use swarm_agent::status_table::PublishStatus;

    const LIMIT: Duration = Duration::from_secs(10);

    #[derive(Debug)]
    struct Nobody;

    impl PublishStatus for Nobody {
        fn publish(&self, _: TaskId, _: &TaskStatus) {}
        fn retract(&self, _: TaskId) {}
    }

    /// Hands the leader's end of each opened session to the test.
    struct Leaders(mpsc::Sender<(NodeId, MessageStream)>, Mutex<u32>);

    impl OpenSession for Leaders {
        fn open(&self, leader: NodeId) -> BoxFuture<'static, Result<MessageStream, CallError>> {
            let mut refusals = self.1.lock().expect("unpoisoned");
            if *refusals > 0 {
                *refusals -= 1;
                return async { Err(CallError::Closed) }.boxed();
            }
            let (ours, theirs) = MessageStream::pair(4);
            let opened = self.0.clone();
            async move {
                opened.send((leader, theirs)).await.map_err(|_gone| CallError::Closed)?;
                Ok(ours)
            }
            .boxed()
        }
    }

    struct Bench {
        status: watch::Sender<Status>,
        board: Arc<StatusTable>,
        inputs: mpsc::Receiver<AssignmentMessage>,
        opened: mpsc::Receiver<(NodeId, MessageStream)>,
        cancel: CancellationToken,
    }

    impl Bench {
        async fn opened(&mut self) -> (NodeId, MessageStream) {
            let opened = tokio::time::timeout(LIMIT, self.opened.recv()).await;
            opened.expect("a session within the time limit").expect("the session loop is running")
        }
    }

    fn led_by(leader: Option<u128>) -> Status {
        Status {
            part: Part::Follower,
            term: Term(1),
            leader: leader.map(NodeId::from_raw),
            last_log: Revision(1),
            applied: Revision(1),
            snapshot: None,
            voters: BTreeSet::new(),
            learners: BTreeSet::new(),
            joint: false,
            lag: BTreeMap::new(),
            quorum_acked: None,
            fault: None,
        }
    }

    fn bench(refusals: u32) -> (Bench, impl Future<Output = ()>) {
        let (sender, opened) = mpsc::channel(4);
        let (inputs, taken) = mpsc::channel(4);
        let status = watch::Sender::new(led_by(Some(1)));
        let board = Arc::new(StatusTable::new(Arc::new(Nobody)));
        let cancel = CancellationToken::new();
        let leaders = Arc::new(Leaders(sender, Mutex::new(refusals)));
        let running = run(leaders, status.subscribe(), board.clone(), inputs, cancel.clone());
        (Bench { status, board, inputs: taken, opened, cancel }, running)
    }

    fn full(sequence: u64) -> bytes::Bytes {
        let generation = Generation { term: Term(1), sequence };
        frame::encode(&AssignmentMessage::Full { generation, tasks: Vec::new() })
    }

    async fn told(leader: &mut MessageStream) -> usize {
        let bytes = tokio::time::timeout(LIMIT, leader.recv())
            .await
            .expect("a message within the time limit");
        let batch: StatusBatch =
            frame::decode(&bytes.expect("the stream is intact").expect("the stream is open"))
                .expect("statuses");
        batch.reports.len()
    }

    #[test(paused)]
    async fn each_new_leader_gets_all_statuses_and_its_messages_are_passed_on() {
        let (mut bench, running) = bench(3);
        let status = TaskStatus::new(ObservedState::Running, Timestamp::default(), "");
        bench.board.post(TaskId::from_raw(1), status);
        let script = async {
            let (who, mut first) = bench.opened().await;
            assert_eq!((who, told(&mut first).await), (NodeId::from_raw(1), 1));
            first.send(full(1)).await.expect("sent");
            assert_eq!(bench.inputs.recv().await.expect("passed on").generation().sequence, 1);
            bench.status.send_replace(led_by(None));
            bench.status.send_replace(led_by(Some(2)));
            let (who, mut second) = bench.opened().await;
            assert_eq!((who, told(&mut second).await), (NodeId::from_raw(2), 1));
            bench.cancel.cancel();
        };
        tokio::join!(running, script);
    }

    #[test(paused)]
    async fn a_skipped_or_invalid_message_ends_the_session() {
        let (mut bench, running) = bench(0);
        let script = async {
            let (_, mut leader) = bench.opened().await;
            leader.send(full(2)).await.expect("sent");
            let (_, mut leader) = bench.opened().await;
            leader.send(bytes::Bytes::from_static(b"nonsense")).await.expect("sent");
            let (_, mut leader) = bench.opened().await;
            leader.send(full(1)).await.expect("sent");
            let only = bench.inputs.recv().await.expect("passed on");
            assert_eq!(only.generation().sequence, 1, "the message after the gap is not passed on");
            bench.cancel.cancel();
        };
        tokio::join!(running, script);
    }
}
