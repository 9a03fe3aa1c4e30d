//! Backups of 1 GB to a directory, against restic with its defaults.
//!
//! Half of the data are random, and half are rows of text. Both times include the derivation of the key. The later
//! passes that the daemon makes over a volume are not measured.

use std::fs::{self, File};
use std::io::Write as _;
use std::os::unix::fs::FileExt as _;
use std::process::Command;
use std::sync::Arc;

use anyhow::{Result, ensure};
use rand::rngs::SmallRng;
use rand::{Rng as _, SeedableRng as _};
use swarm_repository::{Control, Description, Directory, Repository};

use super::{Report, Row};
use crate::real::{Stopwatch, disk_usage};

const FILES: u64 = 10;
const FILE: usize = 100_000_000;
pub(super) const PASSWORD: &str = "benchmark";
/// Ways to change 1 %: their names, and the bytes of each overwritten range.
const CHANGES: [(&str, usize); 2] =
    [("100 ranges of 100 kB", 100_000), ("1,220 scattered pages of 8 KiB", 8192)];

pub(super) fn content(random: &mut SmallRng, file: u64, length: usize) -> Result<Vec<u8>> {
    let mut bytes = Vec::with_capacity(length + 200);
    while bytes.len() < length {
        let bits = random.next_u64();
        if file.is_multiple_of(2) {
            bytes.extend(bits.to_le_bytes());
        } else {
            let (id, till, cents) = (bits >> 32, bits % 40, bits % 9973);
            writeln!(
                bytes,
                r#"{{"receipt":{id},"till":"store-{till}","cents":{cents},"state":"paid by card"}}"#
            )?;
        }
    }
    bytes.truncate(length);
    Ok(bytes)
}

pub(super) fn run(report: &mut Report) -> Result<()> {
    if Command::new("restic").arg("version").output().is_err() {
        report.note("backups: skipped, it needs restic");
        return Ok(());
    }
    let (home, mut random) = (tempfile::tempdir()?, SmallRng::seed_from_u64(1));
    let source = home.path().join("source");
    let restic = |words: &str| {
        let mut restic = Command::new("restic");
        restic
            .args(["--cache-dir", "cache"])
            .args(words.split(' '))
            .env("RESTIC_PASSWORD", PASSWORD);
        let done = restic.current_dir(&home).output()?;
        ensure!(done.status.success(), "restic {words}: {done:?}");
        Ok(())
    };
    let open = |control| {
        Repository::open_or_init(Arc::new(Directory::new(home.path())), "ours", PASSWORD, control)
    };
    // The seconds and the megabytes of each program.
    let both = || -> Result<[(f64, f64); 2]> {
        rustix::fs::syncfs(File::open(&source)?)?;
        let (control, watch) = (Control::default(), Stopwatch::start());
        open(control.clone())?.backup(&source, &Description::default())?;
        let ours = (watch.elapsed(), control.sent());
        let (before, watch) = (disk_usage(&home.path().join("theirs"))?, Stopwatch::start());
        restic("-r theirs backup source")?;
        let theirs = (watch.elapsed(), disk_usage(&home.path().join("theirs"))? - before);
        Ok([ours, theirs].map(|(time, bytes)| (time.as_secs_f64(), bytes as f64 / 1e6)))
    };
    fs::create_dir(&source)?;
    for file in 0..FILES {
        fs::write(source.join(file.to_string()), content(&mut random, file, FILE)?)?;
    }
    restic("-r theirs init")?;
    open(Control::default())?;
    let [first, their_first] = both()?;
    report.add(Row {
        what: "first backup of 1 GB".to_owned(),
        figure: format!("{:.1} s, {:.0} MB", first.0, first.1),
        raw: format!("restic {:.1} s, {:.0} MB", their_first.0, their_first.1),
        ratio: format!("{:.2}", first.0 / their_first.0),
        target: "≤ 1.2 × restic".to_owned(),
        met: Some(first.0 <= 1.2 * their_first.0),
    });
    for (name, length) in CHANGES {
        for file in (0..FILES).flat_map(|it| std::iter::repeat_n(it, FILE / 100 / length)) {
            let offset = random.next_u64() % (FILE / length) as u64 * length as u64;
            let bytes = content(&mut random, file, length)?;
            File::options()
                .write(true)
                .open(source.join(file.to_string()))?
                .write_all_at(&bytes, offset)?;
        }
        let ([ours, theirs], has_target) = (both()?, length == CHANGES[0].1);
        report.add(Row {
            what: format!("next backup, {name} changed: share of the first one's bytes"),
            figure: format!("{:.1} %, {:.1} s", 100.0 * ours.1 / first.1, ours.0),
            raw: format!("restic {:.1} %, {:.1} s", 100.0 * theirs.1 / their_first.1, theirs.0),
            ratio: format!("{:.2}", ours.1 / theirs.1),
            target: if has_target { "≤ 5 %" } else { "" }.to_owned(),
            met: has_target.then_some(ours.1 <= first.1 / 20.0),
        });
    }
    restic("-r ours check --read-data")
}
