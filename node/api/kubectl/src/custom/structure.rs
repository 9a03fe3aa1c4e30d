//! Checks that the schema of a definition is *structural*: each field has one type, which no `anyOf` or the like
//! changes. Pruning, defaults and server-side apply rely on that.

use serde_json::Value;

use super::path::Path;
use super::pruning;
use super::values::Validation;
use crate::cel::{Program, Unusable};
use crate::invalid::{CAUSES_MAX, Cause};
use crate::pattern::Pattern;
use crate::stored::{items, text};
use crate::structural::{
    EMBEDDED, INT_OR_STRING, JUNCTORS, LIST_KEYS, LIST_TYPE, MAP_TYPE, PRESERVES, RULES, Schema,
};

const TYPES: [&str; 6] = ["array", "boolean", "integer", "number", "object", "string"];
const UNSUPPORTED: [&str; 5] = ["id", "patternProperties", "definitions", "dependencies", "$ref"];
const ROOT: &str = "at the root";
const FIELD: &str = "for specified object fields";
const WARNINGS_MAX: usize = 8;

/// What is wrong with a definition.
pub(super) struct Findings {
    pub(super) validation: Validation,
    pub(super) warnings: Vec<String>,
}

impl Findings {
    pub(super) fn add(&mut self, cause: Cause) {
        if self.validation.causes.len() < CAUSES_MAX {
            self.validation.causes.push(cause);
        }
    }

    /// Notes a value that is missing or wrong.
    pub(super) fn wrong(&mut self, path: &str, value: &Value, detail: &str) {
        let is_missing = value.is_null() || *value == "";
        self.add(if is_missing {
            Cause::required(path, detail)
        } else {
            Cause::invalid(path, value, detail)
        });
    }

    /// Checks a value that may be missing.
    pub(super) fn one_of(&mut self, path: &Path<'_>, value: &Value, allowed: &[&str]) {
        if !text(value).is_empty() && !allowed.contains(&text(value)) {
            self.add(Cause::unsupported(path.to_string(), value, allowed));
        }
    }

    fn unchecked(&mut self, what: &str, source: &str, why: &str) {
        let warning = format!("the {what} `{source:.120}` is not checked: {why:.120}");
        if self.warnings.len() < WARNINGS_MAX && !self.warnings.contains(&warning) {
            self.warnings.push(warning);
        }
    }

    pub(super) fn root(&mut self, schema: &Schema, path: &Path<'_>) {
        if schema.under("additionalProperties").next().is_some() {
            self.add(Cause::forbidden(
                path.join("additionalProperties"),
                "must not be used at the root",
            ));
        }
        if !matches!(schema.text("type"), "" | "object") {
            self.wrong(&path.join("type"), schema.get("type"), "must be object at the root");
        }
        let mut inner = schema.property("metadata").into_iter().flat_map(|it| &it.properties);
        if inner
            .any(|it| !matches!(&*it.0, "name" | "generateName") || !it.1.get("default").is_null())
        {
            let detail = "must not specify anything other than name and generateName, but metadata is \
                implicitly specified";
            self.add(Cause::forbidden(path.join("properties[metadata]"), detail));
        }
        self.node(schema, Some(ROOT), path);
    }

    /// `place` is `None` below a junctor like `anyOf`.
    fn node(&mut self, schema: &Schema, place: Option<&str>, path: &Path<'_>) {
        self.keywords(schema, path);
        match place {
            Some(place) => self.typed(schema, place, path),
            None => self.untyped(schema, path),
        }
        for (name, below) in &schema.properties {
            self.node(
                below,
                place.and(Some(FIELD)),
                &Path::Key(&Path::Field(path, "properties"), name),
            );
        }
        for (keyword, own) in
            [("items", "for specified array items"), ("additionalProperties", FIELD)]
        {
            // The schema `true` allows everything.
            for below in schema.under(keyword).filter(|_| !schema.is(keyword)) {
                self.node(below, place.and(Some(own)), &Path::Field(path, keyword));
            }
        }
        // Such a field may list its two types.
        for keyword in JUNCTORS.into_iter().filter(|_| !schema.is(INT_OR_STRING)) {
            for (at, below) in schema.under(keyword).enumerate() {
                let list = Path::Field(path, keyword);
                self.node(
                    below,
                    None,
                    &if keyword == "not" { list } else { Path::Index(&list, at) },
                );
            }
        }
    }

