//! Validates a value against a schema, with the messages of Kubernetes. A part that an update leaves unchanged is
//! not validated, so an object stays writable after its schema has become stricter.

use std::collections::{BTreeMap, BTreeSet};

use serde_json::{Map, Value};

use super::path::Path;
use crate::invalid::{CAUSES_MAX, Cause};
use crate::stored::{items, text};
use crate::structural::{EMBEDDED, INT_OR_STRING, JUNCTORS, Schema};
use crate::{field_types, formats};

/// The work for one object. A step takes about 100 ns.
pub(super) const STEPS_MAX: usize = 10_000_000;

/// A validation in progress.
pub(super) struct Validation {
    pub(super) causes: Vec<Cause>,
    /// The validation is incomplete if none are left.
    pub(super) steps_left: usize,
}

/// Each item of a list, with its earlier value if the list has keys.
pub(super) fn correlated<'a>(
    schema: &'a Schema,
    new: &'a [Value],
    old: Option<&'a Value>,
) -> impl Iterator<Item = (&'a Value, Option<&'a Value>)> {
    let mut known = BTreeMap::new();
    known.extend(old.into_iter().flat_map(items).map_while(|it| Some((schema.identity(it)?, it))));
    new.iter().map(move |it| (it, old.and_then(|_| known.get(&schema.identity(it)?).copied())))
}

/// A text as it is, and any other value as JSON.
pub(super) fn plain(value: &Value) -> String {
    value.as_str().map_or_else(|| value.to_string(), str::to_owned)
}

/// The type of a value, as schemas name it.
fn type_of(value: &Value) -> &'static str {
    match value {
        Value::Null => "null",
        Value::Bool(_) => "boolean",
        Value::Number(number) if number.is_i64() => "integer",
        Value::Number(_) => "number",
        Value::String(_) => "string",
        Value::Array(_) => "array",
        Value::Object(_) => "object",
    }
}

impl Validation {
    pub(super) fn new(steps: usize) -> Self {
        Self { causes: Vec::new(), steps_left: steps }
    }

    /// Returns whether the validation goes on.
    fn spend(&mut self, steps: usize) -> bool {
        self.steps_left = self.steps_left.saturating_sub(steps);
        self.steps_left > 0 && self.causes.len() < CAUSES_MAX
    }

    fn should(&mut self, path: &Path<'_>, value: &Value, what: std::fmt::Arguments<'_>) {
        self.causes.push(Cause::invalid(
            path.to_string(),
            value,
            format!("{path} in body should {what}"),
        ));
    }

    fn wrong_type(&mut self, path: &Path<'_>, wanted: &str, given: &str) {
        let detail = format!("{path} in body must be of type {wanted}: {given:?}");
        let cause = Cause::invalid(path.to_string(), &given.into(), detail);
        self.causes.push(Cause { reason: "FieldValueTypeInvalid", ..cause });
    }

    pub(super) fn check(
        &mut self,
        schema: &Schema,
        value: &Value,
        old: Option<&Value>,
        path: &Path<'_>,
    ) {
        if !self.spend(2) || old == Some(value) || value.is_null() && schema.is("nullable") {
            return;
        }
        let wanted = if schema.is(INT_OR_STRING) { "integer,string" } else { schema.text("type") };
        let given = type_of(value);
        if !(wanted.is_empty() || wanted.contains(given) || wanted == "number" && value.is_number())
        {
            self.wrong_type(path, wanted, given);
        }
        JUNCTORS.into_iter().for_each(|it| self.junctor(it, schema, value, path));
        match value {
            Value::String(_) => self.string(schema, value, path),
            Value::Number(_) => self.number(schema, value, path),
            Value::Array(list) => self.list(schema, list, old, path),
            Value::Object(fields) => self.object(schema, fields, old, path),
            Value::Null | Value::Bool(_) => {}
        }
        let allowed = items(schema.get("enum"));
        if !allowed.is_empty() && self.spend(allowed.len() / 8) && !allowed.contains(value) {
            let allowed: Vec<String> = allowed.iter().map(plain).collect();
            let allowed: Vec<&str> = allowed.iter().map(String::as_str).collect();
            self.causes.push(Cause::unsupported(path.to_string(), value, &allowed));
        }
        if schema.is(EMBEDDED) && value.is_object() {
            let missing =
                ["apiVersion", "kind"].into_iter().filter(|it| text(&value[*it]).is_empty());
            self.causes.extend(missing.map(|it| Cause::required(path.join(it), "")));
            let wrong = value
                .get("metadata")
                .and_then(|it| field_types::check(&mut it.clone(), "ObjectMeta").err());
            self.causes.extend(
                wrong.map(|it| Cause::invalid(path.join("metadata"), &value["metadata"], it)),
            );
        }
    }

