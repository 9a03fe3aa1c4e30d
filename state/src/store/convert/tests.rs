//! An encrypted store under power cuts, flipped bits, wrong keys and planted files. Keys belong to a path, so each
//! test has its own.

use std::sync::atomic::{AtomicBool, Ordering};

use swarm_file::vault::{Key, Keys, Locked, install, keys_of};
use swarm_model::id::TaskId;

use super::*;
use crate::store::disk::{MemDisk, read_all};
use crate::store::record::{self, HEAD, HEADER};
use crate::store::{Impact, LogOptions, Position, Record, Store, Table};

const MARKER: &[u8] = b"a secret marker";
const SMALL: LogOptions = LogOptions { segment_bytes: 400, zero_step: 128, cache_bytes: 1 };

fn key(number: u8) -> Option<Key> {
    (number > 0).then(|| Key::from_bytes([number; 32]))
}

struct Node {
    disk: MemDisk,
    dir: &'static Path,
}

fn entry(index: u64) -> Record {
    Record { index, term: 1, payload: [MARKER, &index.to_le_bytes()].concat().into() }
}

fn append(store: &mut Store) -> Result<(), Error> {
    let index = store.log.last().map_or(store.log.first_index(), |it| it.index + 1);
    store.log.append(&[entry(index)])?;
    store.log.sync()?;
    store.agent_tasks.put(TaskId::from_raw(index.into()), MARKER)
}

fn snapshot(store: &Store, body: &[u8]) {
    let mut writer = store.snapshots.create(MARKER).unwrap();
    body.chunks(100_001).for_each(|part| writer.write(part).unwrap());
    writer.finish().unwrap();
}

impl Node {
    /// A store with 12 records, with key `number`. Key 0 is no encryption.
    fn filled(dir: &'static str, seed: u64, number: u8) -> Self {
        let node = Self { disk: MemDisk::new(seed), dir: Path::new(dir) };
        node.settle(number);
        let mut store = node.open().unwrap();
        store.vote.save(MARKER).unwrap();
        (0..12).for_each(|_| append(&mut store).unwrap());
        snapshot(&store, MARKER);
        store.close().unwrap();
        node
    }

    fn copy(&self, seed: u64) -> Self {
        Self { disk: self.disk.copy(seed), dir: self.dir }
    }

    fn open(&self) -> Result<Store, Error> {
        Store::open_on(Arc::new(self.disk.clone()), self.dir, SMALL)
    }

    fn begin(&self, number: u8) {
        let Keys { current, mut older, .. } = keys_of(self.dir);
        older.extend(current);
        install(self.dir, Keys { current: key(number), older, accepts_plain: true });
    }

    fn settle(&self, number: u8) {
        install(self.dir, key(number).map_or_else(Keys::plain, Keys::only));
    }

    /// Opens the store, and checks that it has everything up to the record `end`.
    fn verify(&self, end: u64) -> Result<Store, Error> {
        let store = self.open()?;
        let all = store.log.first_index()..end;
        assert_eq!(store.log.read(all.clone(), usize::MAX)?, Vec::from_iter(all.map(entry)));
        assert_eq!(store.vote.read()?.unwrap(), MARKER);
        assert!(store.agent_tasks.scan()?.len() as u64 >= end);
        assert_eq!(store.snapshots.latest()?.unwrap().read_all()?, MARKER);
        Ok(store)
    }

    fn files(&self) -> Vec<(PathBuf, Vec<u8>)> {
        let read = |path: &Path| read_all(&*self.disk.open(path).unwrap()).unwrap();
        self.disk.files().into_iter().map(|(path, _)| (path.clone(), read(&path))).collect()
    }

    fn shows_marker(&self) -> bool {
        self.files().iter().any(|it| it.1.windows(MARKER.len()).any(|it| it == MARKER))
    }
}

#[test]
fn a_power_cut_at_any_step_of_a_conversion_loses_nothing_and_leaves_no_plaintext() {
    let mut cuts = 0;
    // The last number is the key that is wanted after the cut.
    for (from, to, last) in [(0, 1, 1), (1, 2, 2), (1, 0, 0), (0, 1, 0), (1, 0, 2), (1, 2, 1)] {
        let original = Node::filled("/cut", 0, from);
        for step in 0.. {
            let node = original.copy(cuts);
            node.settle(from);
            let mut store = node.open().unwrap();
            node.begin(to);
            node.disk.cut_power_at(step);
            let mut end = 12 + u64::from(append(&mut store).is_ok());
            store.converter.run().ok();
            end += u64::from(append(&mut store).is_ok());
            if !node.disk.is_cut() {
                break;
            }
            node.disk.crash();
            cuts += 1;
            node.begin(last);
            let store = node.verify(end).unwrap();
            store.converter.run().unwrap();
            node.disk.crash();
            node.settle(last);
            assert_eq!(node.shows_marker(), last == 0, "{from} {to} {last} at {step}");
            node.verify(end).unwrap();
        }
    }
    println!("{cuts} power cuts");
    assert!(cuts >= 200);
}

