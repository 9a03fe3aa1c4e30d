//! The variables of a container. Constant values are part of the service; the node looks up all others.

use std::collections::{BTreeMap, BTreeSet};

use swarm_model::inputs::{EnvironmentSpec, ItemSpec, SourceSpec, expand};
use swarm_model::template::literal;

use super::draft::Pod;
use crate::catalog::SERVICES;
use crate::cursor::Cursor;

/// Whether `text` begins with `(NAME)` for one of `names`.
pub(crate) fn starts_with_variable<'n>(
    text: &str,
    mut names: impl Iterator<Item = &'n String>,
) -> bool {
    let Some(inside) = text.strip_prefix('(') else { return false };
    names.any(|name| inside.strip_prefix(name.as_str()).is_some_and(|it| it.starts_with(')')))
}

impl<'a> Pod<'a> {
    /// The constant variables of a container as templates, and the others.
    pub(super) fn env(
        &mut self,
        container: &Cursor<'a>,
    ) -> (BTreeMap<String, String>, EnvironmentSpec) {
        let (mut constant, mut env) = (BTreeMap::new(), EnvironmentSpec::default());
        if ["spec", "spec.jobTemplate.spec"]
            .iter()
            .any(|it| self.root.get(it).get("completionMode").str() == "Indexed")
        {
            constant.insert("JOB_COMPLETION_INDEX".to_owned(), "{{.Task.Index}}".to_owned());
        }
        if self.spec.get("enableServiceLinks").flag() != Some(false) {
            let source = Some(SourceSpec { kind: SERVICES.to_owned(), name: String::new() });
            env.defaults.push(ItemSpec { source, optional: true, ..ItemSpec::default() });
        }
        for from in container.get("envFrom").items() {
            for (kind, field) in [("ConfigMap", "configMapRef"), ("Secret", "secretRef")] {
                let (at, name) = (from.get(field), from.get("prefix").str().to_owned());
                env.defaults
                    .extend(at.given().map(|at| ItemSpec { name, ..self.item(kind, &at, None) }));
            }
        }
        // The node sets the constant variables first. That is only right if no earlier one has or uses the name.
        let mut ordered = BTreeSet::new();
        for at in container.get("env").items() {
            let (name, item) = (at.get("name").str(), self.variable(container, &at));
            if item.source.is_none() && !item.text.contains('$') && !ordered.contains(name) {
                constant.insert(name.to_owned(), literal(&item.text));
            } else {
                ordered.extend(
                    at.get("value")
                        .str()
                        .split("$(")
                        .skip(1)
                        .filter_map(|it| it.split(')').next())
                        .chain([name]),
                );
                env.variables.push(ItemSpec { name: name.to_owned(), ..item });
            }
        }
        (constant, env)
    }

    fn variable(&mut self, container: &Cursor<'a>, at: &Cursor<'a>) -> ItemSpec {
        let (from, text) = (at.get("valueFrom"), at.get("value").str().to_owned());
        if from.fields().iter().filter(|it| it.1.node.is_some()).count()
            + usize::from(!text.is_empty())
            > 1
        {
            at.refuse("must have either a value or exactly one source");
        }
        for (kind, field) in [("ConfigMap", "configMapKeyRef"), ("Secret", "secretKeyRef")] {
            if let Some(reference) = from.get(field).given() {
                return self.item(kind, &reference, Some(&reference.get("key")));
            }
        }
        self.downward(container, &from).unwrap_or(ItemSpec { text, ..ItemSpec::default() })
    }

    /// Expands `$(NAME)` in `text` at once, within the limits of the request.
    pub(super) fn expanded(&self, text: &str, variables: &BTreeMap<String, Vec<u8>>) -> String {
        if !self.world.may_copy(0, &self.spec) {
            return String::new();
        }
        let bytes = expand(text, variables);
        self.world.may_copy(
            bytes.as_ref().map_or(swarm_model::inputs::VALUES_BYTES_MAX, Vec::len),
            &self.spec,
        );
        let text = bytes
            .and_then(|it| String::from_utf8(it).ok())
            .filter(|it| it.len() <= swarm_model::service::SPEC_BYTES_MAX);
        text.unwrap_or_else(|| {
            self.spec.refuse("a text is too long with the values of its variables");
            String::new()
        })
    }
}
