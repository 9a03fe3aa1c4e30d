//! Custom resources with kubectl, their rights, and their limits. `original/custom.txt` has the rules of the API.

use anyhow::{Result, ensure};
use serde_json::{Value, json};

use super::api::JSON;
use super::manifests::object;
use super::node::{Node, with_node};
use super::shell::matches;

const DEFINITIONS: &str = "/apis/apiextensions.k8s.io/v1/customresourcedefinitions";
const RBAC: &str = "rbac.authorization.k8s.io/v1";
const MICE: &str = "/apis/zoo.test/v1/namespaces/default/mice";

/// The definition `PLURAL.GROUP`, with this schema of `spec` and a free status.
pub(super) fn definition(name: &str, kind: &str, scope: &str, spec: &Value) -> String {
    let (plural, group) = name.split_once('.').unwrap_or_default();
    let status = json!({"type": "object", "x-kubernetes-preserve-unknown-fields": true});
    let version = json!({
        "name": "v1", "served": true, "storage": true, "subresources": {"status": {}},
        "schema": {"openAPIV3Schema": {"type": "object", "properties": {"spec": spec, "status": status}}},
    });
    let whole = json!({
        "apiVersion": "apiextensions.k8s.io/v1", "kind": "CustomResourceDefinition", "metadata": {"name": name},
        "spec": {"group": group, "scope": scope, "names": {"plural": plural, "kind": kind}, "versions": [version]},
    });
    whole.to_string()
}

/// The definition of mice, which have a size, tags and legs.
pub(super) fn mice() -> String {
    let unique = json!([{"rule": "self.all(a, self.exists_one(b, a == b))"}]);
    let leg = json!({"type": "object", "properties": {"name": {"type": "string", "default": "x".repeat(9999)}}});
    let spec = json!({"type": "object", "properties": {
        "size": {"type": "integer", "default": 1, "description": "From nose to tail."},
        "tags": {"type": "array", "items": {"type": "integer"}, "x-kubernetes-validations": unique},
        "legs": {"type": "array", "items": leg},
    }});
    definition("mice.zoo.test", "Mouse", "Namespaced", &spec)
}

fn post(node: &Node, path: &str, body: &str, pattern: &str) -> Result<()> {
    matches(&node.send("POST", path, JSON, body.as_bytes())?, pattern)
}

#[test(needs(SITE, KUBECTL, CURL))]
fn custom_kinds_work_with_kubectl_and_stay_within_rights_and_limits() -> Result<()> {
    with_node(|node| {
        node.apply(&mice(), "created")?;
        node.apply(&object("zoo.test/v1", "Mouse", "a", "spec: {size: 2}"), "created")?;
        node.apply(&object("zoo.test/v1", "Mouse", "a", "spec: {}"), "configured")?;
        node.has(MICE, "/items/0/spec/size", "1")?;
        node.says("kubectl explain mouse.spec", "From nose to tail")?;
        // kubectl reads this form from the protobuf of /openapi/v2.
        let explain = "kubectl explain --output plaintext-openapiv2";
        node.says(&format!("{explain} mouse.spec"), r"tags\s+<\[\]integer>")?;
        node.says(&format!("{explain} lease.spec"), "holderIdentity")?;
        protobuf_is_read(node)?;
        bad_input_is_refused(node)?;
        rights_hold(node)?;
        node.stop()?;
        node.restart()?;
        node.has(MICE, "/items/0/spec/size", "1")
    })
}

/// A length-delimited field of protobuf, of less than 16 kB.
fn field(number: usize, parts: &[&[u8]]) -> Vec<u8> {
    let varint = |it: usize| vec![it.to_le_bytes()[0] | 0x80, (it >> 7).to_le_bytes()[0]];
    [varint(number << 3 | 2), varint(parts.concat().len()), parts.concat()].concat()
}

