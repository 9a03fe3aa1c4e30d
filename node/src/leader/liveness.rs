//! Records reachability and task statuses that arrive by gossip.

use std::collections::BTreeMap;
use std::time::Duration;

use swarm_model::command::{Op, StatusReport};
use swarm_model::epoch::Epoch;
use swarm_model::id::{Incarnation, NodeId};
use swarm_model::node::{Node, NodeLink, Reachability};
use swarm_model::task::TaskStatus;
use swarm_net::gossip::{Liveness, MemberInfo, MemberView, StatusKey};
use swarm_net::transport::{Members as _, Path};
use swarm_net::views::Views;
use swarm_net::{allowance, frame};
use tokio::time::Instant;

use super::Leadership;
use crate::core::Core;
use crate::membership::metered;

/// How long a new leader waits for first contact with a node before it declares the node down.
const FIRST_WORD: Duration = Duration::from_secs(3);
/// A leader may declare another node down only if a majority has responded to the leader within this time. The
/// time spans several heartbeats.
const MAJORITY_PROVED: Duration = Duration::from_secs(2);
/// How long a stopped daemon is given to start again. Its tasks keep running meanwhile, so an upgrade or a
/// recovery does not cause the tasks to be replaced.
const RESTART: Duration = Duration::from_secs(10);
/// How long gossip must report a node behind NAT, a tunnel or a relay as down. Members that have lost their relay
/// report each other, and a node whose link has changed needs time to find another way.
const DETOUR: Duration = Duration::from_secs(10);
/// How long a new leader waits for a node without a connection, which it may be unable to dial.
const FIRST_CALL: Duration = Duration::from_secs(6);
/// Interval between checks while gossip reports nothing new.
const LOOK_AGAIN: Duration = Duration::from_secs(1);

/// Monitors the nodes until the term ends.
pub(super) async fn run(core: &Core, leadership: &Leadership) {
    tokio::join!(nodes(core, leadership), statuses(core, leadership));
}

async fn nodes(core: &Core, leadership: &Leadership) {
    let mut metered = Metered::default();
    // The recorded state of each node, and when this leader first saw that state.
    let mut recorded: BTreeMap<NodeId, (Incarnation, Reachability, Instant)> = BTreeMap::new();
    let mut members = core.gossip.members();
    let mut views = core.consensus.cluster_views();
    let epoch = core.members.epoch().unwrap_or_default();
    let began = Instant::now();
    let patient_until =
        Instant::now() + time_to_follow(epoch, core.consensus.status_now().voters.len());
    loop {
        let heard = members.borrow_and_update().clone();
        let view = views.newest();
        let mut waiting = metered.follow(core, leadership, &view);
        recorded.retain(|id, _| view.nodes.contains_key(id));
        let mut changes = Vec::new();
        for node in view.nodes.values() {
            if node.id == core.id {
                if is_wrongly_unreachable(node, core.incarnation) {
                    waiting |= !propose(core, node, Reachability::Ready, "").await;
                }
                continue;
            }
            let (life, state) = (node.status.incarnation, node.status.reachability);
            let entry = recorded.entry(node.id).or_insert((life, state, Instant::now()));
            if (entry.0, entry.1) != (life, state) {
                *entry = (life, state, Instant::now());
            }
            // Gossip and a distant node have to dial each other first. News may take several hops.
            let link = 2 * allowance::for_exchange(core.transport.round_trip(node.id))
                + 20 * swarm_raft::pacing::pause(&view);
            let by_gossip = || verdict(node, &heard, entry.2.elapsed().saturating_sub(link));
            match metered.verdict(node, leadership, entry.2).unwrap_or_else(by_gossip) {
                Verdict::Same => {}
                Verdict::Wait => waiting = true,
                Verdict::Set(Reachability::Down, _)
                    if !may_condemn(core, &heard)
                        || core.members.has_stopped(node.id, core.stretch(RESTART))
                        || may_be_on_its_way(core, node, &heard, entry.2, began)
                        || Instant::now() < patient_until =>
                {
                    waiting = true;
                }
                Verdict::Set(state, message) => changes.push(propose(core, node, state, message)),
            }
        }
        waiting |= futures::future::join_all(changes).await.contains(&false);
        let quiet = async {
            if waiting {
                tokio::time::sleep(LOOK_AGAIN).await
            } else {
                std::future::pending().await
            }
        };
        tokio::select! {
            changed = members.changed() => if changed.is_err() { return },
            changed = node_changed(&mut views, &view) => if !changed { return },
            () = quiet => {}
        }
    }
}

/// The nodes that are or were metered, with the first and the last time that this leader saw them so.
#[derive(Default)]
struct Metered(BTreeMap<NodeId, (Instant, Instant)>);

