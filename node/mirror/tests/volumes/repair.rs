//! Copies that are behind, old, damaged or too small.

use std::fs::{self, File};
use std::os::unix::fs::{FileExt as _, MetadataExt as _};
use std::process::Command;
use std::sync::atomic::Ordering::SeqCst;
use std::time::Duration;

use anyhow::Result;
use rand::rngs::StdRng;
use rand::{Rng as _, SeedableRng as _};
use swarm_mirror::protocol::{BLOCK_BYTES, Change, CopyId, Record, Standing, State};
use swarm_mirror::{copy, device};

use crate::MIRRORS;
use crate::ledger::Ledger;
use crate::machine::{pause, run};
use crate::site::{MIB, Site, id, wait};

fn noise(seed: u64, length: u64) -> Vec<u8> {
    let mut bytes = vec![0; length.try_into().unwrap()];
    StdRng::seed_from_u64(seed).fill_bytes(&mut bytes);
    bytes
}

#[test(needs(LONG, MIRRORS))]
fn a_returning_copy_gets_only_what_has_changed() -> Result<()> {
    const DATA: u64 = 500 * MIB;
    let mut site = Site::new(2, 640 * MIB)?;
    let file = File::create(site.mount(0)?.join("data"))?;
    (0..DATA / MIB).try_for_each(|it| file.write_all_at(&noise(it, MIB), it * MIB))?;
    file.sync_all()?;
    site.cut_power(1)?;
    for range in 0..100 {
        file.write_all_at(&noise(1000 + range, DATA / 10_000), range * DATA / 100 + 12_345)?;
    }
    file.sync_all()?;
    drop(file);

    let before = site.wires[&(0, 1)].bytes.load(SeqCst);
    site.boot(1)?;
    site.becomes_current()?;
    let sent = site.wires[&(0, 1)].bytes.load(SeqCst) - before;
    assert!((DATA / 100..DATA / 20).contains(&sent), "{sent} bytes were sent");
    site.unmount(0)?;
    site.is_whole()
}

#[test(needs(LONG, MIRRORS))]
fn a_copy_from_a_disk_image_is_not_promoted_and_is_repaired() -> Result<()> {
    let (mut site, ledger) = (Site::new(2, 32 * MIB)?, Ledger::default());
    let (directory, image) = (site.machines[1].copy(), site.machines[1].root.join("image"));
    run(Command::new("cp").arg("-a").args([&directory, &image]))?;
    let writer = ledger.resume(&site.mount(0)?)?;
    site.propose(0, |it| it.progress)?;
    writer.stop()?;
    site.unmount(0)?;
    site.cut_power(0)?;

    site.machines[1].kill()?;
    run(Command::new("cp").arg("-aT").args([&image, &directory]))?;
    site.boot(1)?;
    let epoch = site.record().epoch();
    site.wait(1, "the record", |it| it.epoch == epoch)?;
    assert_eq!(site.record().standing(id(1)), Some(Standing::Current));
    assert_eq!(site.status(1).unwrap().promotion, None);

    site.boot(0)?;
    site.propose(1, |it| it.switch)?;
    ledger.resume(&site.mount(1)?)?.stop()?;
    site.unmount(1)?;
    site.is_whole()
}

#[test(needs(LONG, MIRRORS))]
fn an_audit_repairs_a_secondary_and_keeps_its_block() -> Result<()> {
    let (site, ledger) = (Site::new(2, 64 * MIB)?, Ledger::default());
    let writer = ledger.resume(&site.mount(0)?)?;
    site.client(0).audit()?;
    assert_eq!(site.status(1).unwrap().differences, 0, "concurrent writes are no difference");
    writer.stop()?;
    site.unmount(0)?;

    let (directory, damage) = (site.machines[1].copy(), noise(1, BLOCK_BYTES));
    File::options()
        .write(true)
        .open(copy::image_path(&directory))?
        .write_all_at(&damage, 40 * MIB)?;
    site.client(0).audit()?;
    assert_eq!(site.status(1).unwrap().differences, 1);
    assert!(fs::read(copy::set_aside_path(&directory).join(format!("{}-0", 40 * MIB)))? == damage);
    site.is_whole()
}

#[test(needs(LONG, MIRRORS))]
fn a_copy_that_differs_widely_waits_for_a_person() -> Result<()> {
    let site = Site::new(2, 64 * MIB)?;
    let (directory, damage) = (site.machines[1].copy(), noise(1, 24 * MIB));
    File::options()
        .write(true)
        .open(copy::image_path(&directory))?
        .write_all_at(&damage, 40 * MIB)?;
    assert!(site.client(0).audit().is_err());
    site.client(1).close()?;
    pause(1000);
    assert_eq!(site.status(1), None, "it has opened again");

    fs::remove_dir_all(copy::set_aside_path(&directory))?;
    site.is_whole()
}

