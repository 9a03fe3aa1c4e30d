//! Taints and tolerations.

use std::collections::BTreeMap;

use swarm_model::container::ContainerSpec;
use swarm_model::id::NodeId;
use swarm_model::labels::Labelled as _;
use swarm_model::released_labels::{Field as _, TAINT_PREFIX};
use swarm_model::runtime::RuntimeSpec;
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
