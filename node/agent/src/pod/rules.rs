//! The order, the restarts and the result of a pod's containers. Pure.

use std::time::Duration;

use swarm_model::backoff::doubled;
use swarm_model::container_status::{ContainerEnd, ContainerPhase, ContainerStatus, WaitReason};
use swarm_model::pod::ContainerRole::{Ephemeral, Init, Main, Post, Sidecar};
use swarm_model::restart::RestartCondition;
use swarm_model::task::ExitStatus;
use swarm_model::units::Timestamp;

/// The delay before the second restart in a row. It doubles up to [`DELAY_MAX`], as in the kubelet.
const DELAY_FIRST: Duration = Duration::from_secs(10);
const DELAY_MAX: Duration = Duration::from_secs(300);
/// After a run of this length, the next restart has no delay.
const LONG_RUN: Duration = Duration::from_secs(600);

/// When the containers of a pod restart.
#[derive(Debug, Clone, Copy, Default)]
pub(super) struct Policy {
    pub(super) condition: RestartCondition,
    /// Replaces the growing delay.
    pub(super) delay: Option<Duration>,
    /// Number of restarts that all containers have together.
    pub(super) restarts_max: Option<u32>,
}

/// What has ended a run of a container.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Cause {
    /// The program, or the end of its pod.
    Own,
    /// A probe or a handler.
    Fault,
    /// The container has got another image, and restarts whatever the policy says.
    NewImage,
    /// The node has stopped the pod for a while. The container starts again in the next sandbox.
    Held,
}

impl Policy {
    /// Records the end of a run of a container.
    pub(super) fn end_run(
        self,
        all: &mut [ContainerStatus],
        position: usize,
        end: ContainerEnd,
        cause: Cause,
    ) {
        if cause == Cause::Held && matches!(all[position].role, Main | Init | Sidecar) {
            // Without a last end, the next start counts as no restart.
            for (index, own) in all.iter_mut().enumerate() {
                if index == position
                    || own.role == Init && own.end().is_some_and(ContainerEnd::is_success)
                {
                    (own.state, own.last) = (ContainerPhase::Waiting(WaitReason::Turn), None);
                    (own.started, own.ready) = (false, false);
                }
            }
            return;
        }
        let has_attempts = self.restarts_max.is_none_or(|most| restarts(all) < most);
        let own = &mut all[position];
        let is_restarted = match (own.role, self.condition) {
            _ if cause == Cause::NewImage => true,
            (Sidecar, _) => true,
            (Post | Ephemeral, _) | (_, RestartCondition::None) => false,
            (Main, RestartCondition::Any) => has_attempts,
            (Main | Init, _) => has_attempts && (cause == Cause::Fault || !end.is_success()),
        };
        (own.started, own.ready) = (false, own.role == Init && !is_restarted && end.is_success());
        if end.ended_at.since(end.started_at) >= LONG_RUN {
            own.streak = 0;
        }
        if is_restarted {
            (own.state, own.last) = (ContainerPhase::Waiting(WaitReason::BackOff), Some(end));
        } else {
            own.state = ContainerPhase::Ended(end);
        }
    }

    /// The rest of the delay before a restart. A clock that was set back does not make it longer.
    pub(super) fn rest_of_delay(self, own: &ContainerStatus, now: Timestamp) -> Duration {
        let doubled = |times: u32| doubled((DELAY_FIRST, DELAY_MAX), times.min(8));
        let delay = self.delay.or(own.streak.checked_sub(1).map(doubled)).unwrap_or_default();
        own.last
            .as_ref()
            .map_or(Duration::ZERO, |last| delay.saturating_sub(now.since(last.ended_at)))
    }

    /// The container whose end is the result of the pod; `None` while the pod goes on.
    pub(super) fn decisive(self, all: &[ContainerStatus]) -> Option<&ContainerStatus> {
        let has_failed = |it: &&ContainerStatus| {
            matches!(it.role, Init | Main) && it.end().is_some_and(|end| !end.is_success())
        };
        let have_ended = all.iter().all(|it| it.role != Main || it.end().is_some());
        match all.iter().find(has_failed) {
            Some(failed)
                if have_ended
                    || failed.role == Init
                    || self.condition != RestartCondition::None =>
            {
                Some(failed)
            }
            Some(_) | None => all.first().filter(|_| have_ended),
        }
    }

    /// Adapts the statuses to a new sandbox: no container runs, and the init containers run again.
    pub(super) fn begin_again(self, all: &mut [ContainerStatus], now: Timestamp) {
        for position in 0..all.len() {
            if let ContainerPhase::Running(started_at) = all[position].state {
                let end = ContainerEnd {
                    exit: Some(ExitStatus::default()),
                    started_at,
                    ended_at: now,
                    message: String::new(),
                };
                Self { restarts_max: None, ..self }.end_run(all, position, end, Cause::Own);
            }
        }
        if self.decisive(all).is_none() {
            for own in
                all.iter_mut().filter(|it| matches!(it.role, Init | Post) || it.end().is_none())
            {
                own.last = own.end().cloned().or(own.last.take());
                (own.state, own.ready, own.streak) =
                    (ContainerPhase::Waiting(WaitReason::Turn), false, 0);
            }
        }
    }
}

