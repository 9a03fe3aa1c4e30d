//! Sends records to one follower over one stream. Requests are pipelined: they are sent without waiting for
//! earlier responses, and the responses arrive in the same order.

use std::collections::VecDeque;
use std::sync::atomic::Ordering::Relaxed;
use std::sync::atomic::{AtomicBool, AtomicU64};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use futures::stream::{self, BoxStream, Fuse, StreamExt};
use swarm_model::id::NodeId;
use swarm_net::transport::{CallError, MessageReceiver, MessageSender, MessageStream};
use swarm_net::{allowance, frame};
use tokio::time::{Instant, sleep, timeout_at};

use super::answer::{Asked, disbelieved};
use super::{Client, unreachable};
use crate::burst::{Burst, GAP, REST};
use crate::trust::Trust;
use crate::types::{AppendRequest, AppendResult, LogId, RpcError};
use crate::wire::{Append, AppendAnswer};

/// Time limit for an answer, without the time for the link: the follower syncs its disk before it answers.
const ANSWER_DEADLINE: Duration = Duration::from_secs(5);

/// What the follower has answered.
#[derive(Clone, Default)]
struct Pending {
    /// The requests that are not answered yet and their sizes, oldest first.
    sent: Arc<Mutex<VecDeque<(Asked, usize)>>>,
    /// The index of the newest record that the follower has acknowledged.
    matched: Arc<AtomicU64>,
    /// Whether the last request has been sent.
    is_finished: Arc<AtomicBool>,
}

impl Pending {
    fn sent(&self) -> MutexGuard<'_, VecDeque<(Asked, usize)>> {
        self.sent.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// Sends `first` and all of `requests`, and returns a stream of the answers. A failure to send or to receive
/// ends the stream with an error.
pub(super) fn run(
    stream: MessageStream,
    first: AppendRequest,
    requests: BoxStream<'static, AppendRequest>,
    client: Client,
) -> BoxStream<'static, Result<AppendResult, RpcError>> {
    let Client { to, tuner, trust, burst, halted, .. } = client;
    let (sender, receiver) = stream.split();
    let pending = Pending::default();
    let requests = Requests { all: requests.fuse(), pending: pending.clone(), to, burst };
    let sending = stream::once(send_all(sender, first, requests));
    let failures = sending.filter_map(|ended| async move { ended.err().map(Err) });
    let answers = Answers { receiver, pending, link: tuner.allowance(to), from: to, trust };
    let answers = stream::unfold(Some(answers), |state| async move {
        let mut answers = state?;
        match answers.next().await {
            Ok(None) => None,
            Ok(Some(answer)) => Some((Ok(answer), Some(answers))),
            Err(error) => Some((Err(error), None)),
        }
    });
    let both = stream::select(Box::pin(failures), Box::pin(answers));
    // openraft reads a stream that it has stopped to its end, which must not depend on the follower.
    let until_failure = stream::unfold(Some((both, halted)), |state| async move {
        let (mut both, halted) = state?;
        let item = halted
            .run_until_cancelled(both.next())
            .await
            .unwrap_or(Some(Err(CallError::Closed)))?;
        let rest = item.is_ok().then_some((both, halted));
        Some((item.map_err(|error| unreachable(&error)), rest))
    });
    until_failure.boxed()
}

async fn send_all(
    mut sender: MessageSender,
    first: AppendRequest,
    mut requests: Requests,
) -> Result<(), CallError> {
    let mut next = Some(first);
    while let Some(request) = next {
        let (message, commit) = (frame::encode(&Append::from(&request)), request.leader_commit);
        requests.pending.sent().push_back((Asked::of(&request), message.len()));
        drop(request);
        sender.send(message).await?;
        next = requests.after(commit).await;
    }
    sender.finish();
    requests.pending.is_finished.store(true, Relaxed);
    Ok(())
}

/// The requests for one follower. openraft makes each one when it is asked for, with all records up to then.
struct Requests {
    all: Fuse<BoxStream<'static, AppendRequest>>,
    pending: Pending,
    to: NodeId,
    burst: Burst,
}

impl Requests {
    /// The request after one with the commit position `sent`.
    async fn after(&mut self, sent: Option<LogId>) -> Option<AppendRequest> {
        let has_rested = self.rest_if_spare(sent).await;
        let mut request = self.all.next().await?;
        if !request.entries.is_empty() || !self.burst.allows_delay(self.to) {
            return Some(request);
        }
        let until = Instant::now() + GAP;
        if !has_rested {
            self.rest_if_spare(request.leader_commit).await;
        }
        // A request without records has only a commit position, which every later request has too.
        while request.entries.is_empty() {
            let Ok(Some(later)) = timeout_at(until, self.all.next()).await else { break };
            request = later;
        }
        Some(request)
    }

    /// Lets records gather if the leader has reached `commit` without this follower. Returns whether it did.
    async fn rest_if_spare(&mut self, commit: Option<LogId>) -> bool {
        let rests = commit.is_some_and(|it| it.index > self.pending.matched.load(Relaxed))
            && self.burst.allows_delay(self.to)
            && self.burst.try_rest(self.to);
        if rests {
            sleep(REST).await;
        }
        rests
    }
}

/// The answers of one follower.
struct Answers {
    receiver: MessageReceiver,
    pending: Pending,
    /// The time that the link adds to an exchange.
    link: Duration,
    from: NodeId,
    trust: Trust,
}

impl Answers {
    /// The next answer; `None` when all requests are answered and the follower has finished.
    async fn next(&mut self) -> Result<Option<AppendResult>, CallError> {
        loop {
            let oldest = self.pending.sent().front().map(|(_, size)| *size);
            let is_idle = oldest.is_none() && !self.pending.is_finished.load(Relaxed);
            let deadline = ANSWER_DEADLINE + self.link + allowance::for_bytes(oldest.unwrap_or(0));
            match tokio::time::timeout(deadline, self.receiver.recv()).await {
                Ok(Ok(Some(message))) => {
                    let (asked, _) = self.pending.sent().pop_front().ok_or_else(disbelieved)?;
                    let answer: AppendAnswer = frame::decode(&message)?;
                    asked.check(&answer, &self.trust, self.from)?;
                    if let AppendAnswer::Matched(Some(at)) = &answer {
                        self.pending.matched.store(at.index, Relaxed);
                    }
                    return Ok(Some(answer.into()));
                }
                Ok(Ok(None)) if !self.pending.sent().is_empty() => {
                    return Err(CallError::Closed);
                }
                Ok(Ok(None)) => return Ok(None),
                Ok(Err(error)) => return Err(error),
                // The timeout is not an error, because no request was pending when the wait began.
                Err(_elapsed) if is_idle => {}
                Err(_elapsed) => return Err(CallError::DeadlineExceeded),
            }
        }
    }
}
