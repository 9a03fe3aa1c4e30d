//! Constraints with alternatives, and rules about the nodes of other tasks. The nodes alternate between two zones.

use swarm_model::container::ContainerSpec;
use swarm_model::id::ServiceId;
use swarm_model::neighbours::{LabelTestSpec, NeighbourSpec, Relation};
use swarm_model::node::Reachability;
use swarm_model::runtime::RuntimeSpec;

use crate::testing::{Cluster, spec, template};

fn rule(relation: Relation, app: &str) -> NeighbourSpec {
    let selector = vec![LabelTestSpec {
        key: "app".to_owned(),
        values: [app.to_owned()].into(),
        negated: false,
    }];
    NeighbourSpec {
        selector,
        relation,
        domain: "node.labels.zone".to_owned(),
        max_skew: 1,
        ..Default::default()
    }
}

fn create(cluster: &mut Cluster, app: &str, count: u32, rule: Option<NeighbourSpec>) -> ServiceId {
    let mut task = template("ok");
    let (program, labels) =
        (task.runtime.program().clone(), [("app".to_owned(), app.to_owned())].into());
    let container =
        ContainerSpec { image: "app".to_owned(), program, labels, ..Default::default() };
    task.runtime = RuntimeSpec::Container(Box::new(container));
    task.placement.neighbours.extend(rule);
    cluster.create(spec(app, Some(count), task))
}

fn by_zone(cluster: &Cluster, service: ServiceId) -> [usize; 2] {
    [0, 1].map(|zone| {
        cluster.nodes.iter().skip(zone).step_by(2).map(|it| cluster.running_on(service, *it)).sum()
    })
}

#[test]
fn a_task_waits_for_its_neighbour_and_keeps_others_away() {
    let mut cluster = Cluster::new(4);
    let web = create(&mut cluster, "web", 3, Some(rule(Relation::Near, "db")));
    cluster.settle();
    assert_eq!(by_zone(&cluster, web), [0, 0]);
    let db = create(&mut cluster, "db", 1, Some(rule(Relation::Apart, "batch")));
    cluster.settle();
    let batch = create(&mut cluster, "batch", 3, None);
    let cache = create(
        &mut cluster,
        "cache",
        3,
        Some(NeighbourSpec { weight: 1, ..rule(Relation::Near, "db") }),
    );
    cluster.settle();
    let home = by_zone(&cluster, db).map(|it| 3 * it);
    assert_eq!(
        [web, cache, batch].map(|it| by_zone(&cluster, it)),
        [home, home, [home[1], home[0]]]
    );
}

#[test]
fn tasks_of_one_round_count_and_an_update_does_not_block_itself() {
    let mut cluster = Cluster::new(4);
    let web = create(&mut cluster, "web", 3, Some(rule(Relation::Apart, "web")));
    cluster.settle();
    assert_eq!(by_zone(&cluster, web), [1, 1]);
    cluster.scale(web, 2);
    cluster.settle();
    cluster.update(web, |it| it.task_template.force_update = 1);
    cluster.settle();
    assert_eq!(by_zone(&cluster, web), [1, 1]);
    assert!(cluster.running(web).iter().all(|it| it.template.force_update == 1));
}

#[test]
fn a_required_spread_ignores_a_zone_that_is_down() {
    let mut cluster = Cluster::new(3);
    let web = create(&mut cluster, "web", 6, Some(rule(Relation::Spread, "web")));
    cluster.settle();
    assert_eq!(by_zone(&cluster, web), [3, 3]);
    cluster.reach(cluster.nodes[1], Reachability::Down);
    cluster.settle();
    assert_eq!(by_zone(&cluster, web)[0], 6);
}

#[test]
fn alternatives_choose_the_nodes_and_may_apply_only_at_the_start() {
    let (mut cluster, mut task) = (Cluster::new(4), template("ok"));
    let text =
        "(node.hostname==n0 || node.labels.zone==z1 && !node.labels.spot && node.hostname!=n1)";
    task.placement.constraints.extend(text.parse().ok());
    task.placement.only_at_start = true;
    assert_eq!(task.placement.constraints[0].to_string(), text);
    let web = cluster.create(spec("web", Some(4), task));
    for _round in 0..2 {
        cluster.settle();
        assert_eq!(
            Vec::from_iter(cluster.nodes.iter().map(|it| cluster.running_on(web, *it))),
            [2, 0, 0, 2]
        );
        cluster.update_node(cluster.nodes[3], |it| it.labels.clear());
    }
}
