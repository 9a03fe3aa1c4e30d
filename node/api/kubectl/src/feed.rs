//! Feeds: the objects of one kind as JSON text, and the recent changes to these objects. All lists and watches of
//! the kind share one feed, so each version of an object is rendered once.
//!
//! A feed advances in *steps*. Each step brings the feed to a newer view, and can cover many revisions.

use std::collections::{BTreeMap, VecDeque};
use std::sync::{Arc, Weak};

use serde_json::Value;
use swarm_model::view::View;

use crate::show::{self, Draft};
use crate::snapshot::Snapshot;

/// Size limit for the objects that a feed keeps in its list of changes. The newest changes are kept even if they
/// exceed the limit, together with the other changes of their step.
const CHANGES_BYTES_MAX: usize = 4 << 20;

/// One version of an object.
#[derive(Debug)]
pub(crate) struct Item {
    pub(crate) namespace: Box<str>,
    pub(crate) name: Box<str>,
    uid: Box<str>,
    /// Its `resourceVersion`.
    pub(crate) version: u64,
    stamp: Option<u64>,
    pub(crate) json: Box<str>,
}

/// The difference in one object between two steps of a feed.
#[derive(Debug, Clone)]
pub(crate) struct Change {
    pub(crate) old: Option<Arc<Item>>,
    pub(crate) new: Option<Arc<Item>>,
    /// The `resourceVersion` for clients. The value is greater than the revision of the previous step.
    pub(crate) version: u64,
    /// The revisions of the feed before and after the step that contains this change.
    previous: u64,
    revision: u64,
}

/// The objects of a kind at one revision, and the recent changes that led to them.
#[derive(Debug, Default)]
pub(crate) struct Feed {
    view: Weak<View>,
    /// The revision of `items`; `None` before the first step.
    revision: Option<u64>,
    items: Arc<[Arc<Item>]>,
    /// All changes after the revision `oldest`.
    changes: VecDeque<Change>,
    oldest: u64,
}

impl Item {
    fn new(draft: Draft<'_>) -> Option<Self> {
        let (namespace, name, stamp) =
            (draft.namespace.into(), draft.name.as_str().into(), draft.stamp);
        let object = draft.render()?;
        let metadata = |field| object["metadata"][field].as_str().unwrap_or_default();
        let (uid, version) = (metadata("uid").into(), metadata("resourceVersion").parse().ok()?);
        Some(Self { namespace, name, uid, version, stamp, json: object.to_string().into() })
    }

    /// The key by which the object is sorted in a list.
    pub(crate) fn key(&self) -> [&str; 3] {
        [&self.namespace, &self.name, &self.uid]
    }

    pub(crate) fn value(&self) -> Value {
        serde_json::from_str(&self.json).unwrap_or_default()
    }

    /// The object with another `resourceVersion`.
    pub(crate) fn value_at(&self, version: u64) -> Value {
        let mut object = self.value();
        object["metadata"]["resourceVersion"] = version.to_string().into();
        object
    }
}

impl Change {
    /// The change that tells a new client about an existing object.
    pub(crate) fn initial(item: Arc<Item>) -> Self {
        let version = item.version;
        Self { old: None, new: Some(item), version, previous: version, revision: version }
    }

    fn bytes(&self) -> usize {
        self.old.iter().chain(&self.new).map(|it| it.json.len()).sum()
    }
}

impl Feed {
    pub(crate) fn revision(&self) -> u64 {
        self.revision.unwrap_or_default()
    }

    /// The objects, in the order of their namespaces and names.
    pub(crate) fn items(&self) -> Arc<[Arc<Item>]> {
        self.items.clone()
    }

    /// The changes after a revision; `None` if the feed no longer has these changes. If the revision is inside a
    /// step, the result has the whole step, so a client may see a change twice but never misses a change.
    pub(crate) fn since(&self, revision: u64) -> Option<impl Iterator<Item = &Change>> {
        let first = self.changes.partition_point(|it| it.revision <= revision);
        (self.oldest..=self.revision()).contains(&revision).then(|| self.changes.range(first..))
    }

