//! The leader judges a command, and proposes it with the verdict. It holds no lock meanwhile: if another command
//! overtakes this one and invalidates the verdict, the state machine says so, and the leader judges again.

use std::time::Duration;

use swarm_gate::admission;
use swarm_gate::backend::ProposeError;
use swarm_model::command::{Command, Op};
use swarm_model::node::Role;
use swarm_model::outcome::Rejection;
use swarm_model::tenant::Admission;
use swarm_raft::{Applied, Error};
use tokio::time::Instant;

use super::permission;
use crate::core::Core;
use crate::membership::succession;

/// The inner error says why the change is forbidden.
pub(super) async fn propose(
    core: &Core,
    mut command: Command,
    patience: Duration,
) -> Result<Result<Applied, String>, Error> {
    let started = Instant::now();
    let left = || patience.saturating_sub(started.elapsed());
    let mut probed: Option<Applied> = None;
    loop {
        if let Op::UpdateNode { id, spec, .. } = &command.op
            && spec.role != Role::Manager
            && let Some(reason) = succession::obstacle(core, *id)
        {
            return Ok(Err(reason));
        }
        if let Some(reason) = super::older_members::obstacle(&core.consensus.view(), &command.op) {
            return Ok(Err(reason));
        }
        let verdict = {
            let view = core.consensus.view();
            let is_admin = match permission::check_user(
                &view,
                &command.actor,
                &command.op,
                core.clock.now(),
            ) {
                Ok(is_admin) => is_admin,
                Err(reason) => return Ok(Err(reason)),
            };
            admission::is_needed(&view, &command.op)
                .then(|| admission::admit(&view, &command, is_admin))
        };
        let applied = match (verdict.transpose(), probed.take()) {
            (Ok(admission), _) => {
                command.admission = admission.map(Box::new);
                core.consensus.propose_within(&command, left()).await?
            }
            (Err(ProposeError::Rejected(why)), Some(probe)) => {
                return Ok(Ok(Applied { outcome: Err(why), ..probe }));
            }
            (Err(ProposeError::Forbidden { reason }), Some(_)) => return Ok(Err(reason)),
            (Err(other), Some(_)) => return Ok(Err(other.to_string())),
            // An earlier attempt of this request may be the cause of the refusal, or the view may lag behind the
            // log. An empty command with the same request id settles both.
            (Err(_), None) => {
                let (op, admission) =
                    (Op::EditAll { edits: Vec::new() }, Some(Box::new(Admission::Refused)));
                let probe = Command { op, admission, actor: command.actor.clone(), ..command };
                probed.insert(core.consensus.propose_within(&probe, left()).await?).clone()
            }
        };
        if applied.outcome != Err(Rejection::NotAdmitted) || left().is_zero() {
            return Ok(Ok(applied));
        }
        core.consensus.wait_applied(applied.revision, left()).await?;
    }
}
