//! Decodes protobuf bodies, which typed Go clients send. Responses are always JSON.

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use serde_json::{Map, Value, json};
use swarm_kube::schema::{self, Member};
use swarm_model::units::Timestamp;
use swarm_native::Weight;
use time::OffsetDateTime;
use time::format_description::well_known::Rfc3339;

/// The first bytes of a body.
pub(crate) const MAGIC: &[u8] = b"k8s\0";
const DAMAGED: &str = "the protobuf encoding is damaged";

/// The schemas in a definition can contain each other.
const DEPTH_MAX: usize = 60;

/// A value on the wire. A floating-point number has eight bytes.
#[derive(Clone, Copy)]
pub(crate) enum Wire<'a> {
    Varint(u64),
    Bytes(&'a [u8]),
}

impl<'a> Wire<'a> {
    fn bytes(self) -> Result<&'a [u8], String> {
        match self {
            Self::Bytes(bytes) => Ok(bytes),
            Self::Varint(_) => Err(DAMAGED.to_owned()),
        }
    }

    fn text(self) -> Result<&'a str, String> {
        str::from_utf8(self.bytes()?).map_err(|_at| "a string is not UTF-8".to_owned())
    }

    fn int(self) -> Result<i64, String> {
        match self {
            Self::Varint(number) => Ok(number.cast_signed()),
            Self::Bytes(_) => Err(DAMAGED.to_owned()),
        }
    }
}

fn varint(bytes: &mut &[u8]) -> Option<u64> {
    let length = bytes.iter().take(10).position(|byte| *byte < 0x80)? + 1;
    let digits = bytes.split_off(..length)?;
    Some(digits.iter().rev().fold(0, |number, byte| number << 7 | u64::from(byte & 0x7f)))
}

/// Takes the next field, and returns its number and its value.
fn field<'a>(bytes: &mut &'a [u8]) -> Result<(u64, Wire<'a>), String> {
    let tag = varint(bytes).ok_or(DAMAGED)?;
    let number = if tag & 7 == 1 { 8 } else { varint(bytes).ok_or(DAMAGED)? };
    let value = match tag & 7 {
        0 => Some(Wire::Varint(number)),
        1 | 2 => usize::try_from(number).ok().and_then(|it| bytes.split_off(..it)).map(Wire::Bytes),
        other => {
            return Err(format!("field number {} has unsupported wire type {other}", tag >> 3));
        }
    };
    Ok((tag >> 3, value.ok_or(DAMAGED)?))
}

/// The first field of a message with the number `wanted`. Later fields are not read.
///
/// # Errors
/// When the message is damaged.
pub(crate) fn first_field(mut bytes: &[u8], wanted: u64) -> Result<Option<Wire<'_>>, String> {
    while !bytes.is_empty() {
        let (number, value) = field(&mut bytes)?;
        if number == wanted {
            return Ok(Some(value));
        }
    }
    Ok(None)
}

/// The texts of a repeated field.
pub(crate) fn texts(mut bytes: &[u8], wanted: u64) -> Result<Vec<String>, String> {
    const TEXTS_MAX: usize = 10_000;
    let mut all = Vec::new();
    while !bytes.is_empty() {
        if all.len() > TEXTS_MAX {
            return Err(format!("a list has over {TEXTS_MAX} entries"));
        }
        if let (number, Wire::Bytes(text)) = field(&mut bytes)?
            && number == wanted
        {
            all.push(String::from_utf8_lossy(text).into_owned());
        }
    }
    Ok(all)
}

fn unknown(number: u64, message: &str) -> String {
    format!(
        "field number {number} of {message} is unknown: the client may be newer than the server"
    )
}

