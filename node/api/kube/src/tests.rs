//! Applies manifests to a simulated cluster state, and checks the resulting objects.

use self::state::State;
use swarm_model::balancer::BalancerSpec;
use swarm_model::container::ContainerSpec;
use swarm_model::kind::{Declaration as _, Kind};
use swarm_model::service::{ServiceMode, ServiceSpec};
use swarm_model::share::Share;

use crate::table::{SCALARS, TYPES};
use crate::{Changes, Request, matrix, read, translate};

mod changes;
mod claims;
mod history;
mod incremental;
mod mistakes;
mod pods;
mod state;
mod storage_terms;
mod upgrade;
mod variables;

/// Whether the balancer selects the tasks of a service.
fn selects(state: &State, service: &ServiceSpec) -> bool {
    let labels = &service.task_template.runtime.container().expect("a container").labels;
    let label = |key| service.task_metadata.labels.get(key).map_or(labels.get(key), Option::as_ref);
    balancer(state).selector.iter().all(|(key, value)| label(key) == Some(value))
}

/// A Deployment with two replicas. `container` and `pod` are additional fields of its container and pod spec.
fn web(container: &str, pod: &str) -> String {
    format!(
        "apiVersion: apps/v1\nkind: Deployment\nmetadata: {{name: web}}\nspec:\n  replicas: 2\n  \
         selector: {{matchLabels: {{app: web}}}}\n  template:\n    metadata: {{labels: {{app: web}}}}\n    spec:\n      \
         containers: [{{name: main, image: app, {container}}}]\n      {pod}\n---\n"
    )
}

/// An object of the core API.
fn object(kind: &str, name: &str, fields: &str) -> String {
    format!("{{apiVersion: v1, kind: {kind}, metadata: {{name: {name}}}, {fields}}}\n---\n")
}

fn request(text: &str) -> Result<Request, String> {
    let objects = read("a.yaml", text, "default").map_err(|it| it.to_string())?;
    Ok(Request { objects, ..Request::default() })
}

/// Translates `request` and applies the changes to `state`. The error has a line for each refusal.
fn change(state: &mut State, request: &Request) -> Result<Changes, String> {
    let lines =
        |all: Vec<_>| all.iter().map(ToString::to_string).collect::<Vec<String>>().join("\n");
    let changes = translate(request, &state.view()).map_err(lines)?;
    state.store(&changes);
    Ok(changes)
}

fn apply(state: &mut State, text: &str) -> Changes {
    change(state, &request(text).expect("is read")).unwrap_or_else(|why| panic!("{why}"))
}

fn service(text: &str) -> ServiceSpec {
    apply(&mut State::default(), text).services.remove(0)
}

/// A cluster with a member that knows no pods, for which the translation copies all values.
fn older() -> State {
    State { nodes: 1, ..State::default() }
}

fn older_service(text: &str) -> ServiceSpec {
    apply(&mut older(), text).services.remove(0)
}

fn container(service: &ServiceSpec) -> &ContainerSpec {
    service.task_template.runtime.container().expect("is a container")
}

fn balancer(state: &State) -> &BalancerSpec {
    state.objects.iter().find_map(BalancerSpec::of).expect("has a balancer")
}

#[test]
fn a_service_finds_its_pods_and_their_named_port_in_either_order() {
    let pods = web("ports: [{name: http, containerPort: 8080}]", "");
    let front = object(
        "Service",
        "front",
        "spec: {type: NodePort, selector: {app: web}, ports: [{port: 80, targetPort: http}]}",
    );
    let mut published = Vec::new();
    for order in [[&pods, &front], [&front, &pods]] {
        let mut state = State::default();
        apply(&mut state, order[0]);
        let second = apply(&mut state, order[1]);
        assert_eq!(second.services.is_empty(), order[1] == &front, "a Service replaces no pods");
        let balancer = balancer(&state);
        assert!(selects(&state, &state.services[0]));
        assert_eq!(balancer.hostname.as_deref(), Some("front.default.svc"));
        assert_eq!((balancer.ports[0].port, balancer.ports[0].target_port), (80, 8080));
        published.push(balancer.ports[0].published_port.expect("has a node port"));
    }
    assert!(published[0] == published[1] && (30000..32768).contains(&published[0]));
}

#[test]
fn a_service_selects_only_in_its_namespace() {
    let front = object(
        "Service",
        "front, namespace: shop",
        "spec: {selector: {app: web}, ports: [{port: 80}]}",
    );
    let mut state = State::default();
    apply(&mut state, &(web("", "") + &front));
    assert!(!selects(&state, &state.services[0]));
    assert_eq!(balancer(&state).name.as_str(), "front.shop");
}

