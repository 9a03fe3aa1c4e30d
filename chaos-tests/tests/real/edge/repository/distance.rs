//! Restores from a target that is far away.

use std::io;
use std::sync::Arc;
use std::sync::atomic::AtomicUsize;
use std::sync::atomic::Ordering::SeqCst;
use std::time::Duration;

use anyhow::{Result, ensure};
use swarm_repository::{Backend, Bytes, Entry, Repository};

use super::rig::{PASSWORD, Rig, Target, same};

/// Delays and counts the readings of packs.
struct Link {
    target: Arc<Target>,
    delay: Duration,
    under_way: AtomicUsize,
    most: AtomicUsize,
}

impl Backend for Link {
    fn list(&self, dir: &str) -> io::Result<Vec<Entry>> {
        self.target.list(dir)
    }

    #[expect(clippy::disallowed_methods, reason = "the delay is the fault")]
    fn read(&self, path: &str, offset: u64, length: usize) -> io::Result<Vec<u8>> {
        if path.contains("/data/") {
            self.most.fetch_max(self.under_way.fetch_add(1, SeqCst) + 1, SeqCst);
            std::thread::sleep(self.delay);
            self.under_way.fetch_sub(1, SeqCst);
        }
        self.target.read(path, offset, length)
    }

    fn write(&self, _path: &str, _bytes: Bytes) -> io::Result<()> {
        Err(io::ErrorKind::PermissionDenied.into())
    }

    fn remove(&self, _path: &str) -> io::Result<()> {
        Err(io::ErrorKind::PermissionDenied.into())
    }
}

/// Restores `kib` in files of 100 KiB, and returns the most requests that were under way at once.
fn most_requests(kib: usize, delay: Duration) -> Result<usize> {
    let mut rig = Rig::new()?;
    rig.sh(&format!("head -c {kib}K /dev/urandom | split -b 100K - source/"))?;
    let (backup, target) = (rig.backup(1)?, rig.target.clone());
    let link = Arc::new(Link { target, delay, under_way: 0.into(), most: 0.into() });
    rig.repository = Repository::open(link.clone(), "r", PASSWORD, rig.control.clone())?;
    same(&rig.restored(&backup)?, &rig.source()?)?;
    Ok(link.most.load(SeqCst))
}

#[test]
fn a_restore_sends_several_requests_at_once_unless_the_link_is_slow() -> Result<()> {
    let far = most_requests(40_000, Duration::from_millis(100))?;
    let slow = most_requests(6000, Duration::from_millis(2100))?;
    ensure!(far > 1 && slow == 1, "{far} and {slow} requests at once");
    Ok(())
}

#[test]
fn the_requests_of_a_restore_follow_the_packs_and_not_the_changed_files() -> Result<()> {
    let rig = Rig::new()?;
    rig.sh("head -c 6000K /dev/urandom | split -d -a 3 -b 20K - source/")?;
    let mut backup = rig.backup(0)?;
    for round in 1..=4 {
        rig.sh(&format!("for f in source/*{round}; do echo changed >>$f; done"))?;
        backup = rig.backup(round)?;
    }
    let requests = Arc::new(AtomicUsize::new(0));
    let counter = requests.clone();
    rig.hook(move |verb, path| {
        counter.fetch_add(usize::from(verb == "read" && path.contains("/data/")), SeqCst);
        Ok(())
    });
    same(&rig.restored(&backup)?, &rig.source()?)?;
    // One for the directories, three for the first backup, and one for each later backup. A busy machine can
    // store chunks out of order, which widens some gaps.
    ensure!(requests.load(SeqCst) <= 10, "{requests:?} requests");
    Ok(())
}

#[test]
fn a_restore_outlasts_failed_and_truncated_readings() -> Result<()> {
    let rig = Rig::new()?;
    rig.random("file", 12_000)?;
    let (backup, mut readings) = (rig.backup(1)?, 0);
    rig.hook(move |verb, path| {
        if verb != "read" || !path.contains("/data/") {
            return Ok(());
        }
        readings += 1;
        match readings {
            2 | 3 | 9 | 14 => Err(io::ErrorKind::ConnectionReset.into()),
            7 | 8 | 15 => Err(io::ErrorKind::UnexpectedEof.into()),
            _ => Ok(()),
        }
    });
    same(&rig.restored(&backup)?, &rig.source()?)
}

#[test]
fn a_file_with_many_names_or_copies_is_read_once() -> Result<()> {
    let rig = Rig::new()?;
    rig.random("large", 7000)?;
    rig.random("small", 2000)?;
    rig.sh("cd source; for n in $(seq 6); do ln large large$n; cp small small$n; done")?;
    same(&rig.restored(&rig.backup(1)?)?, &rig.source()?)?;
    ensure!(rig.control.received() < 18 << 20, "{} bytes", rig.control.received());
    Ok(())
}
