//! What the settings of a namespace mean for the placement of its tasks.

use swarm_model::command::Op;
use swarm_model::edit::Edit;
use swarm_model::service::{Priority, ServiceSpec};
use swarm_model::tenant::{Level, NamespaceEdit, NamespaceSpec};
use swarm_model::update::Order;

use crate::testing::{Cluster, OFFERED_MEMORY, spec, template};

fn with_tenant(nodes: usize, change: impl FnOnce(&mut NamespaceSpec)) -> Cluster {
    let mut cluster = Cluster::new(nodes);
    let mut spec = NamespaceSpec {
        name: "shop".parse().unwrap(),
        level: Level::Baseline,
        ..NamespaceSpec::default()
    };
    change(&mut spec);
    let edits = vec![Edit::Namespace(Box::new(NamespaceEdit::Create(spec)))];
    cluster.apply(Op::EditAll { edits }).unwrap();
    cluster
}

fn in_shop(name: &str, replicas: Option<u32>) -> ServiceSpec {
    ServiceSpec { namespace: "shop".parse().unwrap(), ..spec(name, replicas, template("ok")) }
}

#[test]
fn tasks_start_only_on_allowed_nodes() {
    let allowed = ["node=node.labels.team==shop", "node=node.labels.team==all"];
    let mut cluster = with_tenant(2, |it| it.allow = allowed.map(|it| it.parse().unwrap()).into());
    let (web, agent) =
        (cluster.create(in_shop("web", Some(3))), cluster.create(in_shop("agent", None)));
    cluster.settle();
    assert!(cluster.active(web)[0].status.error.contains("not among the nodes"));
    let node = cluster.add_node();
    cluster.update_node(node, |it| it.labels = [("team".to_owned(), "shop".to_owned())].into());
    cluster.settle();
    assert_eq!((cluster.running_on(web, node), cluster.running_on(agent, node)), (3, 1));
    assert_eq!(cluster.active(agent).len(), 1);
}

#[test]
fn tenant_preempts_other_namespaces_only_above_the_default_priority() {
    for (priority, running) in [(50, 0), (51, 1)] {
        let mut cluster = with_tenant(1, |_| ());
        let mut fill = |mut spec: ServiceSpec, priority| {
            spec.task_template.resources.reservations.memory = OFFERED_MEMORY;
            let id = cluster.create(ServiceSpec { priority: Priority(priority), ..spec });
            cluster.settle();
            cluster.running(id).len()
        };
        assert_eq!(fill(spec("batch", Some(1), template("ok")), 10), 1);
        assert_eq!(fill(in_shop("web", Some(1)), priority), running);
    }
}

#[test]
fn update_under_a_quota_adds_a_quarter() {
    for (quota, active) in [(None, 16), (Some(8), 10)] {
        let mut cluster = with_tenant(2, |it| it.quota.tasks = quota);
        let web = cluster.create(in_shop("web", Some(8)));
        cluster.settle();
        cluster.update(web, |it| {
            (it.update.parallelism, it.update.order) = (0, Some(Order::StartFirst));
            it.task_template.resources.limits.pids = Some(9);
        });
        cluster.round();
        assert_eq!(cluster.active(web).len(), active);
    }
}

#[test]
fn tasks_beyond_twice_the_quota_wait() {
    let mut cluster = with_tenant(3, |it| it.quota.tasks = Some(1));
    let agent = cluster.create(in_shop("agent", None));
    cluster.settle();
    assert_eq!((cluster.running(agent).len(), cluster.active(agent).len()), (2, 3));
}
