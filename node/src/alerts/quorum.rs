//! The alert about a lost quorum. It cannot be replicated, so its sender keeps it in memory.

use std::sync::Arc;
use std::time::Duration;

use swarm_alerts::Policy;
use swarm_gate::alerts::quorum::{SILENCE, problem};
use swarm_model::alert::{Alert, AlertMessage, AlertRule};
use swarm_model::node::Role;
use swarm_model::units::Timestamp;
use swarm_model::view::View;

use crate::core::Core;

/// After a power cut, the first manager that has started waits this many times as long for the others.
const AT_START: u32 = 5;
const KEPT: usize = 32;

/// The newest messages about the quorum, oldest first.
pub(super) type Messages = Vec<Arc<AlertMessage>>;

pub(super) fn append(all: &mut Messages, message: AlertMessage) {
    let number = all.last().map_or(0, |it| it.number) + 1;
    all.drain(..all.len().saturating_sub(KEPT));
    all.push(Arc::new(AlertMessage { number, ..message }));
}

/// Whether this node is in contact with a leader that has a majority.
pub(super) fn exists(core: &Core) -> bool {
    core.silence().is_some_and(|it| it <= core.stretch(SILENCE))
}

/// What a node remembers about its quorum.
#[derive(Default)]
pub(super) struct Outage {
    has_had_quorum: bool,
    /// Whether there is a quorum, and since which uptime and time.
    state: Option<(bool, Duration, Timestamp)>,
    /// The firing alert, and the uptime of its last message.
    told: Option<(Alert, Duration)>,
}

impl Outage {
    /// The message that this node has to send now.
    pub(super) fn check(
        &mut self,
        core: &Core,
        view: &View,
        has_quorum: bool,
        uptime: Duration,
    ) -> Option<AlertMessage> {
        let (policy, now) = (Policy(&view.alerts), core.clock.now());
        self.has_had_quorum |= has_quorum;
        self.state.take_if(|it| it.0 != has_quorum);
        let (_, changed, since) = *self.state.get_or_insert((has_quorum, uptime, now));
        let alert = if has_quorum {
            let (alert, _) = self.told.take_if(|_| uptime - changed >= policy.resolve())?;
            Alert { ended_at: Some(since), ..alert }
        } else {
            let delay = policy.rule(AlertRule::NoQuorum, None).delay;
            let is_due = match &self.told {
                Some((_, at)) => uptime - *at >= policy.repeat(),
                None => uptime - changed >= delay * if self.has_had_quorum { 1 } else { AT_START },
            };
            let heard = core.heard();
            let managers = view.nodes.values().filter(|it| it.spec.role == Role::Manager);
            let sender = managers.map(|it| it.id).find(|id| *id == core.id || heard.contains(id));
            let problem = problem(view, core.id, &core.consensus.status_now().voters, &heard)?;
            if !is_due || sender != Some(core.id) || policy.silenced_until(&problem, now).is_some()
            {
                return None;
            }
            let alert = Alert {
                problem,
                since: self.told.as_ref().map_or(since, |it| it.0.since),
                ended_at: None,
                changed_at: None,
                told_at: Some(now),
                first_rule: None,
            };
            self.told.insert((alert, uptime)).0.clone()
        };
        Some(AlertMessage {
            number: 0,
            at: now,
            alerts: vec![alert],
            truncated: 0,
            is_digest: false,
        })
    }
}
