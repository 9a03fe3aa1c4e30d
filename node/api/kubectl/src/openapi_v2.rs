//! OpenAPI 2. OpenTofu's `kubernetes_manifest` reads the schemas as JSON; kubectl and helm get an empty document.

use serde_json::{Map, Value, json};
use swarm_kube::add_schemas;

use crate::call::Call;
use crate::reply::{self, Reply};
use crate::resource::Resource;

const PROTOBUF: &str = "application/com.github.proto-openapi.spec.v2.v1.0+protobuf";
/// The fields are `swagger: "2.0"` and `info: {title: "swarm", version: "1"}`.
const EMPTY: &str = "\n\x032.0\x12\x0a\n\x05swarm\x12\x011";
/// The name under which OpenTofu's provider looks for the metadata.
const METADATA: &str = "io.k8s.apimachinery.pkg.apis.meta.v1.ObjectMeta";

pub(crate) fn answer(call: &Call) -> Reply {
    let accepted = call.head.headers.get(http::header::ACCEPT).and_then(|it| it.to_str().ok());
    if !accepted.is_some_and(|it| it.starts_with("application/json")) {
        return reply::stream(PROTOBUF, futures::stream::iter([EMPTY.to_owned()]));
    }
    let mut schemas = Map::new();
    for it in Resource::all() {
        add_schemas(&mut schemas, it.kind, it.version);
    }
    let metadata = schemas.iter().find(|it| it.0.ends_with(".ObjectMeta")).map(|it| it.1.clone());
    schemas.insert(METADATA.to_owned(), metadata.into());
    schemas.values_mut().for_each(downgrade);
    let info = json!({"title": "swarm", "version": "1"});
    reply::ok(&json!({"swagger": "2.0", "info": info, "paths": {}, "definitions": schemas}))
}

/// Converts a schema of OpenAPI 3.
fn downgrade(schema: &mut Value) {
    if let Some(path) = schema["allOf"][0]["$ref"].as_str() {
        *schema = json!({"$ref": path.replace("components/schemas", "definitions")});
    } else if let Some(other) = schema["oneOf"][1]["type"].as_str() {
        *schema = json!({"type": "string", "format": if other == "integer" { "int-or-string" } else { "" }});
    }
    for (name, part) in schema.as_object_mut().into_iter().flatten() {
        match (name.as_str(), part) {
            ("items" | "additionalProperties", part) => downgrade(part),
            ("properties", Value::Object(all)) => all.values_mut().for_each(downgrade),
            _ => {}
        }
    }
}
