//! Prune and check: the two operations that remove files.
//!
//! A file goes only after all files that refer to it, and after its needed blobs are durable in another pack.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use ring::digest::{Context, SHA256};
use swarm_file::tree::DEPTH_MAX;

use crate::backend::READ_MAX;
use crate::crypto::Id;
use crate::directory::TEMPORARY;
use crate::error::{Error, intact};
use crate::index::{self, Place};
use crate::pack::{self, Kind, PACK_MIN, Pack, Packer, narrow};
use crate::reader::Reader;
use crate::snapshot::Snapshot;
use crate::store::Store;
use crate::tree::time_text;
use crate::tree_blob::nodes;

/// The packs that are rewritten before their room is freed.
const BATCH: usize = 16;
/// The number of small packs at which they are merged.
const SMALL_PACKS: usize = 64;
/// The pause before the second look that precedes each removal of data.
const SECOND_LOOK: Duration = Duration::from_secs(2);

struct Survey<'a> {
    reader: Reader<'a>,
    /// The trees that were followed, and whether all below them is there.
    trees: BTreeMap<Id, bool>,
    /// Whether a stored tree could not be read, so that its blobs look unused.
    is_unsure: bool,
}

impl Survey<'_> {
    fn keep(&mut self, place: Place) {
        self.reader.index.packs[place.0 as usize].blobs[place.1 as usize].is_used = true;
    }

    /// Marks what a tree needs, and returns whether all of it is there.
    fn follow(&mut self, tree: Id, depth: usize) -> Result<bool, Error> {
        if let Some(known) = self.trees.get(&tree) {
            return Ok(*known);
        } else if depth > 2 * DEPTH_MAX {
            return Err(Error::Damaged(
                "the directories of a backup are too deeply nested".to_owned(),
            ));
        }
        let Some((place, json)) = intact(self.reader.blob(Kind::Tree, tree))? else {
            self.is_unsure |= !self.reader.index.find(Kind::Tree, tree).is_empty();
            return Ok(false);
        };
        self.keep(place);
        let (mut is_complete, mut below) = (true, Vec::new());
        for node in nodes(&json)? {
            let node = node?;
            below.extend(node.subtree);
            for id in node.content.into_iter().flatten() {
                let index = &self.reader.index;
                let place = match index.find(Kind::Data, id) {
                    all if all.iter().any(|it| index.blob(*it).is_used) => continue,
                    [only] if !index.pack(*only).is_damaged => Some(*only),
                    // Of several copies, the one that stays must be intact.
                    _ => intact(self.reader.blob(Kind::Data, id))?.map(|it| it.0),
                };
                is_complete &= place.inspect(|it| self.keep(*it)).is_some();
            }
        }
        drop(json);
        for inner in below {
            is_complete &= self.follow(inner, depth + 1)?;
        }
        self.trees.insert(tree, is_complete);
        Ok(is_complete)
    }

    fn select(&self, is_it: &dyn Fn(&Pack) -> bool) -> Vec<Id> {
        self.reader.index.packs.iter().filter(|it| is_it(it)).map(|it| it.id).collect()
    }

    fn places(&self, pack: Id) -> Vec<Place> {
        let found = self.reader.index.packs.iter().zip(0..).filter(|it| it.0.id == pack);
        found
            .flat_map(|(it, at)| (0..narrow(it.blobs.len())).map(move |number| (at, number)))
            .collect()
    }

    /// Replaces packs by new ones with their intact blobs: all of them, or only the used ones. Returns whether
    /// none of these was damaged.
    fn rewrite(&mut self, packs: &[Id], keeps_all: bool) -> Result<bool, Error> {
        let (store, mut is_intact) = (self.reader.store, true);
        for batch in packs.chunks(BATCH) {
            let packer = Packer::new(store);
            let places = Vec::from_iter(batch.iter().flat_map(|it| self.places(*it)));
            for place in places {
                let blob = *self.reader.index.blob(place);
                if keeps_all || blob.is_used {
                    match self.reader.copy(place)? {
                        Some(plain) => packer.add(blob.kind, blob.id, &plain)?,
                        None => is_intact = false,
                    }
                }
            }
            self.reader.index.replace(store, &batch.iter().copied().collect(), packer.finish()?)?;
        }
        Ok(is_intact)
    }

    fn is_intact(&mut self, pack: Id, size: u64) -> Result<bool, Error> {
        let (mut hash, mut read, mut number) = (Context::new(&SHA256), 0, 0);
        while read < size
            && let part @ [_, ..] = self.reader.part(pack, number)?
        {
            hash.update(part);
            (read, number) = (read + part.len() as u64, number + 1);
        }
        for place in self.places(pack) {
            if self.reader.copy(place)?.is_none() {
                return Ok(false);
            }
        }
        Ok(hash.finish().as_ref() == pack.0)
    }

    /// The damaged packs, after reading back those that are due.
    fn damaged(&mut self, is_due: &dyn Fn(&Pack) -> bool) -> Result<Vec<Id>, Error> {
        let (mut damaged, mut withheld) = (Vec::new(), None);
        for at in 0..self.reader.index.packs.len() {
            let pack = &self.reader.index.packs[at];
            let (id, size) = (pack.id, pack.size());
            if pack.is_damaged {
                damaged.push(id);
            } else if is_due(pack) {
                match self.is_intact(id, size) {
                    Ok(is_intact) => damaged.extend((!is_intact).then_some(id)),
                    // The next backup has to know all such packs.
                    Err(error) if self.reader.store.is_suspect(id) => withheld = Some(error),
                    Err(error) => return Err(error),
                }
            }
        }
        withheld.map_or(Ok(damaged), Err)
    }

    /// Fails if the target may have hidden a snapshot or a pack of trees, whose data would look unused.
    fn confirm(&self, snapshots: &[Snapshot]) -> Result<(), Error> {
        let (store, packs) = (self.reader.store, &self.reader.index.packs);
        if packs.iter().flat_map(|it| &it.blobs).all(|it| it.is_used) {
            return Ok(());
        }
        store.control.back_off(SECOND_LOOK)?;
        let known_packs: BTreeSet<Id> = packs.iter().map(|it| it.id).collect();
        let known: BTreeSet<Id> = snapshots.iter().filter_map(|it| Id::parse(&it.id)).collect();
        // A first backup that has failed leaves trees, but no index.
        if snapshots.is_empty() && packs.iter().any(has_trees) && !store.ids("index")?.is_empty()
            || store.ids("snapshots")?.iter().any(|it| !known.contains(it))
            || index::stored(store)?.keys().any(|it| !known_packs.contains(it))
        {
            let why = "its list of files looks incomplete, so nothing was removed";
            return Err(Error::Unavailable(why.to_owned()));
        }
        Ok(())
    }

    fn size(&self) -> u64 {
        self.reader.index.packs.iter().map(Pack::size).sum()
    }
}

