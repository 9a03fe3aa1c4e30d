//! The body of a list, piece by piece. Like a watch, a long list is only a position in its feed, so a client that
//! does not read keeps no replaced objects in memory. Its list breaks once the feed has dropped the revision.

use std::collections::VecDeque;
use std::ops::Bound::{Excluded, Included};
use std::sync::Arc;

use http::StatusCode;

use crate::cache::Subscription;
use crate::filter::Filter;
use crate::item::Item;
use crate::output::{Output, Versioned};
use crate::reply::Error;

/// About the size of the pieces of a list.
const PIECE_BYTES: usize = 60 << 10;
/// The number of objects that a list takes from its feed at once.
const BATCH: usize = 256;

/// The unsent part of a list.
pub(crate) struct List {
    output: Output,
    /// What comes before the next item; `None` after the end.
    start: Option<String>,
    held: VecDeque<Arc<Item>>,
    rest: Option<Rest>,
}

/// Where a list finds its objects again.
pub(crate) struct Position {
    pub(crate) feed: Subscription,
    pub(crate) filter: Filter,
    pub(crate) revision: u64,
}

/// The objects that a list has left in its feed.
struct Rest {
    position: Position,
    after: Arc<str>,
    last: Arc<str>,
}

/// The number of `items` that fill a piece.
fn fitting<'a>(items: impl IntoIterator<Item = &'a Arc<Item>>) -> usize {
    let mut bytes = 0;
    let fits = |it: &&Arc<Item>| {
        let has_room = bytes < PIECE_BYTES;
        bytes += it.bytes() + 128;
        has_room
    };
    items.into_iter().take_while(fits).count()
}

impl Rest {
    /// The selected ones among the next objects, for one piece at most.
    fn take(&mut self) -> Result<VecDeque<Arc<Item>>, Error> {
        let Position { feed, filter, revision } = &self.position;
        let keys = (Excluded(&*self.after), Included(&*self.last));
        let expired =
            || Error::new(StatusCode::GONE, format!("too old resource version: {revision}"));
        let mut items = feed
            .read(|it, _| it.feed.first_items_at(*revision, keys, BATCH))
            .ok_or_else(expired)?;
        items.truncate(fitting(&items));
        self.after = items.last().ok_or_else(expired)?.key.clone();
        Ok(items.into_iter().filter(|it| filter.allows_item(it)).collect())
    }
}

impl List {
    /// `start` is the text before the first of `items`, which are in the order of their keys.
    pub(crate) fn new(output: Output, start: String, items: Vec<Arc<Item>>) -> Self {
        Self { output, start: Some(start), held: items.into(), rest: None }
    }

    /// Keeps only the objects of the first piece. The others are read from `position` in their turn.
    pub(crate) fn release(&mut self, position: Position) {
        let released = self.held.split_off(fitting(&self.held));
        self.held.shrink_to_fit();
        self.rest = self.held.back().zip(released.back()).map(|(after, last)| Rest {
            position,
            after: after.key.clone(),
            last: last.key.clone(),
        });
    }

    /// Takes the warning for the client.
    pub(crate) fn warning(&mut self) -> Option<String> {
        self.output.warning.take()
    }

    /// The next piece; `None` after the end.
    ///
    /// # Errors
    /// When an object cannot be shown, or the feed has dropped the revision.
    pub(crate) async fn next(&mut self) -> Result<Option<String>, Error> {
        let Some(mut piece) = self.start.take() else { return Ok(None) };
        while self.held.is_empty()
            && let Some(rest) = &mut self.rest
        {
            self.held = rest.take()?;
            self.rest.take_if(|it| it.after == it.last);
            tokio::task::coop::consume_budget().await;
        }

        let taken = self.held.drain(..fitting(&self.held));
        let items: Vec<Versioned> =
            taken.map(|it| (it.version, it)).map(|(version, it)| (it, version)).collect();
        piece.reserve(items.iter().map(|(it, _)| it.bytes() + 128).sum());
        if self.output.is_verbatim(&items) {
            for (item, version) in &items {
                item.write(*version, &mut piece);
                piece.push(',');
            }
        } else {
            for object in self.output.objects(&items).await? {
                piece +=
                    &serde_json::to_string(&self.output.entry(object)).map_err(Error::internal)?;
                piece.push(',');
            }
            tokio::task::yield_now().await;
        }

        // The last object is a selected one, so no earlier piece ends the list.
        if self.held.is_empty() && self.rest.is_none() {
            piece.truncate(piece.trim_end_matches(',').len());
            piece += "]}";
        } else {
            self.start = Some(String::new());
        }
        Ok(Some(piece))
    }
}
