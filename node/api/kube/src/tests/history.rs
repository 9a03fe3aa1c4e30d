//! The revisions of a workload, as `kubectl rollout history` shows them. This includes the revisions that result
//! from *native* changes, which are made with `swarm service`.

use serde_json::{Value as Json, json};
use swarm_model::mount::{BindSource, Mount, MountSource, VolumeSource};
use swarm_model::port::{Port, Protocol, PublishMode};
use swarm_model::probe::{Check, Probe};
use swarm_model::resource::ResourceSpec;
use swarm_model::runtime::RuntimeSpec;
use swarm_model::task_template::TaskTemplate;
use swarm_model::units::{Bytes, MilliCpu};

use super::State;
use super::{apply, change, object, request, web};
use crate::{History, Recorded, Request, Revision, set_template, template_of};

fn recorded(state: &State) -> Json {
    let records =
        state.resources.all().values().filter_map(|it| Recorded::of(&it.spec, &Default::default()));
    records.map(|it| it.json).find(|it| it["kind"] == "Deployment").expect("is recorded")
}

fn revisions(state: &State) -> Vec<Revision> {
    History::of(&recorded(state), &state.view()).revisions(Some(&state.services[0].task_template))
}

/// The number of each revision, followed by the first argument of its container, like `1a 2b`.
fn summary(state: &State) -> String {
    let line = |it: &Revision| {
        let argument = it.template["spec"]["containers"][0]["args"][0].as_str();
        format!("{}{}", it.number, argument.expect("has an argument"))
    };
    revisions(state).iter().map(line).collect::<Vec<_>>().join(" ")
}

fn version(argument: &str) -> String {
    web(&format!("args: [{argument}]"), "")
}

#[test]
fn a_template_that_returns_gets_the_next_number() {
    let mut state = State::default();
    for (argument, want) in
        [("a", "1a"), ("a", "1a"), ("b", "1a 2b"), ("c", "1a 2b 3c"), ("a", "2b 3c 4a")]
    {
        apply(&mut state, &version(argument));
        assert_eq!(summary(&state), want);
    }
    (0..12).for_each(|at| drop(apply(&mut state, &version(&format!("v{at}")))));
    let numbers: Vec<u64> = revisions(&state).iter().map(|it| it.number).collect();
    assert_eq!(numbers, (6..=16).collect::<Vec<_>>());
    let delete = Request { delete: true, ..request(&version("a")).expect("is read") };
    change(&mut state, &delete).expect("is deleted");
    assert_eq!(state.resources.all().len(), 0);
}

#[test]
fn a_changed_config_map_keeps_the_revisions() {
    let mut state = State::default();
    let map = |value| object("ConfigMap", "map", &format!("data: {{A: {value}}}"));
    let uses = |it| web(&format!("args: [{it}], envFrom: [{{configMapRef: {{name: map}}}}]"), "");
    for text in [map("x"), uses("a"), uses("b"), map("z")] {
        apply(&mut state, &text);
    }
    assert_eq!(summary(&state), "1a 2b");
}

#[test]
fn a_template_that_a_client_has_reformatted_is_the_same_revision() {
    let mut state = State::default();
    let first = apply(&mut state, &web("resources: {limits: {cpu: 0.5}}", ""));
    let second = apply(&mut state, &web("resources: {limits: {cpu: 500m}, requests: {}}", ""));
    assert_eq!((first.services, revisions(&state).len()), (second.services, 1));
}

#[test]
fn a_native_rollback_is_the_newest_revision() {
    let mut state = State::default();
    let first = apply(&mut state, &version("a")).services;
    apply(&mut state, &version("b"));
    state.services = first;
    assert_eq!(summary(&state), "2b 3a");
    apply(&mut state, &version("c"));
    assert_eq!(summary(&state), "2b 3a 4c");
}

#[test]
fn native_changes_are_shown_and_can_be_applied_without_new_pods() {
    let mut state = State::default();
    let fields = "args: [a], envFrom: [{configMapRef: {name: map}}], \
        env: [{name: KEPT, value: $(A)}, {name: GONE, value: x}, {name: SET, value: x}]";
    apply(&mut state, &(object("ConfigMap", "map", "data: {A: b}") + &web(fields, "")));
    let task = &mut state.services[0].task_template;
    task.resources.limits.memory = Some(Bytes(64 << 20));
    task.resources.reservations.cpu = MilliCpu(250);
    let RuntimeSpec::Container(container) = &mut task.runtime else { panic!("not a container") };
    container.image = "app:2".to_owned();
    container.program.command = vec!["b".to_owned(), "$$".to_owned()];
    container.program.env.remove("GONE");
    container.program.env.extend(["SET", "NEW"].map(|it| (it.to_owned(), "z".to_owned())));
    let (live, shown) = (task.clone(), revisions(&state).remove(1).template);
    let want = json!({
        "name": "main", "image": "app:2", "args": ["b", "$$"], "envFrom": [{"configMapRef": {"name": "map"}}],
        "env": [{"name": "KEPT", "value": "$(A)"}, {"name": "SET", "value": "z"}, {"name": "NEW", "value": "z"}],
        "resources": {"limits": {"memory": "64Mi"}, "requests": {"cpu": "250m", "memory": "0"}},
    });
    assert_eq!(shown["spec"]["containers"][0], want);
    let mut workload = recorded(&state);
    set_template(&mut workload, &shown);
    for _twice in 0..2 {
        assert_eq!(apply(&mut state, &workload.to_string()).services[0].task_template, live);
        assert_eq!(summary(&state), "1a 2b");
    }
}

