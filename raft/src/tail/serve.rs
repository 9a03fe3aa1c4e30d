//! Serves the replicas that *tail* this replica: they fetch log records from it because the leader sends them
//! none. Sends them each record as soon as this replica has applied it, and tells them the current leader.
//!
//! Every replica can be tailed, because committed records never change. The node decides which callers are
//! allowed.

use std::io;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use openraft::async_runtime::watch::WatchReceiver;
use swarm_model::node::NodeLink;
use swarm_model::units;
use swarm_net::transport::{CallError, MessageStream, Peer};
use swarm_net::views::Views;
use swarm_net::{frame, task};
use tokio::sync::Semaphore;
use tokio::time::{Instant, sleep_until};

use super::archive::{Archive, Stretch};
use crate::contact::Contact;
use crate::gate::Gate;
use crate::machine::Raft;
use crate::network::{IN_TRANSIT, INSTALL_DEADLINE, pour, within};
use crate::pacing;
use crate::roles::Roles;
use crate::status::Status;
use crate::types::{AppendRequest, Vote};
use crate::wire::{Append, Ballot, LogAt, SnapshotHello, TailAsk, TailNews};

/// Maximum number of replicas that tail this replica. Further replicas have to ask another source.
const SEATS: usize = 256;
/// The same for metered nodes. They cannot tail each other, so a few replicas have to serve all of them.
const METERED_SEATS: usize = 1024;
/// Maximum number of snapshots that are sent at the same time. Each snapshot is held in memory while it is sent.
const SNAPSHOTS: usize = 2;
/// If this replica lags by more than this many records, it reports the lag. The tailing replicas then switch to a
/// better source.
const BEHIND: u64 = 4096;
/// Interval of the reports on an idle stream. All streams report at the same wake-up.
pub(super) const BEAT: Duration = swarm_net::tick::PERIOD.saturating_mul(3);
/// How long one message may wait for the tailing replica, without the time for the link.
const SEND_DEADLINE: Duration = Duration::from_secs(20);

/// Sends committed records to other replicas. Clones share the limit on tailing replicas.
#[derive(Clone)]
pub(crate) struct TailServer {
    raft: Raft,
    roles: Roles,
    contact: Contact,
    gate: Gate,
    archive: Archive,
    views: Views,
    seats: Arc<Semaphore>,
    metered_seats: Arc<Semaphore>,
    snapshots: Arc<Semaphore>,
}

/// The state of consensus on this node at one moment.
struct Known {
    /// The vote for the leader.
    vote: Vote,
    /// The index of the first record that may be sent. A snapshot has replaced all earlier records, and some of
    /// them may never have been committed. They can still be in the log, because the log is truncated only after
    /// the snapshot's state is published.
    kept: u64,
}

