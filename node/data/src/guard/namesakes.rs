//! Judges a change after which a program would start on an empty volume, while Docker has data under that name.

use std::collections::BTreeSet;

use swarm_model::command::Op;
use swarm_model::edit::Edit;
use swarm_model::id::ObjectId;
use swarm_model::kind::Kind;
use swarm_model::object::ObjectSpec;
use swarm_model::service::{ServiceMode, ServiceSpec};
use swarm_model::view::View;

/// The volumes of a change that may be meant to have Docker's data.
#[derive(Debug, Default, PartialEq, Eq)]
pub struct Namesakes<'a> {
    /// The directories that the change declares. A user who creates a volume by itself wants an empty one.
    pub new: BTreeSet<&'a str>,
    /// The existing volumes on which the change starts tasks.
    pub started: BTreeSet<(ObjectId, &'a str)>,
}

impl<'a> Namesakes<'a> {
    /// Those of `op`.
    pub fn of(view: &View, op: &'a Op) -> Self {
        let mut found = Self::default();
        if let Op::CreateService { spec, .. } | Op::UpdateService { spec, .. } = op {
            found.add(view, spec);
        }
        let Op::EditAll { edits } = op else { return found };
        for edit in edits {
            if let Edit::CreateService { spec, .. } | Edit::UpdateService { spec, .. } = edit {
                found.add(view, spec);
            }
        }
        for edit in edits {
            if let Edit::CreateObject { spec, .. } = edit
                && let ObjectSpec::Volume(volume) = &**spec
                && volume.namespace.is_default()
            {
                match volume.file_system {
                    Some(_) => found.new.remove(volume.name.as_str()),
                    None => found.new.insert(volume.name.as_str()),
                };
            }
        }
        found
    }

    /// Adds the volumes of a service.
    pub fn add(&mut self, view: &View, spec: &'a ServiceSpec) {
        let starts = spec.task_template.standalone().is_none()
            && !matches!(spec.mode, ServiceMode::Replicated { replicas: 0 });
        self.add_mounts(view, spec, starts);
    }

    /// Those of a standalone container that starts.
    pub fn of_start(view: &View, spec: &'a ServiceSpec) -> Self {
        let mut found = Self::default();
        found.add_mounts(view, spec, true);
        Self { new: BTreeSet::new(), ..found }
    }

    fn add_mounts(&mut self, view: &View, spec: &'a ServiceSpec, starts: bool) {
        let mounts = spec.task_template.runtime.program().volumes();
        for mount in mounts.filter(|it| !it.name.is_empty() && spec.namespace.is_default()) {
            let name = mount.name.as_str();
            match view.object_from(spec.home(), Kind::Volume, name) {
                Some(volume) => self.started.extend(starts.then_some((volume.id, name))),
                None => self.new.extend(mount.file_system.is_none().then_some(name)),
            }
        }
    }

    /// Judges the change. `in_docker` tells where Docker has files in a volume of a name, and `is_awaited` whether
    /// an adoption has yet to deliver the files of a volume.
    ///
    /// # Errors
    /// Why the change must not be made, for users.
    pub fn judge(
        &self,
        in_docker: impl Fn(&str) -> Option<String>,
        is_awaited: impl Fn(ObjectId) -> bool,
    ) -> Result<(), String> {
        if let Some((_, name)) = self.started.iter().find(|(id, _)| is_awaited(*id)) {
            return Err(format!(
                "the adoption of Docker's volume {name} is unfinished; nothing was changed: finish it with \
                 `swarm adopt docker`, or give it up with `swarm volume rm {name}`"
            ));
        }
        match self.new.iter().find_map(|name| Some((name, in_docker(name)?))) {
            Some((name, place)) => Err(format!(
                "volume {name} would start empty, but Docker's volume of that name has data {place}; nothing \
                 was changed: take them over with `swarm adopt docker`, or start empty after \
                 `swarm volume create {name}` or `docker volume rm {name}`"
            )),
            None => Ok(()),
        }
    }
}