#[test]
fn the_digest_that_the_cluster_adds_to_an_image_is_no_change() {
    let mut state = State::default();
    apply(&mut state, &version("a").replace("image: app", "image: docker.io/library/app"));
    for image in state.services[0].task_template.runtime.images_mut() {
        *image = format!("app:latest@sha256:{}", "0".repeat(64));
    }
    assert_eq!(summary(&state), "1a");
}

/// Replaces the mounts, probes, ports and constraints of a task, as `swarm service update` can.
fn rearrange(task: &mut TaskTemplate) {
    let bind = BindSource { path: "/srv".to_owned(), create: true, ..BindSource::default() };
    let mount = Mount { target: "/data".to_owned(), source: MountSource::Bind(bind) };
    task.runtime.program_mut().mounts = vec![mount];
    task.health = Some(Probe::new(Check::Tcp { port: 80 }));
    let (protocol, mode) = (Protocol::Tcp, PublishMode::Host);
    task.ports = vec![Port { protocol, target: 80, published: 8080, mode }];
    let rules = ["node.labels.disk==ssd", "node.role!=manager"];
    task.placement.constraints = rules.iter().map(|it| it.parse().unwrap()).collect();
    task.placement.max_replicas_per_node = 1;
}

#[test]
fn native_mounts_probes_ports_and_constraints_are_shown_and_can_be_applied_without_new_pods() {
    let mut state = State::default();
    let container = "args: [a], ports: [{name: http, containerPort: 80}], \
        volumeMounts: [{name: old, mountPath: /old}]";
    apply(&mut state, &web(container, "nodeName: n1\n      volumes: [{name: old, emptyDir: {}}]"));
    rearrange(&mut state.services[0].task_template);
    let (live, shown) =
        (state.services[0].task_template.clone(), revisions(&state).remove(1).template);
    let (spec, first) = (&shown["spec"], &shown["spec"]["containers"][0]);
    assert_eq!(first["ports"], json!([{"name": "http", "containerPort": 80, "hostPort": 8080}]));
    assert_eq!(first["livenessProbe"]["tcpSocket"]["port"], 80);
    let volume = &spec["volumes"][1];
    assert_eq!(first["volumeMounts"], json!([{"name": volume["name"], "mountPath": "/data"}]));
    assert_eq!(volume["hostPath"]["path"], "/srv");
    assert_eq!((&spec["nodeSelector"], spec.get("nodeName")), (&json!({"disk": "ssd"}), None));
    let mut workload = recorded(&state);
    set_template(&mut workload, &shown);
    for _twice in 0..2 {
        assert_eq!(apply(&mut state, &workload.to_string()).services[0].task_template, live);
        assert_eq!(summary(&state), "1a 2a");
    }
}

#[test]
fn a_named_volume_without_a_claim_is_only_shown_for_a_native_service() {
    let mut state = State::default();
    apply(&mut state, &version("a"));
    let volume = VolumeSource { name: "data".to_owned(), ..VolumeSource::default() };
    let mount = Mount { target: "/data".to_owned(), source: MountSource::Volume(volume) };
    state.services[0].task_template.runtime.program_mut().mounts.push(mount);
    assert_eq!(summary(&state), "1a");
    let native = template_of(&state.services[0], &state.services[0].task_template);
    assert_eq!(native["spec"]["volumes"][0]["persistentVolumeClaim"]["claimName"], "data");
}

#[test]
fn parts_of_an_edited_record_that_have_the_wrong_shape_are_read_as_null() {
    let mut state = State::default();
    apply(&mut state, &version("a"));
    let record = &state.resources.of_kind("Deployment", None).next().unwrap().spec;
    let stored: Json = serde_json::from_str(&record.body).unwrap();
    assert_eq!(recorded(&state), stored);
    for pointer in
        ["/spec", "/spec/selector", "/spec/template/metadata", "/spec/template/spec/containers/0"]
    {
        for wrong in [json!("text"), json!(5), json!([1])] {
            let mut edited = stored.clone();
            *edited.pointer_mut(pointer).unwrap() = wrong;
            let body = edited.to_string().into();
            let read = Recorded::of(&ResourceSpec { body, ..record.clone() }, &Default::default())
                .unwrap();
            assert_eq!(read.json.pointer(pointer), Some(&Json::Null), "{pointer}");
        }
    }
}
