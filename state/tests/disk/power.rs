//! Cuts the power, or kills the process, at each write, sync, creation, rename and removal that a script causes. A
//! script is a random sequence of calls to the store. No acknowledged data may be lost, and the store must open
//! again.

use std::path::Path;
use std::sync::Arc;

use swarm_state::store::disk::MemDisk;

use crate::ledger::Ledger;
use crate::{open, seeds};

const DIR: &str = "/data";
/// The number of calls in a script. Together they make about 300 changes to the disk.
const CALLS: usize = 100;
/// Maximum number of points in a script at which the power is cut.
const POINTS: u64 = 300;

/// Opens the store for the first time, and runs the script until it ends or the disk stops working.
fn live(disk: &MemDisk, ledger: &mut Ledger) {
    if let Ok(mut store) = open(Arc::new(disk.clone()), Path::new(DIR)) {
        let _ended = ledger.go(&mut store, CALLS);
    }
}

fn end(disk: &MemDisk, of_machine: bool) {
    if of_machine { disk.crash() } else { disk.kill() }
}

/// Cuts the power at change `at`, restarts, cuts the power again early during the restart, and continues.
fn check(seed: u64, at: u64) {
    let when = format!("seed {seed}, cut at change {at}");
    let disk = MemDisk::new(seed << 32 | at);
    let mut ledger = Ledger::new(seed);
    disk.cut_power_at(at);
    live(&disk, &mut ledger);
    end(&disk, !at.is_multiple_of(3));
    disk.cut_power_at(at % 17);
    drop(open(Arc::new(disk.clone()), Path::new(DIR)));
    end(&disk, !at.is_multiple_of(2));
    for _ in 0..2 {
        let mut store = open(Arc::new(disk.clone()), Path::new(DIR))
            .unwrap_or_else(|error| panic!("{when}: {error}"));
        ledger.judge(&store, &when);
        if let Err(failed) = ledger.go(&mut store, 8) {
            panic!("{when}, then {:?}: {}", failed.0, failed.1);
        }
        drop(store);
        disk.crash();
    }
}

#[test]
fn power_cut_at_any_change_loses_no_acknowledged_data() {
    for seed in seeds(2) {
        let whole = MemDisk::new(seed);
        live(&whole, &mut Ledger::new(seed));
        assert!(whole.changes() > 150, "only {} changes", whole.changes());
        for at in 0..whole.changes().min(POINTS) {
            check(seed, at);
        }
    }
}
