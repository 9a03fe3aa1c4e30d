//! Feeds: the objects of one kind in one namespace or in all, and their recent changes. Lists and watches share a
//! feed, so each version of an object is rendered once.

use std::collections::{BTreeMap, VecDeque};
use std::ops::Bound;
use std::sync::Arc;

use swarm_model::ordering::OrderBy as _;
use swarm_model::resource::ResourceKey;
use swarm_native::Reading;

use crate::excerpt::Excerpt;
use crate::item::Item;
use crate::show::{self, Draft};
use crate::snapshot::Snapshot;
use crate::source::{self, Source};

/// What a kept change costs besides the text of the replaced object.
const CHANGE_BYTES: usize = 512;

/// The change of one object. It has at least one of the two versions.
#[derive(Debug, Clone)]
pub(crate) struct Change {
    pub(crate) old: Option<Arc<Item>>,
    pub(crate) new: Option<Arc<Item>>,
    pub(crate) revision: u64,
}

#[derive(Debug, Default)]
pub(crate) struct Feed {
    kind: String,
    items: BTreeMap<Arc<str>, Arc<Item>>,
    rendered: BTreeMap<Source, Vec<Arc<Item>>>,
    /// All changes after the revision `oldest`.
    changes: VecDeque<Change>,
    oldest: u64,
    bytes: usize,
}

/// Makes the snapshots of one revision. The feeds of one source share its snapshot.
pub(crate) struct Renderer<'a> {
    reading: &'a Reading,
    last: Option<(Excerpt, Snapshot)>,
}

impl<'a> Renderer<'a> {
    pub(crate) fn new(reading: &'a Reading) -> Self {
        Self { reading, last: None }
    }

    fn drafts(&mut self, kind: &str, source: &Source) -> Vec<Draft<'_>> {
        let excerpt = Excerpt::of(self.reading.view(), kind, std::slice::from_ref(source));
        if kind == "Pod" && !excerpt.has_pods(self.reading.view()) {
            return Vec::new();
        }
        let known = self.last.take().filter(|it| it.0 == excerpt);
        let snapshot = known.map_or_else(|| Snapshot::new(self.reading, &excerpt), |it| it.1);
        show::drafts(&self.last.insert((excerpt, snapshot)).1, kind)
    }
}

impl Change {
    fn bytes(&self) -> usize {
        CHANGE_BYTES + self.old.as_ref().map_or(0, |it| it.bytes())
    }
}

impl Feed {
    /// The feed at the revision of `reading`, without changes. An empty `namespace` stands for all.
    pub(crate) async fn new(reading: &Reading, kind: &str, namespace: &str) -> Self {
        let (view, mut renderer) = (reading.view(), Renderer::new(reading));
        let mut feed = Self { kind: kind.to_owned(), oldest: view.revision.0, ..Self::default() };
        for source in source::of_kind(view, kind, Some(namespace).filter(|it| !it.is_empty())) {
            feed.refresh(&mut renderer, &source);
            tokio::task::coop::consume_budget().await;
        }
        feed
    }

