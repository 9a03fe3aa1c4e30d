//! The environment of a container, and the expansion of `$(NAME)` in the container's command, variables and mount
//! subpaths.
//!
//! Values of ConfigMaps become part of the service. Values of Secrets never do: the node adds them when the task
//! starts.

use std::cell::Cell;
use std::collections::BTreeMap;
use std::rc::Rc;

use swarm_model::companion::VARIABLES;
use swarm_model::name::Name;
use swarm_model::template::literal;
use swarm_model::view::View;

use super::draft::Pod;
use crate::cursor::Cursor;
use crate::data::{Content, contents};
use crate::finding::missing_key;
use crate::names::Names as _;

/// Maximum bytes that `$(NAME)` and ConfigMaps may insert in one container, in MiB.
const INSERTED_MAX_MIB: usize = 4;
/// The same for all containers of a request. The size of a request does not limit their number enough.
const REQUEST_MAX_MIB: usize = 16;
/// What the copy of a reference to a Secret counts in addition to its text, in bytes.
const REFERENCE_BYTES: usize = 128;

/// A text in which all variables are expanded, except for those from Secrets.
#[derive(Default)]
struct Value {
    /// The text, as a template.
    text: String,
    /// Each `$(NAME)` that stands for the value of a Secret, by its offset in `text`: the variable and its secret.
    /// Any other `$(NAME)` is literal.
    references: BTreeMap<usize, (String, Name)>,
}

impl From<String> for Value {
    fn from(text: String) -> Self {
        Self { text, references: BTreeMap::new() }
    }
}

/// The variables of a container.
#[derive(Default)]
pub(super) struct Env {
    plain: BTreeMap<String, Value>,
    /// The variables whose values are in secrets.
    secret: BTreeMap<String, Name>,
    /// The bytes that have been inserted so far.
    inserted: Cell<usize>,
    /// The same for the whole request.
    in_request: Rc<Cell<usize>>,
}

/// Adds `bytes` to `count`, and returns whether it is within `max_mib`. Reports an excess once.
fn count_up(count: &Cell<usize>, bytes: usize, max_mib: usize, of: &str, at: &Cursor<'_>) -> bool {
    let (before, limit) = (count.get(), max_mib << 20);
    count.set(before.saturating_add(bytes));
    if before <= limit && count.get() > limit {
        at.refuse(format!("the {of}'s variables expand to more than {max_mib} MiB"));
    }
    count.get() <= limit
}

impl Env {
    /// Counts `bytes` as inserted, and returns whether they are within the limits. Each request also translates
    /// the stored objects, which must not use up its limit.
    fn admit(&self, bytes: usize, at: &Cursor<'_>) -> bool {
        count_up(&self.inserted, bytes, INSERTED_MAX_MIB, "container", at)
            && (at.is_recorded()
                || count_up(&self.in_request, bytes, REQUEST_MAX_MIB, "request", at))
    }

    fn set(&mut self, name: &str, value: impl Into<Value>) {
        self.secret.remove(name);
        self.plain.insert(name.to_owned(), value.into());
    }

    fn take(&mut self, name: &str, content: Content, at: &Cursor<'_>) {
        match content {
            Content::Plain(bytes) => match String::from_utf8(bytes) {
                Ok(text) if self.admit(text.len(), at) => self.set(name, literal(&text)),
                Ok(_too_much) => {}
                Err(_binary) => at.refuse(format!("the value of {name} is not valid UTF-8")),
            },
            Content::Secret(_) if name.contains(['/', '=']) => {
                at.refuse("the name of a variable must not contain '/' or '='")
            }
            Content::Secret(secret) => {
                self.plain.remove(name);
                self.secret.insert(name.to_owned(), secret);
            }
        }
    }

    /// The variables that are not from Secrets, as templates.
    pub(super) fn templates(&self) -> BTreeMap<String, String> {
        self.plain.iter().map(|(name, value)| (name.clone(), self.escaped(value))).collect()
    }

