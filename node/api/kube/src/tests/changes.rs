//! Changes of existing objects: immutable fields, pauses, and objects that depend on others.

use swarm_model::update::Hold;

use super::State;
use super::{apply, balancer, change, object, request, selects, service, web};
use crate::Request;

const POD: &str = "template: {spec: {restartPolicy: Never, containers: [{name: a, image: a}]}}";

fn batch(kind: &str, metadata: &str, spec: &str) -> String {
    object(kind, metadata, &format!("spec: {{{spec}}}")).replacen("v1", "batch/v1", 1)
}

fn cron_job(fields: &str) -> String {
    batch(
        "CronJob",
        "a",
        &format!("schedule: '@daily', jobTemplate: {{spec: {{{POD}}}}}, {fields}"),
    )
}

fn with_spec(workload: &str, fields: &str) -> String {
    workload.replace("replicas: 2", fields)
}

/// The error message for applying `new` to a cluster that has `old`; empty if `new` is accepted.
fn refusal(old: &str, new: &str) -> String {
    let mut state = State::default();
    apply(&mut state, old);
    change(&mut state, &request(new).expect("is read")).err().unwrap_or_default()
}

#[test]
fn immutable_fields_are_refused_by_name() {
    let of_kind = |kind| with_spec(&web("", ""), "").replace("Deployment", kind);
    let set = |fields| with_spec(&web("", ""), fields).replace("Deployment", "StatefulSet");
    let frozen = |fields| object("ConfigMap", "c", fields);
    let claim = |spec| object("PersistentVolumeClaim", "c", spec);
    let job = |selector| batch("Job", "a", &format!("{POD}, {selector}"));
    let mut cases = vec![
        (job(""), job("selector: {matchLabels: {a: b}}"), "spec.selector"),
        (job(""), job("completions: 4"), "spec.completions"),
        (set("serviceName: a"), set("serviceName: b"), "spec.serviceName"),
        (
            set(""),
            set("volumeClaimTemplates: [{metadata: {name: a}, spec: {}}]"),
            "spec.volumeClaimTemplates",
        ),
        (claim("spec: {storageClassName: a}"), claim("spec: {}"), "spec.storageClassName"),
        (frozen("immutable: true, data: {a: b}"), frozen("immutable: true"), "data"),
        (frozen("immutable: true"), frozen(""), "immutable"),
        (object("Secret", "s", ""), object("Secret", "s", "type: other"), "type"),
        (
            object("Secret", "s", "immutable: true, stringData: {a: b}"),
            object("Secret", "s", "immutable: true, stringData: {c: b}"),
            "data",
        ),
    ];
    for kind in ["Deployment", "ReplicaSet", "DaemonSet", "StatefulSet"] {
        let old = of_kind(kind);
        cases.push((old.clone(), old.replace("app: web", "app: other"), "spec.selector"));
    }
    for (old, new, field) in cases {
        assert_eq!(refusal(&old, &old), "");
        let refusal = refusal(&old, &new);
        assert!(refusal.contains(&format!(": {field}: field is immutable")), "{new}: {refusal}");
    }
    assert_eq!(refusal(&job(""), &job("selector: {matchLabels: {job-name: a}}")), "");
    assert_eq!(refusal(&job(""), &job("completions: 1")), "");
    assert_eq!(refusal(&job(""), &job("completions: 4").replace("image: a", "image: b")), "");
    assert!(refusal("", &job("completions: 0")).ends_with("spec.completions: must be at least 1"));
    let padded = web("", "").replace("{matchLabels:", "{matchExpressions: [], matchLabels:");
    assert_eq!(refusal(&web("", ""), &padded), "");
}

#[test]
fn a_workload_whose_service_was_removed_may_return_with_another_selector() {
    let mut state = State::default();
    apply(&mut state, &web("", ""));
    state.services.clear();
    assert_eq!(apply(&mut state, &web("", "").replace("app: web", "app: b")).services.len(), 1);
}

#[test]
fn a_new_paused_deployment_has_no_service_until_it_is_resumed() {
    let (paused, mut state) = (with_spec(&web("", ""), "paused: true"), State::default());
    let hold = |state: &State| state.services[0].update.hold;
    assert_eq!(apply(&mut state, &paused).warnings[0].path, "spec.paused");
    apply(&mut state, &object("ConfigMap", "other", ""));
    assert!(state.services.is_empty());
    apply(&mut state, &web("", ""));
    assert_eq!(hold(&state), None);
    let template = state.services[0].task_template.clone();
    apply(&mut state, &paused);
    assert_eq!(hold(&state), Some(Hold::All));
    assert_eq!(state.services[0].task_template, template);
}

