//! Values: the environment of programs, the content of configs, and passwords in the options of volumes.
//! Viewers and operators get [`HIDDEN`] in their place, and that placeholder is never stored.

use std::borrow::Cow;
use std::collections::BTreeMap;
use std::sync::Arc;

use serde_json::Value;
use swarm_model::command::Op;
use swarm_model::edit::Edit;
use swarm_model::id::ServiceId;
use swarm_model::kind::Kind;
use swarm_model::mount::MountSource;
use swarm_model::normalization::texts;
use swarm_model::object::ObjectSpec;
use swarm_model::outcome::Rejection;
use swarm_model::resource::{ResourceKey, ResourceSpec};
use swarm_model::runtime::RuntimeSpec;
use swarm_model::service::{Service, ServiceSpec};
use swarm_model::spec_error::SpecError;
use swarm_model::task_template::TaskTemplate;
use swarm_model::view::View;

use crate::action::Action;
use crate::resources::GET;
use crate::rights::Rights;

/// The placeholder for a value.
pub const HIDDEN: &str = "(hidden)";
const HIDDEN_BASE64: &str = "KGhpZGRlbik=";
/// A shorter value occurs in commands by chance.
const EXPANDED_MIN: usize = 4;
/// Limits the search for values in the commands of one template, in bytes. Beyond it, all words are hidden.
const SEARCH_MAX: usize = 1 << 22;
/// Tools keep a copy of the object in annotations with these words in their names.
const COPIES: [&str; 2] = ["applied", "original"];

fn environments(template: &TaskTemplate) -> impl Iterator<Item = &BTreeMap<String, String>> {
    let companions = template.runtime.container().into_iter().flat_map(|it| &it.companions);
    companions.map(|it| &it.env).chain([&template.runtime.program().env])
}

/// The values of the variables that the node expands.
fn expressions(template: &TaskTemplate) -> impl Iterator<Item = &String> {
    template
        .inputs()
        .into_iter()
        .flat_map(|it| it.variables())
        .map(|it| &it.text)
        .filter(|it| !it.is_empty())
}

fn mount_options(template: &TaskTemplate) -> impl Iterator<Item = &String> {
    template.runtime.program().volumes().flat_map(|it| &it.file_system).map(|it| &it.options)
}

/// A template of the service with the spec `of`, without values.
pub(crate) fn hide_template(template: &TaskTemplate, of: &ServiceSpec) -> TaskTemplate {
    let mut shown = template.clone();
    // The translation from Kubernetes has copied values into commands, for `$(NAME)`.
    if of.owner.resource.is_some() {
        let values: Vec<_> = environments(template)
            .flat_map(BTreeMap::values)
            .filter(|it| it.len() >= EXPANDED_MIN)
            .collect();
        let mut cost = 0_usize;
        for word in texts(&mut shown) {
            cost = cost.saturating_add(values.len().saturating_mul(word.len() + 1));
            if cost > SEARCH_MAX || values.iter().any(|it| word.contains(*it)) {
                HIDDEN.clone_into(word);
            }
        }
        let (program, own) = (shown.runtime.program_mut(), template.runtime.program());
        (program.mounts, program.hostname) = (own.mounts.clone(), own.hostname.clone());
    }
    if let RuntimeSpec::Container(container) = &mut shown.runtime {
        for own in container.inputs.iter_mut().flat_map(|it| it.containers.values_mut()) {
            let items =
                own.defaults.iter_mut().chain(&mut own.variables).filter(|it| !it.text.is_empty());
            items.for_each(|it| HIDDEN.clone_into(&mut it.text));
        }
        container
            .companions
            .iter_mut()
            .flat_map(|it| it.env.values_mut())
            .for_each(|it| *it = HIDDEN.to_owned());
    }
    shown.runtime.program_mut().env.values_mut().for_each(|it| *it = HIDDEN.to_owned());
    for mount in &mut shown.runtime.program_mut().mounts {
        if let MountSource::Volume(volume) = &mut mount.source {
            volume.file_system.iter_mut().for_each(|it| hide_passwords(&mut it.options));
        }
    }
    shown
}

pub(crate) fn has_values(template: &TaskTemplate) -> bool {
    environments(template).any(|it| !it.is_empty())
        || mount_options(template).chain(expressions(template)).next().is_some()
}