    /// Converts the word of a command at the cursor into a template.
    pub(super) fn expand(&self, at: &Cursor<'_>) -> String {
        self.escaped(&self.value(at))
    }

    /// Converts the path at the cursor into a template. The node does not add values of Secrets to paths.
    pub(super) fn expand_path(&self, at: &Cursor<'_>) -> String {
        let value = self.value(at);
        for (name, _) in value.references.values() {
            at.warn(format!("$({name}) is not expanded: a path cannot have the value of a Secret"));
        }
        value.text
    }

    /// Expands the text at the cursor. Each `$(NAME)` of a known variable is replaced with the variable's value,
    /// and `$$` is replaced with `$`.
    fn value(&self, at: &Cursor<'_>) -> Value {
        let (mut out, mut rest) = (Value::default(), at.str());
        while let Some((before, after)) = rest.split_once('$') {
            out.text += &literal(before);
            let start = out.text.len();
            let variable = after.strip_prefix('(').and_then(|it| it.split_once(')'));
            if let Some((name, behind)) = variable
                && let Some(value) = self.plain.get(name)
            {
                if !self.admit(value.text.len() + value.references.len() * REFERENCE_BYTES, at) {
                    return Value::default();
                }
                out.text += &value.text;
                let references = value.references.iter();
                out.references.extend(references.map(|(offset, it)| (start + offset, it.clone())));
                rest = behind;
            } else {
                if let Some((name, secret)) =
                    variable.and_then(|it| self.secret.get_key_value(it.0))
                {
                    out.references.insert(start, (name.clone(), secret.clone()));
                }
                out.text.push('$');
                rest = after.strip_prefix('$').unwrap_or(after);
            }
            // Variables that refer to each other can grow exponentially.
            if out.text.len() > swarm_model::service::SPEC_BYTES_MAX {
                at.refuse("is too long with the values of its variables");
                return Value::default();
            }
        }
        out.text += &literal(rest);
        out
    }

    /// Whether the variable of a reference still has the secret that the reference stands for.
    fn has(&self, (name, secret): &(String, Name)) -> bool {
        self.secret.get(name) == Some(secret)
    }

    /// The template for the node, which replaces each `$(NAME)` of a variable from a Secret. The literal dollar
    /// signs before such a `(NAME)` are doubled, so that the node only replaces the references.
    fn escaped(&self, value: &Value) -> String {
        let (text, mut out, mut copied) = (value.text.as_str(), String::new(), 0);
        for (at, _) in text.match_indices("$(") {
            if starts_with_variable(&text[at + 1..], self.secret.keys()) {
                let signs = at - text[..at].trim_end_matches('$').len();
                let is_literal = !value.references.get(&at).is_some_and(|it| self.has(it));
                out += &text[copied..at];
                out += &"$".repeat(signs + usize::from(is_literal));
                copied = at;
            }
        }
        out + &text[copied..]
    }

    /// Warns about references to a Secret whose variable has been set again. The node only has the last value.
    fn check_references(&self, at: &Cursor<'_>) {
        for (user, value) in &self.plain {
            let lost = value.references.values().find(|it| !self.has(it));
            if let Some((name, _)) = lost {
                at.warn(format!(
                    "$({name}) is not expanded in {user}, because {name} comes from a Secret and is set \
                     again later: use two names"
                ));
            }
        }
    }
}

/// Whether `text` begins with `(NAME)` for one of `names`.
pub(crate) fn starts_with_variable<'n>(
    text: &str,
    mut names: impl Iterator<Item = &'n String>,
) -> bool {
    let Some(inside) = text.strip_prefix('(') else { return false };
    names.any(|name| inside.strip_prefix(name.as_str()).is_some_and(|it| it.starts_with(')')))
}

