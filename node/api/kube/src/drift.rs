//! Drift: the changes that `swarm service update` has made to the service of a Kubernetes workload. This module
//! writes them into the workload's pod template.

use serde_json::{Value as Json, json};
use swarm_model::service::ServiceMode;
use swarm_model::task_template::TaskTemplate;
use swarm_model::view::View;

use crate::cursor::Cursor;
use crate::fingerprint::{Settings, set_template};
use crate::layout::set;
use crate::names::DEFAULT;
use crate::object;
use crate::object_index::ObjectIndex;
use crate::pod::{Pod, starts_with_variable};
use crate::quantity::thousandths;

/// Changes a pod template of `workload` so that it describes `task`. `objects` has the stored copies of the
/// ConfigMaps, Secrets and claims that the template may use.
pub(crate) fn add(template: &mut Json, workload: &Json, task: &TaskTemplate, view: &View) {
    let mut workload = workload.clone();
    set_template(&mut workload, template);
    if let Some(declared) = translated(&workload, view, task.inputs().is_none()) {
        let mut live = Settings::of(task);
        live.layout.keep_applicable(&declared.layout);
        write(template, &declared, &live);
    }
}

fn translated(workload: &Json, view: &View, is_older: bool) -> Option<Settings> {
    let own = object::read("", &workload.to_string(), DEFAULT).ok()?.pop()?;
    let world = ObjectIndex::new(view);
    let root = Cursor::root(&own, &world.findings);
    let (task, _configs) = Pod::translate_for(&world, &root, ServiceMode::Global {}, is_older)?;
    Some(Settings::of(&task))
}

/// Writes to `template` each setting that differs between `live` and `declared`.
pub(crate) fn write(template: &mut Json, declared: &Settings, live: &Settings) {
    let containers = template.pointer_mut("/spec/containers").and_then(Json::as_array_mut);
    let Some((first, others)) = containers.and_then(|it| it.split_first_mut()) else { return };
    if !first.is_object() {
        return;
    }
    if live.short_image() != declared.short_image() {
        first["image"] = live.image.as_str().into();
    }
    for (field, old, new) in
        [("command", &declared.command, &live.command), ("args", &declared.args, &live.args)]
    {
        if old != new {
            set(
                first,
                field,
                new.iter()
                    .map(|it| if live.expands { it.clone() } else { escaped(it, live) })
                    .collect(),
            );
        }
    }
    if live.workdir != declared.workdir {
        set(first, "workingDir", json!(live.workdir));
    }
    if live.env != declared.env {
        variables(first, declared, live);
    }
    for (name, old, new) in
        [("cpu", declared.cpu, live.cpu), ("memory", declared.memory, live.memory)]
    {
        if old != new {
            resource(first, others, name, new);
        }
    }
    live.layout.write(template, &declared.layout);
}

/// Doubles each `$` if `text` contains `$$`, which Kubernetes would otherwise read as a single `$`. The signs
/// before the `(NAME)` of a variable from a secret stay, because the node reads them as Kubernetes does.
fn escaped(text: &str, live: &Settings) -> String {
    if !text.contains("$$") {
        return text.to_owned();
    }
    let mut out = String::new();
    let mut rest = text;
    while let Some(start) = rest.find('$') {
        let behind = rest[start..].trim_start_matches('$');
        let end = rest.len() - behind.len();
        out += &rest[..end];
        if !starts_with_variable(behind, live.secrets.iter()) {
            out += &rest[start..end];
        }
        rest = behind;
    }
    out + rest
}

fn variables(container: &mut Json, declared: &Settings, live: &Settings) {
    let mut all = container["env"].as_array().cloned().unwrap_or_default();
    let was_removed = |name: &str| declared.env.contains_key(name) && !live.env.contains_key(name);
    all.retain(|it| !it["name"].as_str().is_some_and(was_removed));
    for (name, value) in live.env.iter().filter(|(name, it)| declared.env.get(*name) != Some(it)) {
        let variable = json!({"name": name, "value": escaped(value, live)});
        match all.iter_mut().rfind(|it| it["name"] == *name) {
            Some(old) => *old = variable,
            None => all.push(variable),
        }
    }
    set(container, "env", all.into());
}

/// Sets the first container's limit and request to the pod's totals minus the amounts of the other containers.
fn resource(first: &mut Json, others: &[Json], name: &str, totals: [u64; 2]) {
    let unit = if name == "cpu" { 1 } else { 1000 };
    // A request defaults to the limit.
    let amount = |container: &Json, list: &str| {
        let given = |list| thousandths(container["resources"][list][name].as_str()?);
        given(list).or(given("limits")).unwrap_or_default().div_ceil(unit)
    };
    for (list, total) in ["limits", "requests"].into_iter().zip(totals) {
        let rest = others
            .iter()
            .fold(total.into(), |rest: u128, it| rest.saturating_sub(amount(it, list)));
        if amount(first, list) == rest {
            continue;
        }
        let text = match rest {
            0 if list == "limits" || amount(first, "limits") == 0 => Json::Null,
            0 => "0".into(),
            _ if name == "cpu" => format!("{rest}m").into(),
            _ if rest.is_multiple_of(1 << 20) => format!("{}Mi", rest >> 20).into(),
            _ => rest.to_string().into(),
        };
        let mut amounts = first["resources"][list].take();
        set(&mut amounts, name, text);
        set(&mut first["resources"], list, amounts);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn dollar_signs_before_a_variable_from_a_secret_are_not_doubled() {
        let live = Settings { secrets: vec!["P".to_owned()], ..Settings::default() };
        assert_eq!(escaped("$$ $(P) $$(P) $(A) b", &live), "$$$$ $(P) $$(P) $$(A) b");
    }
}
