//! The defaults and the validation of webhook configurations.

use serde_json::{Value, json};

use super::client::url_of;
use super::hook::{MUTATING, VALIDATING};
use super::question::VERSIONS;
use crate::cel::{Program, Unusable};
use crate::invalid::{self, Cause};
use crate::reply::Error;
use crate::resource::{Resource, Target};
use crate::stored::items;

/// Fields of a webhook, and their possible values.
const CHOICES: [(&str, &[&str]); 4] = [
    ("failurePolicy", &["Fail", "Ignore"]),
    ("matchPolicy", &["Equivalent", "Exact"]),
    ("sideEffects", &["None", "NoneOnDryRun"]),
    ("reinvocationPolicy", &["IfNeeded", "Never"]),
];
const OPERATIONS: &[&str] = &["*", "CONNECT", "CREATE", "DELETE", "UPDATE"];
const OPERATORS: &[&str] = &["DoesNotExist", "Exists", "In", "NotIn"];
const SELECTORS: [&str; 2] = ["namespaceSelector", "objectSelector"];

/// Completes and checks a configuration. Objects of other kinds pass unchanged.
pub(crate) fn prepare(kind: &str, object: &mut Value) -> Result<(), Error> {
    let own = matches!(kind, MUTATING | VALIDATING).then(|| Resource::built_in(kind));
    let Some(resource) = own.flatten() else { return Ok(()) };
    let (mut causes, mut names) = (Vec::new(), Vec::new());
    for (at, hook) in list_mut(object, "webhooks").iter_mut().enumerate() {
        let path = format!("webhooks[{at}]");
        complete(hook, kind);
        check(hook, &path, &mut causes);
        causes.extend(check_client(&hook["clientConfig"], &format!("{path}.clientConfig")));
        if names.contains(&hook["name"]) {
            causes.push(Cause::duplicate(format!("{path}.name"), &hook["name"]));
        }
        names.push(hook["name"].clone());
    }
    let name = object["metadata"]["name"].as_str().unwrap_or_default().to_owned();
    let target = Target { resource, namespace: String::new(), name, part: String::new() };
    if causes.is_empty() { Ok(()) } else { Err(invalid::error(&target, causes)) }
}

fn list_mut<'a>(object: &'a mut Value, field: &str) -> &'a mut [Value] {
    object.get_mut(field).and_then(Value::as_array_mut).map_or(&mut [], Vec::as_mut_slice)
}

fn default(object: &mut Value, field: &str, value: Value) {
    if object.is_object() && object[field].is_null() {
        object[field] = value;
    }
}

fn complete(hook: &mut Value, kind: &str) {
    default(hook, "failurePolicy", "Fail".into());
    default(hook, "matchPolicy", "Equivalent".into());
    default(hook, "timeoutSeconds", 10.into());
    for selector in SELECTORS {
        default(hook, selector, json!({}));
    }
    if kind == MUTATING {
        default(hook, "reinvocationPolicy", "Never".into());
    }
    for rule in list_mut(hook, "rules") {
        default(rule, "scope", "*".into());
    }
    if let Some(service) = hook.pointer_mut("/clientConfig/service") {
        default(service, "port", 443.into());
    }
}

fn choice(path: &str, value: &Value, all: &[&str]) -> Option<Cause> {
    (!all.iter().any(|it| value == it)).then(|| Cause::unsupported(path, value, all))
}

fn check(hook: &Value, path: &str, causes: &mut Vec<Cause>) {
    let at = |field: &str| format!("{path}.{field}");
    let invalid = |field: &str, why: &str| Cause::invalid(at(field), &hook[field], why);
    if hook["name"].as_str().is_none_or(|it| it.split('.').count() < 3) {
        let why = "should be a domain with at least three segments separated by dots";
        causes.push(invalid("name", why));
    }
    for (index, rule) in items(&hook["rules"]).iter().enumerate() {
        let at = |field: &str| at(&format!("rules[{index}].{field}"));
        for field in ["operations", "apiGroups", "apiVersions", "resources"] {
            causes.extend(items(&rule[field]).is_empty().then(|| Cause::required(at(field), "")));
        }
        for (index, it) in items(&rule["operations"]).iter().enumerate() {
            causes.extend(choice(&at(&format!("operations[{index}]")), it, OPERATIONS));
        }
        causes.extend(choice(&at("scope"), &rule["scope"], &["*", "Cluster", "Namespaced"]));
    }
    for (field, all) in CHOICES.into_iter().filter(|it| !hook[it.0].is_null()) {
        causes.extend(choice(&at(field), &hook[field], all));
    }
    if hook["sideEffects"].is_null() {
        causes.push(Cause::required(at("sideEffects"), "must specify one of None, NoneOnDryRun"));
    }
    if !matches!(hook["timeoutSeconds"].as_u64(), Some(1..=30)) {
        causes
            .push(invalid("timeoutSeconds", "the timeout value must be between 1 and 30 seconds"));
    }
    for selector in SELECTORS {
        for (index, rule) in items(&hook[selector]["matchExpressions"]).iter().enumerate() {
            let path = at(&format!("{selector}.matchExpressions[{index}].operator"));
            causes.extend(choice(&path, &rule["operator"], OPERATORS));
        }
    }
    for (index, condition) in items(&hook["matchConditions"]).iter().enumerate() {
        let source = &condition["expression"];
        if let Err(Unusable::Invalid(why) | Unusable::Unsupported(why)) =
            Program::new(source.as_str().unwrap_or_default())
        {
            let path = at(&format!("matchConditions[{index}].expression"));
            causes.push(Cause::invalid(&path, source, format!("compilation failed: {why}")));
        }
    }
    let field = "admissionReviewVersions";
    if !items(&hook[field]).iter().any(|it| VERSIONS.iter().any(|known| it == known)) {
        causes.push(Cause::required(at(field), "must specify one of v1, v1beta1"));
    }
}

fn check_client(config: &Value, path: &str) -> Option<Cause> {
    let field = match (config["url"].is_null(), config["service"].is_null()) {
        (false, true) => "url",
        (true, false) => "service",
        _ => return Some(Cause::required(path, "exactly one of url or service is required")),
    };
    let why = match url_of(config) {
        Err(_) => "must be a valid address",
        Ok(url) if url.scheme != "https" => "'https' is the only allowed URL scheme",
        Ok(url) if url.login.is_some() => "user information is not permitted in the URL",
        Ok(url) if url.path.contains('?') => "query parameters are not permitted in the URL",
        Ok(url) if url.host.starts_with('.') || url.host.contains("..") => {
            "service name and namespace are required"
        }
        Ok(_) => return None,
    };
    Some(Cause::invalid(format!("{path}.{field}"), &config[field], why))
}
