//! A machine, a link or a process fails while a program writes.

use std::net::TcpStream;
use std::process::Command;
use std::sync::atomic::Ordering::SeqCst;

use anyhow::Result;
use swarm_mirror::protocol::{Change, Standing, State};
use swarm_mirror::stream::PrivateKey;

use crate::MIRRORS;
use crate::ledger::Ledger;
use crate::machine::{pause, run};
use crate::site::{MIB, Site, id, wait};

#[test(needs(MIRRORS))]
fn a_power_cut_of_the_primary_loses_no_acknowledged_row() -> Result<()> {
    let (mut site, ledger) = (Site::new(2, 32 * MIB)?, Ledger::default());
    let writer = ledger.resume(&site.mount(0)?)?;
    ledger.advances()?;
    site.cut_power(0)?;
    wait("an error in place of a hang", || writer.has_failed())?;
    site.unmount(0)?;

    // The secondary loses its cache too.
    site.cut_power(1)?;
    site.boot(1)?;
    site.propose(1, |it| it.promotion)?;
    let writer = ledger.resume(&site.mount(1)?)?;
    site.boot(0)?;
    site.becomes_current()?;
    ledger.advances()?;
    writer.stop()?;
    site.unmount(1)?;
    site.is_whole()
}

#[test(needs(LONG, MIRRORS))]
fn an_isolated_primary_loses_its_lease_before_its_successor_gets_one() -> Result<()> {
    let (site, ledger) = (Site::new(3, 32 * MIB)?, Ledger::default());
    let stale = ledger.resume(&site.mount(0)?)?;
    ledger.advances()?;
    site.isolate(0, true);
    site.propose(1, |it| it.promotion)?;
    site.wait(1, "the lease", |it| it.has_lease)?;
    let former = site.status(0).unwrap();
    assert_eq!((former.state, former.has_lease), (State::Serving, false));

    let writer = ledger.resume(&site.mount(1)?)?;
    // Its old writes now arrive at both, and it does not learn the record.
    site.isolate(0, false);
    site.has_quorum[0].store(false, SeqCst);
    ledger.advances()?;
    assert!(!stale.has_failed() && !site.status(0).unwrap().has_lease);

    site.has_quorum[0].store(true, SeqCst);
    wait("the end of the waiting flush", || stale.has_failed())?;
    site.unmount(0)?;
    writer.stop()?;
    site.unmount(1)?;
    site.is_whole()
}

#[test(needs(LONG, MIRRORS))]
fn flushes_wait_for_a_silent_secondary_until_raft_drops_it() -> Result<()> {
    let (mut site, ledger) = (Site::new(2, 32 * MIB)?, Ledger::default());
    let writer = ledger.resume(&site.mount(0)?)?;
    site.has_quorum[0].store(false, SeqCst);
    site.cut_power(1)?;
    site.wait(0, "the proposal", |it| it.proposal.is_some() && !it.has_lease)?;
    let rows = ledger.acknowledged();
    pause(1000);
    assert_eq!(ledger.acknowledged(), rows);

    site.has_quorum[0].store(true, SeqCst);
    ledger.advances()?;
    assert_eq!(site.record().standing(id(1)), Some(Standing::Behind));
    site.boot(1)?;
    site.wait(1, "its start", |it| it.state == State::Secondary)?;
    site.becomes_current()?;
    writer.stop()?;
    site.unmount(0)?;
    site.is_whole()
}

#[test(needs(LONG, MIRRORS))]
fn writes_go_on_without_a_quorum_after_a_power_cut_of_both() -> Result<()> {
    let (mut site, ledger) = (Site::new(2, 32 * MIB)?, Ledger::default());
    let writer = ledger.resume(&site.mount(0)?)?;
    ledger.advances()?;
    site.isolate(0, true);
    site.cut_power(1)?;
    site.cut_power(0)?;
    assert!(writer.stop().is_err());
    site.unmount(0)?;

    let record = site.record();
    site.wires.values().for_each(|it| it.is_cut.store(false, SeqCst));
    site.machines.iter_mut().try_for_each(|it| it.start())?;
    let writer = ledger.resume(&site.mount(0)?)?;
    ledger.advances()?;
    assert_eq!(site.record(), record);
    writer.stop()?;
    site.unmount(0)?;
    site.is_whole()
}

#[test(needs(LONG, MIRRORS))]
fn a_copy_whose_sync_fails_takes_no_further_part() -> Result<()> {
    let (site, ledger) = (Site::new(3, 32 * MIB)?, Ledger::default());
    let writer = ledger.resume(&site.mount(0)?)?;
    site.machines[2].stop_disk()?;
    site.wait(2, "the failure", |it| it.state == State::Failed && it.promotion.is_none())?;
    ledger.advances()?;
    assert!(site.status(2).unwrap().failure.unwrap().contains("Input/output error"));
    assert_eq!(site.record().standing(id(2)), Some(Standing::Behind));

    site.machines[0].stop_disk()?;
    wait("an error", || writer.has_failed())?;
    site.propose(1, |it| it.promotion)?;
    ledger.resume(&site.mount(1)?)?.stop()
}

