//! OpenAPI 2 and 3. The schemas of custom kinds can have many megabytes, so they are rendered one at a time, while
//! the client reads them.

use serde_json::{Map, Value, json};
use swarm_kube::{add_plain_schemas, add_schemas};

use crate::openapi_v2;
use crate::reply::{self, Reply};
use crate::resource::Resource;
use crate::structural::{EMBEDDED, PRESERVES};

const PROTOBUF: &str = "application/com.github.proto-openapi.spec.v2.v1.0+protobuf";
const METADATA: &str = "#/components/schemas/io.k8s.apimachinery.pkg.apis.meta.v1.ObjectMeta";
const KIND: &str = "x-kubernetes-group-version-kind";
const INFO: &str = r#""info":{"title":"swarm","version":"1"}"#;
const PATCHES: [&str; 4] = [
    "application/apply-patch+yaml",
    "application/json-patch+json",
    "application/merge-patch+json",
    "application/strategic-merge-patch+json",
];

/// Answers a request for `path` below `/openapi`.
pub(crate) fn answer(mut all: Vec<Resource>, path: &[&str], accepted: &str) -> Option<Reply> {
    let is_v2 = match path {
        ["v2"] => true,
        ["v3"] => {
            let entry =
                |it| (root(it), json!({"serverRelativeURL": format!("/openapi/v3/{}", root(it))}));
            return Some(reply::ok(
                &json!({"paths": all.iter().map(entry).collect::<Map<_, _>>()}),
            ));
        }
        ["v3", rest @ ..] => {
            all.retain(|it| root(it) == rest.join("/"));
            all.first().map(|_| false)?
        }
        _ => return None,
    };
    let mut schemas = Map::new();
    add_plain_schemas(&mut schemas, None);
    if let Some(metadata) = METADATA.rsplit('/').next().and_then(|it| schemas.get_mut(it)) {
        for (field, about) in
            include_str!("metadata.txt").lines().filter_map(|it| it.split_once(' '))
        {
            metadata["properties"][field]["description"] = about.into();
        }
    }
    for it in all.iter().filter(|it| it.custom().is_none()) {
        match is_v2 {
            true => add_plain_schemas(&mut schemas, Some((it.kind(), it.version()))),
            false => add_schemas(&mut schemas, it.kind(), it.version()),
        }
    }
    let paths = all.clone().into_iter().flat_map(move |it| paths(&it, is_v2));
    let schemas =
        schemas.into_iter().chain(all.into_iter().filter_map(move |it| custom_schema(&it, is_v2)));
    let schemas = schemas.map(move |(name, mut schema)| {
        if is_v2 {
            openapi_v2::downgrade(&mut schema);
        }
        (name, schema)
    });
    if is_v2 && accepted.contains("protobuf") && !accepted.starts_with("application/json") {
        let parts = paths.map(openapi_v2::path).chain(schemas.map(openapi_v2::definition));
        return Some(stream(
            PROTOBUF,
            Box::new([openapi_v2::HEAD.to_vec()].into_iter().chain(parts)),
        ));
    }
    let [head, middle, end] = match is_v2 {
        true => [r#""swagger":"2.0""#, r#"},"definitions":{"#, "}}"],
        false => [r#""openapi":"3.0.0""#, r#"},"components":{"schemas":{"#, "}}}"],
    };
    let field = |(at, (name, value)): (usize, (String, Value))| {
        format!("{}{name:?}:{value}", &","[..at.min(1)])
    };
    let parts =
        [format!(r#"{{{head},{INFO},"paths":{{"#)].into_iter().chain(paths.enumerate().map(field));
    let parts = parts
        .chain([middle.to_owned()])
        .chain(schemas.enumerate().map(field))
        .chain([end.to_owned()]);
    Some(stream("application/json", Box::new(parts.map(String::into_bytes))))
}

fn stream(media: &'static str, parts: Box<dyn Iterator<Item = Vec<u8>> + Send>) -> Reply {
    reply::stream(media, futures::stream::iter(parts))
}

fn root(resource: &Resource) -> String {
    format!("{}/{}", if resource.version() == "v1" { "api" } else { "apis" }, resource.version())
}

fn kind_of(resource: &Resource) -> Value {
    json!({"group": resource.group().0, "version": resource.group().1, "kind": resource.object_kind()})
}

/// The paths of a resource. They tell kubectl that the server validates fields, and which patches it accepts.
fn paths(resource: &Resource, is_v2: bool) -> [(String, Value); 2] {
    let parameter = |name: &str, place: &str| {
        let mut parameter = json!({"name": name, "in": place, "required": place == "path"});
        let typed = if is_v2 { &mut parameter } else { &mut parameter["schema"] };
        typed["type"] = "string".into();
        parameter
    };
    let operation = |action: &str| {
        let mut operation = json!({KIND: kind_of(resource), "x-kubernetes-action": action});
        operation["responses"]["200"]["description"] = "OK".into();
        if matches!(action, "post" | "put" | "patch") {
            operation["parameters"] = ["dryRun", "fieldManager", "fieldValidation"]
                .map(|it| parameter(it, "query"))
                .into();
        }
        let patches = &PATCHES[..3 + usize::from(resource.custom().is_none())];
        match action {
            "patch" if is_v2 => operation["consumes"] = patches.into(),
            "patch" => {
                patches.iter().for_each(|it| operation["requestBody"]["content"][*it] = json!({}))
            }
            _ => {}
        }
        operation
    };
    let place = if resource.is_namespaced() { "namespaces/{namespace}/" } else { "" };
    [("", "list post"), ("/{name}", "get put patch delete")].map(|(end, actions)| {
        let (path, mut item) =
            (format!("/{}/{place}{}{end}", root(resource), resource.plural()), Value::Null);
        let names = path.split('/').filter_map(|it| it.strip_prefix('{')?.strip_suffix('}'));
        item["parameters"] = names.map(|it| parameter(it, "path")).collect();
        actions.split(' ').for_each(|it| item[it.replace("list", "get")] = operation(it));
        (path, item)
    })
}

fn custom_schema(resource: &Resource, is_v2: bool) -> Option<(String, Value)> {
    let (mut schema, (group, version)) = (resource.custom()?.whole_schema(), resource.group());
    // Clients of version 2 would refuse the fields that the schema lacks.
    let is_open = is_v2 && schema[PRESERVES] == true;
    if is_open {
        schema = json!({"type": "object"});
    }
    schema.as_object_mut()?.insert(KIND.to_owned(), json!([kind_of(resource)]));
    if !is_open {
        add_implicit(&mut schema);
    }
    let name: Vec<&str> = group.rsplit('.').chain([version, resource.object_kind()]).collect();
    Some((name.join("."), schema))
}

/// Adds `apiVersion`, `kind` and `metadata` to the schema of a kind, and to those of the objects embedded in it.
fn add_implicit(schema: &mut Value) {
    openapi_v2::each_below(schema, add_implicit);
    let is_resource = schema[KIND].is_array() || schema[EMBEDDED] == true;
    let Some(schema) = schema.as_object_mut().filter(|_| is_resource) else { return };
    let Value::Object(all) = schema.entry("properties").or_insert_with(|| json!({})) else {
        return;
    };
    let text = |about| json!({"type": "string", "description": about});
    let about = "Standard object's metadata.";
    all.insert("metadata".to_owned(), json!({"allOf": [{"$ref": METADATA}], "description": about}));
    all.insert(
        "apiVersion".to_owned(),
        text("APIVersion defines the group and the version of the schema."),
    );
    all.insert("kind".to_owned(), text("Kind names the type of the object."));
}
