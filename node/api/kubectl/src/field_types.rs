//! Checks the JSON types of built-in fields. One stored value of a wrong type would make typed clients fail on
//! the whole list, in all namespaces.

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use serde_json::Value;
use swarm_kube::schema::{self, Member};
use time::OffsetDateTime;
use time::format_description::well_known::Rfc3339;

/// The nesting limit of an object. Its field managers add a few levels, and the parser reads 128.
const DEPTH_MAX: usize = 100;
/// The limit for the paths of all values together. Messages about fields have their paths.
const PATHS_BYTES_MAX: usize = 64 << 20;

/// Refuses a value that is small as text, but costly to process.
pub(crate) fn check_size(value: &Value) -> Result<(), String> {
    measure(value, 0, 0, &mut 0)
}

fn measure(value: &Value, depth: usize, path: usize, total: &mut usize) -> Result<(), String> {
    *total += path;
    match value {
        _ if depth > DEPTH_MAX => Err(format!("more than {DEPTH_MAX} levels of nesting")),
        _ if *total > PATHS_BYTES_MAX => Err("too many values below long names".to_owned()),
        Value::Array(all) => all.iter().try_for_each(|it| measure(it, depth + 1, path + 8, total)),
        Value::Object(all) => all
            .iter()
            .try_for_each(|(name, it)| measure(it, depth + 1, path + 8 + name.len(), total)),
        _ => Ok(()),
    }
}

/// Checks the known fields of a message. Drops nulls and empty maps, and turns quantities into strings.
///
/// # Errors
/// The path of the first wrong field, with the type that it needs. Values are never quoted.
pub(crate) fn check(object: &mut Value, message: &str) -> Result<(), String> {
    let Value::Object(fields) = object else { return Err(" must be an object".to_owned()) };
    let mut result = Ok(());
    fields.retain(|name, value| {
        let Some(member) = schema::member(message, name).filter(|_| !value.is_null()) else {
            return !value.is_null();
        };
        if result.is_ok() {
            result = field(value, member).map_err(|why| format!(".{name}{why}"));
        }
        !member.form.starts_with('{') || value.as_object().is_some_and(|it| !it.is_empty())
    });
    result
}

fn field(value: &mut Value, member: &Member) -> Result<(), String> {
    match (member.form.get(..2), value) {
        (Some("[]"), Value::Array(all)) => all.iter_mut().try_for_each(|it| item(it, member)),
        (Some("{}"), Value::Object(all)) => all.values_mut().try_for_each(|it| item(it, member)),
        (Some("[]"), _) => Err(" must be a list".to_owned()),
        (Some("{}"), _) => Err(" must be an object".to_owned()),
        (_, value) => item(value, member),
    }
}

fn item(value: &mut Value, member: &Member) -> Result<(), String> {
    match (member.item(), &*value) {
        ("text" | "bytes", Value::Null) => *value = "".into(),
        ("quantity", Value::Number(number)) => *value = number.to_string().into(),
        _ => {}
    }
    let text = value.as_str();
    let is_int = value.as_i64().is_some_and(|it| i32::try_from(it).is_ok() || member.is_wide());
    let is_time =
        |it: &str| OffsetDateTime::parse(it, &Rfc3339).is_ok() && !it.contains([' ', 't', 'z']);
    let (is_valid, expected) = match member.item() {
        "text" => (text.is_some(), "a string"),
        "bool" => (value.is_boolean(), "true or false"),
        "int" => (is_int, "a whole number in the range of its type"),
        "int-or-text" => (is_int || text.is_some(), "a whole number or a string"),
        "bytes" => {
            (text.is_some_and(|it| STANDARD.decode(it.replace(['\n', '\r'], "")).is_ok()), "base64")
        }
        "quantity" => {
            let number = text.map(|it| it.strip_prefix('-').unwrap_or(it));
            (number.and_then(swarm_kube::thousandths).is_some(), "a quantity like 500m, 2 or 128Mi")
        }
        "time" => (text.is_some_and(is_time), "a time like 2006-01-02T15:04:05Z"),
        "microtime" => {
            let fraction = text.filter(|it| is_time(it)).and_then(|it| it.split_once('.'));
            let digits = fraction.map(|it| it.1.bytes().take_while(u8::is_ascii_digit).count());
            (digits == Some(6), "a time like 2006-01-02T15:04:05.000000Z")
        }
        "float" => (value.is_number(), "a number"),
        _ if member.union() == Some(1) && value.is_array() => return Ok(()),
        _ if member.union() == Some(2) && value.is_boolean() => return Ok(()),
        message if schema::members(message).is_some() => return check(value, message),
        _ => return Ok(()),
    };
    if is_valid { Ok(()) } else { Err(format!(" must be {expected}")) }
}
