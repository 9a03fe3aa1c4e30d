//! Backups of files that change until the last pass.

use std::fs::File;
use std::os::unix::fs::FileExt as _;

use anyhow::{Result, ensure};
use rand::rngs::SmallRng;
use rand::{Rng as _, SeedableRng as _};
use swarm_repository::{Description, Draft};
use swarm_volumes::{Pass, now};

use super::rig::{Rig, refused};

fn begin(rig: &Rig) -> Result<Draft> {
    rig.sh("rm -f spool")?;
    Ok(rig.repository.draft(&rig.path("source"), File::create_new(rig.path("spool"))?, 0.into())?)
}

#[test]
fn a_backup_has_the_files_of_its_last_pass_whatever_has_changed_before() -> Result<()> {
    let (rig, mut random) = (Rig::new()?, SmallRng::seed_from_u64(7));
    rig.sh("cd source; touch 0 1 2")?;
    let mut change = || -> Result<()> {
        for _ in 0..4 {
            let [name, other] = [0; 2].map(|_| random.next_u32() % 3);
            let file = File::options().write(true).open(rig.path(&format!("source/{name}")))?;
            let (at, mut bytes) =
                (random.next_u64() % (3 << 20), vec![0; random.next_u32() as usize % 400_000]);
            random.fill_bytes(&mut bytes);
            match random.next_u32() % 6 {
                0 => file.set_len(at)?,
                1 => drop(rig.sh(&format!("cd source; cp {name} new; mv new {other}"))?),
                2 => drop(rig.sh(&format!("cd source; rm -f link; ln {name} link"))?),
                _ => file.write_all_at(&bytes, at)?,
            }
        }
        Ok(())
    };
    for time_ms in 0..6 {
        let mut draft = begin(&rig)?;
        change()?;
        rig.repository.refresh(&mut draft, Pass::Live, None)?;
        change()?;
        rig.repository.refresh(&mut draft, Pass::Still(now()), None)?;
        let expected = rig.source()?;
        change()?;
        rig.repository.finish(draft, &Description { time_ms, ..Description::default() })?;
        rig.judge(&expected)?;
    }
    Ok(())
}

#[test]
fn the_last_pass_keeps_only_the_changes_and_needs_no_target() -> Result<()> {
    let rig = Rig::new()?;
    rig.random("table", 8000)?;
    let mut draft = begin(&rig)?;
    File::options().write(true).open(rig.path("source/table"))?.write_all_at(b"row", 4 << 20)?;
    rig.hook(|_, _| Err(std::io::ErrorKind::PermissionDenied.into()));
    rig.repository.refresh(&mut draft, Pass::Still(now()), None)?;
    ensure!(rig.path("spool").metadata()?.len() < 600 << 10);
    rig.hook(|_, _| Ok(()));
    rig.repository.finish(draft, &Description::default())?;
    rig.judge(&rig.source()?)
}

#[test]
fn no_backup_is_listed_after_a_late_write_or_the_loss_of_its_chunks() -> Result<()> {
    let (rig, about) = (Rig::new()?, Description::default());
    let (mut torn, frozen_at) = (begin(&rig)?, now() - std::time::Duration::from_secs(1));
    rig.random("table", 100)?;
    refused(rig.repository.refresh(&mut torn, Pass::Still(frozen_at), None), "has changed")?;
    refused(rig.repository.finish(torn, &about), "not read at rest")?;

    let mut pruned = begin(&rig)?;
    rig.repository.refresh(&mut pruned, Pass::Still(now()), None)?;
    rig.sh("rm -r target/r/data/*/* target/r/index/*")?;
    refused(rig.repository.finish(pruned, &about), "vanished")?;
    ensure!(rig.repository.snapshots()?.is_empty());
    Ok(())
}
