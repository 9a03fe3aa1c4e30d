//! The messages for a client that waits for a service.

use std::time::Duration;

use swarm_model::command::Op;
use swarm_model::id::ServiceId;
use swarm_model::meta::Version;
use swarm_model::node::Reachability;
use swarm_model::restart::RestartCondition;
use swarm_model::share::Share;
use swarm_model::task_state::ObservedState;

use crate::progress::{Cause, Ending, Expect, Phase, Progress, Seen, progress, removal};
use crate::testing::{Cluster, job, spec, template};

/// A client that waits for a service, and for any update that began at the version `expect.since` or later.
struct Waiter {
    service: ServiceId,
    expect: Expect,
    seen: Seen,
}

impl Waiter {
    fn new(service: ServiceId, since: Option<Version>) -> Self {
        let expect = Expect { since, back: false, monitor: Duration::ZERO };
        Self { service, expect, seen: Seen::default() }
    }

    /// A client that waits for the last change of `service`.
    fn of_last_change(cluster: &Cluster, service: ServiceId) -> Self {
        Self::new(service, Some(cluster.view().services[&service].meta.version))
    }

    fn look(&mut self, cluster: &Cluster) -> Progress {
        let (view, now) = (cluster.view(), cluster.now);
        progress(view, &view.services[&self.service], self.expect, &mut self.seen, now)
    }

    /// How the wait ended, and the message for the client. Panics if the wait has not ended.
    fn end(&mut self, cluster: &Cluster) -> (Ending, String) {
        let told = self.look(cluster);
        let Phase::Ended(ending) = told.phase else { panic!("{told:?}") };
        (ending, told.message)
    }
}

#[test]
fn a_new_service_is_followed_until_all_of_its_tasks_run() {
    let mut cluster = Cluster::new(2);
    let web = cluster.create(spec("web", Some(3), template("ok")));
    let mut waiter = Waiter::of_last_change(&cluster, web);
    let told = waiter.look(&cluster);
    assert_eq!((told.phase, told.ready, told.desired), (Phase::Starting, 0, 3));
    assert_eq!(told.message, "0 of 3 tasks of web run");
    cluster.settle();
    let told = waiter.look(&cluster);
    assert_eq!((told.phase, told.ready), (Phase::Ended(Ending::Converged), 3));
}

#[test]
fn a_program_that_fails_is_named_and_its_output_is_requested_once() {
    let mut cluster = Cluster::new(1);
    let mut bad = template("slow");
    bad.restart_policy.condition = RestartCondition::None;
    let web = cluster.create(spec("web", Some(1), bad));
    cluster.settle();
    let task = cluster.active(web)[0].id;
    cluster.fail(task, "exit code 1");
    cluster.settle();
    let mut waiter = Waiter::of_last_change(&cluster, web);
    let told = waiter.look(&cluster);
    assert_eq!(told.phase, Phase::Ended(Ending::GivenUp));
    let unread = told.unread.first().expect("the task's output explains the failure").clone();
    assert_eq!(unread.task, task);
    waiter.seen.last_lines.insert(unread.ended, Some("no such table".to_owned()));
    let told = waiter.look(&cluster);
    assert!(told.message.contains("exit code 1: no such table"), "{}", told.message);
    assert_eq!((told.reasons[0].cause, told.unread.len()), (Cause::Failed, 0));
}

#[test]
fn an_update_that_fails_ends_as_rolled_back() {
    let mut cluster = Cluster::new(2);
    let web = cluster.create(spec("web", Some(2), template("ok")));
    cluster.settle();
    cluster.update(web, |spec| spec.task_template = template("fail"));
    let mut waiter = Waiter::of_last_change(&cluster, web);
    let told = waiter.look(&cluster);
    assert_eq!((told.phase, told.ready, told.desired), (Phase::Updating, 0, 2));
    cluster.settle();
    let (ending, message) = waiter.end(&cluster);
    assert_eq!(ending, Ending::RolledBack);
    assert!(message.starts_with("service web was rolled back: "), "{message}");
    let again = Waiter::new(web, waiter.expect.since).end(&cluster);
    assert_eq!(again, (ending, message), "a client that asks again gets the same answer");
}

#[test]
fn scaling_does_not_wait_for_a_canary_or_a_paused_update() {
    for canary in [true, false] {
        let mut cluster = Cluster::new(2);
        let web = cluster.create(spec("web", Some(2), template("ok")));
        cluster.settle();
        cluster.update(web, |spec| {
            spec.task_template.force_update = 1;
            spec.update.canary = canary.then_some(Share::Count(1));
        });
        let mut waiter = Waiter::of_last_change(&cluster, web);
        let (ending, cause, hint) = if canary {
            cluster.settle();
            (Ending::CanaryWaits, Cause::CanaryWaits, "`swarm service promote web`")
        } else {
            cluster
                .apply(Op::PauseUpdate { id: web, paused: true })
                .expect("the service is being updated");
            cluster.settle();
            (Ending::UpdatePaused, Cause::UpdatePaused, "`swarm service resume web`")
        };
        assert_eq!(waiter.end(&cluster).0, ending);
        cluster.scale(web, 3);
        cluster.settle();
        let told = Waiter::of_last_change(&cluster, web).look(&cluster);
        assert_eq!(told.phase, Phase::Ended(Ending::Converged), "{told:?}");
        assert_eq!(told.reasons[0].cause, cause);
        assert!(told.reasons[0].text.contains(hint), "{told:?}");
        let newest = Waiter::new(web, Some(Version(0))).end(&cluster).0;
        assert_eq!(newest, ending, "a client that waits for that update still learns its state");
    }
}

