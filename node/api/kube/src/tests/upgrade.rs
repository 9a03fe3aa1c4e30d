//! Workloads that were stored for the nodes of releases 0.9 and 0.10.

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

#[test]
fn members_of_0_10_get_no_new_field_and_their_upgrade_changes_no_template() {
    let set = |name: &str| {
        let claims =
            "volumeClaimTemplates: [{metadata: {name: data}, spec: {storageClassName: ''}}]";
        let pods = web("volumeMounts: [{name: data, mountPath: /d}]", "").replace("web", name);
        pods.replace("Deployment", "StatefulSet").replace("replicas: 2", claims)
    };
    let scaler = "spec: {maxReplicas: 4, scaleTargetRef: {kind: Deployment, name: web}, \
        behavior: {scaleUp: {selectPolicy: Disabled}}}";
    let all = [
        object("PersistentVolume", "a", "spec: {hostPath: {path: /a}}"),
        object("PersistentVolumeClaim", "data-bound-0", "spec: {volumeName: a}"),
        set("bound"),
        set("unbound"),
        web("", ""),
        object("HorizontalPodAutoscaler", "web", scaler).replace("v1", "autoscaling/v2"),
        object("Pod", "bare", "spec: {containers: [{name: a, image: first}]}"),
    ];
    let mut state = older();
    state.version = "0.10.0";
    apply(&mut state, &all.concat());
    let text = all.concat().replace("first", "second");
    let before = apply(&mut state, &text).services;
    assert_eq!(beyond(Format::Eleventh, &before), None);
    state.version = "0.11.0";
    let after = apply(&mut state, &text).services;
    assert_eq!((before.len(), after.len()), (4, 4));
    for (old, new) in before.iter().zip(&after) {
        assert_eq!(
            (&old.task_template, &old.slot_volumes),
            (&new.task_template, &new.slot_volumes)
        );
    }
    assert!(after.iter().any(|it| it.autoscale.is_some_and(|it| it.rules.is_some())));
}
