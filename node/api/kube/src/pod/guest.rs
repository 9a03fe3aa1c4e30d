//! Ephemeral containers, which are added to a running pod.

use std::collections::BTreeMap;

use serde_json::{Value as Json, json};
use swarm_model::companion::CompanionSpec;
use swarm_model::ordering::IntoMap as _;
use swarm_model::pod::ContainerRole;
use swarm_model::service::ServiceMode;
use swarm_model::template::{literal, stored};
use swarm_model::view::View;

use super::draft::Pod;
use super::volumes::joined;
use crate::cursor::Cursor;
use crate::finding::Finding;
use crate::names::{DEFAULT, valid_name};
use crate::object_index::ObjectIndex;
use crate::{check, object};

/// Translates an ephemeral container of `pod`.
///
/// # Errors
/// All that is wrong with the container.
pub fn guest(view: &View, pod: &Json, container: &Json) -> Result<CompanionSpec, Vec<Finding>> {
    let mut container = container.clone();
    let target = container
        .as_object_mut()
        .and_then(|it| it.remove("targetContainerName"))
        .unwrap_or_default();
    let mut whole = json!({"apiVersion": "v1", "kind": "Pod", "metadata": pod["metadata"], "spec": pod["spec"]});
    crate::layout::set(&mut whole["spec"], "ephemeralContainers", container);
    let objects = object::read("request", &whole.to_string(), DEFAULT).map_err(|it| vec![it])?;
    let world = ObjectIndex { may_wait: true, ..ObjectIndex::new(view) };
    let root = Cursor::root(objects.first().ok_or_else(Vec::new)?, &world.findings);
    let (mut pod, at) =
        (Pod::new(&world, &root, ServiceMode::Global {}), root.get("spec.ephemeralContainers"));
    check::value(&at, "Container");
    for field in
        ["ports", "resources", "envFrom"].map(|it| at.get(it)).iter().filter(|it| !it.is_empty())
    {
        field.refuse("cannot be set for an ephemeral container");
    }
    let mut spec = pod.container(&at, ContainerRole::Ephemeral);
    let mut known: BTreeMap<_, Vec<u8>> =
        spec.env.iter().map(|it| (it.0.clone(), it.1.clone().into())).into_map();
    for item in pod.inputs.containers.values().flat_map(|it| &it.variables) {
        item.source
            .iter()
            .for_each(|_| at.get("env").refuse("not supported: give the variables a value"));
        let value = pod.expanded(&literal(&item.text), &known);
        known.insert(item.name.clone(), value.clone().into());
        spec.env.insert(item.name.clone(), value);
    }
    spec.entrypoint
        .iter_mut()
        .flatten()
        .chain(&mut spec.command)
        .for_each(|it| *it = pod.expanded(it, &known));
    spec.texts_mut().for_each(|it| *it = stored(it));
    if let Some(name) = target.as_str().filter(|it| !it.is_empty()) {
        if pod.containers().iter().all(|it| it.get("name").str() != name) {
            at.get("targetContainerName").refuse("is not a container of the pod");
        }
        spec.lifecycle.processes_of = Some(valid_name(name));
    }
    spec.lifecycle.borrowed =
        at.get("volumeMounts").items().iter().filter_map(|it| pod.borrowed(it)).collect();
    let refusals: Vec<_> = world.findings.take().into_iter().filter(|it| it.is_refusal).collect();
    if refusals.is_empty() { Ok(spec) } else { Err(refusals) }
}

impl Pod<'_> {
    /// The path of a mount, and the target at which another container has the same mount.
    fn borrowed(&self, mount: &Cursor<'_>) -> Option<(String, String)> {
        let path = |it: &Cursor<'_>| format!("/{}", joined(&[it.get("mountPath").str()]));
        let is_same = |it: &&Cursor<'_>| {
            ["name", "subPath", "subPathExpr"]
                .iter()
                .all(|field| it.get(field).str() == mount.get(field).str())
                && it.get("subPathExpr").is_empty()
                && it.get("readOnly").is_true() >= mount.get("readOnly").is_true()
        };
        let found = self.containers().iter().find_map(|other| {
            Some(
                self.prefix(other.get("name").str())
                    + &path(other.get("volumeMounts").items().iter().find(is_same)?),
            )
        });
        if found.is_none() {
            mount.refuse("not supported: no other container mounts the volume in this way");
        }
        Some((path(mount), found?))
    }
}
