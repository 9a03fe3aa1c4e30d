//! Details that events record but the state does not keep: the user who asked for a change, and a node's previous
//! values.

use super::*;

fn said(log: &Log, key: &str) -> Vec<Option<String>> {
    log.events.iter().map(|event| event.attributes.get(key).cloned()).collect()
}

#[test]
fn event_names_the_user_who_asked_for_the_change() {
    let mut log = Log::with_cluster();
    log.events.clear();
    log.apply(create(1, "web")).expect("a new name");
    let node = NodeId::from_raw(1);
    log.actor = Actor { node, uid: Some(1000), user: None };
    log.apply(create(2, "api")).expect("a new name");
    let person = format!("uid 1000 on {}", node.short());
    assert_eq!(said(&log, "by"), [None, Some(person)]);
}

#[test]
fn an_event_says_which_labels_of_a_node_changed() {
    let mut log = Log::with_cluster();
    let mut relabel = |labels: &[(&str, &str)]| {
        log.events.clear();
        let labels = labels.iter().map(|(key, value)| ((*key).to_owned(), (*value).to_owned()));
        let (role, availability) = (Role::Manager, Availability::Active);
        let spec = NodeSpec {
            role,
            availability,
            labels: labels.collect(),
            taints: Default::default(),
            link: Default::default(),
        };
        let (id, version, drain_deadline) = (NodeId::from_raw(1), None, None);
        log.apply(Op::UpdateNode { id, version, spec, drain_deadline }).expect("is known");
        said(&log, "labels")
    };
    assert_eq!(relabel(&[("rack", "7"), ("zone", "a")]), [Some("+rack=7 +zone=a".to_owned())]);
    assert_eq!(relabel(&[("zone", "b")]), [Some("+zone=b -rack".to_owned())]);

    let labels = BTreeMap::from([("gpu".to_owned(), "yes".to_owned())]);
    let description = NodeDescription { labels, ..new_node(1, Role::Manager).description };
    let (id, incarnation, addr) = (NodeId::from_raw(1), Incarnation::default(), String::new());
    log.events.clear();
    log.apply(Op::DescribeNode { id, incarnation, description, addr }).expect("is known");
    assert_eq!(said(&log, "engine_labels"), [Some("+gpu=yes".to_owned())]);
    assert_eq!(said(&log, "labels"), [None]);
}
