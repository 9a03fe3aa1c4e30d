//! A task that cannot be scheduled shows the reason in its status. This test checks how often these reasons are
//! updated.

use std::time::Duration;

use swarm_model::plan::Change;

use crate::testing::{Cluster, OFFERED_MEMORY, spec, template};

#[test]
fn reasons_of_many_waiting_tasks_are_rarely_written_and_the_first_one_is_current() {
    let mut cluster = Cluster::new(1);
    let mut crowd = template("ok");
    crowd.resources.reservations.memory = OFFERED_MEMORY;
    crowd.resources.reservations.cpu.0 = 1;
    let busy = cluster.create(spec("busy", Some(1), {
        let mut busy = template("ok");
        busy.resources.reservations.memory.0 = 1;
        busy
    }));
    cluster.settle_now();
    let crowd = cluster.create(spec("crowd", Some(3000), crowd));
    cluster.settle_now();
    assert_eq!(cluster.active(crowd).len(), 3000);
    let (mut written, seconds) = (0, 100);
    for second in 0..seconds {
        cluster.now = cluster.now.after(Duration::from_secs(1));
        cluster.scale(busy, 1 + second % 7);
        let changes = cluster.round().changes;
        written += changes.iter().filter(|it| matches!(it, Change::Explain { .. })).count();
        cluster.agents();
    }
    assert!(written <= 25 * seconds as usize, "{written} reasons were written in {seconds} s");
    cluster.scale(busy, 9);
    cluster.settle_now();
    cluster.now = cluster.now.after(Duration::from_secs(5));
    cluster.settle_now();
    let reason = &cluster.active(crowd)[0].status.error;
    assert!(reason.contains("has 1015B free"), "{reason}");
}