#[test]
fn a_client_that_waits_for_a_run_gets_its_result() {
    for (program, ending) in [("once", Ending::RunComplete), ("fail", Ending::RunFailed)] {
        let mut cluster = Cluster::new(2);
        let mut spec = job("batch", 2, 2, program);
        spec.task_template.restart_policy.condition = RestartCondition::None;
        let batch = cluster.create(spec);
        let mut waiter = Waiter::of_last_change(&cluster, batch);
        cluster.settle_now_for(1);
        let told = waiter.look(&cluster);
        assert_eq!((told.phase, told.desired), (Phase::Running, 2), "{told:?}");
        assert!(told.message.starts_with("run 1 of batch: 0 of 2 succeeded, "), "{told:?}");
        cluster.settle();
        assert_eq!(waiter.end(&cluster).0, ending);
        // The next change starts no run.
        cluster.update(batch, |spec| spec.job.keep_runs = 1);
        assert_eq!(Waiter::of_last_change(&cluster, batch).end(&cluster).0, Ending::NoRun);
        waiter.expect.since = Some(Version(u64::MAX));
        let (ending, message) = waiter.end(&cluster);
        assert_eq!(ending, Ending::RunForgotten);
        assert!(
            message.starts_with("run 1 of batch ended, and its result is no longer stored"),
            "{message}"
        );
    }
}

#[test]
fn a_task_without_a_node_says_why_it_waits() {
    let mut cluster = Cluster::new(1);
    let node = cluster.nodes[0];
    cluster.drain(node);
    let web = cluster.create(spec("web", Some(1), template("ok")));
    cluster.settle();
    let told = Waiter::of_last_change(&cluster, web).look(&cluster);
    assert_eq!((told.phase, told.reasons.len()), (Phase::Starting, 1), "{told:?}");
    assert_eq!(told.reasons[0].cause, Cause::Pending);
    assert!(cluster.active(web)[0].status.state <= ObservedState::Pending);
}

#[test]
fn the_wait_for_a_global_service_ignores_a_node_that_is_down() {
    let mut cluster = Cluster::new(3);
    let agent = cluster.create(spec("agent", None, template("ok")));
    cluster.settle();
    cluster.reach(cluster.nodes[2], Reachability::Down);
    let converged = (Ending::Converged, "converged: 2 of 2 tasks run".to_owned());
    assert_eq!(Waiter::new(agent, None).end(&cluster), converged);
    cluster.update(agent, |spec| spec.task_template = template("new"));
    let mut waiter = Waiter::of_last_change(&cluster, agent);
    cluster.settle();
    assert_eq!(waiter.end(&cluster), converged);
}

#[test]
fn the_wait_ends_when_tasks_have_kept_failing_for_half_a_minute() {
    for spec in [spec("web", Some(1), template("fail")), job("web", 1, 0, "fail")] {
        let mut cluster = Cluster::new(1);
        let web = cluster.create(spec);
        let mut waiter = Waiter::new(web, None);
        cluster.settle_now();
        for seconds in [0, 29] {
            waiter.seen.elapsed = Duration::from_secs(seconds);
            assert!(!matches!(waiter.look(&cluster).phase, Phase::Ended(_)), "after {seconds} s");
        }
        waiter.seen.elapsed = Duration::from_secs(30);
        let (ending, message) = waiter.end(&cluster);
        assert_eq!(ending, Ending::Crashing);
        assert!(message.starts_with("service web has kept failing for 30 s: web."), "{message}");
    }
}

#[test]
fn removed_tasks_are_awaited_unless_their_node_is_down() {
    let mut cluster = Cluster::new(2);
    let web = cluster.create(spec("web", Some(2), template("ok")));
    cluster.settle();
    let node = cluster.running(web)[0].node.expect("a running task has a node");
    let mut waiter = Waiter::new(web, None);
    cluster.scale(web, 0);
    cluster.round();
    let told = waiter.look(&cluster);
    assert_eq!(
        (told.phase, told.message.as_str()),
        (Phase::Starting, "2 tasks of web are stopping")
    );
    cluster.reach(node, Reachability::Down);
    cluster.settle_now();
    let told = waiter.look(&cluster);
    assert_eq!(
        (told.phase, told.reasons[0].cause),
        (Phase::Ended(Ending::Converged), Cause::NodeDown)
    );

    cluster.apply(Op::RemoveService { id: web }).expect("the service exists");
    cluster.settle_now();
    let told = removal(cluster.view(), web);
    assert_eq!(
        (told.phase, told.reasons[0].cause),
        (Phase::Ended(Ending::Removed), Cause::NodeDown)
    );
    cluster.reach(node, Reachability::Ready);
    assert_eq!(removal(cluster.view(), web).phase, Phase::Starting);
    cluster.settle();
    let told = removal(cluster.view(), web);
    assert_eq!((told.phase, told.reasons.len()), (Phase::Ended(Ending::Removed), 0));
}
