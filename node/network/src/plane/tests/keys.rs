//! Data planes agree on keys by themselves, and only with members.

use ring::signature::{Ed25519KeyPair, KeyPair as _};
use swarm_model::id::Incarnation;
use swarm_model::public_key::PublicKey;

use super::cluster::{Cluster, NODES, id, pairs};
use super::faults::Fault;
use super::{MINUTE, OFTEN, SECOND, are_small_ones_delivered};
use crate::frames::{Cipher, Credentials, Greeting, Own, Start, Terms};
use crate::plane::handshake::{Handshake, Step};
use crate::time::now;

fn pair(node: usize) -> Ed25519KeyPair {
    Ed25519KeyPair::from_seed_unchecked(&[node.try_into().unwrap(); 32]).unwrap()
}

pub(super) fn identity(node: usize) -> (PublicKey, u64) {
    (PublicKey::from_bytes(pair(node).public_key().as_ref().try_into().unwrap()), 1)
}

/// Credentials in the name of `node`, for which the key of `signer` vouches.
pub(super) fn credentials(node: usize, boot: u64, signer: usize) -> Credentials {
    let sign = |text: &[u8]| Some(pair(signer).sign(text).as_ref().to_vec());
    Credentials::new(id(node), Incarnation::of_boot(boot, 0), &sign).unwrap()
}

fn greet(from: &Credentials, to: usize, sequence: u64, offer: Option<&Greeting>) -> Own {
    let terms = Terms { sequence, start: Start([0; 16]), number: 7, cipher: Cipher::Aes };
    Own::new(from, id(to), terms, offer).unwrap()
}

/// What node 0 knows of node 1.
fn handshake() -> Handshake {
    let mut handshake = Handshake::default();
    handshake.identity = Some(identity(1));
    handshake
}

#[test]
fn among_200_nodes_only_pairs_that_talk_get_keys_and_need_no_daemon() {
    let mut cluster = Cluster::among(1, 200);
    (0..NODES).for_each(|node| cluster.begin(Fault::DaemonDown, node));
    cluster.run_until(now() + MINUTE);
    assert_eq!(cluster.frames, 0);
    assert!(
        are_small_ones_delivered(cluster.run(150 * MINUTE, 10 * MINUTE)),
        "the first packets, too"
    );
    assert!(pairs().all(|(from, to)| cluster.status(from, to).key_age_s.unwrap() <= 4200));
    let all = cluster.nodes[0].peers.status();
    assert_eq!(all.values().filter(|it| it.key_age_s.is_some() || it.wants_key).count(), NODES - 1);
}

#[test]
fn a_dead_node_is_silent_even_if_it_never_had_a_key() {
    let mut cluster = Cluster::among(1, 200);
    cluster.begin(Fault::Partition, 0);
    cluster.run(SECOND + OFTEN, OFTEN);
    assert!(cluster.status(1, 0).is_silent && !cluster.status(1, 2).is_silent);
    cluster.heal();
    cluster.run(SECOND, OFTEN);
    assert!(
        are_small_ones_delivered(cluster.run(SECOND, OFTEN)) && !cluster.status(1, 0).is_silent
    );
}

#[test]
fn a_restarted_node_that_only_receives_loses_one_packet() {
    let mut cluster = Cluster::among(1, 200);
    cluster.run(SECOND, SECOND);
    cluster.begin(Fault::Restart, 0);
    for is_delivered in [false, true] {
        cluster.send(1, 0, false);
        cluster.run_until(now() + OFTEN / 10);
        assert_eq!(cluster.sent.last().unwrap().is_delivered, is_delivered);
    }
}

#[test]
fn a_receiver_replaces_the_key_of_an_earlier_start_even_if_its_holder_does_not_ask() {
    let mut cluster = Cluster::among(1, 200);
    cluster.run(SECOND, SECOND);
    let peer = cluster.nodes[0].peers.routes().peers[&id(1)].clone();
    // A new key has not been used yet.
    peer.request_key();
    cluster.nodes[0].paths.check();
    cluster.run_until(now() + MINUTE);
    peer.set_identity(Some((identity(1).0, 2)));
    assert!(!peer.needs_key(), "nodes that do not talk need no key");
    cluster.send(1, 0, false);
    cluster.run_until(now() + SECOND);
    assert!(cluster.status(0, 1).wants_key, "the old copy's answer is refused");
}

