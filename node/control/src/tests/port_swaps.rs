//! Tests of updates in which services take each other's host ports.

use swarm_model::id::ServiceId;
use swarm_model::share::Share;
use swarm_model::update::{Order, UpdateKind, UpdatePhase};

use super::update_policies::state;
use crate::testing::{Cluster, OFFERED_MEMORY, port, spec, template};

/// Starts a service for each number of replicas, at the ports from 80 on.
fn servers(cluster: &mut Cluster, replicas: &[Option<u32>]) -> Vec<ServiceId> {
    let mut services = Vec::new();
    for (number, replicas) in (80..).zip(replicas) {
        let mut template = template("ok");
        template.ports = vec![port(number)];
        services.push(cluster.create(spec(&format!("s{number}"), *replicas, template)));
        cluster.settle();
    }
    services
}

fn publish(cluster: &mut Cluster, service: ServiceId, number: u16) {
    cluster.update(service, |spec| spec.task_template.ports = vec![port(number)]);
}

/// Runs all updates to their end. Returns the smallest number of running tasks that each service had meanwhile.
fn finish(cluster: &mut Cluster, services: &[ServiceId]) -> Vec<usize> {
    let mut fewest = vec![usize::MAX; services.len()];
    for _ in 0..2000 {
        let has_planned = !cluster.round().changes.is_empty();
        for (fewest, service) in fewest.iter_mut().zip(services) {
            *fewest = cluster.running(*service).len().min(*fewest);
        }
        if cluster.agents() || has_planned {
            continue;
        }
        let Some(at) = cluster.wake_at else { break };
        cluster.now = at.max(cluster.now);
    }
    cluster.settle();
    fewest
}

#[track_caller]
fn assert_updated(cluster: &Cluster, service: ServiceId, tasks: usize, case: &str) {
    let update = state(cluster, service);
    let result = (update.kind, update.phase, &*update.reason);
    assert_eq!(result, (UpdateKind::Update, UpdatePhase::Completed, ""), "{case}");
    let version = cluster.view().services[&service].template_version;
    let running = cluster.running(service);
    assert_eq!(running.iter().filter(|it| it.template_version == version).count(), tasks, "{case}");
}

#[test]
fn services_pass_their_host_ports_round_a_ring_of_any_length() {
    let rings: [(usize, &[Option<u32>]); 8] = [
        (1, &[Some(1); 2]),
        (1, &[Some(1); 4]),
        (3, &[Some(3); 2]),
        (3, &[Some(3); 3]),
        (3, &[None; 3]),
        (4, &[None, Some(4)]),
        (4, &[None, Some(2)]),
        (4, &[Some(4), Some(3), None]),
    ];
    for (nodes, replicas) in rings {
        for (order, is_at_once) in [(None, true), (None, false), (Some(Order::StopFirst), true)] {
            let case = format!("{replicas:?} on {nodes} nodes, {order:?}, {is_at_once}");
            let mut cluster = Cluster::new(nodes);
            let services = servers(&mut cluster, replicas);
            let counts: Vec<_> = services.iter().map(|it| cluster.running(*it).len()).collect();
            let next = (80..).take(services.len()).cycle().skip(1);
            for (service, number) in services.iter().zip(next) {
                cluster.update(*service, |spec| spec.update.order = order);
                publish(&mut cluster, *service, number);
                if !is_at_once {
                    cluster.settle_now();
                }
            }
            let fewest = finish(&mut cluster, &services);
            for ((service, count), fewest) in services.iter().zip(counts).zip(fewest) {
                assert_updated(&cluster, *service, count, &case);
                assert!(fewest + 1 >= count, "{case}: {fewest} of {count} tasks ran");
            }
        }
    }
}

#[test]
fn a_service_that_must_keep_running_takes_its_port_from_the_other_one() {
    for by_order in [true, false] {
        let mut cluster = Cluster::new(1);
        let services = servers(&mut cluster, &[Some(1); 2]);
        cluster.update(services[0], |spec| match by_order {
            true => spec.update.order = Some(Order::StartFirst),
            false => spec.min_available = Some(Share::Count(1)),
        });
        publish(&mut cluster, services[0], 81);
        publish(&mut cluster, services[1], 80);
        assert_eq!(finish(&mut cluster, &services), [1, 0]);
        services.iter().for_each(|service| assert_updated(&cluster, *service, 1, ""));
    }
}

#[test]
fn a_service_swaps_ports_with_its_dependency() {
    let mut cluster = Cluster::new(1);
    let services = servers(&mut cluster, &[Some(1); 2]);
    let name = cluster.view().services[&services[0]].spec.name.clone();
    cluster.update(services[1], |spec| spec.depends_on = [name].into_iter().collect());
    publish(&mut cluster, services[0], 81);
    publish(&mut cluster, services[1], 80);
    cluster.settle();
    services.iter().for_each(|service| assert_updated(&cluster, *service, 1, ""));
}

#[test]
fn a_chain_of_ports_stops_no_task_first() {
    let mut cluster = Cluster::new(1);
    let services = servers(&mut cluster, &[Some(1); 3]);
    for (service, number) in services.iter().zip(81..) {
        publish(&mut cluster, *service, number);
    }
    assert_eq!(finish(&mut cluster, &services), [1; 3]);
    services.iter().for_each(|service| assert_updated(&cluster, *service, 1, ""));
}

#[test]
fn a_swap_stops_no_task_if_a_new_task_lacks_more_than_its_port() {
    for lacks_memory in [true, false] {
        let mut cluster = Cluster::new(1);
        let services = servers(&mut cluster, &[Some(1); 3]);
        cluster.update(services[0], |spec| {
            spec.task_template.ports = vec![port(81)];
            match lacks_memory {
                true => spec.task_template.resources.reservations.memory.0 = 2 * OFFERED_MEMORY.0,
                false => spec.task_template.ports.push(port(82)),
            }
        });
        publish(&mut cluster, services[1], 80);
        assert_eq!(finish(&mut cluster, &services), [1; 3]);
    }
}

#[test]
fn a_swap_with_a_new_version_stops_no_task() {
    for renewed in [0, 1] {
        let mut cluster = Cluster::new(1);
        let services = servers(&mut cluster, &[Some(1); 2]);
        for (at, number) in [(0, 81), (1, 80)] {
            cluster.update(services[at], |spec| {
                spec.task_template.ports = vec![port(number)];
                spec.task_template.force_update = (at == renewed).into();
                spec.update.start_timeout_ms = 30_000;
            });
        }
        assert_eq!(finish(&mut cluster, &services), [1, 1]);
        assert_eq!(state(&cluster, services[renewed]).kind, UpdateKind::Rollback);
    }
}
