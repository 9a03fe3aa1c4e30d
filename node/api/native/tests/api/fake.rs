//! A node without peers: the real state machine, with quorum, gossip and logs controlled by the test.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::atomic::Ordering::SeqCst;
use std::sync::atomic::{AtomicBool, AtomicU64};
use std::sync::{Arc, Mutex, OnceLock};
use std::time::Duration;

use futures::future::{BoxFuture, FutureExt};
use futures::stream::{self, BoxStream, StreamExt};
use swarm_control::subnets::Routes;
use swarm_distribution::NodeImages;
use swarm_gate::audit::{AuditEntry, AuditQuery};
use swarm_gate::backend::{
    Applied, Consensus, Facts, Keys, LocalContainers, LogsError, Membership, Monitoring,
    Networking, ProposeError, ReadError, Replica, TaskLine, Traffic, Workloads,
};
use swarm_model::actor::Actor;
use swarm_model::authority::NewAuthority;
use swarm_model::autoscale::ScaleStep;
use swarm_model::cluster::ClusterSpec;
use swarm_model::command::{Command, Op, StatusReport};
use swarm_model::config::Data;
use swarm_model::event::Event;
use swarm_model::id::{ClusterId, NodeId, ObjectId, RequestId, ServiceId, TaskId};
use swarm_model::meta::{Revision, Term};
use swarm_model::new_node::NewNode;
use swarm_model::node::{Availability, NodeDescription, NodeSpec, Role};
use swarm_model::outcome::{Outcome, Rejection};
use swarm_model::plan::{Change, NewTask};
use swarm_model::port::HostPort;
use swarm_model::resources::Resources;
use swarm_model::restart::RestartRecord;
use swarm_model::slot::Slot;
use swarm_model::task::TaskStatus;
use swarm_model::task_state::{DesiredState, ObservedState};
use swarm_model::units::{Bytes, MilliCpu, Timestamp};
use swarm_model::view::View;
use swarm_native::types::TokenRequest;
use swarm_net::views::Views;
use swarm_runtime::logs::{LogLine, LogQuery, LogStream};
use swarm_state::codec::{COMMAND_BYTES_MAX, CodecError, encode_command};
use swarm_state::feed::{Feed, Gone};
use swarm_state::machine::Machine;
use swarm_volumes::content::Contents;
use tokio::sync::watch;

const TERM: Term = Term(7);

pub(crate) fn node_id(number: u128) -> NodeId {
    NodeId::from_raw(number << 100)
}

#[derive(Debug, Default)]
struct Core {
    machine: Machine,
    feed: Feed,
    last_caller: Option<Actor>,
}

/// The log lines on all nodes.
#[derive(Debug, Default)]
struct LogLines {
    lines: Vec<(NodeId, TaskLine)>,
    unreachable: BTreeSet<NodeId>,
}

#[derive(Debug)]
pub(crate) struct Fake {
    core: Mutex<Core>,
    views: watch::Sender<Arc<View>>,
    log_lines: watch::Sender<LogLines>,
    nodes: BTreeSet<NodeId>,
    quorum: AtomicBool,
    /// Number of reads that found no quorum.
    barred: watch::Sender<u32>,
    /// The node that is still reported as the leader while there is no quorum.
    lost_leader: Mutex<Option<NodeId>>,
    silent_ms: AtomicU64,
    /// The leader's silence that is reported while there is a quorum: the milliseconds since the leader was last
    /// heard.
    leader_silent_ms: AtomicU64,
    drawn: AtomicU64,
    /// Number of calls of `facts`.
    pub(crate) facts_read: AtomicU64,
    /// Number of questions about a firewall, which is closed; unset while a test has no firewall.
    pub(crate) firewall: OnceLock<AtomicU64>,
    /// The wall clock, in milliseconds since the Unix epoch.
    clock: AtomicU64,
    /// The node's images; unset until a test sets them.
    pub(crate) images: OnceLock<NodeImages>,
    /// The same for its containers.
    pub(crate) containers: OnceLock<LocalContainers>,
    /// The port on which nginx listens on this node; unset until a test sets it.
    pub(crate) taken_port: OnceLock<HostPort>,
    /// The content of the folders on the other nodes; unset until a test sets it.
    pub(crate) folders: OnceLock<BTreeMap<NodeId, Contents>>,
    /// The routes of the nodes; unset until a test sets them.
    pub(crate) routes: OnceLock<Routes>,
    /// Another user's change, which is applied just before the next proposal.
    pub(crate) overtaking: Mutex<Option<Op>>,
}

