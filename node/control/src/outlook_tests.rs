//! Tests of a task's outlook: the explanation of whether and when an ended task is replaced.

use swarm_model::command::Op;
use swarm_model::restart::RestartPolicy;
use swarm_model::share::Share;

use super::*;
use crate::testing::{Cluster, spec, template};

/// Runs a service with one slot until nothing is left to do. If `in_time` is true, the clock does not advance, so
/// restart delays do not end. Returns the outlooks of all tasks of the service, oldest first.
fn outlooks(program: &str, policy: RestartPolicy, in_time: bool) -> Vec<Outlook> {
    let mut cluster = Cluster::new(1);
    let mut bad = template(program);
    bad.restart_policy = policy;
    let web = cluster.create(spec("web", Some(1), bad));
    if in_time {
        cluster.settle_now();
    } else {
        cluster.settle();
    }
    let view = cluster.view();
    let mut tasks: Vec<_> = view.tasks_of(web).collect();
    tasks.sort_by_key(|task| (task.meta.created_at, task.meta.version));
    tasks.iter().map(|task| outlook(view, task, cluster.now)).collect()
}

#[test]
fn program_that_ends_repeatedly_waits_and_the_last_end_is_the_reason() {
    let all = outlooks("once", RestartPolicy::default(), true);
    let waits = |outlook: &&Outlook| matches!(outlook, Outlook::Waits { .. });
    let Some(Outlook::Waits { reason, .. }) = all.iter().find(waits) else {
        panic!("no task waits: {all:?}")
    };
    assert!(reason.starts_with("the last task ended"), "{reason}");
    assert_eq!(all.iter().filter(|outlook| **outlook == Outlook::Open).count(), all.len() - 1);
}

#[test]
fn used_up_restarts_and_the_restart_condition_are_reasons() {
    let spent = RestartPolicy { max_attempts: Some(2), ..RestartPolicy::default() };
    for (program, policy, word) in [
        ("fail", spent, "at most 2"),
        ("once", spent, "at most 2"),
        ("fail", RestartPolicy { condition: RestartCondition::None, ..spent }, "condition none"),
    ] {
        let all = outlooks(program, policy, false);
        let given_up: Vec<_> = all.iter().filter(|outlook| **outlook != Outlook::Open).collect();
        let [Outlook::GivenUp { reason }] = given_up.as_slice() else {
            panic!("{program}: {all:?}")
        };
        assert!(reason.contains(word), "{reason}");
    }
}

#[test]
fn task_that_succeeded_and_is_not_restarted_is_done() {
    for condition in [RestartCondition::OnFailure, RestartCondition::None] {
        let policy = RestartPolicy { condition, ..RestartPolicy::default() };
        assert_eq!(outlooks("once", policy, false), [Outlook::Done], "{condition}");
    }
}

#[test]
fn task_that_is_not_restarted_is_given_up_while_its_update_waits_for_a_user() {
    for canary in [None, Some(Share::Count(1))] {
        let mut cluster = Cluster::new(1);
        let mut sound = template("ok");
        sound.restart_policy.condition = RestartCondition::None;
        let web = cluster.create(spec("web", Some(2), sound));
        cluster.settle();
        cluster.update(web, |spec| {
            (spec.task_template.force_update, spec.update.canary) = (1, canary);
        });
        if canary.is_none() {
            cluster
                .apply(Op::PauseUpdate { id: web, paused: true })
                .expect("the service is being updated");
        }
        cluster.settle();
        let last = cluster.running(web)[1].id;
        cluster.report(last, ObservedState::Failed);
        cluster.settle();
        let said =
            |cluster: &Cluster| outlook(cluster.view(), &cluster.view().tasks[&last], cluster.now);
        let Outlook::GivenUp { reason } = said(&cluster) else { panic!("{:?}", said(&cluster)) };
        assert!(reason.contains("condition none"), "{reason}");
        let go_on = match canary {
            None => Op::PauseUpdate { id: web, paused: false },
            Some(_) => Op::PromoteUpdate { id: web },
        };
        cluster.apply(go_on).expect("the update waits for a user");
        assert_eq!(said(&cluster), Outlook::Open, "the update will replace the failed task");
    }
}