    fn junctor(&mut self, keyword: &'static str, schema: &Schema, value: &Value, path: &Path<'_>) {
        let (mut valid, mut failed) = (0, Vec::new());
        for branch in schema.under(keyword) {
            let mut own = Self::new(self.steps_left);
            own.check(branch, value, None, path);
            self.steps_left = own.steps_left.saturating_sub(10 * own.causes.len());
            if own.causes.is_empty() { valid += 1 } else { failed.push(own.causes) }
        }
        let one = "validate one and only one schema (oneOf). Found";
        let what = match (keyword, valid, failed.len()) {
            ("anyOf", 0, 1..) => "validate at least one schema (anyOf)".to_owned(),
            ("oneOf", 0, 1..) => format!("{one} none valid"),
            ("oneOf", 2.., _) => format!("{one} {valid} valid alternatives"),
            ("allOf", 0, 1..) => "validate all the schemas (allOf). None validated".to_owned(),
            ("allOf", _, 1..) => "validate all the schemas (allOf)".to_owned(),
            ("not", 1.., _) => "not validate the schema (not)".to_owned(),
            _ => return,
        };
        let summary = Cause::invalid("", &"".into(), format!("\"{path}\" must {what}"));
        if keyword == "allOf" {
            self.causes.extend(failed.concat());
        }
        self.causes.push(summary);
        if keyword != "allOf" && valid == 0 {
            self.causes.extend(failed.swap_remove(0));
        }
    }

    fn string(&mut self, schema: &Schema, value: &Value, path: &Path<'_>) {
        let (text, source) = (text(value), schema.text("pattern"));
        let length = || text.chars().count() as u64;
        if let Some(most) = schema.get("maxLength").as_u64().filter(|it| length() > *it) {
            let detail =
                format!("may not be more than {most} byte{}", if most == 1 { "" } else { "s" });
            self.causes.push(Cause::new(
                "FieldValueTooLong",
                &path.to_string(),
                "Too long",
                &detail,
            ));
        } else if let Some(least) = schema.get("minLength").as_u64().filter(|it| length() < *it) {
            self.should(path, value, format_args!("be at least {least} chars long"));
        } else if let Some(pattern) = schema.pattern()
            && self.spend(pattern.cost(text) / 16)
            && !pattern.is_match(text)
        {
            self.should(path, value, format_args!("match '{source}'"));
        }
        if !formats::accepts(schema.text("format"), text) {
            self.wrong_type(path, schema.text("format"), text);
        }
    }

    fn number(&mut self, schema: &Schema, value: &Value, path: &Path<'_>) {
        let number = value.as_f64().unwrap_or_default();
        if schema.text("format") == "int32"
            && value.as_i64().is_some_and(|it| i32::try_from(it).is_err())
        {
            let detail =
                format!("Checked value must be of type integer with format int32 in {path}");
            self.causes.push(Cause::invalid("", &"".into(), detail));
        }
        let is_off = |step: &f64| (number / step - (number / step).round()).abs() > 1e-9;
        if let Some(step) = schema.get("multipleOf").as_f64().filter(is_off) {
            self.should(path, value, format_args!("be a multiple of {step}"));
        }
        let bounds = [
            ("minimum", "exclusiveMinimum", "greater", -1.0),
            ("maximum", "exclusiveMaximum", "less", 1.0),
        ];
        for (keyword, exclusive, side, sign) in bounds {
            let Some(bound) = schema.get(keyword).as_f64() else { continue };
            let excess = (number - bound) * sign;
            if schema.is(exclusive) && excess >= 0.0 {
                self.should(path, value, format_args!("be {side} than {bound}"));
            } else if excess > 0.0 {
                self.should(path, value, format_args!("be {side} than or equal to {bound}"));
            }
        }
    }

    fn count(
        &mut self,
        schema: &Schema,
        [least, most, noun]: [&str; 3],
        count: usize,
        path: &Path<'_>,
    ) {
        if let Some(least) = schema.get(least).as_u64().filter(|it| *it > count as u64) {
            self.should(path, &count.into(), format_args!("have at least {least} {noun}"));
        }
        if let Some(most) = schema.get(most).as_u64().filter(|it| *it < count as u64) {
            let detail = format!(
                "{count}: must have at most {most} item{}",
                if most == 1 { "" } else { "s" }
            );
            self.causes.push(Cause::new(
                "FieldValueTooMany",
                &path.to_string(),
                "Too many",
                &detail,
            ));
        }
    }

    fn list(&mut self, schema: &Schema, list: &[Value], old: Option<&Value>, path: &Path<'_>) {
        let mut seen = BTreeSet::new();
        for (at, (item, old)) in correlated(schema, list, old).enumerate() {
            let path = Path::Index(path, at);
            schema.item().into_iter().for_each(|it| self.check(it, item, old, &path));
            if !self.spend(1) {
                return;
            }
            let twice = schema.identity(item).and_then(|it| seen.replace(it));
            self.causes.extend(twice.map(|it| Cause::duplicate(path.to_string(), &it)));
        }
        self.count(schema, ["minItems", "maxItems", "items"], list.len(), path);
    }

    fn object(
        &mut self,
        schema: &Schema,
        fields: &Map<String, Value>,
        old: Option<&Value>,
        path: &Path<'_>,
    ) {
        self.count(schema, ["minProperties", "maxProperties", "properties"], fields.len(), path);
        for (name, value) in fields {
            if let Some(schema) = schema.field(name) {
                self.check(
                    schema,
                    value,
                    old.and_then(|it| it.get(name)),
                    &Path::Field(path, name),
                );
            }
        }
        self.spend(fields.len());
        for name in items(schema.get("required")).iter().map(text) {
            if self.spend(1) && !fields.contains_key(name) {
                self.causes.push(Cause::required(path.join(name), ""));
            }
        }
    }
}
