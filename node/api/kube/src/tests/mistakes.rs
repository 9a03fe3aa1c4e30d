//! Bad input is refused with file, line and field.

use super::State;
use super::{apply, change, object, request, service, web};

fn refusal(text: &str) -> String {
    request(text).and_then(|it| change(&mut State::default(), &it)).expect_err("is refused")
}

#[test]
fn mistakes_have_their_place_and_their_cure() {
    let at = "a.yaml, line 10: Deployment/web: spec.template.spec.containers[0].";
    for (text, want) in [
        (web("comand: [x]", ""), format!("{at}comand: unknown field: did you mean command?")),
        (
            web("resources: {limits: {memory: 128m}}", ""),
            format!("{at}resources.limits.memory: must be at least 4Ki: the suffix m means thousandths, and Mi means mebibytes"),
        ),
        (
            web("resources: {limits: {cpu: 1}, requests: {cpu: 2}}", ""),
            format!("{at}resources.limits.cpu: the limit must not be below its request for cpu"),
        ),
        (web("args: x", ""), format!("{at}args: must be a list, not \"x\"")),
        (web("ports: [{name: a}]", ""), format!("{at}ports[0].containerPort: is required")),
        (
            web("resources: {limits: {memory: 1GB}}", ""),
            format!("{at}resources.limits.memory: must be a quantity like 500m, 2 or 128Mi, not \"1GB\""),
        ),
        (
            web("envFrom: [{secretRef: {name: db}}]", ""),
            format!("{at}envFrom[0].secretRef.name: needs Secret/db: apply it first, or in the same command"),
        ),
        (
            web("", "").replace("apps/v1", "extensions/v1beta1"),
            "a.yaml, line 1: Deployment/web: apiVersion: extensions/v1beta1 was removed from Kubernetes: use apps/v1".into(),
        ),
        (
            object("Secret", "db", "data: {pass: swordfish}"),
            "a.yaml, line 1: Secret/db: data.pass: is not base64: encode it, or move it to stringData".into(),
        ),
    ] {
        assert_eq!(refusal(&text), want);
    }
}

#[test]
fn what_would_change_the_meaning_is_refused_by_name() {
    let twice = web("", "") + &web("tty: true", "");
    for (text, want) in [
        (web("", "schedulerName: other"), "spec.schedulerName: not supported"),
        (web("", "volumes: [{name: a, nfs: {server: b}}]"), "volumes[0].nfs.path: is required"),
        (web("lifecycle: {postStart: {}}", ""), "postStart: needs one of"),
        (web("", "restartPolicy: Never"), "must be Always in a Deployment"),
        (
            web("", "").replace("Labels: {app: web}", "Labels: {app: other}"),
            "does not select the labels",
        ),
        (object("Service", "a", "spec: {type: ExternalName}"), "spec.externalName: is required"),
        (
            object("Service", "a", "spec: {}").replace("v1", "networking.k8s.io/v1"),
            "does not exist in networking.k8s.io/v1",
        ),
        (object("ConfigMap", "a, labels: {b: c d}", ""), "metadata.labels.b: must have at most 63"),
        (
            web("", "").replace(
                "replicas: 2",
                "strategy: {rollingUpdate: {maxSurge: 0, maxUnavailable: 0%}}",
            ),
            "maxUnavailable: must not be 0",
        ),
        (object("Servce", "a", "spec: {}"), "did you mean Service?"),
        (object("ConfigMap", "A_b", "data: {}"), "metadata.name: must have at most 253 lower-case"),
        ("services: {web: {}}".to_owned(), "it has no apiVersion"),
        ("apiVersion: v1\nkind: Pod\nspec: {{ .Values.spec }}".to_owned(), "`helm template`"),
        (object("Secret", "a", &format!("data: {{a: {}}}", crate::HIDDEN)), "is a placeholder"),
        (twice, "line 13: Deployment/web: is declared twice, first in a.yaml, line 1"),
    ] {
        let refusal = refusal(&text);
        assert!(refusal.contains(want), "{refusal}");
    }
}

#[test]
fn a_malformed_expression_of_a_selector_is_refused() {
    for (rule, want) in [
        ("operator: NotIn", "values: is required"),
        ("operator: Exists, values: [web]", "values: must be empty"),
        ("operator: Gt, values: ['1']", "operator: must be In"),
    ] {
        let selector = format!("matchExpressions: [{{key: app, {rule}}}]");
        let refusal = refusal(&web("", "").replace("matchLabels: {app: web}", &selector));
        assert!(refusal.contains(&format!("selector.matchExpressions[0].{want}")), "{refusal}");
    }
}