fn has_trees(pack: &Pack) -> bool {
    pack.blobs.iter().any(|it| it.kind == Kind::Tree)
}

/// Removes a snapshot file if it arrives whole and does not match its hash.
fn remove_if_changed(store: &Store, id: Id) -> Result<(), Error> {
    match intact(store.verified("snapshots", id, READ_MAX))? {
        Some(_) => Ok(()),
        None => store.remove(&format!("snapshots/{id}")),
    }
}

pub(crate) fn prune(store: &Store, forget: &[String]) -> Result<u64, Error> {
    let mut survey =
        Survey { reader: Reader::new(store)?, trees: BTreeMap::new(), is_unsure: false };
    let ((snapshots, unreadable), before) = (Snapshot::all(store)?, survey.size());
    let (mut has_good, mut expired) = (store.is_guest, Vec::new());
    for snapshot in snapshots.iter().rev() {
        if has_good && forget.contains(&snapshot.id) {
            expired.push(format!("snapshots/{}", snapshot.id));
        } else {
            has_good |= survey.follow(snapshot.tree, 0)?;
        }
    }
    // A pack without a readable header may hold anything.
    survey.is_unsure |=
        survey.reader.index.packs.iter().any(|it| it.is_damaged && it.blobs.is_empty());
    if survey.is_unsure || !unreadable.is_empty() {
        let why = "a backup cannot be read, so nothing was removed: make a backup with --check";
        return Err(Error::Damaged(why.to_owned()));
    } else if !has_good && !snapshots.is_empty() {
        return Err(Error::Damaged("no backup is complete, so nothing was removed".to_owned()));
    }
    survey.confirm(&snapshots)?;
    for dir in ["data", "index", "snapshots", "locks"] {
        let unfinished = store.list(dir)?.into_iter().filter(|it| it.name.contains(TEMPORARY));
        expired.extend(unfinished.map(|it| format!("{dir}/{}", it.name)));
    }
    expired.iter().try_for_each(|it| store.remove(it))?;
    let unused: BTreeSet<Id> =
        survey.select(&|it| !it.blobs.iter().any(|it| it.is_used)).into_iter().collect();
    survey.reader.index.replace(store, &unused, Vec::new())?;
    // Rewriting costs traffic in both directions, so a pack stays until half of it is unused.
    let waste = |it: &Pack| {
        it.blobs.iter().filter(|it| !it.is_used).map(|it| u64::from(it.length)).sum::<u64>()
    };
    let is_small = |it: &Pack| it.size() < PACK_MIN as u64;
    let merges = survey.select(&is_small).len() >= SMALL_PACKS;
    let wasteful =
        survey.select(&|it| it.is_damaged || waste(it) * 2 > it.size() || merges && is_small(it));
    match survey.rewrite(&wasteful, false) {
        Ok(false) => {
            Err(Error::Damaged("chunks have changed; the next backup stores them again".to_owned()))
        }
        Ok(true) | Err(Error::Full(_)) => Ok(before.saturating_sub(survey.size())),
        Err(error) => Err(error),
    }
}

