//! `/v1/services/{ref}/progress` reports whether a service runs as desired and, if not, why.
//! `/v1/nodes/{ref}/progress` does the same for the drain of a node, and `/v1/ca/progress` for a new certificate
//! authority (CA).
//!
//! The streams are level-triggered: each line has the whole current state. If a stream breaks, the client simply
//! opens a new one. `swarm_control` evaluates the progress. This module adds the output of failed tasks, and
//! watches for the loss of the quorum.

use std::time::Duration;

use axum::extract::{Path, State};
use axum::response::Response;
use futures::future::join_all;
use futures::{Stream, StreamExt, stream};
use swarm_control::progress::{
    Ending, Expect, Phase, Progress, Reason, Seen, Unread, drain, progress, removal, replacement,
};
use swarm_gate::Views;
use swarm_model::id::{NodeId, ServiceId, TaskId};
use swarm_model::kind::Kind;
use swarm_model::meta::{Revision, Version};
use swarm_model::view::View;
use swarm_runtime::logs::{LogQuery, LogStream};
use tokio::time::{Instant, sleep, timeout};

use crate::errors::ApiError;
use crate::last_line::{LINES_READ, LastLine};
use crate::serving::consistency::Read;
use crate::serving::request::{Params, VERSION};
use crate::serving::{answer, resolve};
use crate::state::Api;
use crate::types::{ProgressEntry, ProgressReason, ProgressState};

/// The message that is sent if the progress has not been evaluated yet.
const UNKNOWN: &str = "the state of its tasks is not known yet";
/// Minimum time between two checks of the state.
const LOOK_PAUSE: Duration = Duration::from_millis(20);
/// Maximum time between two checks. Losing the quorum does not change the state, so only a periodic check can
/// detect the loss.
const LOOK_PAUSE_MAX: Duration = Duration::from_secs(1);
/// Maximum time for reading the output of failed tasks.
const OUTPUT_PATIENCE: Duration = Duration::from_secs(1);
/// Maximum number of failed tasks whose output is read at the same time.
const READ_AT_ONCE: usize = 10;
/// The default for how long every task has to keep running, in milliseconds.
const MONITOR_MS: usize = 1000;
/// The maximum for how long every task has to keep running: one day.
const MONITOR_MS_MAX: usize = 24 * 3600 * 1000;

/// Reports whether a service is in its desired state, and if not, why not. Sends a line for each change, until the
/// state is `done`, `failed` or `rolled_back`.
#[cfg_attr(test, utoipa::path(get, path = "/v1/services/{ref}/progress", tag = "services",
    params(("ref" = String, Path, description = "id, name, or unique prefix of the id"),
        ("version" = Option<u64>, Query,
            description = "the `Version` in the answer to a change: wait for the update or the run that this \
                change started; 0: wait for the newest update; default: wait only until the tasks run"),
        ("rollback" = Option<bool>, Query,
            description = "the change is a rollback; otherwise a rollback counts as a failure"),
        ("removed" = Option<bool>, Query,
            description = "wait until the removed service with this id is gone, with all its tasks"),
        ("monitor-ms" = Option<u64>, Query,
            description = "time for which every task has to run, 1000 by default")),
    responses((status = 200, description = "one state per line; after an error, the last line is an ErrorBody",
            body = ProgressEntry, content_type = "application/x-ndjson"))))]
pub(crate) async fn of_service(
    State(api): State<Api>,
    Path(reference): Path<String>,
    params: Params,
    read: Read,
) -> Result<Response, ApiError> {
    params.allow(&["monitor-ms", "removed", "rollback", VERSION])?;
    let since = params.version()?;
    let after = since.map_or(Revision(0), |Version(version)| Revision(version));
    if params.switch("removed")? == Some(true) {
        let invalid = |_name| ApiError::invalid("parameter removed needs the id of the service");
        let subject = Subject::Removal(reference.parse().map_err(invalid)?);
        return Ok(read.mark(answer::lines(Watch::new(&api, subject, after).lines(), &api.ending)));
    }
    let monitor = params.count("monitor-ms", 0..=MONITOR_MS_MAX)?.unwrap_or(MONITOR_MS);
    let service = read.found(resolve::service(&read.view, &reference))?;
    let (service, name) = (service.id, service.spec.name.to_string());
    let expect = Expect {
        since,
        back: params.switch("rollback")?.unwrap_or(false),
        monitor: Duration::from_millis(u64::try_from(monitor).unwrap_or(u64::MAX)),
    };
    let watch = Watch { name, ..Watch::new(&api, Subject::Service(service, expect), after) };
    Ok(read.mark(answer::lines(watch.lines(), &api.ending)))
}