#[test]
fn the_daemons_exchange_the_first_keys_if_only_the_mesh_passes() {
    let mut cluster = Cluster::among(1, 200);
    cluster.begin(Fault::OnlyQuic, 0);
    cluster.run(2 * SECOND, OFTEN);
    assert!(are_small_ones_delivered(cluster.run(SECOND, OFTEN)));
}

#[test]
fn offers_that_are_changed_redirected_or_in_another_name_are_refused() {
    let (own, theirs) = (credentials(0, 1, 0), credentials(1, 1, 1));
    let is_taken = |bytes: &[u8]| {
        Greeting::read(bytes).and_then(|it| handshake().hear(now(), &own, &it, true)).is_some()
    };
    let offer = greet(&theirs, 0, 1, None).greeting.bytes;
    assert!(is_taken(&offer));
    assert_eq!(offer.len(), 253, "other versions read this format");
    for at in 0..offer.len() {
        let mut changed = offer.clone();
        changed[at] ^= 1;
        assert!(!is_taken(&changed) && !is_taken(&offer[..at]), "byte {at}");
    }
    assert!(!is_taken(&greet(&theirs, 2, 1, None).greeting.bytes));
    assert!(!is_taken(&greet(&credentials(1, 1, 2), 0, 1, None).greeting.bytes));
}

#[test]
fn replays_and_older_copies_of_a_node_are_refused() {
    let (own, mut handshake) = (credentials(0, 1, 0), handshake());
    let mut at = now();
    for (boot, sequence, is_taken) in
        [(0, 9, false), (1, 5, true), (1, 5, false), (1, 4, false), (2, 1, true), (1, 9, false)]
    {
        let offer = greet(&credentials(1, boot, 1), 0, sequence, None).greeting;
        at += SECOND;
        assert_eq!(
            handshake.hear(at, &own, &offer, true).is_some(),
            is_taken,
            "{boot}, {sequence}"
        );
    }
}

#[test]
fn an_answer_counts_once_and_only_for_its_offer() {
    let (own, theirs, mut handshake) = (credentials(0, 1, 0), credentials(1, 1, 1), handshake());
    let start = now();
    let (sent, _) = handshake.due(start, false, || Some(greet(&own, 1, 1, None)));
    let (offer, other) =
        (Greeting::read(&sent.unwrap()).unwrap(), greet(&own, 1, 1, None).greeting);
    assert!(
        handshake.hear(start, &own, &greet(&theirs, 0, 1, Some(&other)).greeting, true).is_none()
    );
    let (answer, later) = (greet(&theirs, 0, 1, Some(&offer)), start + SECOND);
    assert!(
        handshake.hear(start + MINUTE, &own, &answer.greeting, true).is_none(),
        "it was withheld"
    );
    let Some(Step::Accept(offered)) = handshake.hear(later, &own, &answer.greeting, true) else {
        panic!("refused")
    };
    assert!(handshake.hear(later, &own, &answer.greeting, true).is_none());
    let [issued, used] = offered.agree(&answer.greeting).unwrap();
    assert_ne!(issued.secret, used.secret);
    assert_eq!(answer.agree(&offer).unwrap(), [used, issued]);
}

#[test]
fn a_flood_of_offers_is_not_verified_and_blocks_no_other_address() {
    let (own, mut handshake, at) = (credentials(0, 1, 0), handshake(), now());
    let offers = [(2, false, false), (1, false, false), (1, true, true), (1, true, false)];
    for (sequence, (signer, is_from_its_address, is_taken)) in (1..).zip(offers) {
        let offer = greet(&credentials(1, 1, signer), 0, sequence, None).greeting;
        assert_eq!(
            handshake.hear(at, &own, &offer, is_from_its_address).is_some(),
            is_taken,
            "{sequence}"
        );
    }
}
