//! Tests of requests that change a Deployment, and of the `Status` objects with which bad input is refused.

use super::*;

fn target() -> Target {
    Target::of("apps/v1", &["namespaces", "default", "deployments", "web"]).expect("is known")
}

fn web(spec: Value) -> Value {
    json!({"apiVersion": "apps/v1", "kind": "Deployment", "metadata": {"name": "web"}, "spec": spec})
}

fn result(verb: Verb, body: Value) -> Result<Value, Error> {
    let declared = web(json!({"replicas": 2}));
    let mut shown = web(json!({"replicas": 2, "strategy": {"type": "RollingUpdate"}}));
    shown["metadata"]["resourceVersion"] = "7".into();
    defaults::add(&mut shown);
    stored(&target(), verb, body, &Existing { declared, shown })
}

fn stored(target: &Target, verb: Verb, body: Value, old: &Existing) -> Result<Value, Error> {
    let (manager, now) = ("test".to_owned(), String::new());
    let edit = Edit {
        verb,
        body,
        manager,
        duplicates: Vec::new(),
        unknown: Unknown::Strict,
        revision: 7,
        now,
    };
    let edited = edit.apply_to(target, Some(&old.shown))?;
    Ok(crate::declaration::of(target, &edited.object, edited.bare.as_ref(), Some(old)))
}

#[track_caller]
fn check(refused: Result<Value, Error>, code: u16, reason: &str, words: &str) {
    let status = refused.expect_err("is refused").status();
    assert_eq!((&status["code"], &status["reason"]), (&json!(code), &json!(reason)), "{status}");
    assert!(status["message"].as_str().is_some_and(|it| it.contains(words)), "{status}");
}

#[test]
fn a_json_patch_sees_the_defaults_but_does_not_declare_them() {
    let patch = json!([
        {"op": "test", "path": "/spec/strategy/type", "value": "RollingUpdate"},
        {"op": "replace", "path": "/spec/replicas", "value": 3},
    ]);
    assert_eq!(result(Verb::JsonPatch, patch).expect("applies")["spec"], json!({"replicas": 3}));
    let patch = json!([{"op": "test", "path": "/spec/replicas", "value": 3}]);
    check(result(Verb::JsonPatch, patch), 422, "Invalid", "test fails at /spec/replicas");
}

#[test]
fn a_merge_patch_with_the_whole_pod_does_not_declare_its_node() {
    let target = Target::of("v1", &["namespaces", "default", "pods", "a"]).expect("is known");
    let spec = json!({"containers": [{"name": "a", "image": "app"}]});
    let declared =
        json!({"apiVersion": "v1", "kind": "Pod", "metadata": {"name": "a"}, "spec": spec});
    let mut shown = declared.clone();
    shown["spec"]["nodeName"] = "n1".into();
    shown["spec"]["restartPolicy"] = "Always".into();
    let old = Existing { declared, shown };
    for is_strategic in [false, true] {
        let (verb, mut body) = (Verb::Merge { is_strategic }, old.shown.clone());
        body["metadata"]["labels"] = json!({"q": "x"});
        let new = stored(&target, verb, body, &old).expect("applies");
        assert_eq!(new["spec"], spec);
        assert_eq!(new["metadata"]["labels"], json!({"q": "x"}));
    }
}

#[test]
fn a_stale_resource_version_is_a_conflict_for_each_verb() {
    let at = |version: &str| {
        let mut object = web(json!({"replicas": 2}));
        object["metadata"]["resourceVersion"] = version.into();
        let patch =
            json!([{"op": "replace", "path": "/metadata/resourceVersion", "value": version}]);
        [Verb::Replace, Verb::Merge { is_strategic: true }, Verb::Apply { force: true }]
            .map(|verb| (verb, object.clone()))
            .into_iter()
            .chain([(Verb::JsonPatch, patch)])
            .map(|(verb, body)| result(verb, body))
    };
    assert!(at("7").all(|it| it.is_ok()));
    let words = r#"Operation cannot be fulfilled on deployments.apps "web": the object has been"#;
    at("6").for_each(|refused| check(refused, 409, "Conflict", words));
}

#[test]
fn bad_objects_get_a_status_that_says_what_to_do() {
    let with = |field: &str, value: Value| {
        let mut object = web(json!({}));
        object[field] = value;
        object
    };
    let misspelt = json!({"template": {"spec": {"containers": [{"comand": []}]}}});
    let unknown =
        r#"unknown field "spec.template.spec.containers[0].comand" (did you mean command?)"#;
    for (body, words) in [
        (
            with("apiVersion", "extensions/v1beta1".into()),
            "was removed from Kubernetes: use apps/v1",
        ),
        (with("apiVersion", "example.com/v1".into()), "does not exist in example.com/v1"),
        (with("kind", "StatefulSet".into()), "must be a Deployment in apps/v1"),
        (with("metadata", json!({"name": "other"})), "does not match the name on the URL"),
        (with("metadata", 5.into()), "an object with metadata"),
        (json!([]), "an object with metadata"),
        (web(misspelt), unknown),
        (json!({"kind": "List", "items": vec![json!({}); 10_000]}), "has 10000 objects"),
    ] {
        check(result(Verb::Replace, body), 400, "BadRequest", words);
    }
    check(result(Verb::Create, web(json!({}))), 409, "AlreadyExists", "already exists");
}

#[test]
fn yaml_is_read_within_limits() {
    let yaml = |text: &str| decode("application/apply-patch+yaml", text.as_bytes());
    let head = "apiVersion: apps/v1\nkind: Deployment\nmetadata: {name: web}\n";
    let read = yaml(&format!("{head}spec: {{replicas: 2}}"));
    assert_eq!(read.expect("is YAML"), web(json!({"replicas": 2})));
    let aliases = (1..10)
        .map(|it| format!("a{it}: &a{it} [{}]\n", vec![format!("*a{}", it - 1); 9].join(",")));
    let aliases = format!("{head}a0: &a0 x\n{}", aliases.collect::<String>());
    check(yaml(&aliases), 400, "BadRequest", "values, with aliases");
    check(yaml(&format!("{head}---\n{head}")), 400, "BadRequest", "has 2 objects");
}
