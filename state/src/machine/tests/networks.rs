//! The subnets of networks.

use swarm_model::network::NetworkSpec;

use super::*;

#[test]
fn subnets_do_not_contain_the_addresses_of_nodes() {
    let mut log = Log::default();
    let node = NewNode { addr: "10.128.0.7:2377".to_owned(), ..new_node(1, Role::Manager) };
    let (id, spec) = (ClusterId::from_raw(1), ClusterSpec::default());
    log.apply(Op::InitCluster { id, spec, ca_certificate: vec![1], node }).expect("first command");
    let id = ObjectId::from_raw(9);
    let create = |subnet: Option<&str>| {
        let (labels, driver, internal) = Default::default();
        let (name, subnet) = ("shop".parse().unwrap(), subnet.map(|it| it.parse().unwrap()));
        let spec = NetworkSpec { name, labels, driver, subnet, internal };
        Op::CreateObject { id, spec: Box::new(spec.into()), key: None }
    };
    let refused = format!("{:?}", log.apply(create(Some("10.128.0.0/24"))));
    assert!(refused.contains("contains 10.128.0.7, the address of node n1"), "{refused}");
    log.apply(create(None)).expect("there are others");
    assert_eq!(log.machine.view().subnet(id), "10.129.0.0/20".parse().ok());
}
