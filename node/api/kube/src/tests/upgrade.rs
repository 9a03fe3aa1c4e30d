//! Workloads that were stored for the nodes of release 0.9.

use swarm_model::encoding::{Format, beyond};

use super::{apply, object, older, web};

#[test]
fn a_workload_keeps_its_task_template_until_its_pod_template_or_its_values_change() {
    let settings = |value: &str| object("ConfigMap", "c", &format!("data: {{A: {value}}}"));
    let own = "volumeMounts: [{name: v, mountPath: /v}], livenessProbe: {grpc: {port: 1}, initialDelaySeconds: 5}";
    let pods = web(own, "volumes: [{name: v, configMap: {name: c}}]");
    let mut state = older();
    let old = apply(&mut state, &(settings("a") + &pods)).services.remove(0).task_template;
    assert_eq!(beyond(Format::Tenth, &old), None);
    state.nodes = 0;
    for text in [settings("a"), pods.replace("replicas: 2", "replicas: 3"), settings("a") + &pods] {
        assert!(apply(&mut state, &text).removed.is_empty(), "{text}");
        assert_eq!(state.services[0].task_template, old, "{text}");
    }
    for text in [settings("b"), pods.replace("image: app", "image: new")] {
        let mut state = state.clone();
        assert_eq!(apply(&mut state, &text).removed.len(), 1, "the copy of the ConfigMap goes");
        assert!(state.services[0].task_template.pod().is_some(), "{text}");
        assert!(apply(&mut state, &settings("c")).services.is_empty());
    }
}