/// Reports whether a node is drained, and if not, which tasks it still has and why. Sends a line for each change,
/// until the state is `done` or `failed`.
#[cfg_attr(test, utoipa::path(get, path = "/v1/nodes/{ref}/progress", tag = "nodes",
    params(("ref" = String, Path, description = "id, host name, `self`, or unique prefix of the id")),
    responses((status = 200, description = "one state per line; after an error, the last line is an ErrorBody",
            body = ProgressEntry, content_type = "application/x-ndjson"))))]
pub(crate) async fn of_node(
    State(api): State<Api>,
    Path(reference): Path<String>,
    params: Params,
    read: Read,
) -> Result<Response, ApiError> {
    params.allow(&[])?;
    let this = api.backend.node_id();
    let node = read.found(resolve::node(&read.view, &reference, this))?.id;
    let watch = Watch::new(&api, Subject::Node(node), read.view.revision);
    Ok(read.mark(answer::lines(watch.lines(), &api.ending)))
}

/// Reports whether the certificate authority (CA) was replaced, and if not, which nodes have no new certificate
/// yet. Sends a line for each change, until the state is `done`.
#[cfg_attr(test, utoipa::path(get, path = "/v1/ca/progress", tag = "cluster",
    params(("number" = Option<u64>, Query,
        description = "the `Number` in the answer to the request that began the replacement; default: the newest \
            one")),
    responses((status = 200, description = "one state per line; after an error, the last line is an ErrorBody",
            body = ProgressEntry, content_type = "application/x-ndjson"))))]
pub(crate) async fn of_ca(
    State(api): State<Api>,
    params: Params,
    read: Read,
) -> Result<Response, ApiError> {
    params.allow(&["number"])?;
    let number = params.count("number", 0..=usize::MAX)?.unwrap_or(0);
    let number = u64::try_from(number).unwrap_or(u64::MAX);
    let watch = Watch::new(&api, Subject::Ca(number), read.view.revision);
    Ok(read.mark(answer::lines(watch.lines(), &api.ending)))
}

/// What a client waits for.
#[derive(Debug, Clone, Copy)]
enum Subject {
    /// Wait until a service runs.
    Service(ServiceId, Expect),
    /// Wait until a removed service is gone.
    Removal(ServiceId),
    /// Wait until a node is drained.
    Node(NodeId),
    /// Wait until the CA replacement with this number has finished.
    Ca(u64),
}

/// The state of one client's progress stream.
struct Watch {
    api: Api,
    views: Views,
    subject: Subject,
    /// The name of the service, for the error after its removal. Empty for other subjects.
    name: String,
    /// The revision of the change that the client waits for. Earlier views are ignored.
    after: Revision,
    seen: Seen,
    began: Instant,
    /// The last line that was sent.
    told: Option<ProgressEntry>,
    over: bool,
}

impl Watch {
    fn new(api: &Api, subject: Subject, after: Revision) -> Self {
        Self {
            views: api.backend.views(),
            subject,
            name: String::new(),
            after,
            seen: Seen::default(),
            began: Instant::now(),
            told: None,
            over: false,
            api: api.clone(),
        }
    }

    fn lines(self) -> impl Stream<Item = Result<ProgressEntry, ApiError>> {
        stream::unfold(self, |mut watch| async move {
            let next = watch.next().await?;
            Some((next, watch))
        })
    }

    /// The next line; `None` at the end, and when the daemon ends.
    async fn next(&mut self) -> Option<Result<ProgressEntry, ApiError>> {
        while !self.over {
            let view = self.views.newest();
            let (entry, pause) = match self.look(&view).await {
                Ok(found) => found,
                Err(error) => {
                    self.over = true;
                    return Some(Err(error));
                }
            };
            if self.told.as_ref() != Some(&entry) {
                self.over = entry.state.is_end();
                self.told = Some(entry.clone());
                return Some(Ok(entry));
            }
            sleep(LOOK_PAUSE).await;
            tokio::select! {
                changed = self.views.changed() => changed.ok()?,
                () = sleep(pause) => {}
            }
        }
        None
    }

    /// Returns the current state, and the delay until the next check. The state may change after that delay even
    /// if the view stays the same.
    ///
    /// # Errors
    /// When the service or the node was removed.
    async fn look(&mut self, view: &View) -> Result<(ProgressEntry, Duration), ApiError> {
        let silence = self.api.backend.consensus().leader_silent;
        // Silence alone does not prove that the quorum is lost: a leader that is the only voter hears from no
        // other node. The quorum counts as lost only if a linearizable read fails too.
        let is_silent = self.api.outlasts_election(silence);
        if is_silent && self.api.barrier().await.is_err() {
            return Ok((self.without_quorum(), LOOK_PAUSE_MAX));
        }
        if view.revision < self.after {
            return Ok((self.last_known(), LOOK_PAUSE_MAX));
        }
        self.seen.elapsed = self.began.elapsed();
        let mut found = self.progress(view)?;
        if !found.unread.is_empty() {
            self.read_output(std::mem::take(&mut found.unread)).await;
            found = self.progress(view)?;
        }
        let pause = found.look_again.unwrap_or(LOOK_PAUSE_MAX).min(LOOK_PAUSE_MAX);
        Ok((entry(found), pause))
    }

