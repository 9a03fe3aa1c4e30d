//! Taints and tolerations.

use std::collections::BTreeMap;

use swarm_model::command::Op;
use swarm_model::container::ContainerSpec;
use swarm_model::id::{Incarnation, NodeId, ServiceId};
use swarm_model::labels::Labelled as _;
use swarm_model::node::{NodeDescription, ROOTLESS_LABEL, SETTLED};
use swarm_model::released_labels::{Field as _, TAINT_PREFIX};
use swarm_model::runtime::RuntimeSpec;
use swarm_model::service::{ServiceMode, ServiceSpec};
use swarm_model::taint::{Taints, Tolerations};
use swarm_model::task_template::TaskTemplate;

use crate::taints::untolerated;
use crate::testing::{Cluster, spec, template};

fn taint(cluster: &mut Cluster, node: NodeId, items: &str) {
    cluster.update_node(node, |spec| {
        spec.edit_labels(|all| all.insert("swarm.taint/gpu".to_owned(), items.to_owned()));
    });
}

fn tolerating(list: &str) -> TaskTemplate {
    let plain = template("ok");
    let container = ContainerSpec {
        image: "app".to_owned(),
        program: plain.runtime.program().clone(),
        tolerations: Some(Tolerations(list.to_owned())),
        ..ContainerSpec::default()
    };
    TaskTemplate { runtime: RuntimeSpec::Container(Box::new(container)), ..plain }
}

#[test]
fn labels_are_read_as_taints() {
    let labels = [
        ("ssd", "yes"),
        ("swarm.taint/a", "1:NoSchedule,:NoExecute"),
        ("swarm.taint/b", "NoExecute"),
        ("swarm.taint/c", "1:Never"),
        ("zone", "north"),
    ];
    let mut labels = BTreeMap::from(labels.map(|(key, value)| (key.to_owned(), value.to_owned())));
    let read = Taints::take(&mut labels, TAINT_PREFIX);
    let taints: Vec<_> = read.iter().collect();
    let texts: Vec<_> = taints.iter().map(ToString::to_string).collect();
    assert_eq!(texts, ["a=1:NoSchedule", "a:NoExecute", "b:NoExecute", "c=1:Never:NoSchedule"]);
    let written = Taints::from(&taints[..]);
    assert_eq!(written.iter().collect::<Vec<_>>(), taints);
}

#[test]
fn a_toleration_matches_by_key_value_and_effect() {
    let mut cluster = Cluster::new(1);
    let id = cluster.nodes[0];
    taint(&mut cluster, id, "big:NoSchedule");
    let node = &cluster.view().nodes[&id];
    for list in ["*", "*:NoSchedule", "gpu", "gpu=big", "ssd,gpu=big:NoSchedule"] {
        assert_eq!(untolerated(&tolerating(list), node), None, "{list}");
    }
    for list in ["", "*:NoExecute", "ssd", "gpu=", "gpu=small", "gpu=big:NoExecute"] {
        assert!(untolerated(&tolerating(list), node).is_some(), "{list}");
    }
}

#[test]
fn no_schedule_keeps_running_tasks_and_admits_only_those_that_tolerate_it() {
    let mut cluster = Cluster::new(2);
    let node = cluster.nodes[1];
    let web = cluster.create(spec("web", Some(2), template("ok")));
    let old = cluster.create(spec("old", None, template("ok")));
    cluster.settle();
    taint(&mut cluster, node, "big:NoSchedule");
    cluster.scale(web, 6);
    let new = cluster.create(spec("new", None, template("ok")));
    let driver = cluster.create(spec("driver", None, tolerating("gpu")));
    let model = cluster.create(spec("model", Some(2), tolerating("gpu=big")));
    cluster.settle();
    assert_eq!(cluster.running(web).len(), 6);
    let on_node = [web, old, new, driver, model].map(|it| cluster.running_on(it, node));
    assert_eq!(on_node, [1, 1, 0, 1, 1]);
    assert_eq!(cluster.active(new).len(), 1);
    let view = cluster.view();
    assert_eq!([old, new].map(|it| crate::counts(view, &view.services[&it]).desired), [2, 1]);
}

