//! What survives a backup, and what stays out of it.

use std::fs;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use anyhow::{Context as _, Result, ensure};
use rustix::fs::{CWD, RenameFlags, XattrFlags, renameat_with, setxattr};
use swarm_chaos::real::Disk;
use swarm_model::id::ObjectId;
use swarm_model::units::Timestamp;
use swarm_repository::{Control, Repository};
use swarm_testing::needs::LONG;
use swarm_volumes::{Freezer, SnapshotKind, Volumes};

use super::rig::{PASSWORD, Rig, listing, refused, same};

const FILES: &str = r#"cd source; mkdir -p a/b empty; seq 100000 >a/text; : >none; ln a/text a/b/again
    head -c 5M /dev/urandom >random; ln -s ../nowhere a/link; ln -s "$(printf 'x\377')" raw; mkfifo pipe
    echo 1 >"$(printf 'q"\\ \n\t\377\303\274\342\200\250')"; echo start >holes; truncate -s 12M holes
    echo middle >>holes; truncate -s 15M holes; touch -d '1960-01-01 00:00:00.5' none
    if [ "$(id -u)" = 0 ]; then chown -h 70:71 . a a/link random pipe; mknod null c 1 3 || true; fi
    chmod 6751 random; chmod 1777 empty; chmod 750 ."#;
/// An access control list that lets user 70 read.
const ACL: &[u8] =
    b"\x02\0\0\0\x01\0\x06\0\xff\xff\xff\xff\x02\0\x04\0\x46\0\0\0\x04\0\x04\0\xff\xff\xff\xff\
    \x10\0\x04\0\xff\xff\xff\xff\x20\0\0\0\xff\xff\xff\xff";

fn furnished() -> Result<Rig> {
    let rig = Rig::new()?;
    rig.sh(FILES)?;
    for (path, name, value) in [
        ("source", "user.note", &b"\0\xff"[..]),
        ("source/a/text", "user.note", b""),
        ("source/none", "system.posix_acl_access", ACL),
    ] {
        setxattr(rig.path(path), name, value, XattrFlags::empty())?;
    }
    Ok(rig)
}

#[test]
fn each_kind_of_file_survives_and_only_changes_are_sent() -> Result<()> {
    let rig = furnished()?;
    let first = rig.backup(1)?;
    rig.judge(&rig.source()?)?;
    ensure!(rig.kib("out/holes")? < 100 && rig.repository.snapshots()? == [first.clone()]);
    rig.sh("mkdir part; mv source old; cp -a old source")?;
    rig.repository.restore(&first, "a", &rig.path("part"), 0.into())?;
    same(&listing(&rig.path("part"))?, &listing(&rig.path("source/a"))?)?;
    refused(rig.repository.restore(&first, "a/link", &rig.path("part"), 0.into()), "no directory")?;
    refused(rig.repository.restore(&first, "", &rig.path("part"), u64::MAX.into()), "No space")?;
    let before = rig.control.sent();
    rig.backup(2)?;
    ensure!(rig.control.sent() - before < 1000, "a copy has the same trees");
    rig.sh("(echo shifted; cat old/random) >source/random")?;
    rig.backup(3)?;
    ensure!(rig.control.sent() - before < 2 << 20);
    Ok(())
}

struct Idle;

impl Freezer for Idle {
    fn freeze(&mut self) -> Result<(), String> {
        Ok(())
    }

    fn thaw(&mut self) -> Result<(), String> {
        Ok(())
    }
}

#[test]
fn links_holes_owners_and_attributes_survive_each_way_of_copying() -> Result<()> {
    let (rig, id) = (furnished()?, ObjectId::from_raw(1));
    // Archives have whole seconds, and our reader does not restore the times of directories.
    let listed = |name: &str| {
        rig.sh(&format!("find {name} -type d -exec touch -d @1 {{}} +"))?;
        listing(&rig.path(name))
    };
    rig.sh("mkdir node backup snapshot ours gnu; find source -exec touch -h -d @-7 {} +")?;
    let (expected, volumes) = (listed("source")?, Volumes::new(&rig.path("node")));
    rig.repository.restore(&rig.backup(1)?, "", &rig.path("backup"), 0.into())?;
    rig.sh("tar -C source -cSf gnu.tar --format=pax --xattrs --xattrs-include='*' .")?;
    volumes.import(volumes.unused(id), "v", fs::File::open(rig.path("gnu.tar"))?)?;
    volumes.snapshot(
        &[id],
        "s",
        SnapshotKind::Manual,
        Timestamp::default(),
        Duration::from_secs(600),
        &mut Idle,
    )?;
    volumes.copy_snapshot(id, "s", &[], &rig.path("snapshot"), None)?;
    volumes.export(id, "v", fs::File::create(rig.path("ours.tar"))?)?;
    swarm_images::files::unpack_volume(
        fs::File::open(rig.path("ours.tar"))?,
        &rig.path("ours"),
        0.into(),
    )?;
    rig.sh("tar -C gnu -xpf ours.tar --xattrs --xattrs-include='*'")?;
    for copy in ["backup", "snapshot", "ours", "gnu"] {
        same(&listed(copy)?, &expected).context(copy)?;
        ensure!(rig.kib(&format!("{copy}/holes"))? < 100, "{copy} has no holes");
    }
    Ok(())
}

