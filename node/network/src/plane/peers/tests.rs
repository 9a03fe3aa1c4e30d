//! Tickets, and the places of packets.

use super::*;
use crate::ipv6::Ipv6;
use crate::topology::LocalTask;
use swarm_model::id::{ClusterId, ObjectId, TaskId};

fn knowing(other: NodeId) -> Peers {
    let peers = Peers::new().unwrap();
    let place = "127.0.0.1:1".parse().unwrap();
    peers.set(&Topology { peers: BTreeMap::from([(other, place)]), ..Topology::default() });
    peers
}

/// Sends one frame from `from` to `to`, whose id is `node`. Returns whether `to` accepts the frame.
fn send(from: &Peers, to: &Peers, node: NodeId) -> bool {
    let mut frame = Vec::new();
    let routes = from.routes();
    let Some(sealer) = routes.peers[&node].sealer() else { return false };
    sealer.seal([b"packet", b""], &mut frame);
    let routes = to.routes();
    let opener = Opener::number(&frame).and_then(|number| routes.from(number));
    opener.is_some_and(|(_, opener)| opener.open(&mut frame).is_some())
}

#[test]
fn two_nodes_agree_on_keys_and_replace_them() {
    let [a, b] = [1, 2].map(NodeId::from_raw);
    let (at_a, at_b) = (knowing(b), knowing(a));
    for _round in 0..9 {
        let offer = at_a.offer(b).unwrap();
        let answer = at_b.answer(a, &offer).unwrap();
        at_a.accept(b, &answer).unwrap();
        // A repeated call changes nothing.
        at_a.accept(b, &answer).unwrap();
        assert!(send(&at_a, &at_b, b) && send(&at_b, &at_a, a));
    }
    assert_eq!(at_a.routes().issued.len(), TICKETS_MAX);
    at_a.set(&Topology::default());
    assert!(at_a.routes().issued.is_empty(), "the keys of a removed node are dropped");
    assert!(at_a.offer(b).is_err());
}

#[test]
fn offers_that_cross_lose_no_frame() {
    let [a, b] = [1, 2].map(NodeId::from_raw);
    let (at_a, at_b) = (knowing(b), knowing(a));
    let check = || assert!(send(&at_a, &at_b, b) && send(&at_b, &at_a, a));
    let answer = at_b.answer(a, &at_a.offer(b).unwrap()).unwrap();
    at_a.accept(b, &answer).unwrap();
    // The first frame confirms the key.
    at_b.routes().peers[&a].heard(answer.ticket.number, 1);
    for _round in 0..9 {
        let (offer_of_a, offer_of_b) = (at_a.offer(b).unwrap(), at_b.offer(a).unwrap());
        check();
        let answer_of_a = at_a.answer(b, &offer_of_b).unwrap();
        check();
        let answer_of_b = at_b.answer(a, &offer_of_a).unwrap();
        check();
        at_a.accept(b, &answer_of_b).unwrap();
        check();
        at_b.accept(a, &answer_of_a).unwrap();
        check();
    }
}

#[test]
fn a_node_that_does_not_answer_keeps_its_key() {
    let [a, b] = [1, 2].map(NodeId::from_raw);
    let (at_a, at_b) = (knowing(b), knowing(a));
    let answer = at_b.answer(a, &at_a.offer(b).unwrap()).unwrap();
    at_a.accept(b, &answer).unwrap();
    for _attempt in 0..9 {
        at_a.offer(b).unwrap();
    }
    assert!(send(&at_b, &at_a, a));
}

