//! The leader's end of a session with one agent: sends assignments, receives statuses.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use futures::FutureExt as _;
use futures::future::BoxFuture;
use swarm_model::assignment::SecretContent;
use swarm_model::command::Op;
use swarm_model::config::Data;
use swarm_model::id::{Incarnation, NodeId, ObjectId};
use swarm_model::meta::Version;
use swarm_model::node::{Node, Reachability};
use swarm_model::public_key::PublicKey;
use swarm_model::units::Timestamp;
use swarm_model::view::View;
use swarm_net::frame;
use swarm_net::transport::{CallError, MessageReceiver, MessageSender, MessageStream};
use swarm_net::views::Views;
use tokio::time::timeout;

use super::assignments::AssignmentSet;
use super::interest::Interest;
use super::rate_limit::RateLimiter;
use super::secrets::{News, Told};
use super::wire::{Hello, StatusBatch};
use crate::core::Core;
use crate::leadership::Leadership;
use crate::membership::{node_key, sealing};
use crate::propose;
use crate::recovery::start_count;

/// Minimum time between two changes to the description of a reachable node.
const DESCRIPTION_PAUSE: Duration = Duration::from_millis(500);
/// Delay before a secret that could not be decrypted is tried again.
const OPEN_AGAIN: Duration = Duration::from_secs(1);

/// Serves the agent of `node` until the session breaks or this node is no longer the leader. `key` is the public
/// key in the certificate of `node`.
pub async fn serve(
    core: Arc<Core>,
    node: NodeId,
    key: Option<PublicKey>,
    hello: Bytes,
    stream: MessageStream,
) {
    let Some(leadership) = core.leadership.borrow().clone() else {
        tracing::debug!(peer = %node, "an agent wrongly considers this node the leader");
        return;
    };
    let open = |secret, sealed: Data| {
        let core = &core;
        async move { sealing::open(core, secret, &sealed).await }.boxed()
    };
    let session = async {
        let hello: Hello = match frame::decode(&hello) {
            Ok(hello) => hello,
            Err(error) => {
                tracing::warn!(peer = %node, %error, "an agent's first message is invalid");
                return;
            }
        };
        // A leader that has just restarted may not have applied its log yet. Assignments from its older state
        // would start a task again that has been replaced since.
        if let Err(error) = propose::read_barrier(&core).await {
            tracing::debug!(peer = %node, %error, "this leader's state is not known to be current");
            return;
        }
        let life = hello.incarnation;
        if !introduce(&core, node, hello).await {
            return;
        }
        leadership.hear(node, None);
        let record_key = async {
            match key {
                Some(key) => node_key::record(&core, node, key).await,
                None => std::future::pending().await,
            }
        };
        let (down, up) = stream.split();
        tokio::select! {
            sent = assign(core.consensus.task_views(), node, &leadership, down, &open) => {
                if let Err(error) = sent {
                    tracing::debug!(peer = %node, %error, "session ended");
                }
            }
            () = collect(node, &leadership, up) => {}
            () = record_key => {}
            () = overwritten(core.consensus.cluster_views(), node, life) => {}
        }
    };
    tokio::select! {
        () = session => {}
        () = leadership.ended.cancelled() => {}
    }
}

/// Records the agent's description of its node. Returns whether the session may continue.
async fn introduce(core: &Core, node: NodeId, mut hello: Hello) -> bool {
    let view = core.consensus.view();
    let known = view.nodes.get(&node);
    if known.is_some_and(|known| is_superseded(&hello, known)) {
        tracing::debug!(peer = %node, "a newer incarnation of this agent's node is recorded");
        return false;
    }
    if let Ok(addr) = hello.addr.parse() {
        core.transport.set_address(node, addr);
    }
    if let Some(known) = known {
        hello.description = known.description_after(hello.description, core.clock.now());
        if is_known(known, &hello) {
            return true;
        }
        if is_too_soon(known, core.clock.now()) {
            tracing::debug!(peer = %node, "an agent sends node descriptions too often");
            return false;
        }
    }
    let op = Op::DescribeNode {
        id: node,
        incarnation: hello.incarnation,
        description: hello.description,
        addr: hello.addr,
    };
    match core.consensus.propose(&core.own_command(op)).await {
        Ok(applied) => match applied.outcome {
            Ok(_) => true,
            Err(rejection) => {
                tracing::info!(peer = %node, error = %rejection, "an agent's description of its node was \
                    refused");
                false
            }
        },
        Err(error) => {
            tracing::debug!(peer = %node, %error, "cannot record the description of an agent's node");
            false
        }
    }
}