#[test]
fn an_unprivileged_restore_creates_no_set_id_programs_and_no_devices() -> Result<()> {
    let rig = Rig::new()?;
    // Only root can create devices.
    rig.sh("mkdir out; cd source; mkdir shared; echo 1 >program; mkfifo -m 640 pipe
        chmod 6751 program; chmod 2775 shared; mknod null c 1 3 || true; mknod disk b 240 0 || true")?;
    rig.repository.restore_unprivileged(&rig.backup(1)?, &rig.path("out"), 0.into())?;
    let modes = rig.sh("cd out; stat -c '%n %a' *")?;
    ensure!(modes == "pipe 640\nprogram 751\nshared 2775\n", "{modes}");
    Ok(())
}

#[test(needs(RESTIC))]
fn restic_checks_and_restores_a_backup() -> Result<()> {
    let rig = furnished()?;
    rig.backup(1)?;
    rig.judge_with_restic(&rig.source()?)
}

#[test(needs(LONG, RESTIC))]
fn what_restic_has_written_or_pruned_is_read_and_continued() -> Result<()> {
    for version in [1, 2] {
        let mut rig = furnished()?;
        rig.sh(&format!(
            "rm -r target/r; restic init --repository-version {version}; restic backup $PWD/source"
        ))?;
        rig.repository = Repository::open(rig.target.clone(), "r", PASSWORD, Control::default())?;
        let theirs = rig.repository.snapshots()?.remove(0);
        same(&rig.restored(&theirs)?, &rig.source()?)?;
        let ours = rig.backup(theirs.time_ms / 1000 + 1)?;
        rig.repository.prune(&[theirs.id])?;
        rig.judge(&rig.source()?)?;
        rig.random("random", 100)?;
        rig.backup(theirs.time_ms / 1000 + 2)?;
        rig.sh(&format!("restic forget {} --prune --max-unused 0", ours.id))?;
        ensure!(rig.repository.snapshots()?.len() == 1);
        rig.judge(&rig.source()?)?;
    }
    Ok(())
}

#[test(needs(LONG, RESTIC))]
fn a_directory_whose_entries_exceed_the_memory_for_them_survives() -> Result<()> {
    let rig = furnished()?;
    // Each link takes 24 KB of JSON, as much as 100 files.
    let target = "\u{1}".repeat(4000);
    for number in 0..4400 {
        std::os::unix::fs::symlink(&target, rig.path(&format!("source/link{number}")))?;
    }
    rig.backup(1)?;
    rig.repository.prune(&[])?;
    rig.judge(&rig.source()?)
}

#[test]
fn data_of_any_shape_are_compressed_correctly() -> Result<()> {
    let (rig, mut state, mut total) = (Rig::new()?, 1u64, 0);
    let mut below = |end: usize| {
        state = state.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1);
        (state >> 33) as usize % end
    };
    for number in 0..if LONG.is_met() { 3000 } else { 20 } {
        let [size, letters, fresh, repeated] = [20, 9, 12, 14].map(|bits| 1 << below(bits));
        let (size, letters, first, mut data) =
            (512 + below(size), 1 + below(letters), below(256), Vec::new());
        while data.len() < size {
            data.extend((0..=below(fresh)).map(|_| (first + below(letters)).to_le_bytes()[0]));
            let from = below(data.len());
            data.extend_from_within(from..data.len().min(from + repeated));
        }
        total += data.len() as u64;
        fs::write(rig.path(&format!("source/{number}")), data)?;
    }
    rig.backup(1)?;
    ensure!(rig.control.sent() < total * 3 / 4, "{} of {total}", rig.control.sent());
    rig.judge(&rig.source()?)
}

#[test(needs(LONG, ROOT, RESTIC))]
fn a_tree_that_changes_never_leads_a_backup_outside() -> Result<()> {
    let (rig, is_done) = (Rig::new()?, AtomicBool::new(false));
    rig.sh("mkdir outside source/a; echo secret >outside/f; cd source; echo own | tee a/f c
        ln -s ../outside b; ln -s ../outside/f d; mkfifo e")?;
    let backups = std::thread::scope(|scope| {
        scope.spawn(|| {
            let pairs = [["a", "b"], ["c", "d"], ["c", "e"]]
                .map(|it| it.map(|it| rig.path("source").join(it)));
            for [one, other] in
                pairs.iter().cycle().take_while(|_| !is_done.load(Ordering::Relaxed))
            {
                renameat_with(CWD, one, CWD, other, RenameFlags::EXCHANGE).ok();
                fs::remove_dir(rig.path("source/g"))
                    .or_else(|_| fs::create_dir(rig.path("source/g")))
                    .ok();
            }
        });
        let backups = Vec::from_iter((0..100).map(|it| rig.backup(it)));
        is_done.store(true, Ordering::Relaxed);
        backups
    });
    for backup in backups {
        rig.restored(&backup?)?;
        rig.sh("! grep -r secret out")?;
    }
    Ok(())
}

#[test(needs(LONG, ROOT, RESTIC))]
fn mounts_and_sockets_stay_out_and_extreme_trees_meet_limits() -> Result<()> {
    let rig = Rig::new()?;
    let _disk = Disk::small(&rig.path("source/mount"), 1)?;
    let _socket = std::os::unix::net::UnixListener::bind(rig.path("source/socket"))?;
    ensure!(rig.restored(&rig.backup(1)?)?.len() == 1);
    rig.sh("mkdir -p big source/$(seq -s / 250); truncate -s 100G source/holes")?;
    rig.repository.restore(&rig.backup(2)?, "", &rig.path("big"), 0.into())?;
    ensure!(rig.path("big/holes").metadata()?.len() == 100 << 30 && rig.kib("big/holes")? < 100);
    rig.repository.check(0, 1)?;
    rig.sh("truncate -s 15T source/holes")?;
    refused(rig.backup(3), "too large files")?;
    rig.sh("mkdir -p source/$(seq -s / 251)")?;
    refused(rig.backup(3), "250 levels")
}