    /// The objects as they were at a revision, in the order of their keys; `None` if the feed cannot reconstruct
    /// that revision. The list is rebuilt by undoing the later changes, so no copies of earlier lists are kept.
    pub(crate) fn items_at(&self, revision: u64) -> Option<Vec<Arc<Item>>> {
        let later: Vec<&Change> = self.since(revision)?.collect();
        if later.first().is_some_and(|it| it.previous < revision) {
            return None;
        }
        let mut items: BTreeMap<_, _> = self.items.iter().map(|it| (it.key(), it)).collect();
        for change in later.into_iter().rev() {
            if let Some(new) = &change.new {
                items.remove(&new.key());
            }
            items.extend(change.old.as_ref().map(|old| (old.key(), old)));
        }
        Some(items.into_values().cloned().collect())
    }

    /// Advances the feed to a snapshot, unless the feed is already at that snapshot or at a newer one.
    pub(crate) fn advance(&mut self, snapshot: &Snapshot, kind: &str) {
        // Compare the views, not only their revisions. Without a quorum, views of the same revision can differ in
        // the reachability of nodes.
        let view = Arc::downgrade(&snapshot.view);
        if snapshot.revision >= self.revision() && !self.view.ptr_eq(&view) {
            self.view = view;
            self.step(snapshot.revision, show::drafts(snapshot, kind));
        }
    }

    fn step(&mut self, revision: u64, drafts: Vec<Draft<'_>>) {
        let before = std::mem::take(&mut self.items);
        let item = |draft: Draft<'_>| {
            let found = before.binary_search_by(|it| {
                (&*it.namespace, &*it.name).cmp(&(draft.namespace, draft.name.as_str()))
            });
            let old = found.ok().map(|at| &before[at]);
            if let Some(old) = old.filter(|it| it.stamp.is_some() && it.stamp == draft.stamp) {
                return Some(old.clone());
            }
            let new = Item::new(draft)?;
            let same = old.filter(|it| it.json == new.json && it.stamp == new.stamp);
            Some(same.cloned().unwrap_or_else(|| Arc::new(new)))
        };
        self.items = drafts.into_iter().filter_map(item).collect();
        match self.revision.replace(revision) {
            Some(previous) => {
                self.changes.extend(changes(&before, &self.items, previous, revision))
            }
            None => self.oldest = revision,
        }
        let mut bytes: usize = self.changes.iter().map(Change::bytes).sum();
        let newest = self.changes.back().map(|it| it.revision);
        while let Some(first) = self.changes.front()
            && (first.revision <= self.oldest
                || bytes > CHANGES_BYTES_MAX && Some(first.revision) != newest)
        {
            (bytes, self.oldest) = (bytes - first.bytes(), first.revision.max(self.oldest));
            self.changes.pop_front();
        }
    }
}