/// Whether `hello` comes from an earlier incarnation than the recorded incarnation. Recording such a `hello` would
/// give the node the address of a process that is about to stop.
fn is_superseded(hello: &Hello, known: &Node) -> bool {
    is_earlier(hello.incarnation, known.status.incarnation)
}

/// Whether `one` has a lower start number than `other`. A start number counts the starts of a node's daemon.
/// Incarnations of old versions have no such number, and the result is then false.
fn is_earlier(one: Incarnation, other: Incarnation) -> bool {
    let count = |incarnation: Incarnation| start_count::counted(incarnation.boot());
    count(one).zip(count(other)).is_some_and(|(one, other)| one < other)
}

/// Waits until the record of `node` names an earlier incarnation than `life`. That can happen if a delayed
/// proposal overwrites the record. The session must then end, so that the agent describes its node again.
async fn overwritten(mut views: Views, node: NodeId, life: Incarnation) {
    let is_old = |known: &Arc<Node>| is_earlier(known.status.incarnation, life);
    // The session also ends if consensus has stopped.
    drop(views.wait_for(|view| view.nodes.get(&node).is_some_and(is_old)).await);
}

/// Whether the node's record already contains everything in `hello`. In that case nothing is proposed.
fn is_known(known: &Node, hello: &Hello) -> bool {
    known.status.incarnation == hello.incarnation
        && known.status.reachability == Reachability::Ready
        && known.status.addr == hello.addr
        && known.description == hello.description
}

/// Whether the description of a reachable node changed too recently to be changed again. The agent may retry a
/// little later.
fn is_too_soon(known: &Node, now: Timestamp) -> bool {
    let at = known.meta.updated_at;
    // A timestamp in the future comes from another node's clock, so it is ignored.
    known.status.reachability == Reachability::Ready
        && at <= now
        && now.since(at) < DESCRIPTION_PAUSE
}

/// Decrypts a stored secret.
type Open<'a> = dyn Fn(ObjectId, Data) -> BoxFuture<'a, Result<Data, String>> + Send + Sync + 'a;

/// Sends the node's assignments as they change. Secrets are sent before the assignments that need them.
async fn assign(
    mut views: Views,
    node: NodeId,
    leadership: &Leadership,
    mut down: MessageSender,
    open: &Open<'_>,
) -> Result<(), CallError> {
    let mut set = AssignmentSet::new(node, leadership.term);
    let mut told = Told::default();
    let mut view = views.newest();
    down.send(frame::encode(&set.full(&view))).await?;
    loop {
        let News { new, forgotten } = told.compare(&view, node);
        let count = new.len();
        let contents = opened(new, open).await;
        let is_whole = contents.len() == count;
        told.note(contents.iter().map(|one| (one.secret, one.version)), &forgotten);
        for message in set.secrets(contents, forgotten) {
            down.send(frame::encode(&message)).await?;
        }
        for message in set.difference(&view) {
            down.send(frame::encode(&message)).await?;
        }
        let changed = next_concern(&mut views, view, node, &mut set);
        // Secrets that could not be decrypted are tried again.
        let patience = if is_whole { Duration::MAX } else { OPEN_AGAIN };
        view = match timeout(patience, changed).await {
            Ok(Some(new)) => new,
            Ok(None) => return Ok(()),
            Err(_late) => views.peek(),
        };
    }
}