impl Metered {
    /// Takes the links from `view`, and publishes the nodes' traffic. Returns whether any node needs a timer.
    fn follow(
        &mut self,
        core: &Core,
        leadership: &Leadership,
        view: &swarm_model::view::View,
    ) -> bool {
        let now = Instant::now();
        for node in view.nodes.values().filter(|node| node.is_metered()) {
            let seen = self.0.entry(node.id).or_insert((now, now));
            seen.1 = now;
        }
        leadership.pulses().retain(|id, _| view.nodes.contains_key(id));
        self.0.retain(|id, (first, last)| {
            let bytes = leadership.pulses().get(id).and_then(|it| it.1);
            let is_metered = view.nodes.is_metered(*id);
            metered::publish(core, *id, bytes.filter(|_| is_metered));
            if !is_metered {
                *first = now;
            }
            last.elapsed() < NodeLink::DOWN_AFTER
        });
        !self.0.is_empty()
    }

    /// The verdict from the node's session; `None` if gossip decides. The node's record is unchanged `since` then.
    fn verdict(&self, node: &Node, leadership: &Leadership, since: Instant) -> Option<Verdict> {
        let (first, _) = *self.0.get(&node.id)?;
        let state = node.status.reachability;
        if !node.is_metered() {
            // The node may not know yet that it has to answer gossip again.
            return (state == Reachability::Ready).then_some(Verdict::Wait);
        }
        // After an outage of the managers, the node may be in its longest pause.
        let (heard, limit) = match leadership.pulses().get(&node.id) {
            Some((at, _)) => (since.max(*at), NodeLink::DOWN_AFTER),
            None => (since, NodeLink::DOWN_AFTER + NodeLink::LONGEST_PAUSE),
        };
        let is_silent = heard.max(first).elapsed() >= limit;
        Some(match state {
            Reachability::Down if heard > since => Verdict::Set(Reachability::Ready, ""),
            Reachability::Ready | Reachability::Unknown if is_silent => {
                Verdict::Set(Reachability::Down, "heartbeat failure: the metered node is silent")
            }
            Reachability::Ready | Reachability::Unknown | Reachability::Down => Verdict::Same,
        })
    }
}

/// Whether a node that seems down may only be looking for a way to this leader, whose term `began` then. The
/// node's record is unchanged `since` then.
fn may_be_on_its_way(
    core: &Core,
    node: &Node,
    heard: &MemberView,
    since: Instant,
    began: Instant,
) -> bool {
    let plain = |it: std::net::SocketAddr| (it.ip().to_canonical(), it.port());
    match core.transport.path(node.id) {
        None => began.elapsed() < FIRST_CALL,
        Some(Path::Direct(addr)) if node.status.addr.parse().map(plain) == Ok(plain(addr)) => false,
        Some(Path::Direct(_) | Path::Tcp | Path::Relay(_)) => {
            heard.get(&node.id).map_or(since.elapsed(), |it| it.since.elapsed()) < DETOUR
        }
    }
}

/// How long a new leader declares no node down. A recovery leaves a single voter, and the other nodes cannot
/// answer it until they have restarted in the new epoch. Pure.
fn time_to_follow(epoch: Epoch, voters: usize) -> Duration {
    if voters == 1 && epoch != Epoch::FIRST { RESTART } else { Duration::ZERO }
}