/// The changes of a step from the revision `previous` to `revision`, in the order of their versions.
fn changes(before: &[Arc<Item>], after: &[Arc<Item>], previous: u64, revision: u64) -> Vec<Change> {
    let mut gone: BTreeMap<&str, &Arc<Item>> = before.iter().map(|it| (&*it.uid, it)).collect();
    let mut all = Vec::new();
    for new in after {
        let old = gone.remove(&*new.uid);
        // An object can be built from several parts, such as a service and its tasks. Its version is the highest
        // version among the parts, so removing a part does not increase the version. Clients ignore a change
        // without a new version, so such a change gets the step's revision as its version.
        let has_risen = new.version > previous;
        let is_same = |old: &Arc<Item>| {
            old.json == new.json || !has_risen && old.value_at(0) == new.value_at(0)
        };
        if !old.is_some_and(|old| Arc::ptr_eq(old, new) || is_same(old)) {
            let version = if has_risen { new.version } else { revision };
            let (old, new) = (old.cloned(), Some(new.clone()));
            all.push(Change { old, new, version, previous, revision });
        }
    }
    // Removals come first, because a new object can have the name of a removed one.
    let version = revision.min(previous + 1);
    all.extend(gone.into_values().map(|old| Change {
        old: Some(old.clone()),
        new: None,
        version,
        previous,
        revision,
    }));
    all.sort_by_key(|it| (it.version, it.new.is_some()));
    all
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    /// Advances the feed by one step, to objects with these names, uids, versions and contents.
    fn step(feed: &mut Feed, revision: u64, objects: &[(&str, &str, u64, &str)]) {
        let draft = |(name, uid, version, data): &(&str, &str, u64, &str)| {
            let metadata =
                json!({"name": name, "uid": uid, "resourceVersion": version.to_string()});
            Draft::of(json!({"metadata": metadata, "data": data}))
        };
        feed.step(revision, objects.iter().map(draft).collect());
    }

    fn since(feed: &Feed, revision: u64) -> Option<String> {
        let uid = |item: &Option<Arc<Item>>| item.as_ref().map_or("-".into(), |it| it.uid.clone());
        let line = |it: &Change| format!("{}>{}@{}", uid(&it.old), uid(&it.new), it.version);
        Some(feed.since(revision)?.map(line).collect::<Vec<_>>().join(" "))
    }

    #[test]
    fn every_change_after_a_known_revision_is_kept_in_order() {
        let mut feed = Feed::default();
        step(&mut feed, 10, &[("a", "a1", 3, ""), ("b", "b1", 4, ""), ("c", "c1", 5, "")]);
        step(&mut feed, 20, &[("a", "a1", 15, "x"), ("b", "b2", 11, ""), ("c", "c1", 5, "")]);
        step(&mut feed, 30, &[("a", "a1", 15, "x"), ("b", "b2", 11, "")]);
        let all = "b1>-@11 ->b2@11 a1>a1@15 c1>-@21";
        for (revision, want) in [
            (9, None),
            (10, Some(all)),
            (15, Some(all)),
            (20, Some("c1>-@21")),
            (30, Some("")),
            (31, None),
        ] {
            assert_eq!(since(&feed, revision).as_deref(), want, "{revision}");
        }
    }

    #[test]
    fn an_earlier_list_is_restored_unless_its_revision_is_inside_a_step() {
        let mut feed = Feed::default();
        step(&mut feed, 10, &[("a", "a1", 3, ""), ("b", "b1", 4, ""), ("c", "c1", 5, "")]);
        step(&mut feed, 20, &[("a", "a1", 15, "x"), ("b", "b2", 11, ""), ("d", "d1", 12, "")]);
        step(&mut feed, 25, &[("a", "a1", 15, "x"), ("b", "b2", 11, ""), ("d", "d1", 12, "")]);
        step(&mut feed, 30, &[("a", "a1", 28, "y"), ("b", "b2", 11, "")]);
        for (revision, want) in [
            (9, None),
            (10, Some("a1@3 b1@4 c1@5")),
            (15, None),
            (20, Some("a1@15 b2@11 d1@12")),
            (25, Some("a1@15 b2@11 d1@12")),
            (30, Some("a1@28 b2@11")),
            (31, None),
        ] {
            let word = |it: Arc<Item>| format!("{}@{}", it.uid, it.version);
            let items = feed.items_at(revision);
            let words = items.map(|all| all.into_iter().map(word).collect::<Vec<_>>().join(" "));
            assert_eq!(words.as_deref(), want, "{revision}");
        }
    }

    #[test]
    fn a_version_that_falls_is_no_change_and_does_not_hide_one() {
        let mut feed = Feed::default();
        step(&mut feed, 10, &[("a", "a", 9, ""), ("b", "b", 9, "")]);
        step(&mut feed, 20, &[("a", "a", 5, ""), ("b", "b", 5, "x")]);
        assert_eq!(since(&feed, 10).as_deref(), Some("b>b@20"));
    }

    #[test]
    fn old_steps_are_dropped_as_a_whole_and_the_last_one_stays() {
        let (mut feed, large) = (Feed::default(), "x".repeat(CHANGES_BYTES_MAX));
        step(&mut feed, 10, &[]);
        step(&mut feed, 20, &[("a", "a", 20, ""), ("b", "b", 20, "")]);
        step(&mut feed, 30, &[("a", "a", 30, &large), ("b", "b", 20, "")]);
        step(&mut feed, 40, &[("a", "a", 30, &large), ("b", "b", 20, "")]);
        assert_eq!((since(&feed, 19), since(&feed, 20).as_deref()), (None, Some("a>a@30")));
    }
}
