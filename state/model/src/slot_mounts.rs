//! Applies [`SlotVolumeSpec`] to the slots of a service, and to the mounts of a task.

use std::sync::Arc;

use crate::service::ServiceSpec;
use crate::slot::Slot;
use crate::slot_volume::SlotVolumeSpec;
use crate::task::Task;
use crate::task_template::TaskTemplate;

impl ServiceSpec {
    /// The entries of `slot_volumes` that apply to `slot`.
    pub fn volumes_of(&self, slot: Slot) -> Vec<&SlotVolumeSpec> {
        let with = |number| self.slot_volumes.iter().filter(move |it| it.slot == number);
        let Slot::Replica(number) = slot else { return Vec::new() };
        let others = with(0).filter(|it| with(number).all(|own| own.volume != it.volume));
        with(number).chain(others).collect()
    }
}

impl Task {
    /// The template with the storage of the task's slot.
    pub fn mounted(&self) -> Arc<TaskTemplate> {
        let mut template = self.template.clone();
        for own in self.amendment.iter().flat_map(|it| &it.volumes) {
            for mount in &mut Arc::make_mut(&mut template).runtime.program_mut().mounts {
                if let Some(source) = mount.volume().and_then(|it| own.in_place_of(it)) {
                    mount.source = source;
                }
            }
        }
        template
    }
}