pub(crate) fn check(store: &Store, part: u32, of: u32) -> Result<(), Error> {
    let mut survey =
        Survey { reader: Reader::new(store)?, trees: BTreeMap::new(), is_unsure: false };
    let is_due =
        |id: Id| u32::from(u16::from_le_bytes([id.0[0], id.0[1]])) % of.max(1) == part % of.max(1);
    let mut damaged = survey.damaged(&|it| has_trees(it) || is_due(it.id))?;
    let (snapshots, unreadable) = Snapshot::all(store)?;
    if !damaged.is_empty() || !unreadable.is_empty() {
        store.control.back_off(SECOND_LOOK)?;
        survey.reader = Reader::new(store)?;
        let again = survey.damaged(&|it| damaged.contains(&it.id))?;
        damaged.retain(|it| again.contains(it));
    }
    let mut findings = Vec::new();
    let first_snapshot = unreadable.first().map(|it| format!("snapshots/{it}"));
    if let Some(first) = damaged.first().map(|it| pack::path(*it)).or(first_snapshot) {
        findings
            .push(format!("changed files: {}, such as {first}", damaged.len() + unreadable.len()));
    }
    // Later backups would refer to a damaged blob for as long as it is stored.
    let repaired = survey
        .rewrite(&damaged, true)
        .and_then(|_| unreadable.iter().try_for_each(|it| remove_if_changed(store, *it)));
    findings.extend(repaired.err().map(|why| format!("they cannot be replaced, as {why}")));
    let mut incomplete = Vec::new();
    for snapshot in &snapshots {
        incomplete.extend((!survey.follow(snapshot.tree, 0)?).then_some(snapshot.time_ms));
    }
    if let Some(last) = incomplete.last().map(|ms| time_text(i128::from(ms / 1000) * 1_000_000_000))
    {
        let (count, all) = (incomplete.len(), snapshots.len());
        findings.push(format!(
            "{count} of {all} backups cannot be restored, the newest of them from {last}"
        ));
    }
    if findings.is_empty() { Ok(()) } else { Err(Error::Damaged(findings.join("; "))) }
}
