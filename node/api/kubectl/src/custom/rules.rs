//! Evaluates the rules that a schema has in `x-kubernetes-validations`.

use std::collections::BTreeMap;
use std::time::Duration;

use serde_json::Value;
use swarm_model::ordering::{IntoMap as _, OrderBy as _};

use super::path::Path;
use super::values::correlated;
use crate::cel::{Program, Scope};
use crate::invalid::{CAUSES_MAX, Cause};
use crate::stored::{entries, items, text};
use crate::structural::{RULES, Schema};

/// The time for all rules of one object.
const TIME_MAX: Duration = Duration::from_secs(5);
const SKIPPED: &str = "some validation rules were not checked because the object was invalid; correct the \
    existing errors to complete validation";
pub(super) const TOO_COSTLY: &str =
    "validation failed due to running out of cost budget, no further validation rules will be run";

/// Adds the broken rules to `causes`, which has the results of the other validations.
pub(super) fn check(schema: &Schema, new: &Value, old: Option<&Value>, causes: &mut Vec<Cause>) {
    if !schema.has_rules {
        return;
    }
    if causes.iter().any(|it| !matches!(it.reason, "FieldValueInvalid" | "FieldValueDuplicate")) {
        return causes.push(Cause::invalid("", &Value::Null, SKIPPED));
    }
    let mut evaluation = Evaluation { scope: Scope::new(TIME_MAX), causes };
    evaluation.visit(schema, new, old, false, &Path::Root);
    if evaluation.scope.is_over() {
        evaluation.causes.push(Cause::invalid("", &"object".into(), TOO_COSTLY));
    }
}

/// Gives the sets and keyed lists in `old` the order that they have in `new`, because their equality ignores it.
fn align(schema: &Schema, old: &mut Value, new: &Value) {
    if let Value::Object(fields) = old {
        for (name, value) in fields {
            schema.field(name).into_iter().for_each(|it| align(it, value, &new[name.as_str()]));
        }
    } else if let (Value::Array(all), Some(below)) = (old, schema.item()) {
        let places: BTreeMap<String, usize> =
            items(new).iter().map_while(|it| schema.identity(it)).zip(0..).into_map();
        let place = |it: &Value| places.get(&schema.identity(it)?).copied();
        all.order_by_key(|it| place(it).unwrap_or(usize::MAX));
        for (at, item) in all.iter_mut().enumerate() {
            let other = &new[place(item).unwrap_or(at)];
            align(below, item, other);
        }
    }
}

struct Evaluation<'a> {
    scope: Scope,
    causes: &'a mut Vec<Cause>,
}

impl Evaluation<'_> {
    /// `is_kept` says that a value around this one is unchanged. Only rules about changes apply there.
    fn visit(
        &mut self,
        schema: &Schema,
        new: &Value,
        old: Option<&Value>,
        is_kept: bool,
        path: &Path<'_>,
    ) {
        if !schema.has_rules
            || new.is_null()
            || self.causes.len() >= CAUSES_MAX
            || self.scope.is_over()
        {
            return;
        }
        let (is_kept, mut is_set) = (is_kept || old == Some(new), false);
        for rule in items(schema.get(RULES)) {
            // The definition has got a warning about such a rule.
            let Ok(program) = Program::new(text(&rule["rule"])) else { continue };
            let compares = program.uses("oldSelf");
            let mut old = old.filter(|it| compares && !it.is_null()).cloned();
            old.iter_mut().for_each(|it| align(schema, it, new));
            match (compares, old.as_ref()) {
                _ if self.scope.is_over() => return,
                (true, old) if rule["optionalOldSelf"] == true => {
                    self.scope.set_optional("oldSelf", old, Some(schema))
                }
                (true, Some(old)) => self.scope.set("oldSelf", old, Some(schema)),
                (false, _) if !is_kept => {}
                _ => continue,
            }
            if !std::mem::replace(&mut is_set, true) {
                self.scope.set("self", new, Some(schema));
            }
            let cause = self.broken(rule, &program, schema.get("type"), path);
            self.causes.extend(cause);
        }
        for (name, value) in entries(new) {
            let Some(below) = schema.field(name) else { continue };
            let step = if schema.properties.is_empty() { Path::Key } else { Path::Field };
            self.visit(below, value, old.and_then(|it| it.get(name)), is_kept, &step(path, name));
        }
        let Some(below) = schema.item() else { return };
        for (at, (item, old)) in correlated(schema, items(new), old).enumerate() {
            self.visit(below, item, old, is_kept, &Path::Index(path, at));
        }
    }

    fn broken(
        &self,
        rule: &Value,
        program: &Program,
        shown: &Value,
        path: &Path<'_>,
    ) -> Option<Cause> {
        let (source, message) =
            (text(&rule["rule"]).trim(), rule["message"].as_str().map(str::trim));
        match self.scope.run(program) {
            Ok(Value::Bool(true)) => return None,
            Ok(_) => {}
            Err(why) => {
                let detail = format!("{why} evaluating rule: {}", message.unwrap_or(source));
                return Some(Cause::invalid(path.to_string(), shown, detail));
            }
        }
        let computed = rule["messageExpression"]
            .as_str()
            .and_then(|it| self.scope.run(&Program::new(it).ok()?).ok());
        let computed = computed.as_ref().map(text).filter(|it| (1..=5120).contains(&it.len()));
        let detail =
            computed.or(message).map_or_else(|| format!("failed rule: {source}"), str::to_owned);
        let path = format!("{path}{}", text(&rule["fieldPath"]));
        let path = path.trim_start_matches('.');
        Some(match text(&rule["reason"]) {
            "FieldValueForbidden" => Cause::forbidden(path, detail),
            "FieldValueRequired" => Cause::required(path, detail),
            "FieldValueDuplicate" => Cause::duplicate(path, shown),
            _ => Cause::invalid(path, shown, detail),
        })
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn only_sets_are_equal_in_another_order() {
        for (kind, new, broken) in [("set", [2, 1], 0), ("set", [3, 1], 1), ("atomic", [2, 1], 1)] {
            let list = json!({"x-kubernetes-list-type": kind, "items": {"type": "integer"}});
            let schema = json!({"properties": {"a": list}, RULES: [{"rule": "self == oldSelf"}]});
            let mut causes = Vec::new();
            check(
                &Schema::of(&schema),
                &json!({"a": new}),
                Some(&json!({"a": [1, 2]})),
                &mut causes,
            );
            assert_eq!(causes.len(), broken, "{kind} {new:?}");
        }
    }
}