#[test]
fn the_pace_of_a_first_rollout_needs_no_warning() {
    let fields =
        ["minReadySeconds: 8", "progressDeadlineSeconds: 8"].map(|it| with_spec(&web("", ""), it));
    for text in fields.into_iter().chain([web("", "").replace("Deployment", "StatefulSet")]) {
        assert_eq!(apply(&mut State::default(), &text).warnings, []);
    }
}

#[test]
fn partitions_and_suspensions_reach_the_spec() {
    let partition = "updateStrategy: {rollingUpdate: {partition: 2}}";
    let set = with_spec(&web("", ""), partition).replace("Deployment", "StatefulSet");
    assert_eq!(service(&set).update.hold, Some(Hold::UpTo(2)));
    let job = |fields| batch("Job", "a", &format!("{POD}, {fields}"));
    for (text, want) in [
        (job("suspend: true"), true),
        (job("parallelism: 0"), true),
        (job("suspend: false"), false),
        (cron_job("suspend: true"), true),
        (cron_job(""), false),
    ] {
        assert_eq!(service(&text).job.suspend, want, "{text}");
    }
    assert!(service(&job("suspend: true, activeDeadlineSeconds: 9")).job.suspend);
    assert!(refusal("", &set.replace("StatefulSet", "DaemonSet")).contains("only a StatefulSet"));
}

#[test]
fn a_new_backoff_limit_applies_to_the_running_job() {
    let job = |limit: u32| batch("Job", "a", &format!("{POD}, backoffLimit: {limit}"));
    let mut state = State::default();
    apply(&mut state, &job(1));
    let task = state.services[0].task_template.clone();
    for limit in [0, 2] {
        apply(&mut state, &job(limit));
        assert_eq!(state.services[0].run_rules.as_ref().unwrap().max_failures, Some(limit));
        assert_eq!(state.services[0].task_template, task);
    }
}

#[test]
fn only_a_new_pod_template_gives_a_job_the_new_values_of_a_config_map() {
    let pod = POD.replace("image: a", "image: a, envFrom: [{configMapRef: {name: c}}]");
    let job = |fields: &str| batch("Job", "a", &format!("{pod}, {fields}"));
    let settings = |value: &str| object("ConfigMap", "c", &format!("data: {{A: {value}}}"));
    let mut state = super::older();
    let first = apply(&mut state, &(job("") + &settings("old"))).services.remove(0).task_template;
    apply(&mut state, &settings("new"));
    for fields in ["", "suspend: true", "suspend: false", "ttlSecondsAfterFinished: 9"] {
        apply(&mut state, &job(fields));
        assert_eq!(state.services[0].task_template, first, "{fields}");
        assert_eq!(state.services[0].job.suspend, fields == "suspend: true");
    }
    let delete =
        Request { delete: true, may_wait: true, ..request(&settings("new")).expect("is read") };
    change(&mut state, &delete).expect("is deleted");
    let label = job("").replace("name: a}", "name: a, labels: {x: z}}");
    change(&mut state, &Request { may_wait: true, ..request(&label).expect("is read") })
        .expect("is recorded");
    apply(&mut state, &settings("newer"));
    assert_eq!(state.services[0].task_template, first);
    apply(&mut state, &job("").replace("image: a", "image: b"));
    assert_eq!(super::container(&state.services[0]).program.env["A"], "newer");
}

#[test]
fn a_job_from_a_cron_job_is_deleted_with_it() {
    let owned = batch("Job", "b, ownerReferences: [{kind: CronJob, name: a, uid: x}]", POD);
    let mut state = State::default();
    let changes = apply(&mut state, &(cron_job("") + &owned + &batch("Job", "c", POD)));
    assert_eq!(changes.warnings, []);
    let delete = Request { delete: true, ..request(&cron_job("")).expect("is read") };
    change(&mut state, &delete).expect("is deleted");
    assert_eq!(state.services.iter().map(|it| it.name.as_str()).collect::<Vec<_>>(), ["c"]);
}

#[test]
fn a_workload_that_may_wait_also_waits_for_a_key() {
    let pods = web("env: [{name: A, valueFrom: {configMapKeyRef: {name: c, key: a}}}]", "");
    let mut state = super::older();
    apply(&mut state, &object("ConfigMap", "c", ""));
    let waits = Request { may_wait: true, ..request(&pods).expect("is read") };
    assert!(change(&mut state, &waits).expect("is recorded").services.is_empty());
    assert_eq!(apply(&mut state, &object("ConfigMap", "c", "data: {a: b}")).services.len(), 1);
}

