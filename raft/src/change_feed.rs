//! Tells the rest of the node about changes of the state. After each batch of log records is applied, this module
//! publishes the newest view and the batch's events.
//!
//! The newest events are stored here rather than by a listener, because a listener could miss events. Records are
//! replayed at startup before there are any listeners, and a slow listener skips batches.

use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use swarm_model::event::Event;
use swarm_model::meta::Revision;
use swarm_model::units::Timestamp;
use swarm_model::view::View;
use swarm_state::feed::{Feed, Gone};
use tokio::sync::{broadcast, watch};

use crate::journal::Journal;

/// A listener that lags by more than this many batches must start again from a view.
pub const NEWS_KEPT: usize = 1024;

/// The result of one batch of applied records.
#[derive(Debug, Clone)]
pub enum News {
    /// The records up to a revision were applied.
    Applied {
        /// The revision of the newest applied record.
        upto: Revision,
        /// The changes, in order; empty for records without effect.
        events: Vec<Arc<Event>>,
    },
    /// A snapshot replaced the state. The events before the snapshot are not reported.
    Replaced {
        /// The position of the snapshot.
        at: Revision,
    },
}

/// The newest events, shared by the sending and the receiving side.
#[derive(Debug, Clone, Default)]
struct SharedFeed(Arc<Mutex<Feed>>);

impl SharedFeed {
    fn lock(&self) -> MutexGuard<'_, Feed> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn add(&self, news: &News) {
        let mut feed = self.lock();
        match news {
            News::Applied { events, .. } => feed.push(events.iter().cloned()),
            News::Replaced { at } => *feed = Feed::starting_after(*at),
        }
    }
}

/// The sending side; the state machine owns it.
#[derive(Debug)]
pub(crate) struct Publisher {
    /// False on a witness, which has no watchers and little memory.
    pub(crate) keeps_history: bool,
    views: watch::Sender<Arc<View>>,
    cluster_views: watch::Sender<Arc<View>>,
    task_views: watch::Sender<Arc<View>>,
    news: broadcast::Sender<Arc<News>>,
    kept: SharedFeed,
    pub(crate) journal: Journal,
}

/// The receiving side: creates receivers.
#[derive(Debug, Clone)]
pub(crate) struct Published {
    views: watch::Receiver<Arc<View>>,
    cluster_views: watch::Receiver<Arc<View>>,
    pub(crate) task_views: watch::Receiver<Arc<View>>,
    news: broadcast::Sender<Arc<News>>,
    kept: SharedFeed,
    pub(crate) journal: Journal,
}

/// Creates the sending and the receiving side, starting with the empty state.
pub(crate) fn channel() -> (Publisher, Published) {
    let (views, viewer) = watch::channel(Arc::new(View::default()));
    let (cluster_views, cluster_viewer) = watch::channel(viewer.borrow().clone());
    let (task_views, task_viewer) = watch::channel(viewer.borrow().clone());
    let (news, _) = broadcast::channel(NEWS_KEPT);
    let (kept, journal) = (SharedFeed::default(), Journal::default());
    let publisher = Publisher {
        keeps_history: true,
        views,
        cluster_views,
        task_views,
        news: news.clone(),
        kept: kept.clone(),
        journal: journal.clone(),
    };
    let (views, cluster_views, task_views) = (viewer, cluster_viewer, task_viewer);
    (publisher, Published { views, cluster_views, task_views, news, kept, journal })
}

fn is_same_cluster(old: &View, new: &View) -> bool {
    old.cluster.as_ref().map(Arc::as_ptr) == new.cluster.as_ref().map(Arc::as_ptr)
        && old.nodes.ptr_eq(&new.nodes)
        && Arc::ptr_eq(&old.alerts, &new.alerts)
        && Arc::ptr_eq(&old.log_sinks, &new.log_sinks)
        && old.autolock.as_ref().map(Arc::as_ptr) == new.autolock.as_ref().map(Arc::as_ptr)
        && old.transfers.ptr_eq(&new.transfers)
        && old.records.ptr_eq(&new.records)
        && old.backups.ptr_eq(&new.backups)
        && Arc::ptr_eq(&old.access, &new.access)
        && old.removed_nodes.ptr_eq(&new.removed_nodes)
        && old.namespaces.all().ptr_eq(new.namespaces.all())
}

impl Publisher {
    /// Stores the events, then publishes the view, then notifies the listeners. With this order, a notified
    /// listener always finds the change in the view, and a reader of the view always finds the matching events.
    pub(crate) fn publish(&self, view: Arc<View>, news: News, concerns_tasks: bool) {
        if !self.keeps_history {
            self.kept.add(&News::Replaced { at: self.views.borrow().revision });
        }
        self.kept.add(&news);
        self.journal.published(&view);
        let old = self.views.send_replace(view.clone());
        self.task_views.send_if_modified(|newest| {
            *newest = view.clone();
            concerns_tasks
        });
        self.cluster_views.send_if_modified(|newest| {
            *newest = view;
            !is_same_cluster(&old, newest)
        });
        if concerns_tasks {
            // This fails only if there are no listeners.
            drop(self.news.send(Arc::new(news)));
        }
    }
}

impl Published {
    pub(crate) fn view(&self) -> Arc<View> {
        self.views.borrow().clone()
    }

    pub(crate) fn views(&self) -> watch::Receiver<Arc<View>> {
        self.views.clone()
    }

    pub(crate) fn cluster_views(&self) -> watch::Receiver<Arc<View>> {
        self.cluster_views.clone()
    }

    pub(crate) fn events(&self, after: Option<Revision>) -> Result<Vec<Arc<Event>>, Gone> {
        let feed = self.kept.lock();
        after.map_or_else(|| Ok(feed.all()), |after| feed.since(after))
    }

    pub(crate) fn logged_at(&self) -> Option<Timestamp> {
        self.kept.lock().logged_at()
    }

    pub(crate) fn news(&self) -> broadcast::Receiver<Arc<News>> {
        self.news.subscribe()
    }
}