/// The keys of a ConfigMap or Secret that can become variables. As in Kubernetes, `binaryData` is only for files.
fn variables<'a>(view: &View, root: &Cursor<'a>) -> BTreeMap<&'a str, Content> {
    let mut all = contents(view, root);
    if root.key().kind == "ConfigMap" {
        let texts = root.get("data").map();
        all.retain(|key, _| texts.contains_key(*key));
    }
    all
}

impl<'a> Pod<'a> {
    /// The variables of a container. A variable from a Secret is mounted as a file, and `start` is the prefix of
    /// that file's path. The prefix is empty for the pod's first container, and is the companion's directory for
    /// any other container.
    pub(super) fn env(&mut self, container: &Cursor<'a>, start: &str) -> Env {
        let mut env = Env { in_request: Rc::clone(&self.world.inserted), ..Env::default() };
        if self.root.get("spec.completionMode").str() == "Indexed"
            || self.root.get("spec.jobTemplate.spec.completionMode").str() == "Indexed"
        {
            env.set("JOB_COMPLETION_INDEX", "{{.Task.Index}}".to_owned());
        }
        for from in container.get("envFrom").items() {
            for (kind, field) in [("ConfigMap", "configMapRef"), ("Secret", "secretRef")] {
                let reference = from.get(field);
                let found = self.world.find(
                    kind,
                    &reference.get("name"),
                    reference.get("optional").is_true(),
                );
                for (key, content) in found.iter().flat_map(|it| variables(self.world.view, it)) {
                    let name = format!("{}{key}", from.get("prefix").str());
                    if !self.world.may_copy(name.len() + content.size(), &reference) {
                        return env;
                    }
                    env.take(&name, content, &reference);
                }
            }
        }
        for variable in container.get("env").items() {
            self.variable(container, &variable, &mut env);
        }
        if !self.world.may_copy(env.inserted.get().min(INSERTED_MAX_MIB << 20), container) {
            return Env::default();
        }
        env.check_references(&container.get("env"));
        for (name, secret) in env.secret.clone() {
            self.add_file(format!("{start}{VARIABLES}{name}"), "", Content::Secret(secret), 0o400);
        }
        env
    }

    fn variable(&self, container: &Cursor<'a>, variable: &Cursor<'a>, env: &mut Env) {
        let (name, from) = (variable.get("name").str(), variable.get("valueFrom"));
        if from.is_empty() {
            return env.set(name, env.value(&variable.get("value")));
        }
        if variable.get("value").non_empty().is_some() || from.fields().len() > 1 {
            variable.refuse("must have either a value or exactly one source");
        }
        if let Some(value) = self.downward(container, &from, false) {
            env.set(name, value);
        }
        for (kind, field) in [("ConfigMap", "configMapKeyRef"), ("Secret", "secretKeyRef")] {
            let reference = from.get(field);
            let (key, is_optional) = (reference.get("key"), reference.get("optional").is_true());
            let Some(found) = self.world.find(kind, &reference.get("name"), is_optional) else {
                continue;
            };
            match variables(self.world.view, &found).remove(key.str()) {
                Some(content) => env.take(name, content, variable),
                None if is_optional => {}
                None if contents(self.world.view, &found).contains_key(key.str()) => {
                    key.refuse("is a key of binaryData, but variables only come from data");
                }
                None => key.refuse(missing_key(&found.key().title(), key.str())),
            }
        }
    }
}

/// The command of an `exec` probe. As in the kubelet, `$(NAME)` stands for the unexpanded `value` of an entry in
/// the container's `env` field, which is empty if the entry has `valueFrom`. The command never gets the value of a
/// Secret, so it is escaped against `env`, the variables that the node knows.
pub(super) fn probe_command(container: &Cursor<'_>, env: &Env, exec: &Cursor<'_>) -> Vec<String> {
    let mut declared = Env { in_request: Rc::clone(&env.in_request), ..Env::default() };
    for variable in container.get("env").items() {
        declared.set(variable.get("name").str(), literal(variable.get("value").str()));
    }
    exec.get("command").items().iter().map(|it| env.escaped(&declared.value(it))).collect()
}
