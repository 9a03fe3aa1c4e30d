//! The defaults and the validation of a CustomResourceDefinition.

use serde_json::{Value, json};

use super::path::Path;
use super::structure::Findings;
use super::values::{STEPS_MAX, Validation};
use crate::definition::{has_condition, is_reserved};
use crate::formats::{is_label, is_subdomain};
use crate::invalid::Cause;
use crate::stored::{items, text};
use crate::structural::Schema;

const APPROVAL: &str = "api-approved.kubernetes.io";
const LABEL: &str = "a DNS-1035 label must consist of lower case alphanumeric characters or '-', start with an \
    alphabetic character, and end with an alphanumeric character";
const COLUMN_TYPES: &str = "boolean,date,integer,number,string";
const VERSIONS_MAX: usize = 64;

pub(super) fn default(definition: &mut Value) {
    let kind = text(&definition["spec"]["names"]["kind"]).to_owned();
    for (pointer, name, value) in [
        ("/spec/names", "singular", kind.to_lowercase().into()),
        ("/spec/names", "listKind", format!("{kind}List").into()),
        ("/spec", "conversion", json!({"strategy": "None"})),
        ("/spec/conversion/webhook/clientConfig/service", "port", 443.into()),
    ] {
        if let Some(Value::Object(fields)) = definition.pointer_mut(pointer)
            && fields.get(name).is_none_or(|it| it.is_null() || *it == "")
        {
            fields.insert(name.to_owned(), value);
        }
    }
    if let Some(Value::Object(spec)) = definition.get_mut("spec") {
        spec.retain(|_, it| *it != false);
    }
}

/// Validates a definition whose status is up to date.
pub(super) fn check(new: &Value, old: Option<&Value>) -> Findings {
    let mut found = Findings { validation: Validation::new(STEPS_MAX), warnings: Vec::new() };
    let (spec, versions) = (&new["spec"], items(&new["spec"]["versions"]));
    if versions.len() > VERSIONS_MAX {
        found.add(Cause::forbidden(
            "spec.versions",
            format!("must have at most {VERSIONS_MAX} items"),
        ));
        return found;
    }
    if old.is_none_or(|it| it["spec"] != *spec) {
        found.names(new);
        found.versions(versions);
        found.conversion(&spec["conversion"]);
    }
    if spec["preserveUnknownFields"] == true {
        let detail = "cannot set to true, set x-kubernetes-preserve-unknown-fields to true in \
            spec.versions[*].schema instead";
        found.wrong("spec.preserveUnknownFields", &true.into(), detail);
    }
    for pointer in ["/spec/scope", "/spec/names/kind"] {
        let (old, value) =
            (old.filter(|it| has_condition(&it["status"], "Established")), new.pointer(pointer));
        if old.is_some_and(|it| it.pointer(pointer) != value) {
            found.wrong(
                &pointer[1..].replace('/', "."),
                value.unwrap_or(&Value::Null),
                "field is immutable",
            );
        }
    }
    for (at, stored) in items(&new["status"]["storedVersions"]).iter().enumerate() {
        if !versions.iter().any(|it| it["name"] == *stored) {
            let detail = format!(
                "missing from spec.versions; {0} was previously a storage version, and must remain in \
                 spec.versions until a storage migration ensures no data remains persisted in {0} and removes \
                 {0} from status.storedVersions",
                text(stored)
            );
            found.wrong(&format!("status.storedVersions[{at}]"), stored, &detail);
        }
    }
    found
}

impl Findings {
    fn label(&mut self, path: &str, value: &Value) {
        let name = if path.ends_with("ind") {
            text(value).to_ascii_lowercase()
        } else {
            text(value).to_owned()
        };
        if !is_label(&name) || name.starts_with(char::is_numeric) {
            self.wrong(path, value, if name.is_empty() { "" } else { LABEL });
        }
    }

    fn names(&mut self, new: &Value) {
        let (spec, metadata) = (&new["spec"], &new["metadata"]);
        let (group, names) = (text(&spec["group"]), &spec["names"]);
        if metadata["name"] != format!("{}.{group}", text(&names["plural"])) {
            self.wrong(
                "metadata.name",
                &metadata["name"],
                "must be spec.names.plural+\".\"+spec.group",
            );
        }
        let is_protected =
            [".k8s.io", ".kubernetes.io"].iter().any(|it| format!(".{group}").ends_with(it));
        if !is_subdomain(group) || !group.contains('.') {
            self.wrong("spec.group", &spec["group"], "should be a domain with at least one dot");
        } else if is_reserved(group) {
            self.wrong(
                "spec.group",
                &spec["group"],
                "is the group of built-in resources: choose another one",
            );
        } else if is_protected && text(&metadata["annotations"][APPROVAL]).is_empty() {
            let detail = format!("protected groups must have approval annotation {APPROVAL:?}");
            self.add(Cause::required(format!("metadata.annotations[{APPROVAL}]"), detail));
        }
        if text(&spec["scope"]).is_empty() {
            self.add(Cause::required("spec.scope", ""));
        }
        self.one_of(
            &Path::Field(&Path::Root, "spec.scope"),
            &spec["scope"],
            &["Cluster", "Namespaced"],
        );
        for name in ["plural", "singular", "kind", "listKind"] {
            self.label(&format!("spec.names.{name}"), &names[name]);
        }
        for list in ["shortNames", "categories"] {
            for (at, name) in items(&names[list]).iter().enumerate() {
                self.label(&format!("spec.names.{list}[{at}]"), name);
            }
        }
        if names["kind"] == names["listKind"] {
            self.wrong(
                "spec.names.listKind",
                &names["kind"],
                "kind and listKind may not be the same",
            );
        }
    }

