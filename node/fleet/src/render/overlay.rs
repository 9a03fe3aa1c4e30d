//! Merges an override into Kubernetes or native objects, like a strategic merge patch.

use swarm_kube::schema::{self, Member};
use swarm_manifest::tree::{Field, Node, Value};

const DIRECTIVE: &str = "$patch";
/// The native fields that have one of several forms.
const CHOICES: [&str; 3] = ["Mode", "Runtime", "Source"];
/// The native fields whose keys are the user's, so that their case matters.
const MAPS: [&str; 2] = ["Env", "Labels"];

/// What is known about a value.
#[derive(Clone, Copy)]
pub(super) enum Schema<'a> {
    /// With the name of its field.
    Native(&'a str),
    /// With its message, and its field if it is not the whole object.
    Kubernetes(&'a str, Option<&'static Member>),
}

impl<'a> Schema<'a> {
    fn field(self, name: &'a str) -> Self {
        let Self::Kubernetes(message, _) = self else { return Self::Native(name) };
        let member = schema::member(message, name);
        Self::Kubernetes(member.map_or("", Member::item), member)
    }

    fn is_native(self, names: &[&str]) -> bool {
        matches!(self, Self::Native(name) if names.iter().any(|it| it.eq_ignore_ascii_case(name)))
    }

    fn is_same(self, one: &str, other: &str) -> bool {
        let ignores_case = matches!(self, Self::Native(_)) && !self.is_native(&MAPS);
        one == other || ignores_case && one.eq_ignore_ascii_case(other)
    }

    /// What identifies an item of this list. `None` if the list is replaced as a whole.
    fn identity(self, item: &Node) -> Option<Vec<&str>> {
        let keys: Vec<_> = match self {
            Self::Native(_) => vec![("Name", None)],
            Self::Kubernetes(_, member) => member?.keys().collect(),
        };
        let values = keys.iter().map(|(key, default)| text(item, key).or(*default));
        values.collect::<Option<Vec<_>>>().filter(|it| !it.is_empty())
    }
}

pub(super) fn text<'a>(node: &'a Node, name: &str) -> Option<&'a str> {
    node.field(name)?.node.text()
}

pub(super) fn is_deleted(patch: &Node) -> bool {
    text(patch, DIRECTIVE) == Some("delete")
}

/// Merges `patch` into `base`. `line` gives the line number of each new value.
pub(super) fn merge(
    base: &mut Node,
    patch: &Node,
    schema: Schema<'_>,
    line: &dyn Fn(usize) -> usize,
) {
    let empty = |at| Node { line: line(at), value: Value::Nothing };
    let old = std::mem::replace(&mut base.value, Value::Nothing);
    base.value = match &patch.value {
        Value::Fields(changes) => {
            let mut fields = if let Value::Fields(fields) = old { fields } else { Vec::new() };
            if text(patch, DIRECTIVE) == Some("replace") {
                fields.clear();
            } else if schema.is_native(&CHOICES) {
                fields.retain(|it| patch.field(&it.name).is_some());
            }
            for Field { name, line: at, node } in changes.iter().filter(|it| it.name != DIRECTIVE) {
                if node.value == Value::Nothing || is_deleted(node) {
                    fields.retain(|it| !schema.is_same(&it.name, name));
                    continue;
                }
                let field = match fields.iter().position(|it| schema.is_same(&it.name, name)) {
                    Some(place) => &mut fields[place],
                    None => {
                        fields.push_mut(Field { name: name.clone(), line: 0, node: empty(*at) })
                    }
                };
                field.line = line(*at);
                merge(&mut field.node, node, schema.field(name), line);
            }
            Value::Fields(fields)
        }
        Value::List(changes) => {
            let mut items = if let Value::List(items) = old { items } else { Vec::new() };
            if changes.iter().any(|it| schema.identity(it).is_none())
                || items.iter().all(|it| schema.identity(it).is_none())
            {
                items.clear();
            }
            let mut added = Vec::new();
            for change in changes {
                let identity = schema.identity(change);
                match items.iter().position(|it| schema.identity(it) == identity) {
                    _ if identity.is_none() && text(change, DIRECTIVE).is_some() => {}
                    _ if is_deleted(change) => items.retain(|it| schema.identity(it) != identity),
                    Some(place) => merge(&mut items[place], change, schema, line),
                    None => merge(added.push_mut(empty(change.line)), change, schema, line),
                }
            }
            items.append(&mut added);
            Value::List(items)
        }
        Value::Nothing | Value::Word(_) | Value::Text(_) | Value::Marked(..) => {
            base.line = line(patch.line);
            patch.value.clone()
        }
    };
}
