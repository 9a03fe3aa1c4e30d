//! Leases on shares. A local directory stands for the share.

use std::fs;
use std::sync::Arc;

use swarm_model::runtime::Signal;
use swarm_runtime::{LeaseState, TaskRuntime};

use super::conformance::{begin, within};
use super::{GRACE, ProcessBench, shell};

const NAME: &str = ".swarm-lease-1";

#[test(one_thread)]
async fn a_lease_lasts_as_long_as_its_run_and_its_loss_kills_the_run() {
    let bench = ProcessBench::new();
    let (runtime, share) = (&*bench.runtime, bench.home.path().canonicalize().unwrap());
    let lease = |task| runtime.lease(task, NAME.to_owned(), vec![share.clone()]);

    // The first run gets its lease late, as after an upgrade, and then loses its daemon.
    let old = begin(runtime, shell("exec sleep 100")).await;
    let mut first = lease(old.task).await.unwrap().unwrap();
    assert_eq!(within(first.changed()).await, Some(LeaseState::Held));
    assert!(runtime.paused(vec![old.task]).await.is_empty());
    drop(first);

    let new = Arc::new(shell("exec sleep 100"));
    runtime.prepare(new.clone()).await.unwrap();
    let mut second = lease(new.task).await.unwrap().unwrap();
    assert_eq!(within(second.changed()).await, Some(LeaseState::Foreign));
    assert_eq!(within(second.changed()).await, Some(LeaseState::Busy));
    runtime.stop(old.task, Signal::KILL, GRACE).await.unwrap();
    assert_eq!(within(second.changed()).await, Some(LeaseState::Held));

    runtime.start(new.clone()).await.unwrap();
    fs::write(share.join(NAME), "another holder").unwrap();
    assert_eq!(within(runtime.wait(new.task)).await.signal, Some(9));
    second.end().await;
    assert!(share.join(NAME).exists());
}