/// Returns the fields with the numbers 1 to `N` of a message. This is for message types that are not in the
/// schema.
fn parts<'a, const N: usize>(
    wire: Wire<'a>,
    message: &str,
) -> Result<[Option<Wire<'a>>; N], String> {
    let (mut bytes, mut parts) = (wire.bytes()?, [None; N]);
    while !bytes.is_empty() {
        let (number, value) = field(&mut bytes)?;
        let place = usize::try_from(number).ok().and_then(|it| parts.get_mut(it.checked_sub(1)?));
        *place.ok_or_else(|| unknown(number, message))? = Some(value);
    }
    Ok(parts)
}

fn text(wire: Option<Wire<'_>>) -> Result<&str, String> {
    wire.map_or(Ok(""), Wire::text)
}

/// The API version, the kind, the type of the message in the schema, and the message.
fn open(body: &[u8]) -> Result<(&str, &str, &'static str, Wire<'_>), String> {
    let envelope = body.strip_prefix(MAGIC).ok_or("the body does not begin with k8s")?;
    let [names, content, encoding, media] = parts(Wire::Bytes(envelope), "the envelope")?;
    if !text(encoding)?.is_empty() || text(media)?.ends_with("json") {
        return Err("the content of the envelope is not plain protobuf".to_owned());
    }
    let [version, kind] = parts(names.ok_or(DAMAGED)?, "TypeMeta")?;
    let (version, kind) = (text(version)?, text(kind)?);
    let message = schema::message(kind, version)
        .ok_or_else(|| format!("the kind {kind:?} is not supported in protobuf"))?;
    Ok((version, kind, message, content.ok_or(DAMAGED)?))
}

/// The object in a body.
///
/// # Errors
/// When the body is damaged, or has a kind or a field number that is unknown.
pub(crate) fn object(body: &[u8]) -> Result<Value, String> {
    let (version, kind, message, content) = open(body)?;
    let mut object = value(message, content, 0)?;
    (object["apiVersion"], object["kind"]) = (version.into(), kind.into());
    Ok(object)
}

/// At least the values and maps that [`object`] builds from a body, even if it then fails.
pub(crate) fn weigh(body: &[u8]) -> Weight {
    let mut weight = Weight { values: 2, maps: 1, text: 0 };
    if let Ok((.., message, content)) = open(body) {
        weigh_value(message, content, 0, &mut weight);
    }
    weight
}

fn weigh_value(form: &str, wire: Wire<'_>, depth: usize, weight: &mut Weight) {
    weight.values += 1;
    let Wire::Bytes(mut bytes) = wire else { return };
    if matches!(form, "json" | "any") {
        let json = parts(wire, "").ok().and_then(|[it]| it?.bytes().ok());
        *weight += Weight { text: 0, ..Weight::of_json(json.unwrap_or_default()) };
        return;
    }
    // Inline messages count as levels only here.
    let Some(members) = schema::members(form).filter(|_| depth <= 3 * DEPTH_MAX) else { return };
    weight.maps += usize::from(!bytes.is_empty());
    let mut previous = None;
    while !bytes.is_empty()
        && let Ok((number, wire)) = field(&mut bytes)
    {
        let Some(member) = members.iter().find(|it| it.number == number) else { continue };
        let is_map = member.form.starts_with("{}");
        if previous.replace(number) != Some(number) && member.form != member.item() {
            *weight += Weight { values: 1, maps: is_map.into(), text: 0 };
        }
        let item = match member.union() {
            _ if is_map => parts(wire, "").ok().and_then(|[_, item]| item),
            Some(number) => wire.bytes().and_then(|it| first_field(it, number)).ok().flatten(),
            None => Some(wire),
        };
        weigh_value(member.item(), item.unwrap_or(Wire::Varint(0)), depth + 1, weight);
    }
}

