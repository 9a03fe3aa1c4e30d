//! Obstacles that `explain` reports although the scheduler leaves them to the nodes.

use std::collections::BTreeMap;
use std::sync::Arc;

use swarm_model::command::Op;
use swarm_model::container::ContainerSpec;
use swarm_model::id::{ObjectId, ServiceId};
use swarm_model::kind::network::NetworkSpec;
use swarm_model::node::{Node, ROOTLESS_LABEL};
use swarm_model::object::ObjectSpec;
use swarm_model::runtime::{NetworkReference, RuntimeSpec};

use crate::explain;
use crate::testing::{Cluster, spec, template};

#[test]
fn no_node_fits_if_a_network_is_full() {
    let mut cluster = Cluster::new(2);
    let id = ObjectId::from_raw(9000);
    let network = ObjectSpec::Network(NetworkSpec {
        name: "tiny".parse().expect("valid"),
        labels: BTreeMap::new(),
        driver: String::new(),
        subnet: Some("10.9.0.0/29".parse().expect("valid")),
        internal: false,
        ipv6: false,
        namespace: Default::default(),
        owner: Default::default(),
    });
    cluster.apply(Op::CreateObject { id, spec: Box::new(network), key: None }).expect("is new");
    let mut joined = template("ok");
    joined.runtime.program_mut().networks.push(NetworkReference {
        network: id,
        name: "tiny".to_owned(),
        aliases: Vec::new(),
        address: None,
    });
    let web = cluster.create(spec("web", Some(1), joined));
    for (replicas, expect) in
        [(4, ""), (5, "no suitable node (2 nodes: network tiny has no free address)")]
    {
        cluster.scale(web, replicas);
        cluster.settle();
        let told = explain(cluster.view(), web, cluster.now).expect("the service exists");
        assert_eq!(told.refusal, expect);
    }
}

#[test]
fn a_node_without_root_fits_only_host_programs() {
    let mut cluster = Cluster::new(1);
    let mut boxed = template("ok");
    let program = boxed.runtime.program().clone();
    let container = ContainerSpec { image: "app:1".to_owned(), program, ..Default::default() };
    boxed.runtime = RuntimeSpec::Container(Box::new(container));
    let web = cluster.create(spec("web", Some(1), boxed));
    let plain = cluster.create(spec("plain", Some(1), template("ok")));
    let mut view = cluster.view().clone();
    let mut node = Node::clone(view.nodes.get(&cluster.nodes[0]).expect("the node exists"));
    node.description.labels.insert(ROOTLESS_LABEL.to_owned(), "true".to_owned());
    view.nodes.insert(node.id, Arc::new(node));
    let refusal = |id: ServiceId| explain(&view, id, cluster.now).expect("it exists").refusal;
    assert_eq!(refusal(web), "no suitable node (1 node: cannot run containers without root)");
    assert_eq!(refusal(plain), "");
}