/// Waits for a view whose nodes differ from those of `old`. Returns `false` if consensus has stopped.
async fn node_changed(views: &mut Views, old: &swarm_model::view::View) -> bool {
    views.wait_for(|view| !view.nodes.ptr_eq(&old.nodes)).await.is_ok()
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Verdict {
    Same,
    Wait,
    Set(Reachability, &'static str),
}

/// Decides how gossip about `node` changes the node's record. Pure.
///
/// `settled` is how long the record has been unchanged, as seen by this leader. A record that changed recently may
/// be ahead of gossip: gossip may not know the node yet, or may still report another incarnation.
fn verdict(node: &Node, heard: &MemberView, settled: Duration) -> Verdict {
    let same_life = |info: &MemberInfo| info.incarnation == node.status.incarnation;
    match (heard.get(&node.id), node.status.reachability) {
        (Some(info), Reachability::Down | Reachability::Unknown)
            if info.liveness == Liveness::Alive && same_life(info) =>
        {
            Verdict::Set(Reachability::Ready, "")
        }
        (Some(info), Reachability::Ready | Reachability::Unknown)
            if info.liveness == Liveness::Down && (same_life(info) || settled >= FIRST_WORD) =>
        {
            Verdict::Set(Reachability::Down, "heartbeat failure: the node does not answer gossip")
        }
        (Some(info), Reachability::Ready) if info.liveness == Liveness::Down => Verdict::Wait,
        (None, Reachability::Ready) if settled >= FIRST_WORD => {
            Verdict::Set(Reachability::Down, "not heard from since the leader changed")
        }
        (None, Reachability::Ready) => Verdict::Wait,
        (Some(_) | None, Reachability::Unknown | Reachability::Ready | Reachability::Down) => {
            Verdict::Same
        }
    }
}

/// Whether this leader itself is wrongly recorded as unreachable. That happens if a previous leader proposed to
/// declare this node down, and the proposal was committed after this node's agent had reported in. Pure.
fn is_wrongly_unreachable(own: &Node, life: Incarnation) -> bool {
    own.status.incarnation == life && own.status.reachability != Reachability::Ready
}

/// Whether this leader may declare nodes down now. To a leader that is cut off by a partition, all other nodes
/// look down. If the leader proposed to declare them down, those proposals would be committed as soon as the
/// partition heals, before gossip could show that the nodes are alive.
fn may_condemn(core: &Core, heard: &MemberView) -> bool {
    let status = core.consensus.status_now();
    let heard_for = |id: &NodeId| {
        let alive = heard.get(id).filter(|info| info.liveness == Liveness::Alive);
        alive.map(|info| info.since.elapsed())
    };
    let others = status.voters.iter().filter(|id| **id != core.id).map(heard_for);
    let link = core.stretch(Duration::ZERO);
    is_majority(others, status.quorum_acked.map(|ago| ago.saturating_sub(link)))
}

/// Whether this leader is in contact with a majority of the voters, counting itself. Gossip must have seen a
/// majority alive for long enough, and a majority must have acknowledged a Raft message recently. Pure.
fn is_majority(
    others: impl Iterator<Item = Option<Duration>>,
    quorum_acked: Option<Duration>,
) -> bool {
    let (mut voters, mut hearing) = (1, 1);
    for heard_for in others {
        voters += 1;
        hearing += usize::from(heard_for.is_some_and(|time| time >= FIRST_WORD));
    }
    let proved = quorum_acked.is_some_and(|ago| ago <= MAJORITY_PROVED);
    voters == 1 || proved && 2 * hearing > voters
}

/// Records the reachability. Returns false if that failed. The caller must then retry, because there may be no
/// later event that triggers another attempt.
async fn propose(core: &Core, node: &Node, reachability: Reachability, message: &str) -> bool {
    tracing::info!(node_id = %node.id, %reachability, message, "a node's reachability changed");
    let op = Op::SetReachability {
        id: node.id,
        incarnation: node.status.incarnation,
        reachability,
        message: message.to_owned(),
    };
    let recorded = core.consensus.propose(&core.own_command(op)).await;
    if let Err(error) = &recorded {
        tracing::warn!(node_id = %node.id, %error, "cannot record a node's reachability, trying again");
    }
    recorded.is_ok()
}

/// Records statuses that arrived by gossip but not through a session.
async fn statuses(core: &Core, leadership: &Leadership) {
    let mut statuses = core.gossip.statuses();
    loop {
        let changed = statuses.changed().await;
        let view = core.consensus.view();
        let mut news: BTreeMap<NodeId, Vec<StatusReport>> = BTreeMap::new();
        for (node, map) in changed {
            for (key, value) in map.iter() {
                let StatusKey::Task(id) = key else { continue };
                let Some(task) = view.tasks.get(id).filter(|task| task.node == Some(node)) else {
                    continue;
                };
                let Ok(status) = frame::decode::<TaskStatus>(value) else { continue };
                let forward = status.state > task.status.state && !task.status.state.is_terminal();
                if forward && status.validate().is_ok() {
                    news.entry(node).or_default().push(StatusReport { task: *id, status });
                }
            }
        }
        for item in news {
            if leadership.reports.send(item).await.is_err() {
                return;
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use swarm_model::fuzz::sample;
    use swarm_model::node::Role;

    const LIFE: u128 = 7;

    fn node(reachability: Reachability) -> Node {
        let mut node = sample::node(NodeId::from_raw(1), Role::Worker);
        node.status.reachability = reachability;
        node.status.incarnation = Incarnation::from_raw(LIFE);
        node
    }

    #[test(paused)]
    async fn a_new_leader_outwaits_the_longest_pause_of_a_metered_node() {
        let (mut node, began) = (node(Reachability::Ready), Instant::now());
        node.spec.link = NodeLink::Metered;
        let metered = Metered([(node.id, (began, began))].into());
        let leadership = Leadership {
            term: swarm_model::meta::Term(1),
            reports: tokio::sync::mpsc::channel(1).0,
            readmissions: tokio::sync::mpsc::channel(1).0,
            ended: Default::default(),
            departures: Default::default(),
            pulses: Default::default(),
        };
        for limit in [390, 90] {
            for (seconds, stays) in [(limit - 1, true), (1, false)] {
                tokio::time::advance(Duration::from_secs(seconds)).await;
                let verdict = metered.verdict(&node, &leadership, began);
                assert_eq!(verdict == Some(Verdict::Same), stays, "{limit}");
            }
            leadership.hear(node.id, None);
        }
    }

    fn heard(said: Option<(Liveness, u128)>) -> MemberView {
        let info = |(liveness, life)| MemberInfo {
            addr: "127.0.0.1:1".parse().expect("valid"),
            incarnation: Incarnation::from_raw(life),
            liveness,
            since: Instant::now(),
        };
        said.map(|said| (NodeId::from_raw(1), info(said)))
            .into_iter()
            .collect::<BTreeMap<_, _>>()
            .into()
    }

    #[test]
    fn only_the_single_voter_of_a_recovered_cluster_waits_for_restarts() {
        let recovered = Epoch::FIRST.next(7);
        assert_eq!(time_to_follow(recovered, 1), RESTART);
        assert_eq!(time_to_follow(recovered, 3), Duration::ZERO);
        assert_eq!(time_to_follow(Epoch::FIRST, 1), Duration::ZERO);
    }

    #[test]
    fn only_a_leader_with_a_stable_majority_declares_nodes_down() {
        let check = |others: &[Option<u64>], acked: Option<u64>, expect: bool| {
            let others = others.iter().map(|time| time.map(Duration::from_secs));
            let got = is_majority(others.clone(), acked.map(Duration::from_secs));
            assert_eq!(got, expect, "{:?} {acked:?}", others.collect::<Vec<_>>());
        };
        check(&[Some(60), None], Some(0), true);
        check(&[Some(60), Some(60), None, None], Some(0), true);
        // The leader is cut off: the nodes are unreachable, or silent but not declared down yet.
        check(&[None, None], Some(0), false);
        check(&[Some(60), Some(60)], Some(3), false);
        check(&[Some(60), Some(60)], None, false);
        // The partition has healed. Consensus has noticed, but gossip has not noticed yet.
        check(&[Some(1), None], Some(0), false);
        check(&[Some(1), Some(1)], Some(0), false);
        check(&[Some(3), None], Some(0), true);
        // A single voter is the majority.
        check(&[], None, true);
    }

    #[test(paused)]
    async fn gossip_that_is_older_than_the_record_does_not_change_it() {
        use Liveness::{Alive, Down as Gone, Suspect};
        use Reachability::{Down, Ready, Unknown};
        let check = |said, record, settled_s, expect: &str| {
            let verdict = verdict(&node(record), &heard(said), Duration::from_secs(settled_s));
            let got = match verdict {
                Verdict::Same => "same",
                Verdict::Wait => "wait",
                Verdict::Set(Ready, _) => "ready",
                Verdict::Set(Down, _) => "down",
                Verdict::Set(Unknown, _) => "unknown",
            };
            assert_eq!(got, expect, "{said:?} {record} {settled_s}");
        };
        check(Some((Alive, LIFE)), Ready, 9, "same");
        check(Some((Suspect, LIFE)), Ready, 9, "same");
        check(Some((Gone, LIFE)), Ready, 0, "down");
        check(Some((Gone, LIFE)), Down, 9, "same");
        check(Some((Alive, LIFE)), Down, 0, "ready");
        check(Some((Alive, LIFE)), Unknown, 0, "ready");
        // Gossip reports a new incarnation. The record stays as it is until that incarnation reports in through
        // its session.
        check(Some((Alive, 8)), Down, 9, "same");
        // The node has just come back, and gossip still refers to its previous incarnation.
        check(Some((Gone, 8)), Ready, 0, "wait");
        check(Some((Gone, 8)), Ready, 3, "down");
        // Gossip has not reached the node yet. There is a grace period, because the leader may be new or the node
        // may have just joined.
        check(None, Ready, 0, "wait");
        check(None, Ready, 3, "down");
        check(None, Down, 9, "same");
        check(None, Unknown, 9, "same");
    }

    #[test]
    fn a_leader_notices_that_it_is_wrongly_recorded_as_unreachable() {
        let life = Incarnation::from_raw(LIFE);
        assert!(is_wrongly_unreachable(&node(Reachability::Down), life));
        assert!(is_wrongly_unreachable(&node(Reachability::Unknown), life));
        assert!(!is_wrongly_unreachable(&node(Reachability::Ready), life));
        // The node's agent has not reported this incarnation yet. Its report will correct the record.
        assert!(!is_wrongly_unreachable(&node(Reachability::Down), Incarnation::from_raw(8)));
    }
}