/// Number of restarts of all containers.
pub(super) fn restarts(all: &[ContainerStatus]) -> u32 {
    all.iter().map(|it| it.restarts).fold(0, u32::saturating_add)
}

/// Whether a container may have a process.
pub(super) fn is_alive(own: &ContainerStatus) -> bool {
    own.runs() || own.state == ContainerPhase::Waiting(WaitReason::Creating)
}

/// Whether the container at `position` may start for the first time.
pub(super) fn may_start(all: &[ContainerStatus], position: usize) -> bool {
    all.iter().enumerate().all(|(place, other)| match (all[position].role, other.role) {
        (Init | Sidecar, _) | (Main, Main) if place >= position => true,
        (Init | Sidecar | Main, Init) => other.ready,
        (Init | Sidecar | Main, Sidecar) => other.started,
        (Main, Main) => {
            !matches!(other.state, ContainerPhase::Waiting(WaitReason::Turn | WaitReason::Creating))
        }
        (Post, Init | Sidecar | Main) => !is_alive(other),
        (Ephemeral, _) | (_, Post | Ephemeral) | (Init | Sidecar, Main) => true,
    })
}

/// Whether the container at `position` of a stopping pod may get its signal. Sidecars stop last, in reverse order.
pub(super) fn may_stop(all: &[ContainerStatus], position: usize) -> bool {
    let goes_first =
        |place: usize, role| matches!(role, Main | Init) || role == Sidecar && place > position;
    all[position].role != Sidecar
        || !all.iter().enumerate().any(|(place, it)| goes_first(place, it.role) && is_alive(it))
}

/// The container that keeps the pod from being ready. One with a problem takes precedence.
pub(super) fn unready(all: &[ContainerStatus]) -> Option<&ContainerStatus> {
    let unready = all.iter().filter(|it| matches!(it.role, Init | Sidecar | Main) && !it.ready);
    unready.min_by_key(|it| {
        (it.state == ContainerPhase::Waiting(WaitReason::Turn), it.message.is_empty())
    })
}

#[cfg(test)]
mod tests {
    use swarm_model::pod::ContainerRole;

    use super::*;

    fn pod(roles: &[ContainerRole]) -> Vec<ContainerStatus> {
        roles.iter().map(|role| ContainerStatus::new(String::new(), *role)).collect()
    }

    fn exit(code: i32) -> ContainerEnd {
        ContainerEnd {
            exit: Some(ExitStatus { code: Some(code), ..ExitStatus::default() }),
            ..ContainerEnd::default()
        }
    }

    #[test]
    fn delay_doubles_up_to_five_minutes_and_ends_after_a_long_run() {
        let (mut all, policy, now) = (pod(&[Main]), Policy::default(), Timestamp::default());
        for (streak, seconds) in [(0, 0), (1, 10), (2, 20), (5, 160), (6, 300), (u32::MAX, 300)] {
            all[0].streak = streak;
            policy.end_run(&mut all, 0, exit(1), Cause::Own);
            assert_eq!(policy.rest_of_delay(&all[0], now).as_secs(), seconds);
        }
        policy.end_run(
            &mut all,
            0,
            ContainerEnd { ended_at: now.after(LONG_RUN), ..exit(1) },
            Cause::Own,
        );
        assert_eq!(policy.rest_of_delay(&all[0], now), Duration::ZERO);
    }

    #[test]
    fn pod_without_restarts_ends_with_its_last_main_container() {
        let mut all = pod(&[Main, Sidecar, Main]);
        let policy = Policy { condition: RestartCondition::None, ..Policy::default() };
        policy.end_run(&mut all, 2, exit(3), Cause::Own);
        assert_eq!(policy.decisive(&all), None);
        policy.end_run(&mut all, 0, exit(0), Cause::Own);
        assert_eq!(policy.decisive(&all), Some(&all[2]));
    }

    #[test]
    fn pod_fails_when_its_restarts_are_used_up() {
        let (mut all, policy) =
            (pod(&[Main, Main]), Policy { restarts_max: Some(1), ..Policy::default() });
        policy.end_run(&mut all, 0, exit(1), Cause::Own);
        assert_eq!(policy.decisive(&all), None);
        all[0].restarts = 1;
        policy.end_run(&mut all, 1, exit(1), Cause::Own);
        assert_eq!(policy.decisive(&all), Some(&all[1]));
    }

    #[test]
    fn init_containers_run_again_in_a_new_sandbox() {
        let (mut all, policy) = (pod(&[Main, Init]), Policy::default());
        policy.end_run(&mut all, 1, exit(0), Cause::Own);
        assert!(may_start(&all, 0));
        all[0].state = ContainerPhase::Running(Timestamp::default());
        policy.begin_again(&mut all, Timestamp::default());
        assert!(may_start(&all, 1) && !may_start(&all, 0) && !all[0].runs());
    }
}