impl Fake {
    pub(crate) fn new(nodes: u128) -> Self {
        let fake = Self {
            // No leader admits the commands; the gate makes the same checks.
            core: Mutex::new(Core {
                machine: Machine::trial(Default::default()),
                ..Core::default()
            }),
            views: watch::Sender::new(Arc::default()),
            log_lines: watch::Sender::default(),
            nodes: (1..=nodes).map(node_id).collect(),
            quorum: AtomicBool::new(true),
            barred: watch::Sender::default(),
            lost_leader: Mutex::default(),
            silent_ms: AtomicU64::new(4321),
            leader_silent_ms: AtomicU64::new(5),
            drawn: AtomicU64::new(0),
            facts_read: AtomicU64::new(0),
            firewall: OnceLock::new(),
            clock: AtomicU64::new(1_000_000),
            images: OnceLock::new(),
            containers: OnceLock::new(),
            taken_port: OnceLock::new(),
            folders: OnceLock::new(),
            routes: OnceLock::new(),
            overtaking: Mutex::default(),
        };
        let node = |number| NewNode {
            id: node_id(number),
            spec: NodeSpec {
                role: Role::Manager,
                availability: Availability::Active,
                labels: BTreeMap::new(),
                taints: Default::default(),
                link: Default::default(),
            },
            description: NodeDescription {
                hostname: format!("n{number}"),
                resources: Resources::new(MilliCpu(2000), Bytes(1 << 30)),
                ..NodeDescription::default()
            },
            addr: format!("127.0.0.{number}:2377"),
            token: None,
            public_key: None,
        };
        fake.must(Op::InitCluster {
            id: ClusterId::from_raw(5),
            spec: ClusterSpec::default(),
            ca_certificate: vec![1],
            node: node(1),
        });
        (2..=nodes).for_each(|number| fake.must(Op::AddNode(node(number))));
        for number in 1..=nodes {
            let NewNode { id, description, addr, .. } = node(number);
            fake.must(Op::DescribeNode { id, incarnation: Default::default(), description, addr });
        }
        fake
    }

    /// Changes the state without using the API.
    pub(crate) fn apply(
        &self,
        request: Option<RequestId>,
        actor: Actor,
        op: Op,
    ) -> (Revision, Outcome) {
        self.apply_if(None, request, actor, op)
    }

    fn apply_if(
        &self,
        if_revision: Option<Revision>,
        request: Option<RequestId>,
        actor: Actor,
        op: Op,
    ) -> (Revision, Outcome) {
        let mut core = self.core.lock().unwrap();
        let revision = Revision(core.machine.view().revision.0 + 1);
        let command = Command { request, at: self.now(), actor, op, if_revision, admission: None };
        let (outcome, events) = core.machine.apply(revision, TERM, &command);
        core.feed.push(events.into_iter().map(Arc::new));
        core.last_caller = Some(command.actor);
        self.views.send_replace(Arc::new(core.machine.view().clone()));
        (revision, outcome)
    }

    pub(crate) fn must(&self, op: Op) {
        self.apply(None, Actor::default(), op).1.unwrap();
    }

    pub(crate) fn set_silence(&self, silence: Duration) {
        self.silent_ms.store(u64::try_from(silence.as_millis()).unwrap(), SeqCst);
    }

    /// Sets the leader's silence that the node reports while there is a quorum.
    pub(crate) fn set_leader_silence(&self, silence: Duration) {
        self.leader_silent_ms.store(u64::try_from(silence.as_millis()).unwrap(), SeqCst);
    }