    fn keywords(&mut self, schema: &Schema, path: &Path<'_>) {
        let enums: [(_, &[_]); 3] = [
            ("type", &TYPES),
            (LIST_TYPE, &["atomic", "set", "map"]),
            (MAP_TYPE, &["atomic", "granular"]),
        ];
        for (keyword, allowed) in enums {
            self.one_of(&Path::Field(path, keyword), schema.get(keyword), allowed);
        }
        for keyword in UNSUPPORTED.into_iter().filter(|it| !schema.get(it).is_null()) {
            self.add(Cause::forbidden(path.join(keyword), format!("{keyword} is not supported")));
        }
        let more = "additionalProperties";
        let is_map =
            *schema.get(more) == false || !schema.is(more) && schema.under(more).next().is_some();
        let unique =
            "uniqueItems cannot be set to true since the runtime complexity becomes quadratic";
        let exclusive = "additionalProperties and properties are mutual exclusive";
        for (keyword, is_wrong, detail) in [
            ("uniqueItems", schema.is("uniqueItems"), unique),
            (more, is_map && !schema.properties.is_empty(), exclusive),
            (
                "items",
                schema.get("items").is_array(),
                "items must be a schema object and not an array",
            ),
        ] {
            if is_wrong {
                self.add(Cause::forbidden(path.join(keyword), detail));
            }
        }
        let Some(source) = schema.get("pattern").as_str() else { return };
        match Pattern::new(source) {
            Ok(_) => {}
            Err(why) if Pattern::is_unsupported(source) => self.unchecked("pattern", source, &why),
            Err(why) => {
                let detail = format!("must be a valid regular expression, but isn't: {why}");
                self.wrong(&path.join("pattern"), schema.get("pattern"), &detail);
            }
        }
    }

    fn untyped(&mut self, schema: &Schema, path: &Path<'_>) {
        let keywords =
            ["type", RULES, "default", LIST_TYPE, MAP_TYPE, "nullable", PRESERVES, EMBEDDED];
        for keyword in keywords {
            let wanted = match schema.get(keyword) {
                Value::Null | Value::Bool(false) => continue,
                Value::Bool(true) => "false",
                _ if keyword == "type" || keyword == RULES => "empty",
                _ => "undefined",
            };
            self.add(Cause::forbidden(
                path.join(keyword),
                format!("must be {wanted} to be structural"),
            ));
        }
    }

    fn typed(&mut self, schema: &Schema, place: &str, path: &Path<'_>) {
        let own = schema.text("type");
        if own.is_empty() && !schema.is(PRESERVES) && !schema.is(INT_OR_STRING) {
            self.add(Cause::required(path.join("type"), format!("must not be empty {place}")));
        }
        if own == "array" && schema.item().is_none() {
            self.add(Cause::required(path.join("items"), "must be specified"));
        }
        for (keyword, wanted) in [(MAP_TYPE, "object"), (LIST_TYPE, "array")] {
            if own != wanted && !schema.get(keyword).is_null() {
                let detail = format!("must be {wanted} if {keyword} is specified");
                self.wrong(&path.join("type"), schema.get("type"), &detail);
            }
        }
        self.list_keys(schema, path);
        let (given, at) = (schema.get("default"), Path::Field(path, "default"));
        if !given.is_null() {
            let (mut value, mut unknown) = (given.clone(), Vec::new());
            pruning::prune(schema, false, &mut value, &at, &mut unknown);
            if !unknown.is_empty() {
                self.wrong(&at.to_string(), given, "must not have unknown fields");
            }
            self.validation.check(schema, &value, None, &at);
        }
        for (at, rule) in items(schema.get(RULES)).iter().enumerate() {
            match Program::new(text(&rule["rule"])) {
                // A refusal would block every change of a definition that is stored with such a rule.
                Ok(program) => {
                    let field = program
                        .undefined_field(schema)
                        .filter(|_| self.warnings.len() < CAUSES_MAX);
                    self.warnings
                        .extend(field.map(|it| {
                            format!("{path}.{RULES}[{at}].rule: undefined field '{it}'")
                        }));
                }
                Err(Unusable::Unsupported(why)) => {
                    self.unchecked("rule", text(&rule["rule"]), &why)
                }
                Err(Unusable::Invalid(why)) => {
                    let detail = format!("compilation failed: {why}");
                    self.wrong(&format!("{path}.{RULES}[{at}].rule"), &rule["rule"], &detail);
                }
            }
        }
    }

    fn list_keys(&mut self, schema: &Schema, path: &Path<'_>) {
        let (keys, is_map) = (schema.get(LIST_KEYS), schema.text(LIST_TYPE) == "map");
        if is_map && items(keys).is_empty() {
            self.add(Cause::required(
                path.join(LIST_KEYS),
                format!("must not be empty if {LIST_TYPE} is map"),
            ));
        } else if !is_map && !items(keys).is_empty() {
            let detail = format!("must be map if {LIST_KEYS} is non-empty");
            self.wrong(&path.join(LIST_TYPE), schema.get(LIST_TYPE), &detail);
        }
        let Some(item) = schema.item() else { return };
        for key in items(keys).iter().take(CAUSES_MAX) {
            let Some(field) = item.property(text(key)) else {
                return self.wrong(
                    &path.join(LIST_KEYS),
                    keys,
                    "entries must all be names of item properties",
                );
            };
            if field.get("default").is_null() && !items(item.get("required")).contains(key) {
                let detail = format!(
                    "this property is in {LIST_KEYS}, so it must have a default or be a required property"
                );
                self.add(Cause::required(
                    format!("{path}.items.properties[{}].default", text(key)),
                    detail,
                ));
            }
        }
    }
}