#[test]
fn a_flipped_bit_is_damage_and_never_a_wrong_key() {
    let (original, mut flips) = (Node::filled("/flip", 0, 1), 0);
    for (path, bytes) in original.files() {
        let end = bytes.iter().rposition(|byte| *byte != 0).unwrap();
        for at in (0..end).filter(|at| *at < HEADER || at % 53 == 0) {
            let node = original.copy(1);
            node.disk.flip(&path, at, 1 << (at % 8));
            // A store that opens has all its data: the bit was in a mark.
            if let Err(error) = node.verify(12) {
                assert!(matches!(error, Error::Damaged { .. }), "{path:?} {at}: {error}");
                flips += 1;
            }
        }
    }
    println!("{flips} flipped bits");
    assert!(flips >= 200);
}

#[test]
fn a_file_with_another_key_or_none_is_refused_and_is_never_damage() {
    let others = [(0, Locked::Plain), (2, Locked::OtherKey)];
    let others = others.map(|(number, why)| (Node::filled("/plant", 0, number), why));
    let original = Node::filled("/plant", 0, 1);
    let check = |node: &Node, why| {
        let error = node.verify(12).unwrap_err();
        assert!(matches!(error, Error::Locked { source, .. } if source == why), "{error}");
        assert!(error.impact() == Impact::Nothing && Locked::is_in(&error));
    };
    for (other, why) in others {
        for (path, bytes) in other.files() {
            let node = original.copy(1);
            node.disk.create(&path).unwrap().write_at(0, &bytes).unwrap();
            check(&node, why);
        }
    }
    let before = original.files();
    for (number, why) in [(0, Locked::NoKey), (2, Locked::OtherKey)] {
        original.settle(number);
        check(&original, why);
        assert!(original.files() == before);
    }
}

#[test]
fn an_altered_record_with_valid_checksums_is_refused() {
    let node = Node::filled("/forge", 0, 1);
    let file = node.disk.open(&node.dir.join("store/log").join(segment::name(1))).unwrap();
    let bytes = read_all(&*file).unwrap();
    let head = record::decode_head(&bytes[HEADER..], 1).unwrap();
    let mut forged = Vec::new();
    record::encode(&mut forged, 1, (0, 0), (0, 0), &bytes[HEADER + HEAD..][..head.length]);
    file.write_at(HEADER as u64, &forged).unwrap();
    assert!(node.open().unwrap_err().to_string().contains("a record was altered"));
}

#[test]
fn a_conversion_waits_for_space_and_snapshots_and_removes_what_was_set_aside() {
    let node = Node::filled("/wait", 0, 0);
    let disk: Arc<dyn Disk> = Arc::new(node.disk.clone());
    Store::set_aside_on(&disk, node.dir, Table::Agent).unwrap();
    let store = node.open().unwrap();
    let unfinished = store.snapshots.create(MARKER).unwrap();
    node.begin(1);
    assert!(matches!(store.converter.run(), Err(Error::Busy)));
    unfinished.finish().unwrap();
    for free in (0..).step_by(50) {
        node.disk.set_free(Some(free));
        let Err(error) = store.converter.run() else { break };
        assert_eq!(error.impact(), Impact::Full);
    }
    assert!(!node.shows_marker());
    node.disk.set_free(None);
    node.settle(1);
    assert_eq!(node.open().unwrap().log.read(0..12, usize::MAX).unwrap().len(), 12);
}

#[test]
fn snapshots_of_any_length_keep_their_content() {
    let node = Node::filled("/long", 0, 1);
    let store = node.open().unwrap();
    for (length, number) in [(0, 2), (256 << 10, 3), (600_000, 0), (600_000, 1)] {
        let body = &MARKER.repeat(50_000)[..length];
        snapshot(&store, body);
        node.begin(number);
        store.converter.run().unwrap();
        node.settle(number);
        assert!(store.snapshots.latest().unwrap().unwrap().read_all().unwrap() == body);
    }
}

#[test]
fn the_log_is_appended_truncated_and_purged_during_conversions() {
    let (node, is_over) = (Node::filled("/busy", 0, 0), AtomicBool::new(false));
    let mut store = node.open().unwrap();
    let (converter, mut end) = (store.converter.clone(), 12);
    std::thread::scope(|scope| {
        scope.spawn(|| {
            while !is_over.load(Ordering::Relaxed) && end < 2000 {
                (0..7).for_each(|_| append(&mut store).unwrap());
                end += 2;
                store.log.truncate_after(Some(end - 1)).unwrap();
                store.log.purge_upto(Position { index: end - 12, term: 1 }).unwrap();
            }
        });
        for number in (0..3).cycle().take(60) {
            node.begin(number);
            converter.run().unwrap();
            node.settle(number);
        }
        is_over.store(true, Ordering::Relaxed);
    });
    node.disk.crash();
    assert!(!node.shows_marker());
    node.verify(end).unwrap();
}