    /// Makes the node keep reporting `leader` as the leader while there is no quorum.
    pub(crate) fn keep_leader(&self, leader: NodeId) {
        *self.lost_leader.lock().unwrap() = Some(leader);
    }

    /// Makes all nodes report this version of the program.
    pub(crate) fn upgrade(&self, version: &str) {
        for node in self.view().nodes.values() {
            let description =
                NodeDescription { version: version.to_owned(), ..node.description.clone() };
            let (incarnation, addr) = (node.status.incarnation, node.status.addr.clone());
            self.must(Op::DescribeNode { id: node.id, incarnation, description, addr });
        }
    }

    /// Gives a node another host name.
    pub(crate) fn rename(&self, id: NodeId, hostname: &str) {
        let node = self.view().nodes.get(&id).unwrap().clone();
        self.must(Op::DescribeNode {
            id,
            incarnation: node.status.incarnation,
            description: NodeDescription {
                hostname: hostname.to_owned(),
                ..node.description.clone()
            },
            addr: node.status.addr.clone(),
        });
    }

    /// Waits for a read that finds no quorum.
    pub(crate) async fn a_read_waits(&self) {
        self.barred.subscribe().wait_for(|reads| *reads > 0).await.unwrap();
    }

    /// Sets whether the other nodes respond.
    pub(crate) fn set_quorum(&self, quorum: bool) {
        self.quorum.store(quorum, SeqCst);
    }

    pub(crate) fn set_clock(&self, millis: u64) {
        self.clock.store(millis, SeqCst);
    }

    pub(crate) fn last_caller(&self) -> Option<Actor> {
        self.core.lock().unwrap().last_caller.clone()
    }

    pub(crate) fn service(&self, name: &str) -> ServiceId {
        self.view().service_named(&name.parse().unwrap()).unwrap().id
    }

    /// Deletes a removed service from the state, as the leader does once the service's tasks are gone.
    pub(crate) fn forget(&self, service: ServiceId) {
        let view = self.view();
        let version = view.services.get(&service).unwrap().meta.version;
        let changes = vec![Change::DeleteService { service, version }];
        self.must(Op::ApplyPlan { term: TERM, base: view.revision, changes });
    }

    /// Sets the number of tasks of a service as autoscaling would.
    pub(crate) fn scale(&self, service: &str, replicas: u32) {
        let (view, service) = (self.view(), self.service(service));
        let version = view.services.get(&service).unwrap().meta.version;
        let step = ScaleStep::Scale { replicas, reason: "busy".to_owned() };
        let changes = vec![Change::Scale { service, version, step }];
        self.must(Op::ApplyPlan { term: TERM, base: view.revision, changes });
    }

    /// Gives a slot of a service a running task.
    pub(crate) fn start_task(&self, id: u128, service: &str, slot: Slot, node: NodeId) -> TaskId {
        self.place(service, &[(id, slot, node)]);
        let task = TaskId::from_raw(id << 64);
        self.report(task, ObservedState::Running);
        task
    }

    /// Creates tasks for slots of a service, in one revision.
    pub(crate) fn place(&self, service: &str, tasks: &[(u128, Slot, NodeId)]) {
        let view = self.view();
        let service = view.services.get(&self.service(service)).unwrap();
        let change = |(id, slot, node): &(u128, Slot, NodeId)| {
            Change::CreateTask(Box::new(NewTask {
                id: TaskId::from_raw(id << 64),
                service: service.id,
                template_version: service.template_version,
                slot: *slot,
                node: Some(*node),
                pending: String::new(),
                desired: DesiredState::Running,
                not_before: None,
                restart: RestartRecord::default(),
                voluntary: false,
            }))
        };
        let changes = tasks.iter().map(change).collect();
        self.must(Op::ApplyPlan { term: TERM, base: view.revision, changes });
    }