/// Decrypts secrets, and logs failures.
async fn opened(sealed: Vec<(ObjectId, Version, Data)>, open: &Open<'_>) -> Vec<SecretContent> {
    let mut contents = Vec::with_capacity(sealed.len());
    for (secret, version, data) in sealed {
        match open(secret, data).await {
            Ok(data) => contents.push(SecretContent { secret, version, data }),
            Err(error) => tracing::warn!(%secret, error, "a secret cannot be decrypted"),
        }
    }
    contents
}

/// Waits for a view after `old` that concerns `node`; `None` if consensus has stopped.
async fn next_concern(
    views: &mut Views,
    mut old: Arc<View>,
    node: NodeId,
    set: &mut AssignmentSet,
) -> Option<Arc<View>> {
    let interest = Interest::of(&old, node);
    loop {
        let new = views.newest();
        if interest.is_touched(&old, &new) {
            return Some(new);
        }
        set.skip_to(new.clone());
        old = new;
        views.changed().await.ok()?;
    }
}

/// Passes the agent's reports to the part of the leader that records them in the replicated state.
async fn collect(node: NodeId, leadership: &Leadership, mut up: MessageReceiver) {
    let mut limiter = RateLimiter::new();
    while let Ok(Some(bytes)) = up.recv().await {
        let batch: StatusBatch = match frame::decode(&bytes) {
            Ok(batch) => batch,
            Err(error) => {
                tracing::warn!(peer = %node, %error, "an agent sent an invalid status");
                return;
            }
        };
        if let Err(error) = batch.check() {
            tracing::warn!(peer = %node, %error, "an agent exceeded the limits of a report");
            return;
        }
        limiter.wait(batch.reports.len()).await;
        leadership.hear(node, batch.bytes_per_day);
        if batch.reports.is_empty() {
            continue;
        }
        if leadership.reports.send((node, batch.reports)).await.is_err() {
            return;
        }
    }
}

#[cfg(test)]
mod tests {
    use tokio::sync::watch;

    use super::*;
    use crate::dispatch::wire::REPORTS_PER_MESSAGE;
    use swarm_model::assignment::AssignmentMessage;
    use swarm_model::command::StatusReport;
    use swarm_model::fuzz::sample;
    use swarm_model::id::TaskId;
    use swarm_model::meta::Term;
    use swarm_model::node::Role;
    use swarm_model::task::TaskStatus;
    use swarm_model::task_state::ObservedState;
    use swarm_model::units::Timestamp;
    use tokio::sync::mpsc;
    use tokio::time::{Instant, sleep, timeout_at};
    use tokio_util::sync::CancellationToken;

    const NODE: NodeId = NodeId::from_raw(1);

    fn leadership() -> (Leadership, mpsc::Receiver<(NodeId, Vec<StatusReport>)>) {
        let (reports, reported) = mpsc::channel(1);
        let (term, ended) = (Term(3), CancellationToken::new());
        let (readmissions, _) = mpsc::channel(1);
        let departures = Default::default();
        (
            Leadership {
                term,
                reports,
                readmissions,
                ended,
                departures,
                pulses: Default::default(),
            },
            reported,
        )
    }

    async fn next(agent: &mut MessageStream) -> AssignmentMessage {
        let bytes = agent.recv().await.expect("no error").expect("the stream is open");
        frame::decode(&bytes).expect("an assignment")
    }

