//! A cluster on a virtual clock: the real state machine, orchestrator, rules and engine, with scripted programs.

use std::sync::Arc;
use std::time::Duration;

use swarm_alerts::{Announcements, Engine, Starts, Survey};
use swarm_control::{Scope, reconcile};
use swarm_model::alert::{
    AlertChannel, AlertEdit, AlertMessage, AlertProblem, Alerts, ChannelKind,
};
use swarm_model::command::{Command, Op, StatusReport};
use swarm_model::fuzz::sample;
use swarm_model::id::{IdSource, NodeId, ObjectId, ServiceId};
use swarm_model::meta::{Revision, Term};
use swarm_model::node::{Availability, Reachability, Role};
use swarm_model::runtime::{Program, RuntimeSpec};
use swarm_model::service::{ServiceMode, ServiceSpec};
use swarm_model::task::{ExitStatus, Task, TaskStatus};
use swarm_model::task_state::{DesiredState, ObservedState};
use swarm_model::task_template::TaskTemplate;
use swarm_model::units::Timestamp;
use swarm_model::view::View;
use swarm_state::machine::Machine;

pub(crate) const NODE: NodeId = NodeId::from_raw(1);
const TICK: Duration = Duration::from_secs(5);

struct Ids(u128);

impl IdSource for Ids {
    fn draw(&mut self) -> u128 {
        self.0 += 1;
        self.0
    }
}

pub(crate) struct Site {
    machine: Machine,
    ids: Ids,
    pub(crate) uptime: Duration,
    pub(crate) leader: (Survey, Engine),
    pub(crate) problems: Vec<AlertProblem>,
    pub(crate) announced: Announcements,
    pub(crate) starts: Starts,
    /// How many seconds a program needs to start.
    pub(crate) start: u64,
    /// After how many seconds the programs `bad`, `oom` and `done` end.
    pub(crate) life: u64,
}

pub(crate) fn service(name: &str, replicas: u32, program: &str) -> ServiceSpec {
    let program = Program { command: vec![program.into()], ..Program::default() };
    let template =
        TaskTemplate { runtime: RuntimeSpec::Process(program), ..TaskTemplate::default() };
    ServiceSpec::new(name.parse().expect("a name"), ServiceMode::Replicated { replicas }, template)
}

impl Site {
    /// The channel of the site never delivers, so the outbox keeps all messages.
    pub(crate) fn new(nodes: u128) -> Self {
        Self::with_channels(nodes, |it| vec![it])
    }

    /// `channels` makes all channels from the usual one.
    pub(crate) fn with_channels(
        nodes: u128,
        channels: impl FnOnce(AlertChannel) -> Vec<AlertChannel>,
    ) -> Self {
        let node = |id| {
            let mut node = sample::node(NodeId::from_raw(id), Role::Worker);
            (node.spec.availability, node.drain) = (Availability::Active, None);
            node.status.reachability = Reachability::Ready;
            node.description.hostname = format!("n{id}");
            (node.id, Arc::new(node))
        };
        let channel = AlertChannel {
            id: ObjectId::from_raw(1),
            name: "hook".parse().expect("a name"),
            kind: ChannelKind::Webhook,
            host: String::new(),
            sealed: Default::default(),
            done: 0,
            delivered_at: None,
            error: String::new(),
            owner: None,
        };
        let machine = Machine::trial(View {
            cluster: Some(Arc::new(sample::cluster())),
            nodes: (1..=nodes).map(node).collect(),
            alerts: Arc::new(Alerts { channels: channels(channel), ..Alerts::default() }),
            ..View::default()
        });
        let (uptime, leader, problems, announced, starts) = Default::default();
        Self {
            machine,
            ids: Ids(100),
            uptime,
            leader,
            problems,
            announced,
            starts,
            start: 0,
            life: 0,
        }
    }

    pub(crate) fn view(&self) -> &View {
        self.machine.view()
    }

    pub(crate) fn now(&self) -> Timestamp {
        Timestamp::from_millis(1_800_000_000_000).after(self.uptime)
    }

    pub(crate) fn apply(&mut self, op: Op) {
        let command =
            Command { request: None, if_revision: None, at: self.now(), ..sample::command(op) };
        let revision = Revision(self.view().revision.0 + 1);
        self.machine.apply(revision, Term(1), &command).0.expect("the command applies");
    }

    pub(crate) fn edit(&mut self, edit: AlertEdit) {
        self.apply(Op::Alerts(edit.into()));
    }

