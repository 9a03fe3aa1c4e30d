//! The environment of a container, and the expansion of `$(NAME)` in the container's command, variables and mount
//! subpaths.
//!
//! Values of ConfigMaps become part of the service. Values of Secrets never do: the node adds them when the task
//! starts.

use std::collections::BTreeMap;

use swarm_model::companion::VARIABLES;
use swarm_model::name::Name;
use swarm_model::template::literal;

use super::draft::Pod;
use crate::cursor::Cursor;
use crate::data::{Content, contents};
use crate::finding::missing_key;

/// The variables of a container.
#[derive(Default)]
pub(super) struct Env {
    /// The values, as templates.
    pub(super) plain: BTreeMap<String, String>,
    /// The variables whose values are in secrets.
    pub(super) secret: BTreeMap<String, Name>,
}

impl Env {
    fn set(&mut self, name: &str, value: String) {
        self.secret.remove(name);
        self.plain.insert(name.to_owned(), value);
    }

    fn take(&mut self, name: &str, content: Content, at: &Cursor<'_>) {
        match content {
            Content::Plain(bytes) => match String::from_utf8(bytes) {
                Ok(text) => self.set(name, literal(&text)),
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

    /// Converts the text at the cursor into a template. Each `$(NAME)` of a known variable is replaced with the
    /// variable's value, and `$$` is replaced with `$`.
    pub(super) fn expand(&self, at: &Cursor<'_>) -> String {
        let (mut out, mut rest) = (String::new(), at.str());
        let variable = |text: &str| Some(text.strip_prefix('(')?.split_once(')')?.0.to_owned());
        while let Some((before, after)) = rest.split_once('$') {
            out += &literal(before);
            rest = after;
            match variable(after).and_then(|name| self.plain.get_key_value(&name)) {
                Some((name, value)) => {
                    out += value;
                    rest = &after[name.len() + 2..];
                }
                None => {
                    out.push('$');
                    if let Some(escaped) = after.strip_prefix('$') {
                        rest = escaped;
                        if let Some(name) = variable(rest).filter(|it| self.secret.contains_key(it))
                        {
                            at.refuse(format!(
                                "not supported: $$({name}) would still get the value of the Secret"
                            ));
                        }
                    }
                }
            }
            // Variables that refer to each other can grow exponentially.
            if out.len() > swarm_model::service::SPEC_BYTES_MAX {
                at.refuse("is too long with the values of its variables");
                return String::new();
            }
        }
        out + &literal(rest)
    }
}

/// The keys of a ConfigMap or Secret that can become variables. As in Kubernetes, `binaryData` is only for files.
fn variables<'a>(root: &Cursor<'a>) -> BTreeMap<&'a str, Content> {
    let mut all = contents(root);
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
        let mut env = Env::default();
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
                for (key, content) in found.iter().flat_map(variables) {
                    env.take(&format!("{}{key}", from.get("prefix").str()), content, &reference);
                }
            }
        }
        for variable in container.get("env").items() {
            self.variable(container, &variable, &mut env);
        }
        for (name, secret) in env.secret.clone() {
            self.add_file(format!("{start}{VARIABLES}{name}"), "", Content::Secret(secret), 0o400);
        }
        env
    }

    fn variable(&self, container: &Cursor<'a>, variable: &Cursor<'a>, env: &mut Env) {
        let (name, from) = (variable.get("name").str(), variable.get("valueFrom"));
        if from.is_empty() {
            return env.set(name, env.expand(&variable.get("value")));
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
            match variables(&found).remove(key.str()) {
                Some(content) => env.take(name, content, variable),
                None if is_optional => {}
                None if contents(&found).contains_key(key.str()) => {
                    key.refuse("is a key of binaryData, but variables only come from data");
                }
                None => key.refuse(missing_key(&found.key().title(), key.str())),
            }
        }
    }
}

/// The command of an `exec` probe. As in the kubelet, `$(NAME)` stands for the unexpanded `value` of an entry in
/// `env`, which is empty if the entry has `valueFrom`.
pub(super) fn probe_command(container: &Cursor<'_>, exec: &Cursor<'_>) -> Vec<String> {
    let mut env = Env::default();
    for variable in container.get("env").items() {
        env.set(variable.get("name").str(), literal(variable.get("value").str()));
    }
    exec.get("command").items().iter().map(|it| env.expand(it)).collect()
}