    #[test(one_thread)]
    async fn an_agent_gets_all_assignments_once_and_then_the_changes() {
        let (leadership, _reported) = leadership();
        let (views, mut view) = (watch::Sender::<Arc<View>>::default(), View::default());
        view.put_task(swarm_model::fuzz::assigned::task(1, "a"));
        views.send_replace(Arc::new(view.clone()));
        let (leader, mut agent) = MessageStream::pair(4);
        let (down, _up) = leader.split();
        let seen = views.subscribe().into();
        let never = |_, _| futures::future::pending().boxed();
        let sending = assign(seen, NODE, &leadership, down, &never);
        let reading = async {
            let full = next(&mut agent).await;
            assert!(matches!(&full, AssignmentMessage::Full { tasks, .. } if tasks.len() == 1));
            assert_eq!(full.generation().term, Term(3));
            let first = next(&mut agent).await;
            assert!(
                matches!(&first, AssignmentMessage::Delta { changed, .. } if changed.len() == 1)
            );
            view.remove_task(TaskId::from_raw(1));
            views.send_replace(Arc::new(view.clone()));
            let second = next(&mut agent).await;
            assert!(
                matches!(&second, AssignmentMessage::Delta { removed, .. } if removed.len() == 1)
            );
            assert_eq!(second.generation().sequence, 3);
        };
        tokio::select! {
            sent = sending => panic!("ended: {sent:?}"),
            () = reading => {}
        }
    }

    #[test(paused)]
    async fn the_session_of_an_idle_node_keeps_no_old_view() {
        let (leadership, _reported) = leadership();
        let (views, mut view) = (watch::Sender::<Arc<View>>::default(), View::default());
        let mut task = swarm_model::fuzz::assigned::task(1, "a");
        task.node = Some(NodeId::from_raw(99));
        view.put_task(task);
        let kept = Arc::downgrade(view.tasks.get(&TaskId::from_raw(1)).expect("it was put"));
        views.send_replace(Arc::new(view.clone()));
        let (leader, _agent) = MessageStream::pair(4);
        let (down, _up) = leader.split();
        let never = |_, _| futures::future::pending().boxed();
        let mut sending =
            Box::pin(assign(views.subscribe().into(), NODE, &leadership, down, &never));
        assert!(timeout(Duration::from_secs(1), sending.as_mut()).await.is_err());
        view.remove_task(TaskId::from_raw(1));
        views.send_replace(Arc::new(view));
        assert!(timeout(Duration::from_secs(1), sending.as_mut()).await.is_err());
        assert!(kept.upgrade().is_none());
    }

    #[test]
    fn the_description_of_an_earlier_process_is_refused() {
        let check = |told, recorded, expect| {
            let mut known = sample::node(NODE, Role::Manager);
            known.status.incarnation = Incarnation::of_boot(recorded, 1);
            let (description, addr) = (known.description.clone(), known.status.addr.clone());
            let hello = Hello { incarnation: Incarnation::of_boot(told, 2), description, addr };
            assert_eq!(is_superseded(&hello, &known), expect, "{told} after {recorded}");
        };
        check(2, 3, true);
        check(3, 3, false);
        check(4, 3, false);
        // Older versions used random numbers instead of counting starts.
        check(2, 1 << 60, false);
    }

    #[test(paused)]
    async fn a_session_ends_when_an_earlier_process_is_recorded() {
        let views = watch::Sender::<Arc<View>>::default();
        let life = Incarnation::of_boot(3, 1);
        let mut ended = std::pin::pin!(overwritten(views.subscribe().into(), NODE, life));
        for (boot, expect) in [(3, false), (4, false), (2, true)] {
            let (mut view, mut node) = (View::default(), sample::node(NODE, Role::Manager));
            node.status.incarnation = Incarnation::of_boot(boot, 1);
            view.nodes.insert(NODE, Arc::new(node));
            views.send_replace(Arc::new(view));
            let waited = timeout(Duration::from_secs(1), ended.as_mut()).await;
            assert_eq!(waited.is_ok(), expect, "with start number {boot} in the record");
        }
    }

