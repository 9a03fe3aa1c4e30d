//! Bodies in protobuf, which `kubectl create namespace|configmap|secret|serviceaccount` sends.

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use serde_json::{Value, json};

/// The number of a field and its bytes. A varint field has the bytes `[1]` for any non-zero value.
type Field<'a> = (u64, &'a [u8]);

fn varint(bytes: &mut &[u8]) -> Option<u64> {
    let length = bytes.iter().take(10).position(|byte| *byte < 0x80)? + 1;
    let digits = bytes.split_off(..length)?;
    Some(digits.iter().rev().fold(0, |number, byte| number << 7 | u64::from(byte & 0x7f)))
}

/// The fields of a message that are not empty.
fn fields(mut bytes: &[u8]) -> Option<Vec<Field<'_>>> {
    let mut fields = Vec::new();
    while !bytes.is_empty() {
        let (tag, number) = (varint(&mut bytes)?, varint(&mut bytes)?);
        match tag & 7 {
            0 | 2 if number == 0 => {}
            0 => fields.push((tag >> 3, &[1][..])),
            2 => fields.push((tag >> 3, bytes.split_off(..usize::try_from(number).ok()?)?)),
            _ => return None,
        }
    }
    Some(fields)
}

/// The fields 1 and 2 of a message.
fn pair(bytes: &[u8]) -> Option<[&[u8]; 2]> {
    let fields = fields(bytes)?;
    Some([1, 2].map(|number| fields.iter().find(|it| it.0 == number).map_or(&[][..], |it| it.1)))
}

/// The object in a body; `None` if it is damaged, or has a kind or a field that is not known here.
pub(crate) fn object(body: &[u8]) -> Option<Value> {
    let text = |bytes| str::from_utf8(bytes).ok();
    let [names, message] = pair(body.strip_prefix(b"k8s\0")?)?;
    let [version, kind] = pair(names)?.map(text);
    let mut object = json!({"apiVersion": version?, "kind": kind?, "metadata": {}});
    for (number, bytes) in fields(message)? {
        match (kind?, number) {
            (_, 1) => {
                for (number, bytes) in fields(bytes)? {
                    let metadata = &mut object["metadata"];
                    match number {
                        1 => metadata["name"] = text(bytes)?.into(),
                        3 => metadata["namespace"] = text(bytes)?.into(),
                        11 => entry(&mut metadata["labels"], bytes, false)?,
                        12 => entry(&mut metadata["annotations"], bytes, false)?,
                        _ => return None,
                    }
                }
            }
            ("ConfigMap", 2) => entry(&mut object["data"], bytes, false)?,
            ("ConfigMap", 3) => entry(&mut object["binaryData"], bytes, true)?,
            ("Secret", 2) => entry(&mut object["data"], bytes, true)?,
            ("Secret", 3) => object["type"] = text(bytes)?.into(),
            ("Namespace", 2 | 3) => {}
            _ => return None,
        }
    }
    Some(object)
}

/// Adds an entry to a map.
fn entry(map: &mut Value, bytes: &[u8], is_binary: bool) -> Option<()> {
    let [key, value] = pair(bytes)?;
    let value =
        if is_binary { STANDARD.encode(value) } else { str::from_utf8(value).ok()?.to_owned() };
    map[str::from_utf8(key).ok()?] = value.into();
    Some(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_secret_is_read_and_no_part_of_it_is_mistaken_for_it() {
        let body = b"k8s\0\x0a\x0c\x0a\x02v1\x12\x06Secret\x12\x0f\x0a\x05\x0a\x01a\x38\0\x12\x06\x0a\x01k\x12\x01\xff";
        let want = json!({
            "apiVersion": "v1", "kind": "Secret", "metadata": {"name": "a"}, "data": {"k": "/w=="},
        });
        assert_eq!(object(body), Some(want.clone()));
        assert!(
            (0..body.len())
                .all(|end| object(&body[..end]).is_none_or(|it| it["metadata"]["name"].is_null()))
        );
    }
}