#[test]
fn fields_without_effect_get_a_warning_unless_they_are_empty() {
    let text = web("", "overhead: {cpu: 1}\n      resourceClaims: []\n      imagePullSecrets: []");
    let warnings = apply(&mut State::default(), &text).warnings;
    let paths: Vec<_> = warnings.iter().map(|it| (it.line, it.path.as_str())).collect();
    assert_eq!(paths, [(11, "spec.template.spec.overhead")]);
}

#[test]
fn a_service_that_is_not_from_a_manifest_is_not_taken_over() {
    let mut own = service(&web("", ""));
    own.owner.resource = None;
    let mut state = State { services: vec![own], ..State::default() };
    let refused = change(&mut state, &request(&web("", "")).expect("is read"))
        .expect_err("the name is taken");
    assert!(refused.contains("service web exists, and was not made from a manifest"), "{refused}");
}

#[test]
fn objects_that_aim_at_a_service_without_a_manifest_name_the_command_to_use() {
    let mut own = service(&web("", ""));
    own.owner.resource = None;
    let mut state = State { services: vec![own], ..State::default() };
    let front = |labels: &str| {
        object("Service", "a", &format!("spec: {{selector: {{{labels}}}, ports: [{{port: 80}}]}}"))
    };
    let autoscaler = "spec: {scaleTargetRef: {kind: Deployment, name: web}, maxReplicas: 2}";
    let budget = "spec: {minAvailable: 1, selector: {matchLabels: {swarm.service: web}}}";
    for (text, option) in [
        (front("swarm.service: web"), "--publish-add"),
        (
            object("HorizontalPodAutoscaler", "a", autoscaler).replace("v1", "autoscaling/v1"),
            "--autoscale",
        ),
        (object("PodDisruptionBudget", "a", budget).replace("v1", "policy/v1"), "--min-available"),
    ] {
        let refused =
            change(&mut state, &request(&text).expect("is read")).expect_err("is refused");
        assert!(refused.contains("native service web") && refused.contains(option), "{refused}");
    }
    let warnings = apply(&mut state, &front("app: web")).warnings;
    assert!(warnings[0].reason.contains("native service web"), "{warnings:?}");
}

#[test]
fn huge_input_is_refused() {
    let many: String = (0..10_000).map(|it| object("Namespace", &format!("n{it}"), "")).collect();
    assert!(refusal(&many).starts_with("a.yaml, line 1001: 10000 objects are more than the 500"));
    let aliases = (1..10)
        .map(|it| format!("a{it}: &a{it} [{}]\n", vec![format!("*a{}", it - 1); 9].join(",")));
    let aliases = format!("apiVersion: v1\na0: &a0 x\n{}", aliases.collect::<String>());
    assert!(refusal(&aliases).contains("values, with aliases"));
    let doubled: String =
        (1..64).map(|it| format!("{{name: V{it}, value: '$(V{0})$(V{0})'}},", it - 1)).collect();
    assert!(
        request(&web(&format!("env: [{{name: V0, value: x}}, {doubled}]"), ""))
            .and_then(|it| change(&mut super::older(), &it))
            .is_err_and(|why| why.contains("is too long"))
    );
}

#[test]
fn a_service_is_pending_for_a_taken_port_before_its_pods_exist() {
    let outside = |name: &str, protocol: &str| {
        let port = format!("{{port: 80, targetPort: http, protocol: {protocol}}}");
        let spec = format!("spec: {{type: LoadBalancer, selector: {{app: web}}, ports: [{port}]}}");
        object("Service", name, &spec)
    };
    let mut state = State::default();
    for (name, protocol) in [("a", "TCP"), ("a", "TCP"), ("b", "UDP")] {
        apply(&mut state, &outside(name, protocol));
    }
    let pending = apply(&mut state, &outside("c", "TCP")).warnings.remove(0);
    assert_eq!(pending.reason, "the Service is pending: port 80/tcp is in use by Service/a");
}

#[test]
fn a_kustomization_without_a_kind_is_recognised_by_its_file() {
    let found = crate::read("k8s/kustomization.yaml", "resources: [a.yaml]", "default");
    assert!(found.is_err_and(|it| it.reason.contains("kubectl kustomize DIR")));
}