pub(crate) fn hide_spec(spec: &mut Arc<ServiceSpec>) {
    if has_values(&spec.task_template) {
        Arc::make_mut(spec).task_template = hide_template(&spec.task_template, spec);
    }
}

/// Hides the containers that were added to a task, and their variables in the notes.
pub(crate) fn hide_guests(amendment: &mut swarm_model::amendment::Amendment) {
    let mut notes = serde_json::from_str(&amendment.notes).unwrap_or_default();
    visit_values(&mut notes, &mut |value, placeholder| *value = placeholder.into());
    (amendment.notes, amendment.guests) = (notes.to_string(), Vec::new());
}

pub(crate) fn hide_service(service: &mut Service) {
    if has_values(&service.template) {
        service.template = hide_template(&service.template, &service.spec).into();
    }
    service.previous_spec.iter_mut().chain([&mut service.spec]).for_each(hide_spec);
}

pub(crate) fn hide_object(spec: &mut ObjectSpec) {
    if let ObjectSpec::Config(config) = spec
        && config.mirror_of.is_none()
    {
        config.data = HIDDEN.as_bytes().to_vec().into();
    } else if let ObjectSpec::Volume(volume) = spec {
        let of_mount = volume.file_system.iter_mut().map(|it| &mut it.options);
        volume.options.values_mut().chain(of_mount).for_each(hide_passwords);
        volume
            .options
            .iter_mut()
            .filter(|it| is_password(it.0))
            .for_each(|it| *it.1 = HIDDEN.to_owned());
    }
}

fn is_password(name: &str) -> bool {
    let name = name.to_ascii_lowercase();
    name.starts_with("pass") || name == "secret"
}

/// Hides the passwords in a list of mount options.
fn hide_passwords(list: &mut String) {
    // In the password of a CIFS share, two commas stand for one.
    let escaped = list.replace(",,", "\0");
    let options = escaped.split(',').map(|it| match it.split_once('=') {
        Some((name, _)) if is_password(name) => format!("{name}={HIDDEN}"),
        Some(_) | None => it.replace('\0', ",,"),
    });
    *list = options.collect::<Vec<_>>().join(",");
}

/// Calls `visit` with each value of a Kubernetes object, and its placeholder.
fn visit_values(object: &mut Value, visit: &mut dyn FnMut(&mut Value, &'static str)) {
    let is_config = object["kind"] == "ConfigMap";
    object.as_array_mut().into_iter().flatten().for_each(|it| visit_values(it, visit));
    for (name, part) in object.as_object_mut().into_iter().flatten() {
        match (name.as_str(), part) {
            ("env", Value::Array(all)) => {
                all.iter_mut().filter_map(|it| it.get_mut("value")).for_each(|it| visit(it, HIDDEN))
            }
            ("data", Value::Object(all)) if is_config => {
                all.values_mut().for_each(|it| visit(it, HIDDEN))
            }
            ("binaryData", Value::Object(all)) => {
                all.values_mut().for_each(|it| visit(it, HIDDEN_BASE64))
            }
            ("annotations", Value::Object(all)) => all.retain(|name, text| {
                let sets_env = name.ends_with("change-cause")
                    && text.as_str().is_some_and(|it| it.contains("env"));
                !sets_env && !COPIES.iter().any(|it| name.contains(it))
            }),
            (_, part) => visit_values(part, visit),
        }
    }
}

/// Prepares a Kubernetes object of this `kind` for a caller. That API hides values on the way out, because it
/// derives the names of revisions from them.
pub fn hide_in(rights: &Rights, kind: &str, object: &mut Value) {
    let text = |field| object["metadata"][field].as_str().unwrap_or_default();
    if rights.may_hide()
        && rights
            .hides(&Action::on_key(GET, &ResourceKey::new(kind, text("namespace"), text("name"))))
    {
        visit_values(object, &mut |value, placeholder| *value = placeholder.into());
    }
}

fn refusal(kind: Kind, field: &'static str) -> Rejection {
    let reason = format!(
        "{HIDDEN} stands for a value that viewers and operators do not see: give the real value"
    );
    Rejection::Invalid { kind, error: SpecError::new(field, reason) }
}

/// `op`, with the stored values in each spec whose commands, variables and mounts are as a viewer reads them.
///
/// # Errors
/// When `op` has any other placeholder.
pub fn restore<'a>(view: &View, op: &'a Op) -> Result<Cow<'a, Op>, Rejection> {
    let mut restored = Cow::Borrowed(op);
    match op {
        Op::CreateService { id, spec } | Op::UpdateService { id, spec, .. } => {
            if let Some(template) = of_service(view, *id, spec)?
                && let Op::UpdateService { spec, .. } = restored.to_mut()
            {
                spec.task_template = template;
            }
        }
        Op::CreateConfig { spec, .. } | Op::UpdateConfig { spec, .. } => {
            check_object(&spec.clone().into())?
        }
        Op::CreateObject { spec, .. } | Op::UpdateObject { spec, .. } => check_object(spec)?,
        Op::EditAll { edits } => {
            for (at, edit) in edits.iter().enumerate() {
                if let Some(template) = of_edit(view, edit)?
                    && let Op::EditAll { edits } = restored.to_mut()
                    && let Edit::UpdateService { spec, .. } = &mut edits[at]
                {
                    spec.task_template = template;
                }
            }
        }
        _ => {}
    }
    Ok(restored)
}