#[test(needs(LONG, MIRRORS))]
fn a_secondary_that_answers_the_pulse_but_ends_each_session_is_dropped() -> Result<()> {
    let (site, ledger) = (Site::new(2, 32 * MIB)?, Ledger::default());
    let writer = ledger.resume(&site.mount(0)?)?;
    // It refuses the size, of which it does not learn.
    site.has_quorum[1].store(false, SeqCst);
    pause(500);
    site.change(Change::Grow(48 * MIB))?;
    wait("the drop", || site.record().required().count() == 0)?;
    ledger.advances()?;
    writer.stop()
}

#[test(needs(LONG, MIRRORS))]
fn a_secondary_whose_disk_stalls_is_dropped_once() -> Result<()> {
    let (site, ledger) = (Site::new(2, 32 * MIB)?, Ledger::default());
    let writer = ledger.resume(&site.mount(0)?)?;
    let disk = site.machines[1].root.join("disk");
    let freeze = |option| run(Command::new("fsfreeze").arg(option).arg(&disk));
    freeze("--freeze")?;
    let dropped = wait("the drop", || site.record().required().count() == 0);
    let epoch = site.record().epoch();
    let went_on = (0..20).try_for_each(|_| ledger.advances().inspect(|()| pause(500)));
    let later = site.record().epoch();
    freeze("--unfreeze")?;
    dropped.and(went_on)?;
    assert_eq!(later, epoch);

    site.becomes_current()?;
    writer.stop()?;
    site.unmount(0)?;
    site.is_whole()
}

#[test(needs(LONG, MIRRORS))]
fn silent_strangers_do_not_keep_the_primary_out() -> Result<()> {
    let mut site = Site::new(2, 32 * MIB)?;
    site.machines[0].kill()?;
    let connect = |_| TcpStream::connect(site.machines[1].settings.address);
    let strangers = (0..300).map(connect).collect::<Result<Vec<_>, _>>()?;
    site.boot(0)?;
    site.becomes_current()?;
    wait("the end of the strangers", || {
        strangers
            .iter()
            .all(|it| it.set_nonblocking(true).is_ok() && matches!(it.peek(&mut [0]), Ok(0)))
    })
}

#[test(needs(LONG, MIRRORS))]
fn a_switch_keeps_the_former_primary_current() -> Result<()> {
    let (site, ledger) = (Site::new(2, 32 * MIB)?, Ledger::default());
    let writer = ledger.resume(&site.mount(0)?)?;
    ledger.advances()?;
    writer.stop()?;
    site.unmount(0)?;
    site.propose(1, |it| it.switch)?;
    let epoch = site.record().epoch();
    let writer = ledger.resume(&site.mount(1)?)?;
    ledger.advances()?;
    assert_eq!(site.record().epoch(), epoch);
    writer.stop()?;
    site.unmount(1)?;
    site.is_whole()
}

#[test(needs(LONG, MIRRORS))]
fn ending_the_device_frees_a_program_that_waits_for_a_flush() -> Result<()> {
    let (site, ledger) = (Site::new(2, 32 * MIB)?, Ledger::default());
    let writer = ledger.resume(&site.mount(0)?)?;
    site.isolate(0, true);
    site.wait(0, "the end of the lease", |it| !it.has_lease)?;
    site.client(0).end_device()?;
    wait("an error", || writer.has_failed())?;
    site.unmount(0)?;
    assert!(site.client(0).serve(&site.machines[0].root.join("device")).is_err());

    site.isolate(0, false);
    ledger.resume(&site.mount(0)?)?.stop()?;
    site.unmount(0)?;
    site.is_whole()
}

#[test(needs(LONG, MIRRORS))]
fn each_side_needs_the_key_of_its_copy() -> Result<()> {
    let site = Site::new(3, 32 * MIB)?;
    let (primary, stranger) =
        (site.machines[0].settings.key.public()?, PrivateKey::from_seed(&rand::random()).public()?);
    // The primary's key stays known to the second machine, but as that of another secondary.
    site.peers[1].lock().get_mut(&id(0)).unwrap().key = stranger.clone();
    site.peers[1].lock().get_mut(&id(2)).unwrap().key = primary;
    site.peers[0].lock().get_mut(&id(2)).unwrap().key = stranger;
    site.wait(0, "the end of both sessions", |it| it.sessions.is_empty())?;
    wait("both drops", || site.record().required().count() == 0)?;

    pause(3000);
    assert!(site.status(0).unwrap().sessions.is_empty() && site.record().required().count() == 0);
    Ok(())
}