    /// Applies an agent's report that `task` is in `state`.
    pub(crate) fn report(&self, task: TaskId, state: ObservedState) {
        self.say(task, state, "", "");
    }

    /// Reports that a program has ended with `error`.
    pub(crate) fn fail(&self, task: TaskId, error: &str) {
        self.say(task, ObservedState::Failed, "", error);
    }

    /// Applies an agent's status report that has a message and an error text.
    pub(crate) fn say(&self, task: TaskId, state: ObservedState, message: &str, error: &str) {
        let node = self.view().tasks.get(&task).unwrap().node.unwrap();
        let status = TaskStatus::new(state, self.now(), message);
        let status = TaskStatus { error: error.to_owned(), ..status };
        self.must(Op::ReportStatus { node, reports: vec![StatusReport { task, status }] });
    }

    /// The tasks of a service.
    pub(crate) fn tasks_of(&self, service: &str) -> Vec<TaskId> {
        let service = self.service(service);
        self.view().tasks_of(service).map(|task| task.id).collect()
    }

    /// Adds a log line of a task.
    pub(crate) fn write_line(&self, task: TaskId, at: u64, text: impl AsRef<[u8]>) {
        self.write_to(LogStream::Stdout, task, at, text);
    }

    /// Adds a line of a task on stderr.
    pub(crate) fn write_error(&self, task: TaskId, at: u64, text: &str) {
        self.write_to(LogStream::Stderr, task, at, text);
    }

    fn write_to(&self, stream: LogStream, task: TaskId, at: u64, text: impl AsRef<[u8]>) {
        let node = self.view().tasks.get(&task).unwrap().node.unwrap();
        let line = LogLine {
            at: Timestamp::from_millis(at),
            stream,
            partial: false,
            text: text.as_ref().to_vec().into(),
        };
        self.log_lines
            .send_modify(|log_lines| log_lines.lines.push((node, TaskLine { task, line })));
    }

    pub(crate) fn set_reachable(&self, node: NodeId, reachable: bool) {
        self.log_lines.send_modify(|log_lines| {
            if reachable {
                log_lines.unreachable.remove(&node);
            } else {
                log_lines.unreachable.insert(node);
            }
        });
    }
}

impl Replica for Fake {
    fn node_id(&self) -> NodeId {
        node_id(1)
    }

    fn now(&self) -> Timestamp {
        Timestamp::from_millis(self.clock.load(SeqCst))
    }

    fn draw_id(&self) -> u128 {
        (1 << 90) + u128::from(self.drawn.fetch_add(1, SeqCst))
    }

    fn view(&self) -> Arc<View> {
        // If the caller held a read lock, the second one below could deadlock with a waiting writer.
        let write = || self.views.send_if_modified(|_view| false);
        crate::watchdog::must_return("the caller must not hold a lock on the view", write);
        self.views.borrow().clone()
    }

    fn views(&self) -> Views {
        self.views.subscribe().into()
    }

    fn consensus(&self) -> Consensus {
        let quorum = self.quorum.load(SeqCst);
        Consensus {
            leader: match quorum {
                true => Some(node_id(1)),
                false => *self.lost_leader.lock().unwrap(),
            },
            term: TERM,
            voters: self.nodes.clone(),
            learners: BTreeSet::new(),
            leader_silent: Some(Duration::from_millis(match quorum {
                true => self.leader_silent_ms.load(SeqCst),
                false => self.silent_ms.load(SeqCst),
            })),
        }
    }