#[test]
fn a_waiting_task_names_the_taint_and_starts_when_it_is_removed() {
    let mut cluster = Cluster::new(1);
    let node = cluster.nodes[0];
    taint(&mut cluster, node, "big:NoSchedule");
    let web = cluster.create(spec("web", Some(1), template("ok")));
    cluster.settle();
    let waiting = format!("{:?}", cluster.active(web));
    assert!(waiting.contains("1 node: taint gpu=big:NoSchedule not tolerated"), "{waiting}");
    cluster.update_node(node, |spec| spec.set_labels(Default::default()));
    cluster.settle();
    assert_eq!(cluster.running_on(web, node), 1);
}

#[test]
fn no_execute_moves_the_tasks_that_do_not_tolerate_it() {
    let mut cluster = Cluster::new(2);
    let node = cluster.nodes[1];
    let web = cluster.create(spec("web", Some(2), tolerating("gpu:NoSchedule")));
    let agent = cluster.create(spec("agent", None, template("ok")));
    let driver = cluster.create(spec("driver", None, tolerating("*")));
    cluster.settle();
    assert_eq!([web, agent, driver].map(|it| cluster.running_on(it, node)), [1, 1, 1]);
    taint(&mut cluster, node, ":NoExecute");
    cluster.settle();
    assert_eq!([web, agent, driver].map(|it| cluster.running_on(it, node)), [0, 0, 1]);
    assert_eq!(cluster.running(web).len(), 2);
}

#[test]
fn prefer_no_schedule_makes_a_node_the_last_choice() {
    let mut cluster = Cluster::new(2);
    let (other, node) = (cluster.nodes[0], cluster.nodes[1]);
    taint(&mut cluster, node, ":PreferNoSchedule");
    let web = cluster.create(spec("web", Some(3), template("ok")));
    cluster.settle();
    assert_eq!(cluster.running_on(web, other), 3);
    taint(&mut cluster, other, ":NoSchedule");
    cluster.scale(web, 4);
    cluster.settle();
    assert_eq!(cluster.running_on(web, node), 1);
}

fn global_spec(name: &str, template: TaskTemplate) -> ServiceSpec {
    let name = name.parse().expect("a name");
    ServiceSpec::new(name, ServiceMode::GlobalJob {}, template).declared().expect("is valid")
}

fn global_job(cluster: &mut Cluster, name: &str, template: TaskTemplate) -> ServiceId {
    let id = cluster.create(global_spec(name, template));
    cluster.settle_now();
    id
}

/// The phase of the newest run, and the positions of its nodes in the cluster.
fn outcome(cluster: &Cluster, id: ServiceId) -> (&'static str, Vec<usize>) {
    let run = cluster.run(id);
    let nodes = (0..cluster.nodes.len()).filter(|at| run.nodes.contains(&cluster.nodes[*at]));
    (run.phase.word(), nodes.collect())
}

#[test]
fn a_global_job_runs_only_on_the_nodes_whose_taints_it_tolerates() {
    let mut cluster = Cluster::new(3);
    let nodes = cluster.nodes.clone();
    taint(&mut cluster, nodes[1], "big:NoSchedule");
    taint(&mut cluster, nodes[2], "big:PreferNoSchedule");
    let plain = global_job(&mut cluster, "plain", template("once"));
    assert_eq!(outcome(&cluster, plain), ("complete", vec![0, 2]));
    assert!(cluster.view().tasks_of(plain).all(|it| it.node != Some(nodes[1])));
    let driver = global_job(&mut cluster, "driver", tolerating("gpu"));
    assert_eq!(cluster.active(driver).len(), 3);

    nodes.iter().for_each(|node| taint(&mut cluster, *node, "big:NoSchedule"));
    let nowhere = global_job(&mut cluster, "nowhere", template("once"));
    assert!(cluster.run(nowhere).phase.reason().starts_with("none of its nodes admits"));
    cluster.keep_an_old_member();
    let mixed = global_job(&mut cluster, "mixed", template("once"));
    assert_eq!(outcome(&cluster, mixed), ("complete", vec![0, 1, 2]));
}