#[test]
fn a_later_config_map_changes_its_users_but_not_their_scale() {
    let settings = |value| object("ConfigMap", "settings", &format!("data: {{A: {value}}}"));
    let mut state = older();
    apply(
        &mut state,
        &(web("envFrom: [{configMapRef: {name: settings}}]", "") + &settings("1.10")),
    );
    assert!(apply(&mut state, &settings("1.10")).services.is_empty());
    state.services[0].mode = ServiceMode::Replicated { replicas: 7 };
    let changed = apply(&mut state, &settings("010")).services.remove(0);
    assert_eq!(container(&changed).program.env["A"], "010");
    assert_eq!(changed.mode, ServiceMode::Replicated { replicas: 7 });
}

#[test]
fn claims_in_two_namespaces_do_not_share_a_persistent_volume() {
    let claim = |namespace: &str| {
        let name = format!("c, namespace: {namespace}");
        object("PersistentVolumeClaim", &name, "spec: {volumeName: pv}")
    };
    let spec = "spec: {capacity: {storage: 1Gi}, hostPath: {path: /srv}}";
    let text = object("PersistentVolume", "pv", spec) + &claim("a") + &claim("b");
    let changes = apply(&mut State::default(), &text);
    assert!(changes.resources.iter().filter_map(crate::binding::linked_name).eq(["pv", ""]));
    assert!(changes.objects.is_empty(), "the second claim waits");
}

#[test]
fn a_deployment_rounds_its_unavailable_pods_down() {
    let rolling = "replicas: 10\n  strategy: {rollingUpdate: {maxSurge: 0, maxUnavailable: 25%}}";
    assert_eq!(service(&web("", "").replace("replicas: 2", rolling)).update.parallelism, 2);
}

#[test]
fn values_of_secrets_are_only_in_secrets() {
    let meta = "db, annotations: {kubectl.kubernetes.io/last-applied-configuration: swordfish, \
        kapp.k14s.io/original: swordfish}";
    let secret =
        object("Secret", meta, "stringData: {pass: swordfish, old: x}, data: {key: c3dvcmRmaXNo}");
    let pods = web(
        "env: [{name: P, valueFrom: {secretKeyRef: {name: db, key: pass}}}, {name: URL, value: 'db://$(P)@db'}]",
        "",
    );
    let mut state = older();
    let changes = apply(&mut state, &(pods + &secret));
    let configs = changes.objects.iter().filter_map(swarm_model::config::ConfigSpec::of);
    let mut shown: String =
        configs.map(|it| String::from_utf8_lossy(it.data.as_slice()).into_owned()).collect();
    shown += &format!("{changes:?}");
    shown.extend(changes.resources.iter().map(|it| &*it.body));
    assert!(
        shown.contains("\"pass\"") && !shown.contains("swordfish") && !shown.contains("c3dv"),
        "{shown}"
    );
    let program = &container(&changes.services[0]).program;
    assert_eq!(
        (&*program.secrets[0].name, &*program.secrets[0].target),
        ("db.pass", "/.swarm/env/P")
    );
    assert_eq!(program.env["URL"], "db://$(P)@db");
    let again = apply(&mut state, &object("Secret", "db", "stringData: {pass: goldfish, key: k}"));
    assert_eq!(again.services.len(), 1, "the service that uses the Secret is updated");
    assert_eq!(again.removed, [state::id(Kind::Secret, "db.old")].into());
}

#[test]
fn autoscaler_and_budget_come_and_go() {
    let rules = "{apiVersion: autoscaling/v1, kind: HorizontalPodAutoscaler, metadata: {name: a}, spec: \
        {scaleTargetRef: {kind: Deployment, name: web}, minReplicas: 3, maxReplicas: 9}}\n---\n\
        {apiVersion: policy/v1, kind: PodDisruptionBudget, metadata: {name: b}, spec: \
        {maxUnavailable: 1, selector: {matchLabels: {app: web}}}}";
    let mut state = State::default();
    apply(&mut state, &web("", ""));
    let scaled = apply(&mut state, rules).services.remove(0);
    assert_eq!(scaled.autoscale.map(|it| (it.min, it.max, it.cpu_percent)), Some((3, 9, 80)));
    assert_eq!(scaled.min_available, Some(Share::Count(2)));
    let delete = Request { delete: true, ..request(rules).expect("is read") };
    let plain = change(&mut state, &delete).expect("is deleted").services.remove(0);
    assert_eq!((plain.autoscale, plain.min_available), (None, None));
}

