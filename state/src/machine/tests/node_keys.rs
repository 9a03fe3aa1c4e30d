//! The public keys of nodes: recorded when a node joins or afterwards, and never changed.

use swarm_model::public_key::PublicKey;

use super::*;

const ID: NodeId = NodeId::from_raw(2);

fn key(byte: u8) -> PublicKey {
    PublicKey::from_bytes([byte; 32])
}

fn recorded(log: &Log) -> Option<PublicKey> {
    log.machine.view().nodes[&ID].certificate.public_key
}

#[test]
fn a_key_is_recorded_once() {
    let mut log = Log::with_cluster();
    log.apply(Op::AddNode(new_node(2, Role::Manager))).expect("new");
    assert_eq!(recorded(&log), None, "the node joined without a key");
    let mut pin = |byte| log.apply(Op::PinKey { id: ID, key: key(byte) });
    let first = pin(7).expect("no key is recorded yet");
    assert_eq!(pin(7), Ok(first), "nothing changes");
    let refused = pin(8).expect_err("another key is recorded").to_string();
    assert!(refused.contains("another key"), "{refused}");
    assert_eq!(recorded(&log), Some(key(7)));
    let restored = Machine::restore(&log.machine.snapshot().expect("small")).expect("valid");
    assert_eq!(restored.view(), log.machine.view());
}

#[test]
fn a_node_brings_its_key_when_it_joins() {
    let mut log = Log::with_cluster();
    let node = NewNode { public_key: Some(key(7)), ..new_node(2, Role::Worker) };
    log.apply(Op::AddNode(node)).expect("new");
    assert_eq!(recorded(&log), Some(key(7)));
    log.apply(Op::PinKey { id: ID, key: key(8) }).expect_err("another key is recorded");
}