/// Decodes one value of the schema type `form`.
fn value(form: &str, wire: Wire<'_>, depth: usize) -> Result<Value, String> {
    let int = |wire: Option<Wire<'_>>| wire.map_or(Ok(0), Wire::int);
    Ok(match form {
        "text" => wire.text()?.into(),
        "bytes" => STANDARD.encode(wire.bytes()?).into(),
        "bool" => (wire.int()? != 0).into(),
        "int" => wire.int()?.into(),
        "float" => {
            let number = f64::from_le_bytes(*wire.bytes()?.first_chunk().ok_or(DAMAGED)?);
            // A whole number has no fraction in JSON.
            serde_json::from_str(&number.to_string()).map_err(|error| error.to_string())?
        }
        "quantity" => text(parts::<1>(wire, "Quantity")?[0])?.into(),
        "int-or-text" => {
            let [is_text, number, name] = parts(wire, "IntOrString")?;
            if int(is_text)? == 0 { int(number)?.into() } else { text(name)?.into() }
        }
        "time" | "microtime" => match parts(wire, "Time")? {
            [None, _] => Value::Null,
            [seconds, nanos] => {
                let moment = OffsetDateTime::from_unix_timestamp(int(seconds)?).ok();
                let whole = moment.and_then(|it| it.format(&Rfc3339).ok());
                let whole = whole.ok_or("a time is outside of the years 0 to 9999")?;
                let fraction = format!(".{:06}Z", int(nanos)? / 1000);
                if form == "time" { whole } else { whole.replace('Z', &fraction) }.into()
            }
        },
        "json" | "any" => match text(parts::<1>(wire, "FieldsV1")?[0])? {
            "" => Value::Null,
            text => serde_json::from_str(text).map_err(|error| error.to_string())?,
        },
        _ if depth > DEPTH_MAX => return Err(format!("more than {DEPTH_MAX} levels are nested")),
        message => {
            let mut fields = Map::new();
            add_fields(&mut fields, message, wire.bytes()?, depth + 1)?;
            fields.into()
        }
    })
}

/// A time in whole seconds, as Kubernetes writes it.
pub(crate) fn time(at: Timestamp) -> String {
    format!("{}Z", at.to_string().split('.').next().unwrap_or_default())
}

fn add_fields(
    fields: &mut Map<String, Value>,
    message: &str,
    mut bytes: &[u8],
    depth: usize,
) -> Result<(), String> {
    let members = schema::members(message).unwrap_or_default();
    while !bytes.is_empty() {
        let (number, wire) = field(&mut bytes)?;
        let Some(member) = members.iter().find(|it| it.number == number) else {
            // A gap in the numbers is a removed field, which older clients send even if it is unset. The zero of
            // a newer field may be a setting.
            let is_removed = members.iter().any(|it| it.number > number);
            match wire {
                Wire::Varint(0) | Wire::Bytes([]) if is_removed => continue,
                _ if is_removed => {
                    return Err(format!(
                        "field number {number} of {message} was removed from Kubernetes"
                    ));
                }
                _ => return Err(unknown(number, message)),
            }
        };
        if member.is_inline() {
            add_fields(fields, member.form, wire.bytes()?, depth)?;
        } else {
            add_field(fields, member, wire, depth)
                .map_err(|why| format!("{}: {why}", member.name))?;
        }
    }
    Ok(())
}

fn add_field(
    fields: &mut Map<String, Value>,
    member: &Member,
    wire: Wire<'_>,
    depth: usize,
) -> Result<(), String> {
    if member.form.starts_with("{}") {
        let [key, item] = parts(wire, "a map entry")?;
        let item = value(member.item(), item.unwrap_or(Wire::Bytes(&[])), depth)?;
        fields.entry(member.name).or_insert(Value::Null)[text(key)?] = item;
        return Ok(());
    }
    let inner =
        member.union().map_or(Ok(Some(wire)), |number| first_field(wire.bytes()?, number))?;
    let item = match inner {
        Some(wire) => value(member.item(), wire, depth)?,
        None => matches!(first_field(wire.bytes()?, 1)?, Some(Wire::Varint(1))).into(),
    };
    if member.form.starts_with("[]") {
        if let Value::Array(items) = fields.entry(member.name).or_insert_with(|| json!([])) {
            items.push(item);
        }
    } else if member.is_optional() || !is_zero(member, &item) {
        fields.insert(member.name.to_owned(), item);
    }
    Ok(())
}

