//! The messages of the Kubernetes API: the protobuf number, the type and the merge rule of each field.
//!
//! `schema.txt` is generated, and holds these facts about Kubernetes. `fields.txt` says what effect each field has
//! in swarm.

use std::collections::BTreeMap;
use std::sync::LazyLock;

use swarm_model::similar::meant;

/// A field of a message.
#[derive(Debug)]
pub struct Member {
    /// Its number in protobuf.
    pub number: u64,
    /// Its name in JSON.
    pub name: &'static str,
    /// `text`, `bytes`, `bool`, `int`, `float`, `time`, `microtime`, `quantity`, `int-or-text`, `json`, `any` or
    /// the name of a message. A list has the prefix `[]`, and a map has the prefix `{}`.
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

    /// Whether server-side apply merges this list by the values of its items.
    pub fn is_set(&self) -> bool {
        self.flag("set").is_some()
    }

    /// Whether this integer has 64 bits instead of 32.
    pub fn is_wide(&self) -> bool {
        self.flag("wide").is_some()
    }

    /// If the value may also be a list (1) or a truth value (2): its number in the message that wraps it.
    pub fn union(&self) -> Option<u64> {
        self.flag("union=")?.parse().ok()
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

/// The package and the fields of each message.
static MESSAGES: LazyLock<BTreeMap<&str, (&str, Vec<Member>)>> = LazyLock::new(|| {
    let row = |line: &'static str| {
        let mut parts = line.splitn(4, ' ');
        let [number, name, form, flags] = [(); 4].map(|()| parts.next().unwrap_or_default());
        Member { number: number.parse().expect("a row begins with a number"), name, form, flags }
    };
    let message = |text: &'static str| {
        let mut lines = text.lines();
        let head = lines.next().unwrap_or_default();
        let (name, package) = head.split_once(' ').unwrap_or((head, ""));
        (name, (package, lines.map(row).collect()))
    };
    let files = [include_str!("schema.txt"), include_str!("own_schema.txt")];
    files.into_iter().flat_map(|it| it.split("\n== ").skip(1)).map(message).collect()
});

/// The name of the message for a kind in an API version like `apps/v1`.
pub fn message(kind: &str, version: &str) -> Option<&'static str> {
    let qualified = format!("{}.{kind}", version.replace(".k8s.io", "").replace('/', "."));
    let found = MESSAGES.get_key_value(&*qualified).or_else(|| MESSAGES.get_key_value(kind));
    found.map(|(name, _)| *name)
}

/// The fields of a message in its protobuf form; `None` if `message` does not name a message.
pub fn members(message: &str) -> Option<&'static [Member]> {
    MESSAGES.get(message).map(|it| &it.1[..])
}

/// The name of a message in the OpenAPI documents of Kubernetes.
pub(super) fn full_name(message: &str) -> String {
    let name = message.rsplit('.').next().unwrap_or(message);
    match MESSAGES.get(message).map_or("", |it| it.0) {
        "" => format!("swarm.v1.{name}"),
        "meta.v1" => format!("io.k8s.apimachinery.pkg.apis.meta.v1.{name}"),
        "apiextensions.v1" => {
            format!("io.k8s.apiextensions-apiserver.pkg.apis.apiextensions.v1.{name}")
        }
        package => format!("io.k8s.api.{package}.{name}"),
    }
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

/// The end of the message about an unknown field: the field that may be meant.
pub fn hint(message: &str, name: &str) -> String {
    let names: Vec<&str> = json_members(message).iter().map(|it| it.name).collect();
    meant(name, &names).map(|it| format!(" (did you mean {it}?)")).unwrap_or_default()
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