    #[test(one_thread)]
    async fn reports_are_passed_on_until_one_is_invalid() {
        let (leadership, mut reported) = leadership();
        let (leader, mut agent) = MessageStream::pair(4);
        let (_down, up) = leader.split();
        let status = TaskStatus::new(ObservedState::Running, Timestamp::default(), "");
        let reports = vec![StatusReport { task: TaskId::from_raw(1), status }];
        agent
            .send(frame::encode(&StatusBatch { bytes_per_day: None, reports: reports.clone() }))
            .await
            .expect("sent");
        agent.send(Bytes::from_static(b"nonsense")).await.expect("sent");
        collect(NODE, &leadership, up).await;
        assert_eq!(reported.recv().await, Some((NODE, reports)));
        drop(leadership);
        assert_eq!(reported.recv().await, None, "the invalid report is not passed on");
    }

    /// Sends full batches until `until`; returns how many were accepted.
    async fn flood(mut agent: MessageSender, until: Instant) -> u64 {
        let status = TaskStatus::new(ObservedState::Running, Timestamp::default(), "");
        let reports = vec![StatusReport { task: TaskId::from_raw(1), status }; REPORTS_PER_MESSAGE];
        let bytes = frame::encode(&StatusBatch { bytes_per_day: None, reports });
        let mut sent = 0;
        while let Ok(Ok(())) = timeout_at(until, agent.send(bytes.clone())).await {
            sent += 1;
        }
        sent
    }

    /// Scenario 62 of the fault catalogue in `chaos-tests`: if one agent sends reports too fast, the reports wait
    /// in that agent's stream. The reports of other agents are still recorded at once.
    #[test(paused)]
    async fn a_flood_of_reports_waits_in_its_stream_and_does_not_delay_other_agents() {
        const OTHER: NodeId = NodeId::from_raw(2);
        let (leadership, mut reported) = leadership();
        let ((flooded, flooding), (quiet, other)) =
            (MessageStream::pair(4), MessageStream::pair(4));
        let ((_a, flooded), (flooding, _b)) = (flooded.split(), flooding.split());
        let ((_c, quiet), (mut other, _d)) = (quiet.split(), other.split());
        let seconds = 10;
        let until = Instant::now() + Duration::from_secs(seconds);
        // A leader that records 200 messages per second, regardless of their origin.
        let record = async {
            let (mut of_flood, mut of_other) = (0, Vec::new());
            while let Ok(Some((node, reports))) = timeout_at(until, reported.recv()).await {
                match node {
                    NODE => of_flood += reports.len(),
                    _ => of_other.push(Instant::now()),
                }
                sleep(Duration::from_millis(5)).await;
            }
            (of_flood, of_other)
        };
        let now_and_then = async {
            let mut sent = Vec::new();
            let status = TaskStatus::new(ObservedState::Running, Timestamp::default(), "");
            let reports = vec![StatusReport { task: TaskId::from_raw(2), status }];
            let bytes = frame::encode(&StatusBatch { bytes_per_day: None, reports });
            for _ in 1..seconds {
                sleep(Duration::from_secs(1)).await;
                sent.push(Instant::now());
                other.send(bytes.clone()).await.expect("open");
            }
            sent
        };
        let collecting = async {
            tokio::join!(collect(NODE, &leadership, flooded), collect(OTHER, &leadership, quiet))
        };
        let (taken, (of_flood, of_other), sent) = tokio::select! {
            _ = collecting => panic!("a session ended"),
            all = async { tokio::join!(flood(flooding, until), record, now_and_then) } => all,
        };
        // The limit allows a burst of 10,000 reports, then 2,000 per second. A few more messages wait in the
        // stream.
        let most = 10_000 + 2_000 * usize::try_from(seconds).expect("small");
        assert!(of_flood > most / 2, "only {of_flood} reports of the flood were recorded");
        assert!(of_flood <= most, "{of_flood} reports of one agent in {seconds} s");
        assert!(taken <= (most / REPORTS_PER_MESSAGE) as u64 + 6, "{taken} messages were accepted");
        assert_eq!(of_other.len(), sent.len(), "reports of a quiet agent are missing");
        for (sent, recorded) in sent.into_iter().zip(of_other) {
            let waited = recorded - sent;
            assert!(waited < Duration::from_millis(100), "a quiet agent waited for {waited:?}");
        }
    }
}
