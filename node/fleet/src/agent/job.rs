//! The inputs and outputs of the agent.

use std::collections::BTreeMap;
use std::time::Duration;

use swarm_model::units::Timestamp;

use super::state::Applied;
use crate::spec::FleetId;

/// The site's clocks.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Now {
    /// Monotonic. It measures timeouts and soaks.
    pub uptime: Duration,
    /// May be wrong. It only ends holds.
    pub wall: Timestamp,
    /// The minute of the day in the site's time zone, for windows.
    pub minute: u16,
}

/// Work for the driver. A fleet has at most one `Prepare` and one other job at a time.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Job {
    /// Unique for this agent.
    pub id: u64,
    /// The fleet.
    pub fleet: FleetId,
    /// What to do.
    pub action: Action,
    /// The release to do it with.
    pub release: Applied,
}

/// What a job does. Each action may be interrupted and repeated.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Action {
    /// Downloads, verifies and renders a release or a removal. Changes no object.
    Prepare,
    /// Makes the fleet's objects match the release.
    Apply,
    /// Like `Apply`, with the previous release after a failure.
    Restore,
    /// Removes the fleet's objects, except volumes.
    Remove,
    /// Makes one round trip to the hub.
    Probe,
}

/// Why a job has failed.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Fault {
    /// The same job may succeed soon.
    Transient(String),
    /// The release does not suit this site.
    Permanent(String),
}

/// The health of a fleet's services.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Health {
    /// All run as they should.
    Healthy,
    /// All but unchanged ones that failed before the release, or that have lost a node, as this message says.
    AsBefore(String),
    /// Not yet, for this reason.
    Pending(String),
    /// Waiting does not help.
    Failed(String),
}

/// What the driver sees of the release that is applied now.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Observation {
    /// The health. Split replicas without room do not count.
    pub health: Health,
    /// Whether the objects differ from the release.
    pub drifted: bool,
    /// How many replicas fit, for each split service whose share does not.
    pub room: BTreeMap<String, u32>,
}

/// What one step knows, and the jobs that it starts.
#[derive(Debug)]
pub(super) struct Turn<'a> {
    pub fleet: &'a FleetId,
    pub now: Now,
    pub is_held: bool,
    pub is_linked: bool,
    pub requires_key: bool,
    pub last_id: &'a mut u64,
    pub jobs: &'a mut Vec<Job>,
}

/// Runs one job at a time, with a pause after a fault.
#[derive(Debug, Default)]
pub(super) struct Lane {
    pub job: Option<u64>,
    /// The last job's fault.
    pub message: String,
    /// A pause that begins at the next step.
    pause: Duration,
    not_before: Duration,
}

impl Lane {
    pub(super) fn start(&mut self, turn: &mut Turn<'_>, action: Action, release: &Applied) {
        let pause = std::mem::take(&mut self.pause);
        self.not_before = self.not_before.max(turn.now.uptime + pause);
        if self.job.is_none() && turn.now.uptime >= self.not_before {
            *turn.last_id += 1;
            self.job = Some(*turn.last_id);
            turn.jobs.push(Job {
                id: *turn.last_id,
                fleet: turn.fleet.clone(),
                action,
                release: release.clone(),
            });
        }
    }

    pub(super) fn hurry(&mut self) {
        (self.pause, self.not_before) = (Duration::ZERO, Duration::ZERO);
    }

    pub(super) fn finish(&mut self, result: &Result<(), Fault>) {
        self.job = None;
        (self.pause, self.message) = match result {
            Ok(()) => (Duration::ZERO, String::new()),
            Err(Fault::Transient(message)) => (Duration::from_secs(2), message.clone()),
            Err(Fault::Permanent(message)) => (Duration::from_secs(60), message.clone()),
        };
    }
}
