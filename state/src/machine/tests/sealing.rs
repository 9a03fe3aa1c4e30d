//! The key that managers use to seal (encrypt) secrets. The state records the key's id, and marks the key as
//! outdated when a node that is not a manager knows the key.

use swarm_model::cluster::SealingKey;
use swarm_model::id::{ObjectId, RequestId, SealingKeyId};
use swarm_model::object::ObjectSpec;
use swarm_model::secret::SecretSpec;

use super::*;

const KEY: SealingKeyId = SealingKeyId::from_raw(77);

fn managers() -> Log {
    let mut log = Log::with_cluster();
    for id in [2, 3] {
        log.apply(Op::AddNode(new_node(id, Role::Manager))).expect("new");
    }
    log
}

fn set(log: &mut Log, holders: &[u128]) {
    let holders = holders.iter().copied().map(NodeId::from_raw).collect();
    log.apply(Op::SetSealingKey { id: KEY, holders }).expect("there is a cluster");
}

fn outdated(log: &Log) -> Option<bool> {
    let key = log.machine.view().cluster.as_ref()?.sealing_key?;
    assert_eq!(key, SealingKey { id: KEY, ..key });
    Some(key.outdated)
}

fn demote(log: &mut Log, id: u128) {
    let spec = new_node(id, Role::Worker).spec;
    let op = Op::UpdateNode { id: NodeId::from_raw(id), version: None, spec, drain_deadline: None };
    log.apply(op).expect("other managers remain");
}

#[test]
fn key_is_outdated_when_a_node_that_knows_it_is_demoted() {
    let mut log = managers();
    demote(&mut log, 3);
    assert_eq!(outdated(&log), None, "there is no key yet");
    set(&mut log, &[1, 2]);
    assert_eq!(outdated(&log), Some(false));
    demote(&mut log, 2);
    assert_eq!(outdated(&log), Some(true));
    let restored = Machine::restore(&log.machine.snapshot().expect("small")).expect("valid");
    assert_eq!(restored.view(), log.machine.view());

    // Node 2 was demoted while a new key was being distributed. Node 2 knows that key too, so the key is outdated
    // at once.
    set(&mut log, &[1, 2]);
    assert_eq!(outdated(&log), Some(true));
    set(&mut log, &[1]);
    assert_eq!(outdated(&log), Some(false));
}

#[test]
fn key_is_outdated_by_a_removed_manager_and_not_by_a_removed_worker() {
    let mut log = managers();
    log.apply(Op::AddNode(new_node(4, Role::Worker))).expect("new");
    set(&mut log, &[1, 2, 3]);
    for (id, expect) in [(4, false), (3, true)] {
        log.apply(Op::RemoveNode { id: NodeId::from_raw(id), force: true }).expect("a member");
        assert_eq!(outdated(&log), Some(expect), "{id}");
    }
}

fn secret(data: &[u8], label: &str) -> Box<ObjectSpec> {
    let labels = [("on".to_owned(), label.to_owned())].into();
    let name = "password".parse().expect("valid");
    Box::new(SecretSpec::new(name, labels, data.to_vec().into()).into())
}

#[test]
fn a_secret_is_refused_if_its_key_was_replaced_until_it_is_sealed_again() {
    let mut log = managers();
    set(&mut log, &[1, 2]);
    let (id, version, key) = (ObjectId::from_raw(5), None, Some(KEY));
    let create = |data, key| Op::CreateObject { id, spec: secret(data, "a"), key };
    let update =
        |data, label, key| Op::UpdateObject { id, version, spec: secret(data, label), key };
    demote(&mut log, 2);
    // The state machine does not remember this rejection, because the node repeats the request with the same
    // request id and another key.
    let request = Some(RequestId::from_raw(9));
    let refused = log.command(request, create(b"old", key));
    assert_eq!(refused, Err(Rejection::KeyReplaced));
    let next = SealingKeyId::from_raw(78);
    log.apply(Op::SetSealingKey { id: next, holders: vec![NodeId::from_raw(1)] }).expect("valid");
    assert_eq!(log.apply(create(b"old", key)), Err(Rejection::KeyReplaced));
    log.command(request, create(b"new", Some(next))).expect("the current key");
    assert_eq!(log.apply(update(b"old", "a", key)), Err(Rejection::KeyReplaced));
    // The key is not checked in two cases: the op names no key, as in older releases, or the secret's content is
    // unchanged.
    log.apply(update(b"older", "a", None)).expect("not checked");
    log.apply(update(b"older", "b", key)).expect("the same content");
}

#[test]
fn a_secret_among_several_changes_is_refused_if_its_key_was_replaced() {
    let mut log = managers();
    set(&mut log, &[1, 2]);
    let (id, key) = (ObjectId::from_raw(5), Some(KEY));
    let create = |key| Edit::CreateObject { id, spec: secret(b"a", "a"), key };
    let all = |edit| Op::EditAll { edits: vec![edit] };
    log.apply(all(create(key))).expect("the current key");
    demote(&mut log, 2);
    let version = log.machine.view().objects[&id].meta.version;
    let update = |data, label| Edit::UpdateObject { id, version, spec: secret(data, label), key };
    assert_eq!(log.apply(all(update(b"b", "a"))), Err(Rejection::KeyReplaced));
    log.apply(all(update(b"a", "b"))).expect("the same content");
}