    fn propose_if(
        &self,
        if_revision: Option<Revision>,
        caller: Actor,
        request: RequestId,
        op: Op,
        patience: Duration,
    ) -> BoxFuture<'_, Result<Applied, ProposeError>> {
        async move {
            if !self.quorum.load(SeqCst) {
                let waited = patience;
                return Err(ProposeError::NoQuorum { waited, may_apply: false });
            }
            if let Some(other) = self.overtaking.lock().unwrap().take() {
                self.must(other);
            }
            let (request, actor) = (Some(request), caller.clone());
            let command =
                Command { request, at: self.now(), actor, op, if_revision, admission: None };
            if let Err(CodecError::TooLarge { bytes: size, .. }) = encode_command(&command) {
                return Err(ProposeError::TooLarge { size, limit: COMMAND_BYTES_MAX });
            }
            let (revision, outcome) = self.apply_if(if_revision, request, caller, command.op);
            Ok(Applied { revision, done: outcome? })
        }
        .boxed()
    }

    fn read_barrier_within(
        &self,
        patience: Duration,
    ) -> BoxFuture<'_, Result<Revision, ReadError>> {
        let confirmed = async {
            if !self.quorum.load(SeqCst) {
                self.barred.send_modify(|reads| *reads += 1);
            }
            while !self.quorum.load(SeqCst) {
                tokio::time::sleep(Duration::from_millis(5)).await;
            }
            self.view().revision
        };
        tokio::time::timeout(patience, confirmed).map(|it| it.or(Err(ReadError::NoQuorum))).boxed()
    }

    fn events(&self, after: Option<Revision>) -> Result<Vec<Arc<Event>>, Gone> {
        let core = self.core.lock().unwrap();
        after.map_or_else(|| Ok(core.feed.all()), |after| core.feed.since(after))
    }
}

impl Keys for Fake {
    fn join_token(&self, role: Role) -> BoxFuture<'_, Result<String, ProposeError>> {
        let number = self.view().cluster.as_ref().unwrap().tokens.of(role);
        async move { Ok(format!("SWMTKN-1-{role}-{number}")) }.boxed()
    }

    fn replace_ca(
        &self,
        caller: Actor,
        request: RequestId,
    ) -> BoxFuture<'_, Result<Applied, ProposeError>> {
        let former = self.view().cluster.as_ref().unwrap().ca_certificate.clone();
        let certificate = vec![former[0] + 1];
        let op = Op::ReplaceCa(Box::new(NewAuthority {
            former,
            certificate,
            bridge: vec![0],
            holders: vec![node_id(1)],
            tokens: Vec::new(),
        }));
        let (revision, outcome) = self.apply(Some(request), caller, op);
        async move { Ok(Applied { revision, done: outcome? }) }.boxed()
    }

    fn limited_token(
        &self,
        _caller: Actor,
        _request: RequestId,
        limits: TokenRequest,
    ) -> BoxFuture<'_, Result<String, ProposeError>> {
        async move { Ok(format!("SWMTKN-1-limited-{:?}", limits.uses)) }.boxed()
    }

    fn seal(&self, _secret: ObjectId, data: Data) -> BoxFuture<'_, Result<Data, ProposeError>> {
        let key = self.view().cluster.as_ref().and_then(|it| it.sealing_key);
        let mut sealed = key.map(|it| it.id.raw().to_be_bytes().to_vec()).unwrap_or_default();
        sealed.extend(data.as_slice().iter().map(|byte| !byte));
        async { Ok(sealed.into()) }.boxed()
    }
}

impl Membership for Fake {
    fn facts(&self) -> Facts {
        self.facts_read.fetch_add(1, SeqCst);
        Facts {
            node_id: node_id(1),
            cluster_id: ClusterId::from_raw(5),
            addr: "127.0.0.1:2377".into(),
            hostname: "n1".into(),
            role: Role::Manager,
            data_dir: "/nonexistent".into(),
            certificate_expires_at: Timestamp::from_millis(1),
            cgroup: "none".into(),
            rival: None,
            difference: None,
            lost: None,
            impersonated: Vec::new(),
            disk_bytes_written: 1000,
            started_at: Timestamp::default(),
        }
    }

    fn heard(&self) -> BTreeSet<NodeId> {
        if self.quorum.load(SeqCst) {
            &self.nodes - &self.log_lines.borrow().unreachable
        } else {
            BTreeSet::from([node_id(1)])
        }
    }