/// Whether a value is Go's zero value, which clients send for a field that is not set.
fn is_zero(member: &Member, value: &Value) -> bool {
    match value {
        Value::Object(fields) => fields.is_empty(),
        Value::String(text) => text.is_empty() || member.form == "quantity" && text == "0",
        other => other.is_null() || *other == 0 || *other == false,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Encodes a length-delimited field whose content is the concatenation of `parts`.
    fn sized(number: u8, parts: &[&[u8]]) -> Vec<u8> {
        let bytes = parts.concat();
        let length = u8::try_from(bytes.len()).ok().filter(|it| *it < 128).expect("is short");
        [&[number << 3 | 2, length][..], &bytes].concat()
    }

    fn body(version: &str, kind: &str, content: &[&[u8]]) -> Vec<u8> {
        let names = sized(1, &[&sized(1, &[version.as_bytes()]), &sized(2, &[kind.as_bytes()])]);
        [&b"k8s\0"[..], &names, &sized(2, content)].concat()
    }

    #[test]
    fn a_secret_is_read_and_every_truncated_body_is_refused() {
        let body = body("v1", "Secret", &[b"\x0a\x05\x0a\x01a\x38\0\x12\x06\x0a\x01k\x12\x01\xff"]);
        let want = json!({
            "apiVersion": "v1", "kind": "Secret", "metadata": {"name": "a"}, "data": {"k": "/w=="},
        });
        assert_eq!(object(&body), Ok(want));
        assert!((0..body.len()).all(|end| object(&body[..end]).is_err()));
    }

    #[test]
    fn a_zero_is_kept_only_where_it_differs_from_a_missing_field() {
        let volume = sized(1, &[&sized(1, &[b"tmp"]), &sized(2, &[&sized(2, &[])])]);
        let template = sized(3, &[&sized(1, &[]), &sized(2, &[&volume, &sized(3, &[])])]);
        let spec = sized(2, &[b"\x08\0", &template, b"\x28\0"]);
        let want = json!({
            "replicas": 0, "template": {"spec": {"volumes": [{"name": "tmp", "emptyDir": {}}]}},
        });
        assert_eq!(
            object(&body("apps/v1", "Deployment", &[&spec])).expect("is read")["spec"],
            want
        );
    }

    #[test]
    fn a_removed_field_is_skipped_unless_it_has_a_value_and_hides_no_weight() {
        let labels = [sized(11, &[&sized(1, &[b"a"])]), sized(11, &[&sized(1, &[b"b"])])].concat();
        let with = |removed: &[u8]| body("v1", "ConfigMap", &[&sized(1, &[removed, &labels])]);
        assert_eq!(object(&with(&sized(15, &[]))), Ok(object(&with(&[])).expect("is read")));
        assert_eq!(weigh(&with(&sized(15, &[]))).values, weigh(&with(&[])).values);
        let why = object(&with(&sized(15, &[b"east"]))).expect_err("has a value");
        assert!(why.ends_with("15 of ObjectMeta was removed from Kubernetes"), "{why}");
    }

    #[test]
    fn a_time_may_be_before_1970() {
        let acquired = sized(3, &[b"\x08", &[0xff; 9], b"\x01"]);
        let lease = object(&body("coordination.k8s.io/v1", "Lease", &[&sized(2, &[&acquired])]));
        assert_eq!(lease.expect("is read")["spec"]["acquireTime"], "1969-12-31T23:59:59.000000Z");
    }

    #[test]
    fn an_unknown_field_number_is_refused_even_if_its_value_is_zero() {
        let refused = object(&body("apps/v1", "Deployment", &[&sized(2, &[b"\x78\0"])]));
        let why = refused.expect_err("is unknown");
        assert!(why.starts_with("spec: field number 15 of DeploymentSpec is unknown"), "{why}");
    }
}