#[test]
fn a_service_leaves_out_the_pods_without_its_named_port() {
    let front = "spec: {selector: {app: web}, ports: [{port: 80, targetPort: http}]}";
    let pods = web("ports: [{name: http, containerPort: 8080}]", "");
    let test = "spec: {restartPolicy: Never, containers: [{name: a, image: a}]}";
    let mut state = State::default();
    apply(&mut state, &(pods + &object("Service", "front", front)));
    let changes = apply(&mut state, &object("Pod", "test, labels: {app: web}", test));
    assert_eq!(changes.services.len(), 1, "the Deployment is not declared again");
    let label = balancer(&state).ports[0].target_label.clone().expect("the port has a name");
    let ports = state
        .services
        .iter()
        .map(|it| it.task_template.runtime.container()?.labels.get(&label).cloned());
    assert_eq!(ports.collect::<Vec<_>>(), [Some("8080".to_owned()), None]);
}

#[test]
fn a_service_without_a_selector_selects_nothing() {
    let mut state = State::default();
    let text = web("", "") + &object("Service", "a", "spec: {ports: [{port: 1}]}");
    assert_eq!(apply(&mut state, &text).warnings, []);
    assert!(!selects(&state, &state.services[0]));
}

#[test]
fn new_metadata_moves_a_service_and_replaces_no_pod() {
    let pod = |metadata: &str| {
        object("Pod", &format!("a, {metadata}"), "spec: {containers: [{name: a, image: a}]}")
    };
    let mut state = State::default();
    let first = apply(&mut state, &pod("labels: {old: x}")).services.remove(0).task_template;
    apply(&mut state, &pod("labels: {new: x}, annotations: {note: x}"));
    assert_eq!(state.services[0].task_template, first);
    let front = object("Service", "front", "spec: {selector: {new: x}, ports: [{port: 80}]}");
    apply(&mut state, &front);
    assert!(selects(&state, &state.services[0]));
    assert_eq!(state.services[0].task_template, first);
    apply(&mut state, &pod("labels: {old: x}"));
    assert!(!selects(&state, &state.services[0]));
}

#[test]
fn a_changed_config_map_or_secret_does_not_run_a_job_again() {
    let values = |value: &str| {
        object("ConfigMap", "c", &format!("data: {{A: {value}}}"))
            + &object("Secret", "s", &format!("stringData: {{B: {value}}}"))
    };
    let uses = "image: a, envFrom: [{configMapRef: {name: c}}, {secretRef: {name: s}}]";
    for (job, changed) in [(batch("Job", "a", POD), 0), (cron_job(""), 1)] {
        let mut state = super::older();
        apply(&mut state, &(values("one") + &job.replace("image: a", uses)));
        assert_eq!(apply(&mut state, &values("two")).services.len(), changed);
    }
}

#[test]
fn the_second_workload_of_a_name_keeps_its_kind_in_the_name_of_its_service() {
    let (mut state, set) = (State::default(), web("", "").replace("Deployment", "StatefulSet"));
    let both = apply(&mut state, &(web("", "") + &set)).services;
    assert_eq!(Vec::from_iter(both.iter().map(|it| it.name.as_str())), ["web", "web_statefulset"]);
    change(&mut state, &Request { delete: true, ..request(&web("", "")).unwrap() }).unwrap();
    assert_eq!(apply(&mut state, &set).services[0].name.as_str(), "web_statefulset");
}

#[test]
fn template_that_binds_persistent_volumes_keeps_its_class() {
    let set = |spec: &str| {
        let claims = format!("volumeClaimTemplates: [{{metadata: {{name: d}}, spec: {{{spec}}}}}]");
        let pods = web("volumeMounts: [{name: d, mountPath: /d}]", "");
        with_spec(&pods, &claims).replace("Deployment", "StatefulSet")
    };
    let [binding, plain, local] =
        ["storageClassName: ''", "", "storageClassName: local-path"].map(set);
    assert_eq!(refusal(&binding, &binding), "");
    assert_eq!(refusal(&plain, &local), "");
    for new in [plain, local] {
        let why = refusal(&binding, &new);
        assert!(why.contains("storageClassName: field is immutable"), "{why}");
    }
}