#[test]
fn an_autoscaled_workload_keeps_its_number_of_pods_unless_the_request_sets_one() {
    let autoscaler = |max: u32| {
        format!(
            "{{apiVersion: autoscaling/v1, kind: HorizontalPodAutoscaler, metadata: {{name: a}}, spec: \
             {{scaleTargetRef: {{kind: Deployment, name: web}}, minReplicas: 2, maxReplicas: {max}}}}}"
        )
    };
    let pods = |replicas: &str| web("", "").replace("replicas: 2", replicas);
    let mut state = State::default();
    apply(&mut state, &web("", ""));
    state.services[0].mode = ServiceMode::Replicated { replicas: 7 };
    for (text, replicas, warnings) in [
        (autoscaler(9), 7, 0),
        (autoscaler(6), 6, 0),
        (pods(""), 6, 0),
        (pods("replicas: 4"), 4, 0),
        (pods("replicas: 1"), 2, 1),
    ] {
        assert_eq!(apply(&mut state, &text).warnings.len(), warnings, "{text}");
        assert_eq!(state.services[0].mode, ServiceMode::Replicated { replicas }, "{text}");
    }
}

#[test]
fn what_is_in_use_is_not_deleted_and_a_removed_service_does_not_return() {
    let settings = object("ConfigMap", "settings", "data: {A: a}");
    let mut state = State::default();
    apply(&mut state, &(web("envFrom: [{configMapRef: {name: settings}}]", "") + &settings));
    let delete = Request { delete: true, ..request(&settings).expect("is read") };
    let refused = change(&mut state, &delete).expect_err("is in use");
    assert!(refused.starts_with("in the cluster: Deployment/web: "), "{refused}");
    state.services.clear();
    let changes = apply(&mut state, &settings.replace("A: a", "A: b"));
    assert!(changes.services.is_empty());
    change(&mut state, &delete).expect("is no longer in use");
}

#[test]
fn a_workload_that_may_wait_starts_when_its_secret_is_there() {
    let pods = web("envFrom: [{secretRef: {name: db}}]", "");
    let mut state = older();
    let waits = Request { may_wait: true, ..request(&pods).expect("is read") };
    let changes = change(&mut state, &waits).expect("is recorded");
    assert!(
        changes.services.is_empty() && changes.warnings[0].reason.starts_with("needs Secret/db")
    );
    assert!(apply(&mut state, &object("ConfigMap", "other", "")).services.is_empty());
    assert_eq!(apply(&mut state, &object("Secret", "db", "stringData: {A: a}")).services.len(), 1);
}

#[test]
fn a_change_that_has_waited_takes_effect_with_its_replicas() {
    let pods =
        web("envFrom: [{configMapRef: {name: c}}]", "").replace("replicas: 2", "replicas: 5");
    for data in ["data: {A: a}", ""] {
        let mut state = older();
        apply(&mut state, &web("", ""));
        let waits = Request { may_wait: true, ..request(&pods).expect("is read") };
        assert!(change(&mut state, &waits).expect("is recorded").services.is_empty());
        apply(&mut state, &object("ConfigMap", "c", data));
        assert_eq!(state.services[0].mode, ServiceMode::Replicated { replicas: 5 });
        assert!(state.resources.all().values().all(|it| !it.spec.waits));
    }
}

#[test]
fn each_form_in_the_table_is_known() {
    let words = ["Always", "Default", "Filesystem", "IPv4", "Memory", "linux"];
    for field in TYPES.values().flatten() {
        let form = field.form.trim_start_matches(['[', ']', '{', '}']);
        let is_known = TYPES.contains_key(form) || SCALARS.contains(&form) || words.contains(&form);
        assert!(is_known || form.contains('|'), "{field:?}");
    }
}

/// With `SWARM_WRITE_DOCS=1`, this test rewrites the tables instead of checking them.
#[test]
fn the_manual_has_the_support_matrix() {
    const START: &str = "<!-- The rest is made from the table of fields. -->\n";
    let path = concat!(env!("CARGO_MANIFEST_DIR"), "/../../../docs/reference/kubernetes.md");
    let page = std::fs::read_to_string(path).expect("exists");
    let (text, tables) = page.split_once(START).expect("the page has the start marker");
    if std::env::var_os("SWARM_WRITE_DOCS").is_some() {
        return std::fs::write(path, [text, START, &matrix()].concat()).expect("is written");
    }
    assert!(tables == matrix(), "the tables are stale: run this test with SWARM_WRITE_DOCS=1");
}

#[test]
fn a_service_selects_the_pods_of_one_revision_by_its_hash() {
    let mut state = State::default();
    let old = apply(&mut state, &web("", "")).services.remove(0).task_template;
    let hash = crate::fingerprint::Fingerprint::of(&old).expect("is translated").hash;
    let spec = format!(
        "spec: {{selector: {{app: web, pod-template-hash: '{hash}'}}, ports: [{{port: 80}}]}}"
    );
    assert!(apply(&mut state, &object("Service", "web", &spec)).warnings.is_empty());
    apply(&mut state, &web("args: [new]", ""));
    assert_eq!(balancer(&state).selector["pod-template-hash"], hash);
}