#[test]
fn only_no_execute_takes_a_node_with_a_task_out_of_a_run() {
    let mut cluster = Cluster::new(3);
    let (nodes, id) = (cluster.nodes.clone(), global_job(&mut cluster, "long", template("ok")));
    taint(&mut cluster, nodes[0], "big:NoExecute");
    taint(&mut cluster, nodes[1], "big:NoSchedule");
    cluster.settle_now();
    assert_eq!((outcome(&cluster, id), cluster.active(id).len()), (("active", vec![1, 2]), 2));
}

#[test]
fn a_narrowed_run_keeps_its_successes() {
    let mut cluster = Cluster::new(3);
    let first = *cluster.nodes.iter().min().expect("has nodes");
    let id = cluster.create(global_spec("job", template("once")));
    cluster.drain(first);
    cluster.settle_now();
    assert_eq!((cluster.run(id).is_active(), cluster.run(id).succeeded.count()), (true, 2));
    taint(&mut cluster, first, "big:NoSchedule");
    cluster.settle_now();
    let run = cluster.run(id);
    assert_eq!((run.phase.word(), run.completions), ("complete", 2));
    assert_eq!(run.succeeded.pairs(), [(1, 2)]);
}

#[test]
fn a_global_job_of_containers_leaves_out_the_nodes_without_root() {
    let mut cluster = Cluster::new(2);
    let node = cluster.view().nodes[&cluster.nodes[1]].clone();
    let (mut description, addr) = (node.description.clone(), node.status.addr.clone());
    description.labels.insert(ROOTLESS_LABEL.to_owned(), "true".to_owned());
    let incarnation = node.status.incarnation;
    let describe = Op::DescribeNode { id: node.id, incarnation, description, addr };
    cluster.apply(describe).expect("the node is known");
    let containers = global_job(&mut cluster, "containers", tolerating("gpu"));
    assert_eq!(outcome(&cluster, containers), ("active", vec![0]));
    let processes = global_job(&mut cluster, "processes", template("once"));
    assert_eq!(outcome(&cluster, processes), ("complete", vec![0, 1]));
}

#[test]
fn a_global_job_selects_nodes_by_a_label_without_a_value() {
    let mut cluster = Cluster::new(2);
    cluster.update_node(cluster.nodes[1], |it| drop(it.labels.insert("ssd".into(), String::new())));
    for (name, rule, at) in [("with", "node.labels.ssd==''", 1), ("no", "node.labels.ssd!=''", 0)] {
        let mut template = template("once");
        template.placement.constraints.push(rule.parse().expect("a rule"));
        let id = global_job(&mut cluster, name, template);
        assert_eq!(outcome(&cluster, id), ("complete", vec![at]), "{rule}");
    }
}

#[test]
fn a_run_is_narrowed_only_when_no_upgrade_can_go_back() {
    let mut cluster = Cluster::new(2);
    let node = cluster.view().nodes[&cluster.nodes[0]].clone();
    let restart = |cluster: &mut Cluster, boot, version: &str| {
        let (id, incarnation) = (node.id, Incarnation::of_boot(boot, 0));
        let sent = NodeDescription { version: version.to_owned(), ..node.description.clone() };
        let (description, addr) =
            (node.description_after(sent, cluster.now), node.status.addr.clone());
        cluster.apply(Op::DescribeNode { id, incarnation, description, addr }).expect("is known");
    };
    taint(&mut cluster, node.id, "big:NoSchedule");
    restart(&mut cluster, 2, &node.description.version);
    let job = global_job(&mut cluster, "after-a-reboot", template("once"));
    assert_eq!(outcome(&cluster, job), ("complete", vec![1]));

    restart(&mut cluster, 3, "99.0.0");
    let (began, job) = (cluster.now, global_job(&mut cluster, "job", template("once")));
    assert_eq!(outcome(&cluster, job), ("active", vec![0, 1]));
    cluster.settle();
    assert_eq!(outcome(&cluster, job), ("complete", vec![1]));
    assert!(cluster.now >= began.after(SETTLED));
}
