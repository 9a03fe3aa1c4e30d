//! A thread that checks the paths to the other nodes while there is traffic. It probes nodes that do not answer,
//! and discovers the path MTU. Without traffic, it sleeps.

use std::collections::BTreeSet;
use std::io;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread;
use std::time::{Duration, Instant};

use swarm_model::id::NodeId;

use super::path::CHECK_INTERVAL;
use super::peer::Peer;
use super::peers::Peers;
use super::signal::Signal;
use crate::time::now;

/// Time limit for measuring the paths to all nodes. It exceeds the time after which a node that does not answer
/// is silent, or is reached through the mesh.
const MEASURED_WITHIN: Duration = Duration::from_secs(2);
/// The pause between the probes of one measurement. A probe or its answer may be lost.
const PROBE_AGAIN: Duration = Duration::from_millis(250);

/// The signals between this thread and the other threads.
#[derive(Debug, Default)]
pub(super) struct Paths {
    /// Whether the thread sleeps until the next packet.
    rests: AtomicBool,
    news: Signal,
    answers: Signal,
}

impl Paths {
    /// Wakes the thread, because a packet is being sent to another node.
    pub(super) fn note_packet(&self) {
        if self.rests.load(Ordering::Relaxed) {
            self.check();
        }
    }

    /// Makes the thread check all paths now.
    pub(super) fn check(&self) {
        self.rests.store(false, Ordering::Relaxed);
        self.news.notify();
    }

    /// How often the thread was woken.
    #[cfg(test)]
    pub(super) fn wakeups(&self) -> u64 {
        self.news.count()
    }

    /// Records that a node has answered a probe.
    pub(super) fn note_answer(&self) {
        self.answers.notify();
    }

    /// Starts the thread. The thread calls `ask` to probe a node, and `ask` returns the time of that node's next
    /// check. The thread calls `change` when the set of silent nodes has changed. A node is *silent* if it does
    /// not answer.
    pub(super) fn start(
        self: Arc<Self>,
        peers: Arc<Peers>,
        ask: impl Fn(&Peer) -> Option<Instant> + Send + 'static,
        change: impl Fn() + Send + 'static,
    ) -> io::Result<()> {
        let work = move || {
            let mut known = 0;
            loop {
                let next = self.check_all(&peers, &ask);
                if peers.find_silent() {
                    change();
                }
                known = self.news.wait(known, next);
            }
        };
        thread::Builder::new().name("paths".to_owned()).spawn(work).map(drop)
    }

    /// One round of the thread: checks all paths and drops old keys. Returns the time of the next round.
    pub(super) fn check_all(
        &self,
        peers: &Peers,
        ask: impl Fn(&Peer) -> Option<Instant>,
    ) -> Option<Instant> {
        let next = peers.routes().all().filter_map(|peer| ask(peer)).min();
        // The pauses between probes to a silent node are long, and must not delay the checks of other
        // nodes. The thread therefore counts as sleeping during such a pause, so that the next packet
        // wakes it.
        let rests = next.is_none_or(|next| next > now() + CHECK_INTERVAL);
        let has_rested = self.rests.swap(rests, Ordering::Relaxed);
        // Check once more before sleeping. The checks above may have missed a packet that was sent while
        // they ran. Such a packet did not wake this thread either, because `rests` was still false.
        let again = (rests && !has_rested).then(|| now() + CHECK_INTERVAL);
        [next, again, peers.retire(now())].into_iter().flatten().min()
    }

    /// Probes all nodes, and waits until each node has answered or is silent. Returns the nodes that have not
    /// answered.
    pub(super) fn measure(&self, peers: &Peers) -> BTreeSet<NodeId> {
        let (start, mut known) = (now(), self.answers.count());
        let routes = peers.routes();
        let unanswered = || routes.all().filter(move |peer| !peer.has_answered_since(start));
        routes.all().filter(|peer| !peer.has_key()).for_each(|peer| peer.request_key());
        let mut next = start;
        loop {
            if now() >= next {
                unanswered().for_each(|peer| peer.request_probe());
                self.check();
                next = now() + PROBE_AGAIN;
            }
            if !unanswered().any(|peer| peer.may_answer()) || start.elapsed() >= MEASURED_WITHIN {
                return unanswered().map(|peer| peer.node).collect();
            }
            known = self.answers.wait(known, Some(next.min(start + MEASURED_WITHIN)));
        }
    }
}
