//! Fuzz targets for the requests of Kubernetes' clients: patches, protobuf, schemas, rules and selectors.

use serde_json::{Value, json};
use swarm_model::fuzz::Target;

use crate::edit::{self, Edit, Unknown, Verb};
use crate::{cel, patch, protobuf, resource, selector};

const STRATEGIC: &str = r#"{"metadata":{"$deleteFromPrimitiveList/finalizers":["a/b"],"labels":{"a":null}},
"spec":{"strategy":{"$retainKeys":["type"],"type":"Recreate"},"template":{"spec":{"containers":[{"name":"c",
"$setElementOrder/env":[{"name":"B"},{"name":"A"}],"env":[{"name":"B","value":"2"},{"name":"C",
"$patch":"delete"}],"ports":[{"containerPort":80,"protocol":"UDP"},{"$patch":"replace"}]}]}}}}"#;
const OPERATIONS: &str = r#"[{"op":"test","path":"/spec/replicas","value":1},
{"op":"copy","from":"/metadata/labels","path":"/metadata/annotations"},
{"op":"move","from":"/metadata/labels/a","path":"/metadata/labels/b~1c"},
{"op":"add","path":"/metadata/finalizers/-","value":"c/d"},{"op":"remove","path":"/metadata/finalizers/0"},
{"op":"replace","path":"/spec/replicas","value":2}]"#;
const APPLIED: &str = "{apiVersion: apps/v1, kind: Deployment, metadata: &m {name: web, finalizers: [c/d]},\n\
    spec: {template: {metadata: *m, spec: {containers: [{name: c, ports: [{containerPort: 81}]}]}}}}";
/// A Secret with a label, a time and a manager; a Deployment with a volume; a definition with a schema.
const MESSAGES: [&[u8]; 3] = [
    b"k8s\0\x0a\x0c\x0a\x02v1\x12\x06Secret\x12\x29\x0a\x1f\x0a\x01a\x5a\x06\x0a\x01k\x12\x01v\x42\x02\x08\x01\
      \x8a\x01\x0d\x3a\x0b\x0a\x09{\"f:a\":1}\x12\x06\x0a\x01k\x12\x01\xff",
    b"k8s\0\x0a\x15\x0a\x07apps/v1\x12\x0aDeployment\x12\x13\x12\x11\x08\x01\x1a\x0d\x12\x0b\x0a\x09\x0a\x03tmp\
      \x12\x02\x12\0",
    b"k8s\0\x0a\x33\x0a\x17apiextensions.k8s.io/v1\x12\x18CustomResourceDefinition\x12\x12\x12\x10\x3a\x0e\x22\
      \x0c\x0a\x0a\x2a\x01a\xc2\x01\x04\x0a\x02\x2a\0",
];
const RULES: [&str; 3] = [
    "self.list.map(it, it + self.text).filter(it, it.matches('^[a-c]+$')).join('-').split('-').size() == 2",
    "{'a': [self.?b.orValue(1)]}.a[0] < 2 && sets.contains(self.list, ['a']) && '%d'.format([1]) == '1'",
    "timestamp('2030-01-01T23:00:00Z') + duration('2h') > 0 ? self.text.replace('c', 'd', 1) != '' : isIP('::1')",
];

/// The decoders of this crate.
pub const TARGETS: &[Target] = &[
    Target::new(
        "kubectl.merge-patch",
        |it| patched(Verb::Merge { is_strategic: false }, "json", it),
        || vec![br#"{"metadata":{"labels":{"a":null,"b":"c"}},"spec":{"replicas":2}}"#.to_vec()],
    ),
    Target::new(
        "kubectl.strategic-patch",
        |it| patched(Verb::Merge { is_strategic: true }, "json", it),
        || vec![STRATEGIC.into()],
    ),
    Target::new(
        "kubectl.json-patch",
        |it| patched(Verb::JsonPatch, "json", it),
        || vec![OPERATIONS.into()],
    ),
    Target::new(
        "kubectl.apply",
        |it| patched(Verb::Apply { force: true }, "yaml", it),
        || vec![APPLIED.into(), deployment().to_string().into()],
    ),
    Target::new("kubectl.protobuf", message, || MESSAGES.map(Vec::from).into()),
    crate::custom::fuzz::SCHEMA,
    Target::new("kubectl.cel", rule, || RULES.map(Vec::from).into()),
    Target::new(
        "kubectl.selector",
        |it| str::from_utf8(it).is_ok_and(|it| selector::labels(it).is_ok()),
        || vec![b"a=1,b.example/c notin (2,3),!d,e>4,f!=g".to_vec()],
    ),
];

fn deployment() -> Value {
    let env = [json!({"name": "A", "value": "1"}), json!({"name": "C"})];
    let container =
        json!({"name": "c", "image": "web", "env": env, "ports": [{"containerPort": 80}]});
    let metadata = json!({"name": "web", "labels": {"a": "b"}, "finalizers": ["a/b"]});
    let spec = json!({"replicas": 1, "template": {"spec": {"containers": [container]}}});
    json!({"apiVersion": "apps/v1", "kind": "Deployment", "metadata": metadata, "spec": spec})
}

/// Creates a Deployment, so that it has a field manager, and patches it.
fn patched(verb: Verb, media: &str, bytes: &[u8]) -> bool {
    let Ok(body) = edit::decode(media, bytes) else { return false };
    let target = resource::Target::of("apps/v1", &["namespaces", "default", "deployments", "web"]);
    let target = target.expect("the kind is built in");
    let edit = |verb, body, manager: &str| {
        let (manager, now) = (manager.to_owned(), String::new());
        Edit {
            verb,
            body,
            manager,
            duplicates: Vec::new(),
            unknown: Unknown::Warn,
            revision: 1,
            now,
        }
    };
    let old = edit(Verb::Create, deployment(), "a").apply_to(&target, None).expect("is valid");
    edit(verb, body, "b").apply_to(&target, Some(&old.object)).is_ok()
}

/// The budget of a request relies on a weight that is never too low.
fn message(bytes: &[u8]) -> bool {
    let weight = protobuf::weigh(bytes);
    let Ok(object) = protobuf::object(bytes) else { return false };
    let built = patch::weight(&object, usize::MAX).unwrap_or_default();
    assert!(built.structure() <= weight.structure(), "{built:?} weighs more than {weight:?}");
    true
}

fn rule(bytes: &[u8]) -> bool {
    let object = json!({"list": ["a", "b"], "text": "c"});
    str::from_utf8(bytes).is_ok_and(|it| cel::holds(it, &[("self", &object)]).is_ok())
}