/// Why a stream ends.
#[derive(Debug, thiserror::Error)]
enum Ended {
    #[error(transparent)]
    Call(#[from] CallError),
    #[error("the log cannot be read")]
    Log(#[from] io::Error),
    #[error("too many replicas tail this one")]
    Busy,
    #[error("this replica is not participating in the consensus group")]
    Closed,
}

impl TailServer {
    /// Serves the records of the replica whose applied state appears in `views`. Each stream also reports, once
    /// per [`BEAT`], when this replica last heard from the leader.
    pub(crate) fn new(
        raft: Raft,
        roles: Roles,
        contact: Contact,
        gate: Gate,
        archive: Archive,
        views: Views,
    ) -> Self {
        let (seats, snapshots) = (Semaphore::new(SEATS), Semaphore::new(SNAPSHOTS));
        let (seats, snapshots) = (Arc::new(seats), Arc::new(snapshots));
        let metered_seats = Arc::new(Semaphore::new(METERED_SEATS));
        Self { raft, roles, contact, gate, archive, views, seats, metered_seats, snapshots }
    }

    /// Releases the log. The tailing replicas then find another source.
    pub(crate) fn close(&self) {
        self.archive.close();
    }

    /// Serves one stream to its end.
    pub(crate) async fn serve(self, from: Peer, hello: Bytes, mut stream: MessageStream) {
        let is_metered = self.views.peek().nodes.is_metered(from.node_id);
        let seats = if is_metered { &self.metered_seats } else { &self.seats };
        let told = match seats.try_acquire() {
            Ok(_seat) => self.tell(from, &hello, &mut stream).await,
            Err(_full) => Err(Ended::Busy),
        };
        if let Err(error) = told {
            tracing::debug!(peer = %from.node_id, %error, "no longer tailed");
        }
    }

    async fn tell(&self, to: Peer, hello: &[u8], stream: &mut MessageStream) -> Result<(), Ended> {
        let TailAsk { after: mut at } = frame::decode(hello).map_err(CallError::from)?;
        let (mut views, mut server) = (self.views.clone(), self.roles.clone());
        let (mut told, mut due, mut was_metered) = (None, Instant::now(), false);
        while self.gate.lets_records_in() {
            let is_metered = views.peek().nodes.is_metered(to.node_id);
            let pause = if is_metered { NodeLink::BEAT } else { BEAT };
            if std::mem::replace(&mut was_metered, is_metered) != is_metered
                || due <= Instant::now()
            {
                send(stream, frame::encode(&TailNews::Heard(self.heard()))).await?;
                due = swarm_net::tick::after(pause);
            }
            // Read the applied position before the leader's vote. This order guarantees that the log of that
            // leader contains all the applied records.
            let applied = views.newest().revision.0;
            let Known { vote, kept } = self.known().await?;
            if vote.is_committed() {
                match self.archive.after(at, kept..=applied)? {
                    Stretch::Purged => return self.snapshot(stream).await,
                    Stretch::Records { prev, entries }
                        if !entries.is_empty() || told != Some(vote) =>
                    {
                        let last = entries.last().map(|entry| entry.log_id).or(prev);
                        at = last.map(|last| LogAt::from(&last)).or(at);
                        // The last report may be about the former leader.
                        if told.replace(vote).is_some_and(|old| old != vote) && is_metered {
                            due = Instant::now();
                        }
                        let request =
                            AppendRequest { vote, prev_log_id: prev, entries, leader_commit: last };
                        let news = frame::encode(&TailNews::Records(Append::from(&request)));
                        // Drop the request, so that only the encoded message stays in memory while a slow link
                        // delays the send.
                        drop(request);
                        send(stream, news).await?;
                        // Each message costs the receiver a sync and a new view.
                        if at.is_some_and(|at| at.index >= applied) {
                            let pause = pacing::pause(&views.peek());
                            task::rest(pause).await;
                        }
                        continue;
                    }
                    Stretch::Records { .. } => {}
                }
            }
            tokio::select! {
                changed = views.changed() => changed.map_err(|_closed| Ended::Closed)?,
                changed = server.changed() => changed.map_err(|_closed| Ended::Closed)?,
                () = sleep_until(due) => {}
            }
        }
        Err(Ended::Closed)
    }

    async fn known(&self) -> Result<Known, Ended> {
        let known = self.raft.with_raft_state(|state| Known {
            vote: *state.vote_ref(),
            kept: state.log_ids.purged().map_or(0, |last| last.index.saturating_add(1)),
        });
        known.await.map_err(|_fatal| Ended::Closed)
    }

    /// Milliseconds since this replica heard from the leader; `None` if this replica lags far behind.
    fn heard(&self) -> Option<u64> {
        let metrics = self.raft.metrics().borrow_watched().clone();
        let agreed = metrics.cluster_committed.map_or(0, |last| last.index);
        let status = Status::read(&metrics);
        let silent = match status.is_leader() {
            // A single voter needs no acknowledgement, and gets none if all other nodes are metered.
            true if status.voters.len() == 1 => Duration::ZERO,
            true => status.quorum_acked?,
            false => self.contact.last().elapsed(),
        };
        let is_near = status.applied.0.saturating_add(BEHIND) >= agreed;
        is_near.then(|| units::millis(silent))
    }

    async fn snapshot(&self, stream: &mut MessageStream) -> Result<(), Ended> {
        let _turn = self.snapshots.try_acquire().map_err(|_full| Ended::Busy)?;
        let snapshot = self.raft.get_snapshot().await.map_err(|_fatal| Ended::Closed)?;
        let snapshot = snapshot.ok_or(Ended::Closed)?;
        // Read the leader's vote after the snapshot. This order guarantees that the log of that leader contains
        // everything in the snapshot.
        let vote = self.known().await?.vote;
        if !vote.is_committed() {
            return Err(Ended::Closed);
        }
        let hello = SnapshotHello::of(Ballot::from(&vote), &snapshot);
        send(stream, frame::encode(&TailNews::Snapshot(hello))).await?;
        pour(stream, snapshot.snapshot).await?;
        // The stream ends when it is dropped; wait until the peer has read everything.
        drop(within(INSTALL_DEADLINE, stream.recv()).await);
        Ok(())
    }
}

async fn send(stream: &mut MessageStream, news: Bytes) -> Result<(), CallError> {
    within(SEND_DEADLINE + 3 * IN_TRANSIT, stream.send(news)).await
}

#[cfg(test)]
mod tests {
    use std::path::Path;
    use swarm_model::view::View;
    use tokio::sync::watch;

    use openraft::Config;
    use openraft::entry::RaftEntry;
    use swarm_file::blocking::Blocking;
    use swarm_model::id::NodeId;
    use swarm_model::meta::Revision;
    use swarm_model::node::Role;
    use swarm_net::sim::Network;
    use swarm_net::task::TaskGroup;
    use swarm_net::transport::{LateHandler, Members, Membership};
    use swarm_state::machine::Machine;
    use swarm_state::store::disk::MemDisk;
    use swarm_state::store::{LogOptions, Store};
    use tokio::time::sleep;

    use super::*;
    use crate::change_feed;
    use crate::log_store::LogStore;
    use crate::machine::StateMachine;
    use crate::network::Peers;
    use crate::snapshot::Snapshots;
    use crate::snapshot_policy::SnapshotSchedule;
    use crate::table_access::users;
    use crate::types::{
        COMMAND, Encoded, Entry, Id, Payload, Snapshot, SnapshotMeta, StoredMembership, log_id,
    };

    struct Nobody;

    impl Members for Nobody {
        fn membership(&self, _node: NodeId) -> Membership {
            Membership::Unknown
        }
    }

    /// A replica on `disk`, the server for tailing it, and the sender that publishes its applied state.
    async fn replica(disk: &MemDisk) -> (Raft, TailServer, watch::Sender<Arc<View>>) {
        let disk = Arc::new(disk.clone());
        let store = Store::open_on(disk, Path::new("/data"), LogOptions::default());
        let (store, (user, _)) = (store.expect("an empty disk"), users());
        let log = LogStore::open(store.log, store.vote, store.meta, Blocking::Inline, user.clone());
        let log = log.expect("an empty store");
        let archive = Archive::new(log.reader());
        let snapshots = Snapshots::new(store.snapshots, Blocking::Inline, user);
        let machine =
            StateMachine::new(change_feed::channel().0, snapshots, SnapshotSchedule::new(1000));
        let (id, handler) = (Id::from(1), Arc::new(LateHandler::default()));
        let transport = Network::new(1).node(id.0, Role::Manager, Arc::new(Nobody), handler);
        let config =
            Arc::new(Config { enable_tick: false, enable_elect: false, ..Config::default() });
        let peers = Peers::new(transport.clone(), crate::timing::Tuner::new(transport));
        let raft = Raft::new(id, config, peers, log, machine).await;
        let raft = raft.expect("an empty replica");
        let (shown, views) = watch::channel(Arc::new(View::default()));
        let views = Views::from(views);
        let (contact, gate) = (Contact::new(), Gate::open_from_the_start());
        let roles = raft.server_metrics();
        (raft.clone(), TailServer::new(raft, roles, contact, gate, archive, views), shown)
    }

    fn led(term: u64, entries: Vec<Entry>, agreed: Option<u64>) -> AppendRequest {
        let vote = Ballot { term, node: Id::from(term + 1).0, committed: true }.into();
        let leader_commit = agreed.map(|index| log_id(term, index));
        AppendRequest { vote, prev_log_id: None, entries, leader_commit }
    }

    fn show(applied: u64, shown: &watch::Sender<Arc<View>>) {
        let revision = Revision(applied);
        shown.send_replace(Arc::new(View { revision, ..View::default() }));
    }

    /// Tails the server as a replica that has the records up to `after`. Returns the first message that contains
    /// records or a snapshot, and that message's size in bytes.
    async fn told(
        tasks: &TaskGroup,
        tail_server: &TailServer,
        after: Option<LogAt>,
    ) -> (TailNews, usize) {
        let (mut near, far) = MessageStream::pair(8);
        let addr = ([127, 0, 0, 1], 9).into();
        let role = Role::Worker;
        let from = Peer { node_id: Id::from(9).0, role, certified: role, addr, key: None };
        let ask = frame::encode(&TailAsk { after });
        tasks.spawn("tail_server", tail_server.clone().serve(from, ask, far));
        loop {
            let message = near.recv().await.expect("no error").expect("the stream is open");
            match frame::decode(&message).expect("a valid message") {
                TailNews::Heard(_) => {}
                news @ (TailNews::Records(_) | TailNews::Snapshot(_)) => {
                    return (news, message.len());
                }
            }
        }
    }

    #[tokio::test(start_paused = true)]
    async fn a_message_takes_little_memory_while_it_waits() {
        let (disk, tasks) = (MemDisk::new(1), TaskGroup::new());
        let (raft, tail_server, shown) = replica(&disk).await;
        let command = || Encoded::from_payload(vec![COMMAND; 100 << 10].into());
        let records = (0..20).map(|index| Entry::new(log_id(1, index), Payload::Normal(command())));
        raft.append_entries(led(1, records.collect(), None))
            .await
            .expect("openraft runs")
            .expect("no conflict");
        show(19, &shown);
        let (told, length) = told(&tasks, &tail_server, None).await;
        assert!(matches!(told, TailNews::Records(_)), "{told:?}");
        assert!((400 << 10..=513 << 10).contains(&length), "{length}");
    }

    #[tokio::test(start_paused = true)]
    async fn records_that_a_snapshot_replaced_are_not_sent() {
        let (disk, tasks) = (MemDisk::new(1), TaskGroup::new());
        let (raft, tail_server, shown) = replica(&disk).await;
        let records = (0..=80).map(|index| Entry::new(log_id(1, index), Payload::Blank));
        raft.append_entries(led(1, records.collect(), Some(49)))
            .await
            .expect("openraft runs")
            .expect("no conflict");
        raft.append_entries(led(2, Vec::new(), None))
            .await
            .expect("openraft runs")
            .expect("no conflict");

        // On a full disk, the snapshot is accepted, but the log is not truncated yet. Without a full disk, the
        // same state exists only briefly, right after the view is published.
        disk.set_free(Some(0));
        let (last, state) = (log_id(2, 100), Machine::new().snapshot().expect("an empty state"));
        let last_membership = StoredMembership::default();
        let meta = SnapshotMeta { last_log_id: Some(last), last_membership };
        let (installing, vote) = (raft.clone(), led(2, Vec::new(), None).vote);
        tasks.spawn("leader", async move {
            let snapshot = Snapshot { meta, snapshot: state.into() };
            installing.install_full_snapshot(vote, snapshot).await.expect("there is room again");
        });
        let agreed = || raft.with_raft_state(|state| state.local_committed().copied());
        while agreed().await.expect("openraft runs") != Some(last) {
            sleep(Duration::from_millis(1)).await;
        }
        show(100, &shown);

        let room = disk.clone();
        tasks.spawn("room", async move {
            sleep(Duration::from_secs(5)).await;
            room.set_free(None);
        });
        let (told, _) = told(&tasks, &tail_server, Some(LogAt { term: 1, index: 49 })).await;
        assert!(matches!(told, TailNews::Snapshot(_)), "{told:?}");
    }
}
