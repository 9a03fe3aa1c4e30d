//! Tests with a full disk, or with a disk that fails one write, sync or read. No acknowledged data is lost, the
//! error names the failure, and unaffected parts continue.

use std::path::Path;
use std::sync::Arc;

use swarm_model::id::TaskId;
use swarm_state::store::disk::{Fault, FaultKind, MemDisk};
use swarm_state::store::{Error, Impact, Store};

use crate::ledger::{Content, Ledger};
use crate::{open, seeds};

const DIR: &str = "/data";
const CALLS: usize = 100;

fn start(disk: &MemDisk) -> Result<Store, Error> {
    open(Arc::new(disk.clone()), Path::new(DIR))
}

/// Whether a sync failed and stopped the whole store.
fn is_stopped(store: &mut Store) -> bool {
    let Err(error) = store.fault.check() else { return false };
    assert_eq!(error.impact(), Impact::Disk);
    let refusals = [
        store.vote.save(b"a vote of 16 B..").err(),
        store.log.sync().err(),
        store.agent_tasks.put(TaskId::from_raw(1), b"x").err(),
        store.snapshots.create(b"meta").err(),
        store.log.append(&[]).err(),
    ];
    for refusal in refusals {
        assert!(matches!(refusal, Some(Error::Poisoned { .. })), "{refusal:?}");
    }
    true
}

/// Runs a store on a failing disk: a failed write is retried, a failed sync ends the run.
fn live(disk: &MemDisk, ledger: &mut Ledger, when: &str) {
    let mut store = start(disk).or_else(|_once| start(disk)).expect("only one call fails");
    for _ in 0..CALLS {
        let op = ledger.next_op();
        let Err(error) = ledger.run(&mut store, &op) else { continue };
        if is_stopped(&mut store) {
            assert!(error.to_string().contains("Input/output error"), "{when}: {error}");
            return;
        }
        assert_eq!(error.impact(), Impact::Disk, "{when}: {op:?}: {error}");
        ledger.run(&mut store, &op).unwrap_or_else(|error| panic!("{when}, {op:?}: {error}"));
    }
}

fn check(seed: u64, kind: FaultKind, after: u32) {
    let when = format!("seed {seed}, {kind:?} after {after}");
    let disk = MemDisk::new(seed << 32 | u64::from(after));
    let mut ledger = Ledger::new(seed);
    disk.inject(Fault { kind, after });
    live(&disk, &mut ledger, &when);
    // In half of the runs, the first of the three crashes kills only the process, not the machine. The restarted
    // store may then read bytes from the kernel's cache that have never reached the disk.
    for machine in [after.is_multiple_of(2), true, true] {
        if machine {
            disk.crash()
        } else {
            disk.kill()
        }
        let mut store = start(&disk).unwrap_or_else(|error| panic!("{when}: {error}"));
        ledger.judge(&store, &when);
        if let Err(failed) = ledger.go(&mut store, 8) {
            panic!("{when}, then {:?}: {}", failed.0, failed.1);
        }
    }
}

/// With seeds 28 and 266, a sync of the vote's table fails. These seeds run only if `SWARM_DISK_SEEDS` is high
/// enough. After such a failure, the next start must not rely on the bytes that the kernel still returns from its
/// cache. A later power cut would remove those bytes, and the table would then be refused.
#[test]
fn failed_sync_is_followed_by_neither_a_promise_nor_a_loss() {
    for seed in seeds(2) {
        (0..50).for_each(|after| check(seed, FaultKind::Sync, after));
    }
}

#[test]
fn only_one_call_fails_after_a_failed_write_or_read() {
    for seed in seeds(2) {
        for after in 0..50 {
            check(seed, FaultKind::Write, after);
            check(seed, FaultKind::Read, after % 8);
        }
    }
}

#[test]
fn full_disk_is_named_and_the_store_continues_when_there_is_space() {
    for seed in seeds(2) {
        let room = MemDisk::new(seed);
        Ledger::new(seed).go(&mut start(&room).expect("has space"), CALLS).expect("has space");
        let (bytes, _) = room.traffic();
        for step in 0..60 {
            fill(seed, bytes * step / 60, step % 2 == 0);
        }
    }
}

/// Runs a random sequence of store calls on a disk with `free` bytes of space. More space is added after the first
/// failed call.
fn fill(seed: u64, free: u64, crash: bool) {
    let when = format!("seed {seed}, {free} bytes free");
    let disk = MemDisk::new(seed);
    let mut ledger = Ledger::new(seed);
    disk.set_free(Some(free));
    let full = |error: Error| {
        assert_eq!(error.impact(), Impact::Full, "{when}: {error}");
        assert!(error.to_string().contains("the disk is full at /data/store"), "{when}: {error}");
        disk.set_free(None);
    };
    let mut store = start(&disk).map_err(full).or_else(|()| start(&disk)).expect("space is back");
    for _ in 0..CALLS {
        let op = ledger.next_op();
        let Err(error) = ledger.run(&mut store, &op) else { continue };
        Content::read(&store).unwrap_or_else(|error| panic!("{when}: {error}"));
        full(error);
        if crash {
            break;
        }
        ledger.run(&mut store, &op).unwrap_or_else(|error| panic!("{when}, {op:?}: {error}"));
    }
    disk.crash();
    disk.set_free(None);
    let store = start(&disk).unwrap_or_else(|error| panic!("{when}: {error}"));
    ledger.judge(&store, &when);
}