    fn progress(&mut self, view: &View) -> Result<Progress, ApiError> {
        let now = self.api.backend.now();
        match self.subject {
            Subject::Service(id, expect) => {
                let service =
                    resolve::service(view, &id.to_string()).map_err(|_gone| ApiError {
                        message: format!("service {} was removed meanwhile", self.name),
                        ..ApiError::not_found(Kind::Service, &self.name)
                    })?;
                Ok(progress(view, service, expect, &mut self.seen, now))
            }
            Subject::Removal(id) => Ok(removal(view, id)),
            Subject::Node(id) => {
                let gone = || ApiError::not_found(Kind::Node, &id.to_string());
                Ok(drain(view, view.nodes.get(&id).ok_or_else(gone)?, now))
            }
            Subject::Ca(number) => Ok(replacement(view, number)),
        }
    }

    /// The last known state, with the reason why there is no newer state. Without a quorum, the state is never
    /// reported as final, because this node's state may be outdated.
    fn without_quorum(&self) -> ProgressEntry {
        let reason = ProgressReason {
            code: "no_quorum".to_owned(),
            task: None,
            message: format!("no quorum: {}", self.api.standing()),
            last_line: None,
        };
        ProgressEntry { reasons: vec![reason], ..self.last_known() }
    }

    fn last_known(&self) -> ProgressEntry {
        let (state, message) = match self.subject {
            Subject::Service(..) | Subject::Removal(_) => (ProgressState::Starting, UNKNOWN),
            Subject::Node(_) => (ProgressState::Draining, UNKNOWN),
            Subject::Ca(_) => {
                (ProgressState::Updating, "the state of the new certificates is not known yet")
            }
        };
        self.told.clone().unwrap_or_else(|| ProgressEntry {
            state,
            code: String::new(),
            message: message.to_owned(),
            ready_tasks: 0,
            desired_tasks: 0,
            reasons: Vec::new(),
            downloads: Vec::new(),
            next_at: None,
        })
    }

    /// Reads the last lines of failed tasks.
    async fn read_output(&mut self, unread: Vec<Unread>) {
        let read = unread.into_iter().take(READ_AT_ONCE).map(|Unread { task, node, ended }| {
            let reading = last_line(&self.api, task, node);
            async move { (ended, reading.await) }
        });
        let read = join_all(read).await;
        self.seen.last_lines.extend(read);
    }
}

pub(crate) fn entry(found: Progress) -> ProgressEntry {
    let (state, code) = match found.phase {
        Phase::Starting => (ProgressState::Starting, ""),
        Phase::Updating => (ProgressState::Updating, ""),
        Phase::RollingBack => (ProgressState::RollingBack, ""),
        Phase::Running => (ProgressState::Running, ""),
        Phase::Draining => (ProgressState::Draining, ""),
        Phase::Ended(ending) if ending.is_success() => (ProgressState::Done, ending.word()),
        Phase::Ended(ending @ Ending::RolledBack) => (ProgressState::RolledBack, ending.word()),
        Phase::Ended(ending) => (ProgressState::Failed, ending.word()),
    };
    ProgressEntry {
        state,
        code: code.to_owned(),
        message: found.message,
        ready_tasks: found.ready,
        desired_tasks: found.desired,
        reasons: found.reasons.into_iter().map(reason).collect(),
        downloads: found.downloads.into_iter().map(reason).collect(),
        next_at: found.next_at,
    }
}

fn reason(Reason { cause, task, text, last_line }: Reason) -> ProgressReason {
    ProgressReason { code: cause.word().to_owned(), task, message: text, last_line }
}

/// The last error line of a task, if its node answers in time.
async fn last_line(api: &Api, task: TaskId, node: NodeId) -> Option<String> {
    let query = LogQuery { tail: Some(LINES_READ), ..LogQuery::default() };
    let mut lines = api.backend.logs(node, vec![task], query);
    let reading = async move {
        let mut last = LastLine::default();
        while let Some(Ok(line)) = lines.next().await {
            let text = String::from_utf8_lossy(&line.line.text);
            last.push(line.line.at, line.line.stream == LogStream::Stderr, &text);
        }
        last.into_text()
    };
    timeout(OUTPUT_PATIENCE, reading).await.ok().flatten()
}