    pub(crate) fn create(&mut self, spec: ServiceSpec) -> ServiceId {
        let id = ServiceId::draw(&mut self.ids);
        self.apply(Op::CreateService { id, spec: spec.into() });
        id
    }

    pub(crate) fn update(&mut self, id: ServiceId, spec: ServiceSpec) {
        self.apply(Op::UpdateService { id, version: None, spec: spec.into(), steered: true });
    }

    pub(crate) fn set(&mut self, id: NodeId, reachability: Reachability) {
        let incarnation = self.view().nodes[&id].status.incarnation;
        self.apply(Op::SetReachability { id, incarnation, reachability, message: String::new() });
    }

    /// Another node leads, and has only a snapshot.
    pub(crate) fn change_leader(&mut self) {
        let snapshot = self.machine.snapshot().expect("is encoded");
        self.machine = Machine::restore(&snapshot).expect("is decoded");
        self.leader = Default::default();
    }

    pub(crate) fn messages(&self) -> &[Arc<AlertMessage>] {
        &self.view().alerts.outbox
    }

    /// Each message as its rules and objects. `-` marks a resolved alert.
    pub(crate) fn told(&self) -> Vec<String> {
        let words = |message: &Arc<AlertMessage>| {
            let alerts = message.alerts.iter().map(|it| {
                let mark = it.ended_at.map_or("", |_| "-");
                format!("{mark}{} {}", it.problem.rule.name(), it.problem.name)
            });
            alerts.collect::<Vec<_>>().join(", ")
        };
        self.messages().iter().map(words).collect()
    }

    /// Returns whether there was a problem at any moment.
    pub(crate) fn run(&mut self, seconds: u64) -> bool {
        let mut has_problem = false;
        for _ in 0..seconds / TICK.as_secs() {
            self.skip(TICK);
            let (now, base) = (self.now(), self.view().revision);
            let changes =
                reconcile(self.machine.view(), &Scope::everything(), now, &mut self.ids).changes;
            if !changes.is_empty() {
                self.apply(Op::ApplyPlan { term: Term(1), base, changes });
            }
            let reports: Vec<_> =
                self.view().tasks.values().filter_map(|it| self.report(it)).collect();
            reports.into_iter().for_each(|op| self.apply(op));
            let view = Arc::new(self.view().clone());
            self.problems = self.leader.0.problems(&view, &self.announced, now);
            self.starts.note(&view, now);
            self.starts.add_problems(&view, now, &mut self.problems);
            has_problem |= !self.problems.is_empty();
            if let Some(step) = self.leader.1.step(&view.alerts, &self.problems, now, self.uptime) {
                self.edit(AlertEdit::Step(step));
            }
        }
        has_problem
    }

    pub(crate) fn skip(&mut self, span: Duration) {
        self.uptime += span;
    }

    fn report(&self, task: &Task) -> Option<Op> {
        let is_up = |id: &NodeId| self.view().nodes[id].status.reachability == Reachability::Ready;
        let node = task.node.filter(|id| task.holds_node() && is_up(id))?;
        let age = self.now().since(task.status.since).as_secs();
        let program = task.template.runtime.program().command[0].as_str();
        let plain = |state| TaskStatus::new(state, self.now(), "starting");
        let status = match (task.desired, task.status.state) {
            (DesiredState::Ready, _) => return None,
            (DesiredState::Shutdown | DesiredState::Remove, _) => plain(ObservedState::Shutdown),
            (_, ObservedState::Running)
                if ["bad", "oom"].contains(&program) && age >= self.life =>
            {
                TaskStatus {
                    error: "exit code 3".into(),
                    exit: Some(ExitStatus {
                        code: Some(3),
                        signal: None,
                        oom_killed: program == "oom",
                    }),
                    ..plain(ObservedState::Failed)
                }
            }
            (_, ObservedState::Running) if program == "done" && age >= self.life => TaskStatus {
                exit: Some(ExitStatus { code: Some(0), ..ExitStatus::default() }),
                ..plain(ObservedState::Complete)
            },
            (_, ObservedState::Running) => return None,
            _ if self.start == 0 || age >= self.start => plain(ObservedState::Running),
            (_, ObservedState::Starting) => return None,
            _ => plain(ObservedState::Starting),
        };
        Some(Op::ReportStatus { node, reports: vec![StatusReport { task: task.id, status }] })
    }
}
