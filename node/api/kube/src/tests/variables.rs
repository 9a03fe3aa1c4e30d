//! The variables of containers.

use super::State;
use super::{apply, change, container, object, request, service, web};

#[test]
fn binary_data_does_not_become_variables() {
    let map = object("ConfigMap", "c", "data: {A: a}, binaryData: {store: '//4=', B: 'Yg=='}");
    let service = service(&(web("envFrom: [{configMapRef: {name: c}}]", "") + &map));
    assert_eq!(container(&service).program.env.keys().collect::<Vec<_>>(), ["A"]);
    let text = web("env: [{name: B, valueFrom: {configMapKeyRef: {name: c, key: B}}}]", "") + &map;
    let refused = change(&mut State::default(), &request(&text).expect("is read"));
    assert!(refused.is_err_and(|why| why.contains("is a key of binaryData")));
}

#[test]
fn the_containers_of_a_request_share_a_limit_for_their_variables() {
    let (a, b, args) = ("x".repeat(1000), "$(A)".repeat(200), ["'$(B)'"; 16].join(", "));
    let fields =
        format!("env: [{{name: A, value: {a}}}, {{name: B, value: '{b}'}}], args: [{args}]");
    let others = [1, 2, 3, 4, 5].map(|it| format!("{{name: c{it}, image: app, {fields}}}"));
    let text = web(&fields, &format!("initContainers: [{}]", others.join(", ")));
    let refused = change(&mut State::default(), &request(&text).expect("is read"));
    assert!(
        refused.is_err_and(|why| why.contains("request's variables expand to more than 16 MiB"))
    );
}

#[test]
fn only_references_get_the_value_of_a_secret() {
    let fields = "envFrom: [{configMapRef: {name: c}}], args: ['$(P) $$(P) $$$(P) $(MAP) $(BOTH)'], env: [\
        {name: EARLY, value: '$(P)'}, {name: P, valueFrom: {secretKeyRef: {name: s, key: P}}}, \
        {name: BOTH, value: '$(EARLY)-$(P)'}]";
    let map = object("ConfigMap", "c", "data: {MAP: '$(P) $$(P) $$(Q)'}");
    let service = service(&(web(fields, "") + &map + &object("Secret", "s", "stringData: {P: p}")));
    let program = &container(&service).program;
    assert_eq!(program.env["MAP"], "$$(P) $$$$(P) $$(Q)");
    assert_eq!(program.env["EARLY"], "$$(P)");
    assert_eq!(program.env["BOTH"], "$$(P)-$(P)");
    assert_eq!(program.command, ["$(P) $$(P) $$$(P) $$(P) $$$$(P) $$(Q) $$(P)-$(P)"]);
}

#[test]
fn a_reference_to_a_secret_that_is_not_expanded_gets_a_warning() {
    for (fields, want) in [
        ("env: [{name: P, value: '$(P)-x'}]", "$(P) is not expanded in P"),
        ("volumeMounts: [{name: v, mountPath: /v, subPathExpr: '$(P)'}]", "a path cannot have"),
    ] {
        let fields = format!("envFrom: [{{secretRef: {{name: s}}}}], {fields}");
        let pods = web(&fields, "volumes: [{name: v, hostPath: {path: /srv}}]");
        let text = pods + &object("Secret", "s", "stringData: {P: p}");
        let warnings = apply(&mut State::default(), &text).warnings;
        assert!(warnings.iter().any(|it| it.reason.contains(want)), "{warnings:?}");
    }
}