fn protobuf_is_read(node: &Node) -> Result<()> {
    let text = |number, text: &str| field(number, &[text.as_bytes()]);
    let send = |path: &str, [version, kind, name]: [&str; 3], spec: &[&[u8]]| {
        let content = field(2, &[&field(1, &[&text(1, name)]), &field(2, spec)]);
        let body = [b"k8s\0".to_vec(), field(1, &[&text(1, version), &text(2, kind)]), content];
        node.send("POST", path, "application/vnd.kubernetes.protobuf", &body.concat())
    };
    let leases = "/apis/coordination.k8s.io/v1/namespaces/default/leases";
    let lease = send(
        leases,
        ["coordination.k8s.io/v1", "Lease", "a"],
        &[&field(4, &[b"\x08\x01\x10\xd0\x0f"])],
    )?;
    matches(&lease, r#""renewTime":"1970-01-01T00:00:01.000002Z""#)?;
    let define = |depth| {
        let leaf = [&text(5, "number")[..], b"\x49", &1.5_f64.to_le_bytes()].concat();
        let list = (0..depth)
            .fold(leaf, |it, _| [text(5, "array"), field(24, &[&field(1, &[&it])])].concat());
        let root =
            field(1, &[&text(5, "object"), &field(29, &[&text(1, "spec"), &field(2, &[&list])])]);
        let version = field(7, &[&text(1, "v1"), b"\x10\x01\x18\x01", &field(4, &[&root])]);
        let names = field(3, &[&text(1, "ants"), &text(4, "Ant")]);
        let kind = ["apiextensions.k8s.io/v1", "CustomResourceDefinition", "ants.zoo.test"];
        send(DEFINITIONS, kind, &[&text(1, "zoo.test"), &names, &text(4, "Cluster"), &version])
    };
    matches(&define(900)?, "more than 60 levels")?;
    matches(&define(1)?, r#""items":\{"maximum":1.5,"type":"number"\}"#)
}

fn bad_input_is_refused(node: &Node) -> Result<()> {
    let deep = |levels: usize| {
        let open = r#"{"type": "object", "properties": {"a": "#.repeat(levels);
        let schema = format!(r#"{open}{{"type": "string"}}{}"#, "}}".repeat(levels));
        definition("moles.zoo.test", "Mole", "Cluster", &Value::Null).replace("null", &schema)
    };
    post(node, DEFINITIONS, &deep(1000), "100 levels.*BadRequest")?;
    post(node, DEFINITIONS, &deep(45), "Established")?;
    let number = json!({"type": "integer"});
    for name in ["roles.rbac.authorization.k8s.io", "fleets.swarm", "mice.networking.k8s.io"] {
        post(
            node,
            DEFINITIONS,
            &definition(name, "Role", "Namespaced", &number),
            "spec.group: Invalid",
        )?;
    }
    let rules = [
        format!("self{} > 0", "+1".repeat(4000)),
        "isSemver('1')".to_owned(),
        format!("self{} > 0", "+0".repeat(31)),
    ];
    let ruled =
        json!({"type": "integer", "x-kubernetes-validations": rules.map(|it| json!({"rule": it}))});
    node.write("ruled.json", definition("bats.zoo.test", "Bat", "Cluster", &ruled))?;
    let warnings = ["is not checked: it has more than 32 levels", "isSemver is not available"];
    node.says_all("kubectl create -f ruled.json", &warnings)?;
    let body = |kind: &str, spec: Value| {
        json!({"apiVersion": "zoo.test/v1", "kind": kind, "metadata": {"name": "b"}, "spec": spec})
            .to_string()
    };
    post(node, "/apis/zoo.test/v1/bats", &body("Bat", 0.into()), "failed rule")?;
    post(
        node,
        MICE,
        &body("Mouse", json!({"tags": Vec::from_iter(0..2000)})),
        "cost limit exceeded",
    )?;
    post(node, MICE, &body("Mouse", json!({"legs": vec![json!({}); 20_000]})), "too large")
}

/// The account `default/robot` has the role editor in its namespace.
fn add_rights(node: &Node) -> Result<()> {
    for (name, kind, scope) in
        [("nodes", "Node", "Namespaced"), ("selfsubjectreviews", "Own", "Cluster")]
    {
        let spec = json!({"type": "object"});
        post(
            node,
            DEFINITIONS,
            &definition(&format!("{name}.zoo.test"), kind, scope, &spec),
            "Established",
        )?;
    }
    let binding = |kind, role: &str| {
        let subjects = "subjects: [{kind: ServiceAccount, namespace: default, name: robot}]";
        object(
            RBAC,
            kind,
            role,
            &format!("roleRef: {{kind: ClusterRole, name: {role}}}, {subjects}"),
        )
    };
    let role = |name, group: &str, resources: &str| {
        let rules =
            format!("rules: [{{verbs: ['*'], apiGroups: [{group}], resources: [{resources}]}}]");
        object(RBAC, "ClusterRole", name, &rules)
    };
    let all = [
        object("v1", "Namespace", "other", ""),
        object("zoo.test/v1", "Mouse", "hidden, namespace: other", ""),
        role("zoo", "zoo.test", "mice, nodes, moles"),
        role("author", "rbac.authorization.k8s.io", "clusterroles"),
        binding("RoleBinding", "edit"),
        binding("ClusterRoleBinding", "author"),
        binding("ClusterRoleBinding", "'system:auth-delegator'"),
    ];
    node.apply(&all.concat(), "created")
}

fn rights_hold(node: &Node) -> Result<()> {
    add_rights(node)?;
    node.run("swarm update --api-listen on")?;
    let token = node.run("kubectl create token robot")?;
    let get = |path: &str| format!("curl -sk --oauth2-bearer {token} https://127.0.0.1:2377{path}");
    let send = |path: &str, body: &str| format!("{} -H content-type:{JSON} -d '{body}'", get(path));
    let patch =
        |path: &str, body| send(path, body).replace(JSON, "application/merge-patch+json -X PATCH");
    node.soon_says(&get("/apis/zoo.test/v1"), "mice/status")?;
    node.says(&get(MICE), "may not list mice")?;
    let review =
        r#"{"spec": {"user": "a", "resourceAttributes": {"verb": "get", "resource": "pods"}}}"#;
    node.says(
        &send("/apis/authorization.k8s.io/v1/subjectaccessreviews", review),
        r#""allowed":false"#,
    )?;

    let label =
        r#"{"metadata": {"labels": {"rbac.authorization.k8s.io/aggregate-to-edit": "true"}}}"#;
    let collect = r#"{"aggregationRule": {"clusterRoleSelectors": [{}]}}"#;
    for (role, body) in [("zoo", label), ("author", collect)] {
        node.says(
            &patch(&format!("/apis/{RBAC}/clusterroles/{role}"), body),
            "cannot pass this right on",
        )?;
    }
    node.patch("clusterrole zoo", label)?;
    node.soon_says(&get(MICE), "MouseList")?;
    let mouse = r#"{"apiVersion": "zoo.test/v1", "kind": "Mouse", "metadata": {"name": "own"}}"#;
    node.says(&send(MICE, mouse), r#""uid""#)?;
    node.says(&patch(&format!("{MICE}/own/status"), "{}"), "may not patch mice/status")?;
    let seen = node.run(&get("/apis/zoo.test/v1/mice"))?;
    ensure!(seen.contains(r#""own""#) && !seen.contains("hidden"), "{seen}");
    for (path, answer) in [
        ("namespaces/default/nodes", "NodeList"),
        ("namespaces/other/nodes", "Forbidden"),
        ("moles", "Forbidden"),
        ("namespaces/default/moles", "NotFound"),
        ("selfsubjectreviews", "Forbidden"),
    ] {
        node.says(&get(&format!("/apis/zoo.test/v1/{path}")), answer)?;
    }
    Ok(())
}