fn of_edit(view: &View, edit: &Edit) -> Result<Option<TaskTemplate>, Rejection> {
    match edit {
        Edit::CreateService { id, spec } | Edit::UpdateService { id, spec, .. } => {
            of_service(view, *id, spec)
        }
        Edit::CreateObject { spec, .. } | Edit::UpdateObject { spec, .. } => {
            check_object(spec).map(|()| None)
        }
        Edit::PutResource { spec, .. } => check_resource(spec).map(|()| None),
        _ => Ok(None),
    }
}

/// The template of `spec` with the stored values; `None` if it needs none.
fn of_service(
    view: &View,
    id: ServiceId,
    spec: &ServiceSpec,
) -> Result<Option<TaskTemplate>, Rejection> {
    let stored = view.services.get(&id).map(|it| &*it.spec);
    let is_stored = |name| {
        stored.is_some_and(|it| {
            environments(&it.task_template).any(|env| env.get(name).is_some_and(|it| it == HIDDEN))
        })
    };
    if environments(&spec.task_template)
        .flatten()
        .all(|(name, value)| value != HIDDEN || is_stored(name))
        && !mount_options(&spec.task_template).any(|it| it.contains(HIDDEN))
        && expressions(&spec.task_template).all(|it| it != HIDDEN)
    {
        return Ok(None);
    }
    let mut sent = spec.task_template.clone();
    let stored = stored.filter(|it| {
        let mut shown = hide_template(&it.task_template, it);
        environments(&shown).eq(environments(&sent))
            && texts(&mut shown).eq(texts(&mut sent))
            && shown.inputs() == sent.inputs()
            && shown.runtime.program().mounts == sent.runtime.program().mounts
    });
    let mut stored =
        stored.ok_or_else(|| refusal(Kind::Service, "TaskTemplate"))?.task_template.clone();
    texts(&mut sent).zip(texts(&mut stored)).for_each(|(sent, stored)| sent.clone_from(stored));
    sent.runtime.program_mut().mounts.clone_from(&stored.runtime.program().mounts);
    if let RuntimeSpec::Container(container) = &mut sent.runtime {
        container.inputs = stored.inputs().cloned().map(Box::new);
    }
    Ok(Some(sent))
}

fn check_object(spec: &ObjectSpec) -> Result<(), Rejection> {
    match spec {
        ObjectSpec::Config(it) if it.data.as_slice() == HIDDEN.as_bytes() => {
            Err(refusal(Kind::Config, "Data"))
        }
        ObjectSpec::Volume(it) => {
            let mut lists = it.options.values().chain(it.file_system.iter().map(|it| &it.options));
            if lists.any(|it| it.contains(HIDDEN)) {
                Err(refusal(Kind::Volume, "Options"))
            } else {
                Ok(())
            }
        }
        _ => Ok(()),
    }
}

fn check_resource(spec: &ResourceSpec) -> Result<(), Rejection> {
    let mut has_placeholder = false;
    if spec.owner.is_none() && [HIDDEN, HIDDEN_BASE64].iter().any(|it| spec.body.contains(it)) {
        let mut object = serde_json::from_str(&spec.body).unwrap_or_default();
        visit_values(&mut object, &mut |value, placeholder| {
            has_placeholder |= *value == placeholder
        });
    }
    if has_placeholder { Err(refusal(Kind::Resource, "value")) } else { Ok(()) }
}