    fn versions(&mut self, all: &[Value]) {
        let names: Value = all.iter().map(|it| it["name"].clone()).collect();
        if all.iter().filter(|it| it["storage"] == true).count() != 1 {
            self.wrong(
                "spec.versions",
                &names,
                "must have exactly one version marked as storage version",
            );
        }
        for (at, version) in all.iter().enumerate() {
            let own = format!("spec.versions[{at}]");
            // Kubernetes reports what all versions have in common as a field of `spec`.
            let place = |field: &str, shared| match all.iter().all(|it| it[field] == version[field])
            {
                true => format!("spec.{shared}"),
                false => format!("{own}.{field}"),
            };
            self.label(&format!("{own}.name"), &version["name"]);
            if items(&names)[..at].contains(&version["name"]) {
                self.wrong("spec.versions", &names, "must contain unique version names");
            }
            let json = &version["schema"]["openAPIV3Schema"];
            let (schema, path) =
                (Schema::of(json), place("schema", "validation") + ".openAPIV3Schema");
            if !json.is_object() {
                self.add(Cause::required(format!("{own}.schema.openAPIV3Schema"), ""));
            } else if at == 0 || path.starts_with(&own) {
                self.root(&schema, &Path::Field(&Path::Root, &path));
            }
            let [parts, columns, fields] =
                ["subresources", "additionalPrinterColumns", "selectableFields"]
                    .map(|it| (place(it, it), &version[it]));
            self.scale(&parts.0, &parts.1["scale"]);
            self.columns(&columns.0, items(columns.1));
            self.selectable(&fields.0, items(fields.1), &schema);
        }
    }

    fn scale(&mut self, path: &str, scale: &Value) {
        for part in ["spec", "status"].into_iter().filter(|_| scale.is_object()) {
            let name = format!("{part}ReplicasPath");
            let given = text(&scale[&name]);
            if !given.starts_with(&format!(".{part}.")) || given.split('.').count() > 32 {
                self.wrong(
                    &format!("{path}.scale.{name}"),
                    &scale[&name],
                    &format!("should be a json path under .{part}"),
                );
            }
        }
    }

    fn columns(&mut self, path: &str, columns: &[Value]) {
        for (at, column) in columns.iter().enumerate() {
            if text(&column["name"]).is_empty() {
                self.add(Cause::required(format!("{path}[{at}].name"), ""));
            }
            if !COLUMN_TYPES.split(',').any(|it| column["type"] == it) {
                self.wrong(
                    &format!("{path}[{at}].type"),
                    &column["type"],
                    &format!("must be one of {COLUMN_TYPES}"),
                );
            }
            if !text(&column["jsonPath"]).starts_with('.') {
                let detail = "must be a simple json path starting with .";
                self.wrong(&format!("{path}[{at}].JSONPath"), &column["jsonPath"], detail);
            }
        }
    }

    fn selectable(&mut self, path: &str, fields: &[Value], schema: &Schema) {
        for (at, given) in fields.iter().map(|it| &it["jsonPath"]).enumerate() {
            let field = text(given).split('.').skip(1).try_fold(schema, Schema::field);
            let detail = match field.map(|it| it.text("type")) {
                Some("string" | "boolean" | "integer") => continue,
                Some(_) => "must point to a field of type string, boolean or integer",
                None => "is an invalid path: does not refer to a valid field",
            };
            self.wrong(&format!("{path}[{at}].jsonPath"), given, detail);
        }
    }

    fn conversion(&mut self, conversion: &Value) {
        const CLIENT: &str = "spec.conversion.webhookClientConfig";
        let (strategy, webhook) = (&conversion["strategy"], &conversion["webhook"]);
        let (client, reviews) = (&webhook["clientConfig"], &webhook["conversionReviewVersions"]);
        self.one_of(
            &Path::Field(&Path::Root, "spec.conversion.strategy"),
            strategy,
            &["None", "Webhook"],
        );
        if *strategy != "Webhook" {
            if !client.is_null() {
                self.add(Cause::forbidden(
                    CLIENT,
                    "should not be set when strategy is not set to Webhook",
                ));
            }
            return;
        }
        if client.is_null() {
            self.add(Cause::required(CLIENT, "required when strategy is set to Webhook"));
        } else if client["url"].is_null() == client["service"].is_null() {
            self.add(Cause::required(CLIENT, "exactly one of url or service is required"));
        } else if client["url"].as_str().is_some_and(|it| !it.starts_with("https://")) {
            self.wrong(
                &format!("{CLIENT}.url"),
                &client["url"],
                "'https' is the only allowed URL scheme",
            );
        }
        if !items(reviews).iter().any(|it| *it == "v1" || *it == "v1beta1") {
            let detail =
                if reviews.is_null() { "" } else { "must include at least one of v1, v1beta1" };
            self.wrong("spec.conversion.conversionReviewVersions", reviews, detail);
        }
    }
}