    fn lag(&self) -> BoxFuture<'_, BTreeMap<NodeId, u64>> {
        async { self.nodes.iter().map(|node| (*node, 0)).collect() }.boxed()
    }

    fn leave(&self, _caller: Actor, force: bool) -> BoxFuture<'_, Result<(), ProposeError>> {
        async move {
            if force { Ok(()) } else { Err(Rejection::LastManager { node: node_id(1) }.into()) }
        }
        .boxed()
    }
}

impl Monitoring for Fake {
    /// The search for the caller `slow` never ends.
    fn audit(
        &self,
        _node: NodeId,
        query: AuditQuery,
    ) -> BoxFuture<'_, Result<Vec<AuditEntry>, String>> {
        match query.caller.as_deref() {
            Some("slow") => std::future::pending().boxed(),
            _ => async { Ok(Vec::new()) }.boxed(),
        }
    }
}

impl Networking for Fake {
    fn first_taken_port(&self, ports: Vec<HostPort>) -> BoxFuture<'_, Option<(HostPort, String)>> {
        let taken = self.taken_port.get().copied().filter(|port| ports.contains(port));
        async move { taken.map(|port| (port, "nginx (process 812)".to_owned())) }.boxed()
    }

    fn firewall_obstacles(&self, _node: NodeId, _traffic: Traffic) -> BoxFuture<'_, Vec<String>> {
        let asked = self.firewall.get().map(|it| it.fetch_add(1, SeqCst));
        async move { Vec::from_iter(asked.map(|_| "ufw is closed".to_owned())) }.boxed()
    }

    fn routes(&self) -> BoxFuture<'_, Routes> {
        async { self.routes.get().cloned().unwrap_or_default() }.boxed()
    }

    fn port_obstacle(&self) -> BoxFuture<'_, Option<String>> {
        async { Some("the kernel is old".to_owned()) }.boxed()
    }
}

impl Workloads for Fake {
    fn images(&self) -> Option<NodeImages> {
        self.images.get().cloned()
    }

    fn containers(&self) -> Option<LocalContainers> {
        self.containers.get().cloned()
    }

    fn folder_content(&self, node: NodeId, _paths: Vec<String>) -> BoxFuture<'_, Option<Contents>> {
        let found = self.folders.get().and_then(|all| all.get(&node)).cloned();
        async { Some(found.unwrap_or_default()) }.boxed()
    }

    fn logs(
        &self,
        node: NodeId,
        tasks: Vec<TaskId>,
        query: LogQuery,
        _search: Option<String>,
    ) -> BoxStream<'static, Result<TaskLine, LogsError>> {
        let tasks: BTreeSet<TaskId> = tasks.into_iter().collect();
        let state = (self.log_lines.subscribe(), 0, tasks, false);
        stream::unfold(state, move |(mut log_lines, mut at, tasks, over)| async move {
            if over {
                return None;
            }
            loop {
                let next = log_lines.borrow_and_update().next(node, &tasks, query.since, &mut at);
                match next {
                    Some(line) => {
                        let over = line.is_err();
                        return Some((line, (log_lines, at, tasks, over)));
                    }
                    None if !query.follow || log_lines.changed().await.is_err() => return None,
                    None => {}
                }
            }
        })
        .boxed()
    }
}

impl LogLines {
    fn next(
        &self,
        node: NodeId,
        tasks: &BTreeSet<TaskId>,
        since: Option<Timestamp>,
        at: &mut usize,
    ) -> Option<Result<TaskLine, LogsError>> {
        if self.unreachable.contains(&node) {
            return Some(Err(LogsError { reason: "cannot be reached".to_owned() }));
        }
        let rest = self.lines.iter().skip(*at);
        let wanted = |(owner, line): &&(NodeId, TaskLine)| {
            *owner == node
                && tasks.contains(&line.task)
                && since.is_none_or(|since| line.line.at >= since)
        };
        let skipped = rest.clone().take_while(|line| !wanted(line)).count();
        *at += skipped + 1;
        let found = self.lines.get(*at - 1).map(|(_, line)| Ok(line.clone()));
        *at = (*at).min(self.lines.len());
        found
    }
}