    /// Brings the objects of one source to the renderer's revision.
    pub(crate) fn refresh(&mut self, renderer: &mut Renderer<'_>, source: &Source) {
        let view = renderer.reading.view();
        let revision = view.revision.0;
        let own = if let Source::Resource(key) = source {
            Some(key).filter(|it| it.kind == self.kind)
        } else {
            None
        };
        if let Some(key) = own.filter(|_| show::is_as_stored(&self.kind)) {
            if let Some(new) = view.resources.get(key).and_then(|it| Item::of_stored(view, it)) {
                self.put(new, revision);
            } else if let Some(old) = self.items.get(&Item::key(&key.namespace, &key.name)).cloned()
                && old.stored.is_some()
            {
                self.remove(&old, revision);
            }
            return;
        }
        let drafts = renderer.drafts(&self.kind, source);
        let item = |draft: Draft<'_>| {
            let key = ResourceKey::new(&self.kind, draft.namespace, &draft.name);
            if own != Some(&key) && view.resources.get(&key).is_some() {
                return None;
            }
            let stamp = draft.stamp;
            match self.items.get(&Item::key(&key.namespace, &key.name)) {
                Some(old) if stamp.is_some() && old.stamp == stamp => Some(old.clone()),
                Some(_) | None => {
                    let mut new = Item::of(view, &self.kind, draft.render()?)?;
                    new.stamp = stamp;
                    Some(self.put(new, revision))
                }
            }
        };
        let mut new: Vec<Arc<Item>> = drafts.into_iter().filter_map(item).collect();
        // All nodes report the removals of one revision in the same order.
        new.order_by(|one, other| one.key.cmp(&other.key));
        new.shrink_to_fit();
        for old in self.rendered.remove(source).unwrap_or_default() {
            if new.binary_search_by(|it| it.key.cmp(&old.key)).is_err() {
                self.remove(&old, revision);
            }
        }
        if !new.is_empty() {
            self.rendered.insert(source.clone(), new);
        }
    }

    fn put(&mut self, mut new: Item, revision: u64) -> Arc<Item> {
        let mut old = self.items.get(&new.key).cloned();
        if let Some(namesake) = old.take_if(|it| !it.is_same_object(&new)) {
            self.remove(&namesake, revision);
        }
        let same = old.as_ref().filter(|it| new.repeats(it)).map(|it| it.version);
        // The version of a derived object is the highest among its parts, and does not rise when a part is
        // removed. Clients ignore a change without a new version.
        if revision > self.oldest {
            new.version = same.unwrap_or(revision);
        }
        let new = Arc::new(new);
        self.items.insert(new.key.clone(), new.clone());
        if same.is_none() {
            self.record(Change { old, new: Some(new.clone()), revision });
        }
        new
    }

    /// Removes an item, unless another one has replaced it.
    fn remove(&mut self, old: &Arc<Item>, revision: u64) {
        if self.items.get(&old.key).is_some_and(|it| Arc::ptr_eq(it, old)) {
            let old = self.items.remove(&old.key);
            self.record(Change { old, new: None, revision });
        }
    }

    fn record(&mut self, change: Change) {
        if change.revision > self.oldest {
            self.bytes += change.bytes();
            self.changes.push_back(change);
        }
    }

    /// The size of the kept changes.
    pub(crate) fn bytes(&self) -> usize {
        self.bytes
    }

    /// Drops the changes of the oldest revision if it is before `revision`, and returns whether it was.
    pub(crate) fn forget_one(&mut self, revision: u64) -> bool {
        let Some(first) = self.changes.front().filter(|it| it.revision < revision) else {
            return false;
        };
        self.oldest = first.revision;
        let count = self.changes.partition_point(|it| it.revision <= self.oldest);
        self.bytes -= self.changes.drain(..count).map(|it| it.bytes()).sum::<usize>();
        true
    }

    /// Takes the earlier changes from another feed of the same objects.
    pub(crate) fn prepend(&mut self, other: Self) {
        for change in other.changes.into_iter().rev().filter(|it| it.revision <= self.oldest) {
            self.bytes += change.bytes();
            self.changes.push_front(change);
        }
        self.oldest = self.oldest.min(other.oldest);
    }

    /// The changes after a revision; `None` if some were dropped.
    pub(crate) fn since(&self, revision: u64) -> Option<impl DoubleEndedIterator<Item = &Change>> {
        let first = self.changes.partition_point(|it| it.revision <= revision);
        (self.oldest <= revision).then(|| self.changes.range(first..))
    }

    pub(crate) fn get(&self, key: &str) -> Option<&Arc<Item>> {
        self.items.get(key)
    }

    /// The objects in a range of keys as they were at a revision, in order; `None` if the revision is too old.
    pub(crate) fn items_at(
        &self,
        revision: u64,
        keys: (Bound<&str>, Bound<&str>),
    ) -> Option<Vec<Arc<Item>>> {
        self.first_items_at(revision, keys, usize::MAX)
    }

    /// The first `most` of [`Self::items_at`].
    pub(crate) fn first_items_at(
        &self,
        revision: u64,
        keys: (Bound<&str>, Bound<&str>),
        most: usize,
    ) -> Option<Vec<Arc<Item>>> {
        let mut undone = BTreeMap::<&str, _>::new();
        for change in self.since(revision)?.rev() {
            undone.insert(&change.old.as_ref().or(change.new.as_ref())?.key, change.old.as_ref());
        }
        let kept = self.items.range::<str, _>(keys).filter(|it| !undone.contains_key(&**it.0));
        let mut all: Vec<Arc<Item>> = kept.take(most).map(|it| it.1.clone()).collect();
        if !undone.is_empty() {
            all.extend(undone.range::<&str, _>(keys).filter_map(|it| it.1.cloned()));
            all.order_by(|one, other| one.key.cmp(&other.key));
            all.truncate(most);
        }
        Some(all)
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    /// A feed after puts of a revision, a uid that begins with the name, a version and a content.
    fn feed(puts: &[(u64, &str, u64, &str)]) -> Feed {
        let mut feed = Feed { oldest: 10, ..Feed::default() };
        for (revision, uid, version, data) in puts {
            let metadata =
                json!({"name": uid[..1], "uid": uid, "resourceVersion": version.to_string()});
            let object = json!({"metadata": metadata, "data": data});
            feed.put(Item::of(&Default::default(), "", object).unwrap(), *revision);
        }
        feed
    }

    fn word(item: &Arc<Item>) -> String {
        format!("{}@{}", item.value(0)["metadata"]["uid"].as_str().unwrap(), item.version)
    }

    fn since(feed: &Feed, revision: u64) -> Option<String> {
        let line = |it: &Change| {
            [&it.old, &it.new].map(|it| it.as_ref().map_or("-".into(), word)).join(">")
        };
        Some(feed.since(revision)?.map(line).collect::<Vec<_>>().join(" "))
    }

    const PUTS: &[(u64, &str, u64, &str)] = &[
        (10, "a1", 3, ""),
        (10, "b1", 4, ""),
        (11, "b2", 11, ""),
        (15, "a1", 15, "x"),
        (16, "c1", 16, ""),
    ];

    #[test]
    fn changes_are_kept_in_order_and_dropped_by_whole_revisions() {
        let (mut own, all) = (feed(PUTS), "b1@4>- ->b2@11 a1@3>a1@15 ->c1@16");
        assert_eq!((since(&own, 9), since(&own, 10).as_deref()), (None, Some(all)));
        assert!(own.forget_one(15) && !own.forget_one(15));
        assert_eq!(
            (since(&own, 10), since(&own, 11).as_deref()),
            (None, Some("a1@3>a1@15 ->c1@16"))
        );
        own.prepend(feed(PUTS));
        assert_eq!((since(&own, 10).as_deref(), own.bytes()), (Some(all), feed(PUTS).bytes()));
    }

    #[test]
    fn the_list_of_each_kept_revision_is_restored() {
        for (revision, after, want) in [
            (9, "", None),
            (10, "", Some("a1@3 b1@4")),
            (14, "", Some("a1@3 b2@11")),
            (14, "/a", Some("b2@11")),
            (16, "", Some("a1@15 b2@11 c1@16")),
        ] {
            let items = feed(PUTS).items_at(revision, (Bound::Excluded(after), Bound::Unbounded));
            assert_eq!(
                items.map(|all| all.iter().map(word).collect::<Vec<_>>().join(" ")).as_deref(),
                want
            );
        }
    }

    #[test]
    fn a_version_that_falls_is_no_change_and_does_not_hide_one() {
        let feed = feed(&[(10, "a", 9, ""), (10, "b", 9, ""), (20, "a", 5, ""), (20, "b", 5, "x")]);
        assert_eq!(since(&feed, 10).as_deref(), Some("b@9>b@20"));
    }
}
