//! Follows the progress of a service or of a node's drain. The node decides whether the operation is done; this
//! module shows what the node reports.

use std::time::Duration;

use serde::de::IgnoredAny;
use swarm_manifest::duration;
use swarm_native::types::{ProgressEntry, ProgressState};
use tokio::time::{Instant, sleep, timeout};

use crate::client::Client;
use crate::clock::now;
use crate::exit::{Exit, Failure};
use crate::output;
use crate::output::progress::Progress;

/// Pause before the node is asked again after a lost connection.
const RETRY_PAUSE: Duration = Duration::from_millis(100);
/// How long to keep retrying after a lost connection, because the daemon may be restarting.
const SILENCE_MAX: Duration = Duration::from_secs(30);
/// The code with which the node ends the wait for tasks that keep failing.
const CRASHING: &str = "crashing";
/// The code of a task that cannot be stopped. It is a warning, even if the wait succeeds.
const NODE_DOWN: &str = "node_down";

/// The state of a wait that did not end in time.
#[derive(Debug, PartialEq, Eq)]
pub(crate) struct Late {
    /// The time limit.
    pub(crate) span: String,
    /// The last known state, with a reason.
    pub(crate) state: String,
    /// Whether the wait was for the run of a job.
    pub(crate) is_job: bool,
}

/// The state of a wait.
#[derive(Debug)]
pub(crate) struct Watch {
    /// The API path of the service or node.
    path: String,
    hint: String,
    /// Query parameters of the stream.
    query: Vec<(&'static str, String)>,
    progress: Progress,
    /// The last known state, for the message after a timeout.
    last: String,
    /// Whether a run of a job is active.
    is_job: bool,
    /// Whether the user has set a time limit. Tasks may then keep failing until that limit.
    has_limit: bool,
    /// When the connection was lost.
    silent_since: Option<Instant>,
}

impl Watch {
    /// Waits for the service or node at `path`. `hint` tells the user how to check the progress later.
    pub(crate) fn new(
        path: String,
        query: Vec<(&'static str, String)>,
        hint: &str,
        progress: Progress,
    ) -> Self {
        Self {
            path,
            hint: hint.to_owned(),
            query,
            progress,
            last: "the state of its tasks is not known yet".to_owned(),
            is_job: false,
            has_limit: false,
            silent_since: None,
        }
    }

    /// Waits up to `limit` for the operation to finish. Returns a text for the result.
    ///
    /// # Errors
    /// When the node reports a failure, or does not answer.
    pub(crate) async fn run_within(
        &mut self,
        client: &Client,
        limit: Option<Duration>,
    ) -> Result<Result<String, Late>, Failure> {
        self.has_limit = limit.is_some();
        let Some(limit) = limit else { return self.run(client).await.map(Ok) };
        if let Ok(ended) = timeout(limit, self.run(client)).await {
            return ended.map(Ok);
        }
        let (span, state) = (duration::format(limit), self.last.clone());
        Ok(Err(Late { span, state, is_job: self.is_job }))
    }

    /// Replaces the progress line by a final message.
    pub(crate) fn finish(self, text: &str) {
        self.progress.finish(text);
    }

    /// Follows the progress to its end. Repeats the request after a lost connection.
    async fn run(&mut self, client: &Client) -> Result<String, Failure> {
        loop {
            let lost = match self.follow(client).await {
                Ok(Some(end)) if end.code == CRASHING && self.has_limit => continue,
                Ok(Some(end)) => return ended(&end),
                Ok(None) => Failure::new(Exit::Unreachable, "the node ended the connection"),
                Err(failure) if failure.exit == Exit::Unreachable => failure,
                Err(failure) => return Err(failure),
            };
            let since = *self.silent_since.get_or_insert_with(Instant::now);
            if since.elapsed() > SILENCE_MAX {
                return Err(lost);
            }
            self.progress.show(&format!("waiting for the node: {lost}"));
            sleep(RETRY_PAUSE).await;
        }
    }

    /// Shows the progress until the operation ends. Returns `None` if the stream is closed before then.
    async fn follow(&mut self, client: &Client) -> Result<Option<ProgressEntry>, Failure> {
        let target = format!("{}/progress", self.path);
        let query: Vec<_> = self.query.iter().map(|(key, value)| (*key, value.as_str())).collect();
        let mut lines = match client.stream(&target, &query).await {
            Err(failure) if failure.is_not_found() => {
                // Either the service or the progress route is missing. If the service exists, the daemon is an
                // older version without that route.
                let _known: IgnoredAny = client.get(&self.path, &[]).await?;
                return Err(Failure::failed(format!(
                    "the change was made, but the daemon of this node is older than this program and does not \
                     report whether it succeeds: {}; restart the daemon, or use --detach",
                    self.hint
                )));
            }
            opened => opened?,
        };
        while let Some(entry) = lines.next::<ProgressEntry>().await? {
            self.silent_since = None;
            self.show(&entry);
            if entry.state.is_end() {
                return Ok(Some(entry));
            }
        }
        Ok(None)
    }

    fn show(&mut self, entry: &ProgressEntry) {
        self.is_job = entry.state == ProgressState::Running;
        // Skip reasons that the message already contains. The message of a failure includes its reasons.
        for reason in entry.reasons.iter().filter(|it| !entry.message.contains(&it.message)) {
            match reason.code.as_str() {
                NODE_DOWN => output::warning(&reason.message),
                _ => self.progress.say(&reason.message),
            }
        }
        if entry.state.is_end() {
            return;
        }
        let next = entry.next_at.map(|next| {
            let span = duration::in_words(next.since(now())).to_lowercase();
            format!(", the next start is in {span}")
        });
        let state = format!("{}{}", entry.message, next.unwrap_or_default());
        let download = entry.downloads.first().map(|download| format!("; {}", download.message));
        self.progress.show(&format!("{state}{}", download.unwrap_or_default()));
        let mut reasons = entry.reasons.iter().chain(&entry.downloads);
        self.last = match reasons.next() {
            Some(reason) => format!("{state} ({})", reason.message),
            None => state,
        };
    }
}

/// The result of a wait.
fn ended(entry: &ProgressEntry) -> Result<String, Failure> {
    if entry.state != ProgressState::Done {
        let exit = match entry.code.as_str() {
            "replaced" | "not_drained" => Exit::Conflict,
            CRASHING => Exit::Crashing,
            _ => Exit::Failed,
        };
        return Err(Failure::new(exit, entry.message.clone()));
    }
    Ok(match entry.next_at {
        Some(next) => {
            let span = duration::in_words(next.since(now())).to_lowercase();
            format!("{}, in {span}", entry.message)
        }
        None => entry.message.clone(),
    })
}
