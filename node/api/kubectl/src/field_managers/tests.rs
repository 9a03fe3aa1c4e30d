//! Several field managers change one object. In Kubernetes, a field manager is a client that owns fields of an
//! object.

use super::*;

fn pods() -> Resource {
    Resource::built_in("Pod").expect("is built in")
}

fn apply(old: &Value, new: &Value, by: &Manager, force: bool, now: &str) -> Result<Value, Error> {
    super::apply(&pods(), old, new, by, force, now)
}

fn update(old: &Value, mut new: Value, by: &Manager, now: &str) -> Value {
    super::update(&pods(), old, &mut new, by, now);
    new
}

fn pod(spec: Value) -> Value {
    json!({"apiVersion": "v1", "kind": "Pod", "metadata": {"name": "a"}, "spec": spec})
}

fn web(fields: Value) -> Value {
    let mut container = fields;
    container["name"] = "web".into();
    pod(json!({"containers": [container]}))
}

fn manager(name: &str, applies: bool) -> Manager {
    Manager { name: name.to_owned(), applies, subresource: String::new() }
}

fn applied(old: &Value, name: &str, object: &Value) -> Value {
    apply(old, object, &manager(name, true), false, "then").expect("has no conflict")
}

fn names(object: &Value) -> Vec<String> {
    entries(object).into_iter().map(|it| it.manager.name).collect()
}

#[test]
fn the_fields_of_a_manager_have_the_format_of_kubernetes() {
    let object = web(json!({"args": ["a"], "ports": [{"containerPort": 80}], "resources": {}}));
    let first = applied(&Value::Null, "a", &object);
    let port =
        json!({r#"k:{"containerPort":80,"protocol":"TCP"}"#: {".": {}, "f:containerPort": {}}});
    let container =
        json!({".": {}, "f:name": {}, "f:args": {}, "f:ports": port, "f:resources": {}});
    let want = json!({"f:spec": {"f:containers": {r#"k:{"name":"web"}"#: container}}});
    assert_eq!(first["metadata"]["managedFields"][0]["fieldsV1"], want);
    let again = apply(&first, &object, &manager("a", true), false, "later");
    assert_eq!(again.expect("has no conflict"), first, "the same apply changes nothing");
}

#[test]
fn another_value_is_a_conflict_until_it_is_forced() {
    let old = applied(&Value::Null, "a", &web(json!({"image": "1", "args": ["x"]})));
    let refusal = |fields| {
        let refused = apply(&old, &web(fields), &manager("b", true), false, "");
        refused.expect_err("is a conflict").status()
    };
    let path = r#".spec.containers[name="web"]"#;
    let one = refusal(json!({"image": "2", "args": ["x"]}));
    let want = format!("Apply failed with 1 conflict: conflict with \"a\": {path}.image");
    assert_eq!((&one["message"], &one["reason"]), (&json!(want), &json!("Conflict")));
    assert_eq!(one["details"]["causes"][0]["reason"], "FieldManagerConflict");
    assert_eq!(
        refusal(json!({"image": "2", "args": []}))["message"],
        format!(
            "Apply failed with 2 conflicts: conflicts with \"a\":\n- {path}.args\n- {path}.image"
        )
    );
    let forced = apply(&old, &web(json!({"image": "2"})), &manager("b", true), true, "");
    let left = applied(&forced.expect("is forced"), "a", &web(json!({})));
    assert_eq!(left["spec"], web(json!({"image": "2"}))["spec"]);
}

#[test]
fn a_field_goes_when_its_last_manager_no_longer_sends_it() {
    let probe = json!({"livenessProbe": {"httpGet": {"port": 80}}, "env": [{"name": "A"}]});
    let shared = applied(&applied(&Value::Null, "a", &web(probe.clone())), "b", &web(probe));
    let half = applied(&shared, "a", &web(json!({})));
    assert_eq!(half["spec"], shared["spec"]);
    assert_eq!(applied(&half, "b", &web(json!({})))["spec"], web(json!({}))["spec"]);
}

#[test]
fn items_of_other_managers_keep_their_places() {
    let with = |names: &[&str]| {
        pod(json!({"containers": names.iter().map(|it| json!({"name": it})).collect::<Value>()}))
    };
    let both = applied(&applied(&Value::Null, "a", &with(&["web", "log"])), "b", &with(&["mesh"]));
    assert_eq!(both["spec"], with(&["web", "log", "mesh"])["spec"]);
    let new = applied(&both, "a", &with(&["app", "log"]));
    assert_eq!(new["spec"], with(&["app", "log", "mesh"])["spec"]);
    let twice = apply(&new, &with(&["x", "x"]), &manager("a", true), false, "");
    assert!(twice.is_err_and(|it| it.message.contains("duplicate entries")));
}

#[test]
fn an_update_takes_over_the_fields_that_it_changes() {
    let object = web(json!({"image": "1", "workingDir": "/"}));
    let old = applied(&Value::Null, "a", &object);
    let new =
        update(&old, web(json!({"image": "2", "workingDir": "/"})), &manager("edit", false), "");
    assert_eq!(names(&new), ["a", "edit"]);
    let refused = apply(&new, &object, &manager("a", true), false, "").expect_err("is a conflict");
    assert!(refused.message.contains("1 conflict: conflict with \"edit\" using v1"), "{refused:?}");
    let mut reset = new.clone();
    reset["metadata"]["managedFields"] = json!([{}]);
    assert!(names(&update(&new, reset, &manager("edit", false), "")).is_empty());
}

#[test]
fn an_object_without_managers_is_protected_from_the_first_apply() {
    let old =
        update(&web(json!({"image": "0"})), web(json!({"image": "1"})), &manager("x", false), "");
    let refused = apply(&old, &web(json!({"image": "2"})), &manager("a", true), false, "");
    assert!(refused.is_err_and(|it| it.message.contains(FIRST)));
}

#[test]
fn kubectl_takes_over_from_its_client_side_apply() {
    let mut object = web(json!({"image": "1"}));
    object["metadata"]["annotations"][LAST_APPLIED] = object.to_string().into();
    let old = update(&Value::Null, object, &manager("kubectl-client-side-apply", false), "");
    let next = web(json!({"image": "2"}));
    assert!(apply(&old, &next, &manager("other", true), false, "").is_err());
    let new = applied(&old, "kubectl", &next);
    assert_eq!(new["metadata"]["annotations"][LAST_APPLIED], format!("{next}\n"));
}

#[test]
fn echoed_defaults_are_not_declared() {
    let declared = web(json!({"image": "1", "env": [{"name": "A"}, {"name": "A", "value": "2"}]}));
    let mut shown = declared.clone();
    (shown["spec"]["nodeName"], shown["metadata"]["uid"]) = ("n".into(), "u".into());
    let (mut new, mut want) = (shown.clone(), declared.clone());
    for object in [&mut new, &mut want] {
        object["spec"]["containers"][0]["env"][0]["value"] = "1".into();
    }
    let found = fields::without_defaults(Shape::of(&pods()), &new, &shown, Some(&declared));
    assert_eq!(found, Some(want));
}
