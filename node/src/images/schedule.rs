//! Decides which layers of images are verified, and when. One verification of a set of layers is called a scrub.
//! This module uses no I/O and reads no clock.

use std::collections::{BTreeMap, BTreeSet};
use std::path::PathBuf;
use std::time::Duration;

use tokio::time::Instant;

/// Delay before a scrub after the daemon or a container has started, so that the scrub does not slow down the
/// start.
const FIRST: Duration = Duration::from_secs(120);
/// Time between two scrubs of all layers.
const EVERY: Duration = Duration::from_secs(24 * 3600);
/// A layer is verified when a container that uses it starts or fails. For this long afterwards, further starts and
/// failures do not trigger another verification.
const TRUST: Duration = Duration::from_secs(3600);

/// The layers of a scrub.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) enum Reach {
    /// Every layer of the node.
    All,
    /// These directories.
    Only(BTreeSet<PathBuf>),
}

/// The schedule that decides which layers are verified next.
#[derive(Debug)]
pub(super) struct Schedule {
    /// When the next scrub of all layers is due; `None` during such a scrub.
    all: Option<Instant>,
    /// Layers of recently started containers, and when their scrub is due.
    used: Option<(Instant, BTreeSet<PathBuf>)>,
    /// When each layer was last verified on behalf of a container.
    read: BTreeMap<PathBuf, Instant>,
}

impl Schedule {
    /// The schedule of a daemon that starts at `now`.
    pub(super) fn new(now: Instant) -> Self {
        Self { all: Some(now + FIRST), used: None, read: BTreeMap::new() }
    }

    /// Records the layers of containers that are starting.
    pub(super) fn start(&mut self, layers: BTreeSet<PathBuf>, now: Instant) {
        let layers = self.suspicious(layers, now);
        if !layers.is_empty() {
            self.used.get_or_insert_with(|| (now + FIRST, BTreeSet::new())).1.extend(layers);
        }
    }

    /// The directories in `layers` that were not verified recently.
    pub(super) fn suspicious(
        &mut self,
        mut layers: BTreeSet<PathBuf>,
        now: Instant,
    ) -> BTreeSet<PathBuf> {
        self.read.retain(|_layer, read| now.duration_since(*read) < TRUST);
        layers.retain(|layer| !self.read.contains_key(layer));
        layers
    }

    /// When the next scrub is due, if one is scheduled.
    pub(super) fn due(&self) -> Option<Instant> {
        self.all.into_iter().chain(self.used.as_ref().map(|(at, _layers)| *at)).min()
    }

    /// The scrub that is due at `now`, if any. Scrubs of containers' layers take priority over the scrub of all
    /// layers.
    pub(super) fn next(&mut self, now: Instant) -> Option<Reach> {
        if let Some((_at, layers)) = self.used.take_if(|(at, _layers)| *at <= now) {
            return Some(Reach::Only(layers));
        }
        self.all.take_if(|at| *at <= now).map(|_at| Reach::All)
    }

    /// Notes that a scrub is complete.
    pub(super) fn end(&mut self, reach: Reach, now: Instant) {
        match reach {
            Reach::All => self.all = Some(now + EVERY),
            Reach::Only(layers) => self.read.extend(layers.into_iter().map(|layer| (layer, now))),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn layers(names: &[&str]) -> BTreeSet<PathBuf> {
        names.iter().map(PathBuf::from).collect()
    }

    #[test]
    fn layers_are_read_soon_after_a_container_has_started_and_all_once_a_day() {
        let began = Instant::now();
        let mut schedule = Schedule::new(began);
        assert_eq!((schedule.due(), schedule.next(began)), (Some(began + FIRST), None));
        let first = began + FIRST;
        assert_eq!(schedule.next(first), Some(Reach::All));
        assert_eq!(schedule.due(), None, "only one scrub of all layers runs at a time");
        // A container starts during the scrub of all layers, and a second container starts soon afterwards.
        schedule.start(layers(&["a", "b"]), first);
        schedule.start(layers(&["b", "c"]), first + FIRST / 2);
        assert_eq!(schedule.due(), Some(first + FIRST));
        let second = first + FIRST;
        assert_eq!(schedule.next(second), Some(Reach::Only(layers(&["a", "b", "c"]))));
        schedule.end(Reach::Only(layers(&["a", "b", "c"])), second);
        schedule.end(Reach::All, second);
        assert_eq!(schedule.due(), Some(second + EVERY));
        // Within an hour, other starts of the same container need no scrub, but a container with other layers
        // does.
        schedule.start(layers(&["a"]), second + TRUST / 2);
        assert_eq!(schedule.due(), Some(second + EVERY));
        assert_eq!(schedule.suspicious(layers(&["a", "d"]), second), layers(&["d"]));
        schedule.start(layers(&["a"]), second + TRUST);
        assert_eq!(schedule.due(), Some(second + TRUST + FIRST));
    }
}
