//! The messages of the Kubernetes API: the protobuf number, the type and the merge rule of each field.
//!
//! `schema.txt` is generated, and holds these facts about Kubernetes. `fields.txt` says what effect each field has
//! in swarm.

use std::collections::BTreeMap;
use std::sync::LazyLock;

use serde_json::Value;
use swarm_model::similar::meant;

/// A field of a message.
#[derive(Debug)]
pub struct Member {
    /// Its number in protobuf.
    pub number: u64,
    /// Its name in JSON.
    pub name: &'static str,
    /// `text`, `bytes`, `bool`, `int`, `time`, `quantity`, `int-or-text`, `json` or the name of a message. A list
    /// has the prefix `[]`, and a map has the prefix `{}`.
    pub form: &'static str,
    flags: &'static str,
}

impl Member {
    /// The type of the field's value. For a list or a map, the type of each item.
    pub fn item(&self) -> &'static str {
        self.form.trim_start_matches(['[', ']', '{', '}'])
    }

    /// Whether, in JSON, the fields of this field's message appear directly in the enclosing object.
    pub fn is_inline(&self) -> bool {
        self.name == "-"
    }

    /// Whether an empty value, false or 0 differs from a missing field.
    pub fn is_optional(&self) -> bool {
        self.flag("optional").is_some()
    }

    /// Whether server-side apply replaces this object or map as a whole.
    pub fn is_atomic(&self) -> bool {
        self.flag("atomic").is_some()
    }

    /// The fields that identify an item of this list, with their defaults. A list without keys is atomic.
    pub fn keys(&self) -> impl Iterator<Item = (&'static str, Option<&'static str>)> {
        let keys = self.flag("keys=").into_iter().flat_map(|keys| keys.split(','));
        keys.map(|key| key.split_once(':').map_or((key, None), |(key, it)| (key, Some(it))))
    }

    /// Finds the flag that begins with `start`, and returns the text after `start`. For strategic merge patches,
    /// the flag `patch=` gives the strategy and the flag `by=` gives the key.
    pub(super) fn flag(&self, start: &str) -> Option<&'static str> {
        self.flags.split(' ').find_map(|flag| flag.strip_prefix(start))
    }
}

static MESSAGES: LazyLock<BTreeMap<&str, Vec<Member>>> = LazyLock::new(|| {
    let row = |line: &'static str| {
        let mut parts = line.splitn(4, ' ');
        let [number, name, form, flags] = [(); 4].map(|()| parts.next().unwrap_or_default());
        Member { number: number.parse().expect("a row begins with a number"), name, form, flags }
    };
    let message = |text: &'static str| {
        let mut lines = text.lines();
        (lines.next().unwrap_or_default(), lines.map(row).collect())
    };
    let files = [include_str!("schema.txt"), include_str!("own_schema.txt")];
    files.into_iter().flat_map(|it| it.split("\n== ").skip(1)).map(message).collect()
});

/// The name of the message for a kind in an API version like `apps/v1`.
pub fn message(kind: &str, version: &str) -> Option<&'static str> {
    let qualified = format!("{}.{kind}", version.replace('/', "."));
    let found = MESSAGES.get_key_value(&*qualified).or_else(|| MESSAGES.get_key_value(kind));
    found.map(|(name, _)| *name)
}

/// The fields of a message in its protobuf form; `None` if `message` does not name a message.
pub fn members(message: &str) -> Option<&'static [Member]> {
    MESSAGES.get(message).map(Vec::as_slice)
}

/// The fields of a message in its JSON form.
pub(super) fn json_members(message: &str) -> Vec<&'static Member> {
    let own = members(message).unwrap_or_default().iter();
    own.flat_map(|it| if it.is_inline() { json_members(it.form) } else { vec![it] }).collect()
}

/// The field of a message with this name in JSON.
pub fn member(message: &str, name: &str) -> Option<&'static Member> {
    members(message)?.iter().find_map(|it| match it.is_inline() {
        true => member(it.form, name),
        false => (it.name == name).then_some(it),
    })
}

/// An error message for each field in `object` that does not exist in Kubernetes. The status is not checked.
pub fn unknown_fields(object: &Value) -> Vec<String> {
    let text = |name| object[name].as_str().unwrap_or_default();
    let mut found = Vec::new();
    if let Some(message) = message(text("kind"), text("apiVersion")) {
        find_unknown(object, message, "", &mut found);
    }
    found
}

fn find_unknown(value: &Value, message: &str, path: &str, found: &mut Vec<String>) {
    let (Some(fields), Some(_)) = (value.as_object(), members(message)) else { return };
    let is_resource = member(message, "metadata").is_some();
    for (name, value) in fields {
        match (member(message, name), value) {
            _ if is_resource && ["apiVersion", "kind", "status"].contains(&name.as_str()) => {}
            (Some(member), Value::Array(items)) => {
                for (at, item) in items.iter().enumerate() {
                    find_unknown(item, member.item(), &format!("{path}{name}[{at}]."), found);
                }
            }
            (Some(member), _) => find_unknown(value, member.form, &format!("{path}{name}."), found),
            (None, _) => {
                let names: Vec<&str> = json_members(message).iter().map(|it| it.name).collect();
                let hint = meant(name, &names).map(|it| format!(" (did you mean {it}?)"));
                found.push(format!("unknown field \"{path}{name}\"{}", hint.unwrap_or_default()));
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use super::*;
    use crate::table::TYPES;

    /// Adds each field of `message` and of its nested messages to `seen`. Panics if `fields.txt` lacks one of
    /// them. `owner` is the name of the message's type in that file.
    fn visit(message: &str, owner: &'static str, seen: &mut BTreeSet<(&str, &str)>) {
        for member in json_members(message) {
            let field = TYPES[owner].iter().find(|it| it.name == member.name);
            let field = field.unwrap_or_else(|| panic!("the table lacks {owner}.{}", member.name));
            seen.insert((owner, field.name));
            if TYPES.contains_key(field.item()) {
                visit(member.item(), field.item(), seen);
            }
        }
    }

    #[test]
    fn the_table_has_the_fields_of_kubernetes_and_no_others() {
        let mut seen = BTreeSet::new();
        for (kind, version) in crate::recorded_kinds().filter(|it| TYPES.contains_key(it.0)) {
            visit(message(kind, version).expect("has a message"), kind, &mut seen);
        }
        for (owner, fields) in TYPES.iter() {
            for name in fields.iter().map(|it| it.name) {
                let is_common = ["apiVersion", "kind", "status"].contains(&name);
                assert!(
                    is_common || seen.contains(&(*owner, name)),
                    "Kubernetes has no {owner}.{name}"
                );
            }
        }
    }
}
