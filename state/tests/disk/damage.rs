//! Damages individual files on a real file system. Each start of the store then either fails with an error that
//! names the damaged file, or is not affected. Intact tables are kept, and nothing changes silently.

use std::path::{Path, PathBuf};
use std::sync::Arc;

use swarm_state::store::disk::RealDisk;
use swarm_state::store::{Error, Impact, Store, Table};

use crate::ledger::{Content, Ledger, Random};
use crate::{open, seeds};

/// Number of damaged copies per table and seed.
const TRIALS: u64 = 60;

/// Every file of a data directory, and the content of the store.
struct Original {
    files: Vec<(PathBuf, Vec<u8>)>,
    content: Content,
}

fn start(dir: &Path) -> Result<Store, Error> {
    open(Arc::new(RealDisk::new()), dir)
}

/// Runs a store with data in all tables. The run ends with either a clean stop or a killed process.
fn live(seed: u64, clean: bool) -> Original {
    let dir = tempfile::tempdir().expect("a temporary folder");
    let mut store = start(dir.path()).expect("a new store");
    let mut ledger = Ledger::new(seed);
    ledger.go(&mut store, 100).expect("the disk works");
    while Content::read(&store).expect("undamaged").snapshot.is_none() {
        ledger.go(&mut store, 10).expect("the disk works");
    }
    let last = ledger.append();
    ledger.run(&mut store, &last).expect("the disk works");
    store.log.sync().expect("the disk works");
    if clean {
        store.close().expect("the disk works");
    }
    let content = Content::read(&store).expect("undamaged");
    drop(store);
    let mut files = Vec::new();
    for folder in ["kv", "agent", "log", "snapshots"] {
        let folder = Path::new("store").join(folder);
        for entry in std::fs::read_dir(dir.path().join(&folder)).expect("a folder") {
            let entry = entry.expect("a file");
            let bytes = std::fs::read(entry.path()).expect("readable");
            files.push((folder.join(entry.file_name()), bytes));
        }
    }
    files.sort();
    Original { files, content }
}

impl Original {
    fn write(&self, dir: &Path) {
        for (path, bytes) in &self.files {
            let path = dir.join(path);
            std::fs::create_dir_all(path.parent().expect("in a folder")).expect("written");
            std::fs::write(path, bytes).expect("written");
        }
    }
}

/// Damages `bytes`, the content of a file. Returns a description and the new content; `None` removes the file.
fn damage(random: &mut Random, bytes: &[u8]) -> (String, Option<Vec<u8>>) {
    let used = bytes.iter().rposition(|&byte| byte != 0).map_or(1, |last| last + 1);
    let mut bytes = bytes.to_vec();
    // Half of the damage is near the end, where it looks most like an incomplete write.
    let near = if random.below(2) == 0 { used.min(120) } else { used };
    let back = usize::try_from(random.below(near.try_into().expect("small"))).expect("small");
    let at = used - 1 - back;
    let what = match random.below(20) {
        0..10 => {
            let bit = random.below(8);
            bytes[at] ^= 1 << bit;
            format!("bit {bit} of byte {at} flipped")
        }
        10..13 => {
            let (from, to) = (at - at % 512, bytes.len().min(at - at % 512 + 512));
            bytes[from..to].fill(0);
            format!("bytes {from} to {to} zeroed")
        }
        13..15 => {
            bytes[at..].fill(0);
            format!("zeros from byte {at} on")
        }
        15..18 => {
            bytes.truncate(at);
            format!("cut to {at} bytes")
        }
        18 => {
            let end = bytes.len().min(at + 16);
            bytes[at..end].fill_with(|| u8::try_from(1 + random.below(255)).expect("a byte"));
            format!("junk at byte {at}")
        }
        _ => return ("removed".to_owned(), None),
    };
    (what, Some(bytes))
}

/// Starts the damaged store twice, and returns whether it refused to start. A refusal must have the right error.
/// If the store starts, its content must equal `original`.
fn is_refused(dir: &Path, original: &Content, table: Table, folder: &str, what: &str) -> bool {
    let mut refused = false;
    for start_again in 0..2 {
        match start(dir).and_then(|store| Content::read(&store)) {
            Ok(found) => {
                assert!(!refused, "{what}: the second start must fail like the first");
                assert!(&found == original, "{what}: the content must be unchanged");
            }
            Err(error) => {
                assert!(refused || start_again == 0, "{what}: the second start must succeed too");
                refused = true;
                assert_eq!(error.impact(), table.impact(), "{what}: {error}");
                let text = error.to_string();
                assert!(text.contains(&format!("store/{folder}")), "{what}: {text}");
                let told = ["damaged at byte", "old copy"].iter().any(|words| text.contains(words));
                assert!(told && text.contains("nothing was changed"), "{what}: {text}");
            }
        }
    }
    refused
}

/// Sets the damaged `table` aside, and checks that the store then starts and keeps its other data. Raft's tables
/// are lost together if one of them is damaged.
fn check_rest(dir: &Path, original: &Content, table: Table, what: &str) {
    let disk: Arc<dyn swarm_state::store::disk::Disk> = Arc::new(RealDisk::new());
    Store::set_aside_on(&disk, dir, table).unwrap_or_else(|error| panic!("{what}: {error}"));
    let store = start(dir).unwrap_or_else(|error| panic!("{what}: {error}"));
    let found = Content::read(&store).expect("undamaged");
    let expected = match table.impact() {
        Impact::Replica => Content { agent: original.agent.clone(), ..Content::default() },
        _agent => Content { agent: Content::default().agent, ..original.clone() },
    };
    assert!(found == expected, "{what}: the rest of the store must be unchanged");
}

#[test]
fn damaged_file_is_named_or_has_no_effect() {
    let tables = [
        (Table::Log, "log"),
        (Table::Votes, "kv"),
        (Table::Snapshots, "snapshots"),
        (Table::Agent, "agent"),
    ];
    for seed in seeds(1) {
        let mut random = Random(seed);
        let originals = [live(seed, false), live(seed, true)];
        let mut found = 0;
        for (table, folder) in tables {
            for trial in 0..TRIALS {
                let original = &originals[usize::from(trial % 2 == 1)];
                let mut files: Vec<_> = original.files.iter().collect();
                files.retain(|(path, _)| path.starts_with(Path::new("store").join(folder)));
                let chosen = random.below(files.len().try_into().expect("a few"));
                let (path, bytes) = files[usize::try_from(chosen).expect("a few")];
                let dir = tempfile::tempdir().expect("a temporary folder");
                original.write(dir.path());
                let (what, damaged) = damage(&mut random, bytes);
                let what = format!("seed {seed}, trial {trial}, {}: {what}", path.display());
                match damaged {
                    Some(bytes) => std::fs::write(dir.path().join(path), bytes),
                    None => std::fs::remove_file(dir.path().join(path)),
                }
                .expect("written");
                if is_refused(dir.path(), &original.content, table, folder, &what) {
                    check_rest(dir.path(), &original.content, table, &what);
                    found += 1;
                }
            }
        }
        assert!(found >= 200, "only {found} damaged files had an effect");
    }
}