#[test]
fn packets_of_other_nodes_have_their_places() {
    // With these ids, `entry::numbers` has to resolve a collision between the two nodes' numbers.
    let [a, b] = [1, 1 << 32].map(NodeId::from_raw);
    let [local, of_a, of_b, outside, other] =
        [1, 2, 3, 4, 5].map(|last| Ipv4Addr::new(10, 0, 0, last));
    let [prefix, foreign] = [1, 2].map(|id| Prefix::of(ClusterId::from_raw(id)));
    let peers = Peers::new().unwrap();
    let task = LocalTask {
        addresses: BTreeMap::from([(ObjectId::from_raw(1), local)]),
        ..LocalTask::default()
    };
    peers.set(&Topology {
        tasks: BTreeMap::from([(TaskId::from_raw(1), task)]),
        ipv6: Some(Ipv6 { prefix, networks: BTreeSet::new() }),
        remote: BTreeMap::from([(of_a, a), (of_b, b)]),
        peers: [a, b].map(|node| (node, "127.0.0.1:1".parse().unwrap())).into(),
        ..Topology::default()
    });
    let routes = peers.routes();
    let place = |from, to| routes.place(&routes.peers[&a], (from, to));
    assert_eq!(place(of_a, local), Some(Destination::Containers));
    assert_eq!(place(of_a, outside), Some(Destination::Containers), "a reply to a client");
    for node in [a, b] {
        let place = routes.place(&routes.peers[&node], (outside, local));
        let Some(Destination::Entered(number)) = place else { panic!("{place:?}") };
        assert_eq!(routes.entered(number).map(|peer| peer.node), Some(node));
    }
    for (from, to) in
        [(of_b, local), (of_a, of_b), (local, local), (outside, other), (outside, of_b)]
    {
        assert_eq!(place(from, to), None, "{from} {to}");
    }
    let all = [local, of_a, of_b, outside].into_iter();
    let all: Vec<_> = all.flat_map(|it| [prefix.address(it), foreign.address(it)]).collect();
    for (from, to) in all.iter().flat_map(|from| all.iter().map(move |to| (*from, *to))) {
        let packet = [&[0x60; 8][..], &from.octets(), &to.octets()].concat();
        let expected = match (prefix.ipv4(from), prefix.ipv4(to)) {
            (Some(from), to) if from == of_a && to.is_none_or(|to| to == local) => {
                Some(Destination::Containers)
            }
            (None, Some(to)) if to == local => Some(Destination::Entered(routes.numbers[&a])),
            _ => None,
        };
        assert_eq!(routes.admit(&routes.peers[&a], &packet), expected, "{from} {to}");
    }
}

#[test]
fn a_node_that_restarted_uses_no_key_again() {
    let [a, b] = [1, 2].map(NodeId::from_raw);
    let (at_a, at_b) = (knowing(b), knowing(a));
    let offer = at_a.offer(b).unwrap();
    let answer = at_b.answer(a, &offer).unwrap();
    at_a.accept(b, &answer).unwrap();
    let restarted = knowing(a);
    let _late = restarted.answer(a, &offer).unwrap();
    assert!(!send(&restarted, &at_a, a), "the same ticket gives another key after a restart");
}

#[test]
fn a_ticket_that_arrives_again_after_its_successor_uses_no_counter_again() {
    let [a, b] = [1, 2].map(NodeId::from_raw);
    let (at_a, at_b) = (knowing(b), knowing(a));
    let answers = [(); 2].map(|()| at_b.answer(a, &at_a.offer(b).unwrap()).unwrap());
    for answer in [&answers[0], &answers[1], &answers[0]] {
        at_a.accept(b, answer).unwrap();
        assert!(
            send(&at_a, &at_b, b),
            "the frame has a new counter, so it does not count as a replay"
        );
    }
}

#[test]
fn an_old_key_ends_soon_after_its_node_uses_a_new_one() {
    let [a, b] = [1, 2].map(NodeId::from_raw);
    let (at_a, at_b) = (knowing(b), knowing(a));
    let answer = || at_b.answer(a, &at_a.offer(b).unwrap()).unwrap();
    at_a.accept(b, &answer()).unwrap();
    at_b.change(|routes| routes.issued.values_mut().for_each(|it| it.at -= OVERLAP));
    let new = answer();
    assert_eq!(at_b.retire(now() + 9 * OVERLAP), None);
    assert!(send(&at_a, &at_b, b), "the old key is valid until the new one is used");
    at_a.accept(b, &new).unwrap();
    assert!(send(&at_a, &at_b, b));
    let end = at_b.retire(now()).expect("the old key stays valid for frames in flight");
    assert_eq!(at_b.routes().issued.len(), 2);
    assert_eq!(at_b.retire(end), None);
    assert_eq!(at_b.routes().order, [new.ticket.number]);
    assert!(send(&at_a, &at_b, b));
}
