//! The variables of containers.

use super::{container, object, older_service, service, web};

#[test]
fn binary_data_does_not_become_variables() {
    let map = object("ConfigMap", "c", "data: {A: a}, binaryData: {store: '//4=', B: 'Yg=='}");
    let service = older_service(&(web("envFrom: [{configMapRef: {name: c}}]", "") + &map));
    assert_eq!(container(&service).program.env.keys().collect::<Vec<_>>(), ["A"]);
}

#[test]
fn a_variable_is_constant_only_if_the_order_does_not_matter() {
    let env = "env: [{name: A, value: a}, {name: B, value: '$(A)$(C)'}, {name: C, value: c}, {name: B, value: b}]";
    let service = service(&web(env, ""));
    assert_eq!(Vec::from_iter(container(&service).program.env.keys()), ["A"]);
    let own = &service.task_template.inputs().expect("is a pod").containers["main"];
    assert_eq!(Vec::from_iter(own.variables.iter().map(|it| &it.name)), ["B", "C", "B"]);
}

#[test]
fn only_references_get_the_value_of_a_secret() {
    let fields = "envFrom: [{configMapRef: {name: c}}], args: ['$(P) $$(P) $$$(P) $(MAP) $(BOTH)'], env: [\
        {name: EARLY, value: '$(P)'}, {name: P, valueFrom: {secretKeyRef: {name: s, key: P}}}, \
        {name: BOTH, value: '$(EARLY)-$(P)'}]";
    let map = object("ConfigMap", "c", "data: {MAP: '$(P) $$(P) $$(Q)'}");
    let service =
        older_service(&(web(fields, "") + &map + &object("Secret", "s", "stringData: {P: p}")));
    let program = &container(&service).program;
    assert_eq!(program.env["MAP"], "$$(P) $$$$(P) $$(Q)");
    assert_eq!(program.env["EARLY"], "$$(P)");
    assert_eq!(program.env["BOTH"], "$$(P)-$(P)");
    assert_eq!(program.command, ["$(P) $$(P) $$$(P) $$(P) $$$$(P) $$(Q) $$(P)-$(P)"]);
}