#[test(needs(LONG, MIRRORS))]
fn a_repeated_creation_keeps_the_state_of_a_copy() -> Result<()> {
    let mut site = Site::new(2, 32 * MIB)?;
    site.has_quorum[0].store(false, SeqCst);
    site.machines[0].kill()?;
    copy::begin(&site.machines[0].copy(), Record::new(32 * MIB))?;
    site.machines[0].start()?;
    site.wait(0, "the stored record", |it| it.epoch == site.record().epoch())
}

#[test(needs(LONG, MIRRORS))]
fn a_damaged_state_file_makes_the_copy_compare_everything() -> Result<()> {
    let mut site = Site::new(2, 32 * MIB)?;
    for name in ["state.0", "state.1"] {
        site.machines[1].kill()?;
        let directory = site.machines[1].copy();
        File::options().write(true).open(directory.join(name))?.write_all_at(b"x", 20)?;
        File::options()
            .write(true)
            .open(copy::image_path(&directory))?
            .write_all_at(b"x", 30 * MIB)?;
        site.boot(1)?;
        site.is_whole()?;
    }
    Ok(())
}

#[test(needs(LONG, MIRRORS))]
fn a_full_disk_refuses_a_new_copy_and_stops_no_old_one() -> Result<()> {
    let (site, ledger) = (Site::new(2, 32 * MIB)?, Ledger::default());
    for machine in &site.machines {
        let disk = machine.root.join("disk");
        let refusal = copy::add(&disk.join("large"), CopyId(9), Record::new(1 << 30)).unwrap_err();
        assert!(refusal.to_string().starts_with("cannot reserve room for"), "{refusal}");
        assert_eq!(fs::metadata(copy::image_path(&disk.join("large")))?.blocks(), 0);
        assert!(
            run(Command::new("cp").arg("--sparse=never").arg("/dev/zero").arg(disk.join("filler")))
                .is_err()
        );
    }

    let volume = site.mount(0)?;
    fs::write(volume.join("large"), noise(1, 16 * MIB))?;
    let writer = ledger.resume(&volume)?;
    ledger.advances()?;
    writer.stop()?;
    site.unmount(0)?;
    site.is_whole()
}

#[test(needs(LONG, MIRRORS))]
fn the_device_grows_while_it_is_in_use() -> Result<()> {
    let (site, ledger) = (Site::new(2, 160 * MIB)?, Ledger::default());
    let volume = site.mount(0)?;
    let writer = ledger.resume(&volume)?;
    assert!(site.client(0).reserve(1 << 40).is_err());
    (0..2).try_for_each(|it| site.client(it).reserve(300 * MIB))?;
    site.change(Change::Grow(300 * MIB))?;
    site.becomes_current()?;
    let grown = device::grow(&volume, 300 * MIB);
    ledger.advances()?;
    writer.stop()?;

    let device = fs::metadata(&volume)?.dev();
    let (major, minor) = (rustix::fs::major(device), rustix::fs::minor(device));
    let sectors = fs::read_to_string(format!("/sys/dev/block/{major}:{minor}/size"))?;
    assert_eq!(sectors.trim().parse::<u64>()? * 512, 300 * MIB);
    // The kernel grows a mounted ext4 only with CAP_SYS_RESOURCE.
    let capabilities = rustix::thread::capabilities(None)?.effective;
    if capabilities.contains(rustix::thread::CapabilitySet::SYS_RESOURCE) {
        grown?;
        fs::write(volume.join("large"), noise(1, 200 * MIB))?;
    } else {
        assert!(grown.unwrap_err().to_string().contains("Permission denied"));
    }
    site.unmount(0)?;
    site.is_whole()
}

#[test(needs(LONG, MIRRORS))]
fn an_idle_volume_clears_its_marks_and_then_writes_nothing() -> Result<()> {
    let site = Site::new(2, 32 * MIB)?;
    let file = File::create(site.mount(0)?.join("data"))?;
    file.sync_all()?;
    let written = |machine: usize| {
        let io = fs::read_to_string(format!("/proc/{}/io", site.machines[machine].pid().unwrap()));
        io.unwrap().lines().find(|it| it.starts_with("write_bytes")).map(str::to_owned)
    };
    let mut rounds = 0..8;
    wait("eleven quiet seconds", || {
        assert!(rounds.next().is_some(), "the writes do not end");
        let before = [0, 1].map(written);
        pause(11_000);
        before == [0, 1].map(written)
    })?;
    let status = site.client(0).watch(None, Duration::ZERO)?;
    assert!(status.state == State::Serving && status.has_lease && status.progress.is_some());
    Ok(())
}
