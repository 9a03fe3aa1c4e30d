//! Images that exist only for some of the cluster's machines.

use std::sync::Arc;

use swarm_model::container::ContainerSpec;
use swarm_model::id::{NodeId, ServiceId};
use swarm_model::runtime::RuntimeSpec;
use swarm_model::task_state::ObservedState;
use swarm_model::units::Bytes;

use crate::testing::{Cluster, OFFERED_MEMORY, spec, template};
use crate::{Lacks, Platforms, explain_with};

const IMAGE: &str = "app:1";

/// Returns a cluster of two servers and a single-board computer, the id of that computer, and the leader's
/// platform table. The table says that the single-board computer cannot run `IMAGE`.
fn mixed() -> (Cluster, NodeId, Arc<Platforms>) {
    let mut cluster = Cluster::new(2);
    let board = cluster.add_machine("armv7l");
    let mut platforms = Platforms::default();
    let lacks = Lacks::from([("armv7l".to_owned(), "linux/arm/v7".to_owned())]);
    platforms.insert(IMAGE.to_owned(), lacks);
    (cluster, board, Arc::new(platforms))
}

/// Creates a service of `replicas` tasks, each of which needs half the memory of a node.
fn create(cluster: &mut Cluster, replicas: u32) -> ServiceId {
    let mut template = template("app");
    let program = template.runtime.program().clone();
    let container = ContainerSpec { image: IMAGE.to_owned(), program, ..ContainerSpec::default() };
    template.runtime = RuntimeSpec::Container(Box::new(container));
    template.resources.reservations.memory = Bytes(OFFERED_MEMORY.0 / 2);
    cluster.create(spec("web", Some(replicas), template))
}

fn places(cluster: &Cluster, web: ServiceId) -> Vec<Option<NodeId>> {
    cluster.active(web).iter().map(|task| task.node).collect()
}

#[test]
fn node_for_whose_platform_no_image_exists_gets_no_task_and_is_part_of_the_reason() {
    let (mut cluster, board, platforms) = mixed();
    cluster.scope.platforms = platforms.clone();
    let web = create(&mut cluster, 5);
    cluster.round();
    let places = places(&cluster, web);
    assert_eq!(places.iter().filter(|place| place.is_some()).count(), 4, "{places:?}");
    assert!(!places.contains(&Some(board)));
    let waiting = cluster.active(web).into_iter().find(|task| task.node.is_none());
    let reason = &waiting.expect("the fifth task waits").status.error;
    assert!(reason.contains("1 node: no image for linux/arm/v7"), "{reason}");
    let told =
        explain_with(cluster.view(), web, cluster.now, &platforms).expect("the service exists");
    let verdict = told.nodes.iter().find(|verdict| verdict.node == board).expect("a member");
    assert_eq!(verdict.refusals, ["no image for linux/arm/v7"]);
}

#[test]
fn image_that_no_node_can_run_is_tried_to_get_the_reason() {
    let (mut cluster, _board, platforms) = mixed();
    let mut nowhere = Platforms::clone(&platforms);
    let machines = ["armv7l", ""].map(|machine| (machine.to_owned(), "linux/s390x".to_owned()));
    nowhere.insert(IMAGE.to_owned(), machines.into());
    cluster.scope.platforms = Arc::new(nowhere);
    let web = create(&mut cluster, 1);
    cluster.round();
    assert!(places(&cluster, web)[0].is_some());
}

#[test]
fn a_version_that_all_suitable_nodes_rejected_is_tried_on_the_others() {
    let (mut cluster, board, platforms) = mixed();
    let web = create(&mut cluster, 1);
    let mut asked = Vec::new();
    for _ in 0..3 {
        cluster.scope.platforms = platforms.clone();
        cluster.round();
        let task = cluster.active(web)[0];
        asked.push(task.node.expect("a node is left"));
        let task = task.id;
        cluster.report(task, ObservedState::Rejected);
    }
    assert_eq!(asked.last(), Some(&board), "{asked:?}");
}
