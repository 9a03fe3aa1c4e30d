//! Sends records to one follower over one stream. Requests are pipelined: they are sent without waiting for
//! earlier responses, and the responses arrive in the same order.

use std::collections::VecDeque;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use futures::stream::{self, BoxStream, Stream, StreamExt};
use openraft::OptionalSend;
use swarm_net::transport::{CallError, MessageReceiver, MessageSender, MessageStream};
use swarm_net::{allowance, frame};

use super::unreachable;
use crate::types::{AppendRequest, AppendResult, RpcError};
use crate::wire::{Append, AppendAnswer};

/// Time limit for an answer, without the time for the link: the follower syncs its disk before it answers.
const ANSWER_DEADLINE: Duration = Duration::from_secs(5);

/// The sizes of the requests that are not answered yet, oldest first.
#[derive(Clone, Default)]
struct Pending(Arc<Mutex<VecDeque<usize>>>);

impl Pending {
    fn sizes(&self) -> MutexGuard<'_, VecDeque<usize>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// Sends `first` and all of `requests`, and returns a stream of the answers. A failure to send or to receive
/// appears in the stream as an error. No answer follows a failure to receive. `link` is the time that the link
/// adds to an exchange.
pub(super) fn run<S>(
    stream: MessageStream,
    first: AppendRequest,
    requests: S,
    link: Duration,
) -> BoxStream<'static, Result<AppendResult, RpcError>>
where
    S: Stream<Item = AppendRequest> + OptionalSend + Unpin + 'static,
{
    let (sender, receiver) = stream.split();
    let pending = Pending::default();
    let sending = stream::once(send_all(sender, first, requests, pending.clone()));
    let failures = sending.filter_map(|ended| async move { ended.err().map(Err) });
    let answers = Answers { receiver, pending, link };
    let answers = stream::unfold(Some(answers), |state| async move {
        let mut answers = state?;
        match answers.next().await {
            Ok(None) => None,
            Ok(Some(answer)) => Some((Ok(answer), Some(answers))),
            Err(error) => Some((Err(error), None)),
        }
    });
    let both = stream::select(Box::pin(failures), Box::pin(answers));
    both.map(|item| item.map_err(|error| unreachable(&error))).boxed()
}

async fn send_all(
    mut sender: MessageSender,
    first: AppendRequest,
    mut requests: impl Stream<Item = AppendRequest> + Unpin,
    pending: Pending,
) -> Result<(), CallError> {
    let mut next = Some(first);
    while let Some(request) = next {
        let message = frame::encode(&Append::from(&request));
        drop(request);
        pending.sizes().push_back(message.len());
        sender.send(message).await?;
        next = requests.next().await;
    }
    sender.finish();
    Ok(())
}

/// The answers of one follower.
struct Answers {
    receiver: MessageReceiver,
    pending: Pending,
    link: Duration,
}

impl Answers {
    /// The next answer; `None` when all requests are answered and the follower has finished.
    async fn next(&mut self) -> Result<Option<AppendResult>, CallError> {
        loop {
            let oldest = self.pending.sizes().front().copied();
            let deadline = ANSWER_DEADLINE + self.link + allowance::for_bytes(oldest.unwrap_or(0));
            match tokio::time::timeout(deadline, self.receiver.recv()).await {
                Ok(Ok(Some(message))) => {
                    self.pending.sizes().pop_front();
                    let answer: AppendAnswer = frame::decode(&message)?;
                    return Ok(Some(answer.into()));
                }
                Ok(Ok(None)) if !self.pending.sizes().is_empty() => {
                    return Err(CallError::Closed);
                }
                Ok(Ok(None)) => return Ok(None),
                Ok(Err(error)) => return Err(error),
                // The timeout is not an error, because no request was pending when the wait began.
                Err(_elapsed) if oldest.is_none() => {}
                Err(_elapsed) => return Err(CallError::DeadlineExceeded),
            }
        }
    }
}
